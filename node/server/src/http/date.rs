//! The `Date` header of responses.

use std::cell::RefCell;

use http::header::DATE;
use http::{HeaderMap, HeaderValue};

thread_local! {
    /// The last second that was formatted, and its text.
    static LAST: RefCell<Option<(u64, HeaderValue)>> = const { RefCell::new(None) };
}

/// Dates a response by the clock that checks signatures, because SDKs sign their next request with this time.
/// hyper's own date stays in the future after the clock is set back.
pub fn set_date(headers: &mut HeaderMap) {
    let now = raft_time::since_epoch().as_secs();
    LAST.with_borrow_mut(|last| {
        if last.as_ref().is_none_or(|(second, _)| *second != now) {
            let text = raft_time::timestamp()
                .strftime("%a, %d %b %Y %H:%M:%S GMT")
                .to_string();
            *last = HeaderValue::try_from(text).ok().map(|date| (now, date));
        }
        if let Some((_, date)) = last {
            headers.insert(DATE, date.clone());
        }
    });
}
