//! Probes failing backends, and paces the probes that cost something (ADR 31).
//!
//! The circuit breaker asks for a probe every `open_timeout`, and a denied request for a key check. A
//! [`ProbeSchedule`] holds both back if a budget counts them, or if they have a price. Attachment retries have a
//! schedule of their own, so that probes of an old endpoint cannot delay the attachment of a new one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use node_backend::Operation;
use node_backend::backoff::without_retries;
use node_backend::meter::cost;
use raft_machine::queries;
use raft_time::ExponentialBackoff;
use raft_types::BackendName;
use tokio::time::Instant;

use super::idle_check::shortest_interval;
use crate::replicas::attached::{AttachedBackend, Backends};

/// In an outage of a whole month, all nodes' probes together spend one part in this many of a request budget.
const BUDGET_PART: u64 = 20;
/// The longest interval if a probe has a price, but no budget.
const PRICED_INTERVAL: Duration = Duration::from_mins(5);
/// Overrides the share of a tiny budget, because a provider that is never probed would never be used again.
const LONGEST_INTERVAL: Duration = Duration::from_hours(24);

/// Exponential backoff that also bounds the long-term rate of probes.
///
/// Each probe doubles the delay, and each `longest` interval without one halves it. A success does not reset it. So
/// apart from the first few, there is one probe per interval, even if each of them succeeds.
#[derive(Debug, Default)]
pub struct ProbeSchedule {
    /// When the last probe ended, and the delay before the next.
    last: Option<(Instant, Duration)>,
    is_requested: bool,
}

impl ProbeSchedule {
    /// Whether a probe may be sent. `longest` is called each time, so that a raised budget shortens the wait.
    pub fn is_due(&self, longest: impl FnOnce() -> Duration) -> bool {
        self.is_requested
            || self
                .last
                .is_none_or(|(ended, delay)| ended.elapsed() >= delay || ended.elapsed() >= longest())
    }

    /// Allows one probe ahead of the schedule.
    pub fn request(&mut self) {
        self.is_requested = true;
    }

    /// Records a probe that was sent.
    pub fn record(&mut self, backoff: ExponentialBackoff) {
        let previous = self.last.map_or(Duration::ZERO, |(ended, delay)| {
            let intervals = ended.elapsed().as_millis() / backoff.longest.as_millis().max(1);
            delay / 2_u32.saturating_pow(u32::try_from(intervals).unwrap_or(u32::MAX))
        });
        self.last = Some((Instant::now(), backoff.after(previous)));
        self.is_requested = false;
    }
}

impl AttachedBackend {
    /// Probes the backend if its circuit breaker is due for a probe, and returns whether a request was sent. The probe
    /// reads the identity, because a backend that recovers may point to different storage.
    pub(crate) async fn probe_if_due(&self) -> bool {
        let mut was_sent = false;
        let probe = async {
            let checked = without_retries(self.check_identity()).await;
            let error = checked.as_ref().err();
            if error.is_some_and(|error| error.budget_refusal().is_some() || error.is_from_local_queue()) {
                return None;
            }
            was_sent = !error.is_some_and(node_backend::Error::is_unsent);
            Some(checked)
        };
        let probed = self.circuit.probe_if_due(probe).await;
        if let Err(error) = probed {
            tracing::info!(
                backend = %self.backend.name(),
                error = &error as &dyn std::error::Error,
                "backend probe failed"
            );
        }
        was_sent
    }
}

impl Backends {
    /// Probes a backend if its circuit is due, or if it is a provider that has denied a request.
    pub(crate) async fn probe(&self, attached: &AttachedBackend) {
        let longest = || self.probe_interval(attached.backend.name());
        // A new outage starts with short waits despite the backoff of an earlier one, which failed requests have paid
        // for. A denial is exempt, because key checks alone can reopen a circuit.
        let open_for = attached.circuit.reading().open_for;
        let young = open_for.filter(|_| !attached.was_denied.load(Ordering::Relaxed));
        let longest_now = || longest().min(young.map_or(Duration::MAX, |age| age / 2));
        if !attached.probes.lock().is_due(longest_now) {
            return;
        }
        let was_denied = attached.circuit.take_denial() || attached.was_denied.load(Ordering::Relaxed);
        let is_key_suspected = attached.provider.lock().take_key_check(was_denied);
        if is_key_suspected && self.is_provider(attached) {
            attached.circuit.hint();
        }
        if attached.probe_if_due().await {
            let backoff = ExponentialBackoff::new(self.policy().breaker.open_timeout, longest());
            attached.probes.lock().record(backoff);
        }
    }

