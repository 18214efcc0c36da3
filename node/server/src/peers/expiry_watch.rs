//! Repeats the warnings about certificates that expire soon.

use std::sync::Arc;
use std::time::Duration;

use node_config::tls::credentials::PeerTls;
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval_at};

/// Interval between expiry checks.
const LOOK_EVERY: Duration = Duration::from_secs(12 * 3600);

/// Warns again and again of certificates that end soon, until it is dropped.
#[derive(Debug)]
pub struct ExpiryWatch(JoinHandle<()>);

impl ExpiryWatch {
    /// Begins to watch what was told once when it was read. Must be called within a tokio runtime.
    #[must_use]
    pub fn start(tls: Arc<PeerTls>) -> Self {
        Self(tokio::spawn(async move {
            let mut ticks = interval_at(Instant::now() + LOOK_EVERY, LOOK_EVERY);
            loop {
                ticks.tick().await;
                tls.expiry().tell();
            }
        }))
    }
}

impl Drop for ExpiryWatch {
    fn drop(&mut self) {
        self.0.abort();
    }
}
