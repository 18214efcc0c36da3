//! Spaces the writes of one key. Cloudflare R2 and Google Cloud Storage accept one per second.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, sleep_until};

use crate::error::{Error, Result};
use crate::key::{BackendKey, KeyKind};
use crate::port::{Reply, Stored};

/// The shortest time between two writes of one key.
pub(crate) const KEY_WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The earliest time of a key's next write. Locked during a write.
type NextWrite = Arc<AsyncMutex<Instant>>;

/// The keys that were written in the last interval. Attempts are not tracked, because each is written once.
#[derive(Debug, Default)]
pub(super) struct KeySpacing(Mutex<HashMap<BackendKey, NextWrite>>);

impl KeySpacing {
    /// Calls `put` once the interval has passed since the end of the key's last write.
    pub(super) async fn spaced<'a>(
        &self,
        key: &BackendKey,
        put: impl FnOnce() -> Reply<'a, Stored>,
    ) -> Result<Stored> {
        if key.kind() == KeyKind::Attempt {
            return put().await;
        }
        let mut next_write = self.next_write(key).lock_owned().await;
        if *next_write > Instant::now() {
            sleep_until(*next_write).await;
        }
        // A cancelled put may reach the provider too.
        *next_write = Instant::now() + KEY_WRITE_INTERVAL;
        let result = put().await;
        *next_write = Instant::now();
        if !result.as_ref().is_err_and(Error::is_unsent) {
            *next_write += KEY_WRITE_INTERVAL;
        }
        result
    }

    fn next_write(&self, key: &BackendKey) -> NextWrite {
        let now = Instant::now();
        let mut keys = self.0.lock();
        keys.retain(|_, next| Arc::strong_count(next) > 1 || next.try_lock().is_ok_and(|next| *next > now));
        let next = keys.entry(key.clone());
        Arc::clone(next.or_insert_with(|| Arc::new(AsyncMutex::new(now))))
    }
}
