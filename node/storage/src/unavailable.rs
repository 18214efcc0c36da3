//! The error for requests that the client should retry.

use std::time::Duration;

use api_s3::port::Error;

/// Retry delay after a transient failure: longer than an election, but short enough that clients keep trying.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A transient failure; the client should retry.
pub(crate) fn unavailable() -> Error {
    Error::Unavailable {
        retry_after: RETRY_AFTER,
    }
}
