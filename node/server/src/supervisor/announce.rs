//! Service manager notifications (`sd_notify`), sent if the service manager requested them.

use std::io;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};

/// How much longer the start is said to take, and how often that is said again: recovery may last
/// longer than the service manager waits by itself, and being killed would begin it anew.
const STARTING_FOR: Duration = Duration::from_secs(60);
const STARTING_EVERY: Duration = Duration::from_secs(20);

/// Tells the service manager.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Announcer;

impl Announcer {
    /// Requests are served.
    pub(super) fn ready(self) {
        notify_systemd(&[NotifyState::Ready]);
    }

    /// The configuration is read again; [`ready`](Self::ready) follows.
    pub(super) fn reloading(self) {
        // The service manager pairs this with the signal that it sent by the time.
        match NotifyState::monotonic_usec_now() {
            Ok(now) => notify_systemd(&[NotifyState::Reloading, now]),
            Err(error) => unheard(&error),
        }
    }

    /// The process ends, which may take so long.
    pub(super) fn stopping(self, at_most: Duration) {
        notify_systemd(&[NotifyState::Stopping, longer(at_most)]);
    }
}

/// Something that is said again and again until this is dropped.
#[derive(Debug)]
pub(super) struct Repeated(JoinHandle<()>);

impl Repeated {
    /// The process still starts.
    pub(super) fn starting() -> Self {
        Self::every(STARTING_EVERY, || notify_systemd(&[longer(STARTING_FOR)]))
    }

    /// The process lives, if the service manager has asked to hear that: said from a task, so that a
    /// runtime whose threads all hang says it no more and is started anew.
    pub(super) fn alive() -> Option<Self> {
        let limit = sd_notify::watchdog_enabled().filter(|limit| !limit.is_zero())?;
        Some(Self::every(limit / 2, || {
            notify_systemd(&[NotifyState::Watchdog]);
        }))
    }

    fn every(period: Duration, mut action: impl FnMut() + Send + 'static) -> Self {
        Self(tokio::spawn(async move {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                action();
            }
        }))
    }
}

impl Drop for Repeated {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn longer(by: Duration) -> NotifyState<'static> {
    NotifyState::ExtendTimeoutUsec(u32::try_from(by.as_micros()).unwrap_or(u32::MAX))
}

fn notify_systemd(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        unheard(&error);
    }
}

fn unheard(error: &io::Error) {
    tracing::warn!(%error, "cannot notify the service manager");
}
