//! Reads the provider's clock from the `Date` header of ordinary responses.

use std::time::{Duration, Instant, UNIX_EPOCH};

use http::HeaderMap;
use http::header::{AGE, DATE};
use raft_types::MillisUtc;

use crate::capabilities::ClockReading;

/// The date may be that of any moment of an exchange. With a longer one the error would near what clocks may differ by.
const LONGEST_EXCHANGE: Duration = Duration::from_secs(1);
/// A date has whole seconds: so much is cut off on average.
const CUT_OFF: Duration = Duration::from_millis(500);

/// What an answer says of the clock. Refusals count: a node whose clock is far off gets nothing else.
pub(super) fn reading(headers: &HeaderMap, asked: Instant, exchange: Duration) -> Option<ClockReading> {
    // A cache repeats the date of an earlier answer.
    if exchange > LONGEST_EXCHANGE || headers.contains_key(AGE) {
        return None;
    }
    let date = httpdate::parse_http_date(headers.get(DATE)?.to_str().ok()?).ok()?;
    let shown = date.duration_since(UNIX_EPOCH).ok()? + CUT_OFF;
    Some(ClockReading {
        shown: MillisUtc(u64::try_from(shown.as_millis()).ok()?),
        at: asked + exchange / 2,
    })
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn only_a_quick_and_fresh_answer_tells_the_time() {
        let (mut headers, asked) = (HeaderMap::new(), Instant::now());
        assert_eq!(reading(&headers, asked, Duration::ZERO), None);
        headers.insert(DATE, HeaderValue::from_static("Thu, 01 Jan 1970 00:01:00 GMT"));
        let expected = ClockReading {
            shown: MillisUtc(60_500),
            at: asked + LONGEST_EXCHANGE / 2,
        };
        assert_eq!(reading(&headers, asked, LONGEST_EXCHANGE), Some(expected));
        assert_eq!(reading(&headers, asked, LONGEST_EXCHANGE * 2), None);
        headers.insert(AGE, HeaderValue::from_static("9"));
        assert_eq!(reading(&headers, asked, Duration::ZERO), None);
    }
}
