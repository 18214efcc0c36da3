//! Certificate validity periods.

use time::{Duration, OffsetDateTime};

use super::PkiError;

/// How far a certificate reaches back before it was made: clocks that are behind accept it all the same.
const BACKDATED: Duration = Duration::hours(1);

/// From when to when a certificate is valid. Certificates know whole seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Its first second.
    pub from: OffsetDateTime,
    /// Its last.
    pub until: OffsetDateTime,
}

impl Validity {
    /// So many days from `now` on.
    ///
    /// # Errors
    /// The clock is beyond what can be written.
    pub fn days(now: OffsetDateTime, days: u32) -> Result<Self, PkiError> {
        let now = now.replace_nanosecond(0).map_err(|_| PkiError::Clock)?;
        let until = now.checked_add(Duration::days(days.into()));
        let from = now.checked_sub(BACKDATED);
        match (from, until) {
            (Some(from), Some(until)) => Ok(Self { from, until }),
            _ => Err(PkiError::Clock),
        }
    }
}
