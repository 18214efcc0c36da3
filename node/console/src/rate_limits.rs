//! Limits on failed logins and on changes of access keys.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use http::StatusCode;

use crate::problem::Problem;

pub(crate) const MAX_LOGIN_FAILURES: u32 = 5;
pub(crate) const FAILURE_WINDOW: Duration = Duration::from_secs(300);
/// Rejected codes per client and window. Each one costs a request to the issuer.
pub(crate) const MAX_SIGN_ON_FAILURES: u32 = 30;
const CHANGES_PER_MINUTE: NonZeroU32 = NonZeroU32::new(10).unwrap();

/// Limits each user's changes of its keys, because every change makes all nodes read all users again.
#[derive(Debug)]
pub(crate) struct KeyChanges(DefaultKeyedRateLimiter<Arc<str>>);

impl KeyChanges {
    pub(crate) fn new() -> Self {
        Self(RateLimiter::keyed(Quota::per_minute(CHANGES_PER_MINUTE)))
    }

    pub(crate) fn admit(&self, user: &Arc<str>) -> Result<(), Problem> {
        self.0.retain_recent();
        self.0.check_key(user).map_err(|_| {
            Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                format!(
                    "You can change your keys {CHANGES_PER_MINUTE} times a minute. Try again in a moment."
                ),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_changes_are_limited_per_user() {
        let changes = KeyChanges::new();
        assert!((0..1_000).any(|_| changes.admit(&"ann".into()).is_err()));
        assert!(changes.admit(&"bob".into()).is_ok());
    }
}
