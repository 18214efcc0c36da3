//! How full a quota is.

use std::fmt;

use crate::human::bytes;

/// Status and events warn from this percentage.
const WARN_FROM: u64 = 80;

/// The used part of the quota of a backend, a bucket or a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaUse {
    /// The bytes that count against the quota. They exceed it if it was lowered.
    pub used: u64,
    /// The quota, in bytes.
    pub limit: u64,
}

impl QuotaUse {
    /// Rounded down. 0 for a quota of 0, which cannot fill up.
    pub fn percent(self) -> u64 {
        let percent = (u128::from(self.used) * 100).checked_div(self.limit.into());
        u64::try_from(percent.unwrap_or(0)).unwrap_or(u64::MAX)
    }

    /// Whether an operator should be warned.
    pub fn is_nearly_full(self) -> bool {
        self.percent() >= WARN_FROM
    }

    /// The bytes that still fit.
    pub fn available(self) -> u64 {
        self.limit.saturating_sub(self.used)
    }
}

impl fmt::Display for QuotaUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} % of its quota of {}", self.percent(), bytes(self.limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_from_80_percent() {
        for (used, limit, is_nearly_full) in [
            (799, 1000, false),
            (800, 1000, true),
            (2000, 1000, true),
            (u64::MAX, u64::MAX, true),
            (0, 0, false),
        ] {
            assert_eq!(
                QuotaUse { used, limit }.is_nearly_full(),
                is_nearly_full,
                "{used}"
            );
        }
    }
}
