//! Exponential backoff for requests that the store of a transfer throttles.

use std::time::Duration;

use node_backend::ErrorKind;
use raft_time::ExponentialBackoff;

use crate::objects::encryption::rewrite::RewriteError;

const FIRST_DELAY: Duration = Duration::from_millis(50);

impl RewriteError {
    /// Whether the store, and not a budget, has throttled a request.
    pub(crate) fn is_throttled(&self) -> bool {
        matches!(self, Self::Store(cause)
            if matches!(cause.kind(), ErrorKind::Throttled { .. }) && cause.budget_refusal().is_none())
    }
}

/// Repeats `request` while it is throttled, and sleeps for at most `limit` in total.
pub(crate) async fn with_backoff<T, F>(limit: Duration, request: impl Fn() -> F) -> Result<T, RewriteError>
where
    F: Future<Output = Result<T, RewriteError>>,
{
    let mut left = limit;
    let mut delay = FIRST_DELAY;
    loop {
        let error = match request().await {
            Err(error) if error.is_throttled() && !left.is_zero() => error,
            outcome => return outcome,
        };
        if let RewriteError::Store(cause) = error {
            delay = delay.max(cause.retry_after().unwrap_or_default());
        }
        delay = delay.min(left);
        tokio::time::sleep(delay).await;
        left -= delay;
        delay = ExponentialBackoff::new(FIRST_DELAY, limit).after(delay);
    }
}
