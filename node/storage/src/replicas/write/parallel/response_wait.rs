//! Stops the cutting of bodies on an uplink that is too slow for it.
//!
//! A proxy or tunnel may accept megabytes per connection at once, and hide the link's rate. Parallel blobs then wait
//! several times as long for their responses as a single one would, and can time out on every try. The first late
//! response reveals such a link, so the client's retry is sent as one blob.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::replicas::attached::Backends;
use crate::replicas::extra_requests::{ExtraKind, ExtraRefusal};

/// A response is late after this time, or after half of `server.backend_timeout` if that is shorter.
const LONGEST_WAIT: Duration = Duration::from_secs(15);

/// How long this node then cuts no body. The log line of `ExtraRefusal::SlowUplink` states it.
const PAUSE: Duration = Duration::from_hours(1);

/// Times a blob from its last byte until it is stored, fails or is cancelled.
pub(super) struct ResponseWait {
    backends: Arc<Backends>,
    began: Instant,
}

impl ResponseWait {
    pub(super) fn begin(backends: &Arc<Backends>) -> Self {
        Self {
            backends: Arc::clone(backends),
            began: Instant::now(),
        }
    }
}

impl Drop for ResponseWait {
    fn drop(&mut self) {
        let extra = self.backends.extra_requests();
        let limit = extra
            .backend_timeout()
            .map_or(LONGEST_WAIT, |timeout| LONGEST_WAIT.min(timeout / 2));
        if self.began.elapsed() > limit {
            extra.pause_cutting(PAUSE);
            self.backends
                .note_extra_stopped(ExtraKind::CutPut, ExtraRefusal::SlowUplink);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::testing::log;

    #[tokio::test(start_paused = true)]
    async fn a_late_response_pauses_cutting_for_an_hour() {
        let backends = Arc::new(Backends::default());
        for (seconds, is_paused) in [(14, false), (16, true)] {
            let wait = ResponseWait::begin(&backends);
            advance(Duration::from_secs(seconds)).await;
            drop(wait);
            assert_eq!(backends.extra_requests().is_cutting_paused(), is_paused);
        }
        advance(PAUSE).await;
        assert!(!backends.extra_requests().is_cutting_paused());
    }

    #[tokio::test(start_paused = true)]
    async fn late_responses_log_one_warning() {
        let _log = log::keep();
        let backends = Arc::new(Backends::default());
        let waits = [ResponseWait::begin(&backends), ResponseWait::begin(&backends)];
        advance(2 * LONGEST_WAIT).await;
        drop(waits);
        assert_eq!(log::reasons("cut PUTs stopped"), ["slow_uplink"]);
        assert_eq!(log::lines()[0]["level"], "WARN");

        advance(PAUSE).await;
        backends.note_extra_used(ExtraKind::CutPut, &[]);
        assert_eq!(log::reasons("cut PUTs resumed"), ["slow_uplink"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_backend_timeout_lowers_the_limit() {
        for (timeout, seconds, is_paused) in [(10, 4, false), (10, 6, true), (300, 16, true)] {
            let backends = Arc::new(Backends::default());
            backends.set_backend_timeout(Duration::from_secs(timeout));
            let wait = ResponseWait::begin(&backends);
            advance(Duration::from_secs(seconds)).await;
            drop(wait);
            assert_eq!(backends.extra_requests().is_cutting_paused(), is_paused);
        }
    }
}