    /// The interval to which this node's probes of a backend slow down. Zero if they are free.
    ///
    /// Egress does not count, because a probe that fails downloads nothing.
    pub fn probe_interval(&self, name: &BackendName) -> Duration {
        let settings = self.usage().account(name).settings();
        let probe = cost(Operation::Get, 0);
        let has_price = settings.price.is_some_and(|price| price.of_traffic(&probe) > 0.0);
        let for_price = if has_price {
            PRICED_INTERVAL
        } else {
            Duration::ZERO
        };
        if settings.budgets.is_empty() {
            return for_price;
        }
        // Other readers of the metadata report a failure.
        let metadata = self.usage().ledger().ok().flatten();
        let nodes = metadata.and_then(|metadata| queries::nodes(&metadata.local()).ok());
        let nodes = nodes.map_or(1, |nodes| nodes.len());
        shortest_interval(&settings.budgets, probe, BUDGET_PART, nodes)
            .unwrap_or(LONGEST_INTERVAL)
            .clamp(for_price, LONGEST_INTERVAL)
    }

    /// Whether the backend is a provider whose probes slow down.
    pub fn is_paced_provider(&self, name: &BackendName) -> bool {
        self.policy().providers().any(|provider| provider == name) && !self.probe_interval(name).is_zero()
    }

    /// Lets this node probe a failing backend once, or retry its attachment, ahead of the schedule.
    pub fn probe_now(&self, name: &BackendName) {
        self.attachment_requests.lock().insert(name.clone());
        for attached in self.all() {
            if **attached.backend.name() == *name {
                attached.probes.lock().request();
                attached.circuit.probe_now();
            }
        }
    }

    /// Forgets how a provider has responded to its old key, and probes it with the new one if it was failing.
    pub fn key_changed(&self, name: &BackendName) {
        for attached in self.all() {
            if **attached.backend.name() == *name {
                let was_denied = attached.was_denied.swap(false, Ordering::Relaxed);
                attached.provider.lock().key_changed(was_denied);
                attached.circuit.forget_failed_writes();
                *attached.idle_check.lock() = None;
            }
        }
        self.probe_now(name);
    }

    /// Whether [`probe_now`](Self::probe_now) has named the backend since the last call.
    pub fn take_attachment_request(&self, name: &BackendName) -> bool {
        self.attachment_requests.lock().remove(name)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const FIRST: Duration = Duration::from_secs(15);
    const LONGEST: Duration = Duration::from_mins(16);

    /// The number of probes if one is wanted after each `gap`.
    async fn probes(schedule: &mut ProbeSchedule, gap: Duration, rounds: u32) -> u32 {
        let mut probes = 0;
        for _ in 0..rounds {
            if schedule.is_due(|| LONGEST) {
                schedule.record(ExponentialBackoff::new(FIRST, LONGEST));
                probes += 1;
            }
            advance(gap).await;
        }
        probes
    }

    #[tokio::test(start_paused = true)]
    async fn the_interval_doubles_and_recovers_only_with_time() {
        let mut schedule = ProbeSchedule::default();
        // After 0, 15, 45, 105, 225, 465 and 945 s.
        assert_eq!(probes(&mut schedule, FIRST, 64).await, 7);
        assert_eq!(probes(&mut schedule, FIRST, 640).await, 10);

        advance(LONGEST * 7).await;
        assert_eq!(probes(&mut schedule, FIRST, 64).await, 7);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_or_a_raised_budget_ends_the_wait() {
        let mut schedule = ProbeSchedule::default();
        assert_eq!(probes(&mut schedule, FIRST, 64).await, 7);
        assert!(!schedule.is_due(|| LONGEST));
        assert!(schedule.is_due(|| FIRST));
        schedule.request();
        assert_eq!(probes(&mut schedule, FIRST, 10).await, 1);
    }
}
