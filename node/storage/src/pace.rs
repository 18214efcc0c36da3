//! Paces background work by a share of time and an optional byte rate (ADR 39).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node_common::BackgroundSettings;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Awaited with the length of each piece that is read.
pub(crate) type Throttle = Box<dyn Fn(usize) -> BoxFuture<'static, ()> + Send + Sync>;

/// Within one object, a worker pauses after this much work. Timers are too coarse for less.
const SLICE: Duration = Duration::from_millis(10);
/// A longer stretch of work was spent waiting for a backend, and earns no longer pause.
const LONGEST_SLICE: Duration = Duration::from_secs(1);
/// How far the work may catch up after timers have fired late.
const BURST: Duration = Duration::from_millis(50);

/// The pace that all of a node's background jobs share.
#[derive(Debug, Default)]
pub struct Pace {
    settings: Mutex<BackgroundSettings>,
    are_clients_active: AtomicBool,
    /// When the bytes admitted so far have passed at the configured rate.
    bytes_due: Mutex<Option<Instant>>,
    /// How much longer than planned the pauses have been. Timers fire late, more so on a busy node.
    overslept: Mutex<Duration>,
}

/// Paces the work on one object or blob.
#[derive(Debug)]
pub(crate) struct Worker {
    pace: Arc<Pace>,
    working_since: Mutex<Instant>,
}

impl Pace {
    pub fn configure(&self, settings: BackgroundSettings) {
        *self.settings.lock() = settings;
        *self.bytes_due.lock() = None;
    }

    pub(crate) fn settings(&self) -> BackgroundSettings {
        *self.settings.lock()
    }

    pub(crate) fn set_clients_active(&self, are_active: bool) {
        self.are_clients_active.store(are_active, Ordering::Relaxed);
    }

    /// The share of time that background work may use now.
    pub(crate) fn current_share(&self) -> f64 {
        if self.are_clients_active.load(Ordering::Relaxed) {
            self.settings().share
        } else {
            1.0
        }
    }

    pub(crate) fn worker(self: &Arc<Self>) -> Worker {
        Worker {
            pace: Arc::clone(self),
            working_since: Mutex::new(Instant::now()),
        }
    }

    /// Runs the work on one object, which passes its bytes through the throttle, and then pauses.
    pub(crate) async fn run<F: Future>(self: &Arc<Self>, work: impl FnOnce(Throttle) -> F) -> F::Output {
        let worker = Arc::new(self.worker());
        let shared = Arc::clone(&worker);
        let throttle: Throttle = Box::new(move |bytes| {
            let worker = Arc::clone(&shared);
            async move { worker.admit(bytes as u64).await }.boxed()
        });
        let output = Box::pin(work(throttle)).await;
        worker.finish().await;
        output
    }

    /// When `bytes` more have passed at the configured rate.
    fn reserve(&self, bytes: u64, now: Instant) -> Instant {
        let Some(rate) = self.settings().bytes_per_sec.filter(|_| bytes > 0) else {
            return now;
        };
        let mut due = self.bytes_due.lock();
        let start = due.filter(|due| *due + BURST > now).unwrap_or(now);
        *due.insert(start + Duration::from_secs_f64(bytes as f64 / rate as f64))
    }

    fn pause_after(&self, worked: Duration) -> Duration {
        if !self.are_clients_active.load(Ordering::Relaxed) {
            return Duration::ZERO;
        }
        let share = self.settings().share.clamp(0.01, 1.0);
        let pause = worked.min(LONGEST_SLICE).mul_f64((1.0 - share) / share);
        let mut overslept = self.overslept.lock();
        let credit = (*overslept).min(pause / 2);
        *overslept -= credit;
        pause - credit
    }
}

impl Worker {
    /// Waits until `bytes` more may be moved.
    pub(crate) async fn admit(&self, bytes: u64) {
        self.pause(bytes, SLICE).await;
    }

    /// Pauses for the work since the last pause. The caller keeps its concurrency slot meanwhile.
    pub(crate) async fn finish(&self) {
        self.pause(0, Duration::ZERO).await;
    }

    async fn pause(&self, bytes: u64, slice: Duration) {
        let now = Instant::now();
        let worked = now - *self.working_since.lock();
        let mut until = self.pace.reserve(bytes, now);
        if worked >= slice {
            until = until.max(now + self.pace.pause_after(worked));
        }
        if until > now {
            sleep_until(until).await;
            let mut overslept = self.pace.overslept.lock();
            *overslept = (*overslept + until.elapsed()).min(BURST);
            *self.working_since.lock() = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    /// Simulated seconds that four workers take for ten objects each, of 100 ms and 1,000 bytes.
    async fn seconds(share: f64, bytes_per_sec: Option<u64>, are_clients_active: bool) -> f64 {
        let settings = BackgroundSettings {
            share,
            bytes_per_sec,
            ..BackgroundSettings::default()
        };
        let pace = Arc::<Pace>::default();
        pace.configure(settings);
        pace.set_clients_active(are_clients_active);
        let began = Instant::now();
        let object = |throttle: Throttle| async move {
            sleep(Duration::from_millis(50)).await;
            throttle(1000).await;
            sleep(Duration::from_millis(50)).await;
        };
        join_all((0..4).map(async |_| {
            for _ in 0..10 {
                pace.run(object).await;
            }
        }))
        .await;
        began.elapsed().as_secs_f64().round()
    }

    #[tokio::test(start_paused = true)]
    async fn the_share_applies_only_beside_clients() {
        assert_eq!(seconds(0.25, None, false).await, 1.0);
        assert_eq!(seconds(0.25, None, true).await, 4.0);
        assert_eq!(seconds(0.5, None, true).await, 2.0);
        assert_eq!(seconds(1.0, None, true).await, 1.0);
    }

    #[tokio::test(start_paused = true)]
    async fn all_workers_share_the_byte_rate() {
        assert_eq!(seconds(1.0, Some(4000), false).await, 10.0);
    }
}
