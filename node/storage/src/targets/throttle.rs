//! The pause that a target has requested.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

const MAX_PAUSE: Duration = Duration::from_secs(15 * 60);

#[derive(Default)]
pub(crate) struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    pub(super) fn pause(&self, length: Duration) {
        let mut end = self.0.lock();
        *end = Some(Instant::now() + length.min(MAX_PAUSE)).max(*end);
    }

    /// Call it before each request, outside its timeout.
    pub(crate) async fn wait(&self) {
        while let Some(end) = self.end() {
            sleep_until(end).await;
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.end().is_some()
    }

    fn end(&self) -> Option<Instant> {
        self.0.lock().filter(|end| *end > Instant::now())
    }
}
