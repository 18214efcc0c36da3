//! Reads the provider's clock from the `Date` header of ordinary responses.

use std::time::{Duration, Instant, UNIX_EPOCH};

use http::HeaderMap;
use http::header::{AGE, DATE};
use raft_types::MillisUtc;

use crate::capabilities::ClockReading;

/// Slower round trips are ignored. The date can be from any moment of the round trip, so its error would approach the
/// allowed clock skew.
const LONGEST_EXCHANGE: Duration = Duration::from_secs(1);
/// The average error from truncating the date to whole seconds.
const CUT_OFF: Duration = Duration::from_millis(500);

/// Extracts a clock reading from a response. Error responses count too, because a node with a badly skewed clock
/// receives no others.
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
        let mut headers = HeaderMap::new();
        let asked = Instant::now();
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
