//! The range of the dates that people type.

use jiff::Timestamp;
use jiff::civil::{Date, date};

/// The end is [`Timestamp::MAX`].
const OUT_OF_RANGE: &str = "the time must be between 1970-01-01T00:00:00Z and 9999-12-30T22:00:00Z";

/// The milliseconds since 1970 of the time that was `parsed` from `text`. The error is `expected` if the text is
/// malformed, and states the range if its date is outside it.
pub fn to_millis(text: &str, parsed: Option<Timestamp>, expected: &'static str) -> Result<u64, &'static str> {
    if let Some(time) = parsed {
        return u64::try_from(time.as_millisecond()).map_err(|_| OUT_OF_RANGE);
    }
    let day = text.get(..10).and_then(|day| day.parse::<Date>().ok());
    let is_too_late = day.is_some_and(|day| day >= date(9999, 12, 30));
    Err(if is_too_late { OUT_OF_RANGE } else { expected })
}
