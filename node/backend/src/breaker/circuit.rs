//! The state of one backend's circuit breaker.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_types::BackendName;
use tokio::time::Instant;

/// Probes are delayed by a random jitter of up to `open_timeout` divided by this, so that nodes do not probe in
/// lockstep after an outage.
const JITTER_PART: u32 = 4;

/// A failure makes the backend doubtful for `open_timeout` divided by this: long enough for a client's retry to use
/// another backend.
const DOUBT_PART: u32 = 3;

/// The inverse weight of a new sample in the moving average of the latency, as in TCP's smoothed round-trip time.
const SAMPLE_PART: u32 = 8;

/// The latency estimate expires after this long without a read, so that a backend that was slow is tried again.
const LATENCY_KEPT: Duration = Duration::from_secs(60);

/// Circuit breaker settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BreakerSettings {
    /// Whether the circuit breaker is enabled.
    pub enabled: bool,
    /// The number of consecutive failures that opens the circuit.
    pub failure_threshold: u32,
    /// The shortest delay before the next probe, after the circuit opens or a probe fails.
    pub open_timeout: Duration,
}

impl Default for BreakerSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            failure_threshold: 5,
            open_timeout: Duration::from_secs(15),
        }
    }
}

/// The state of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CircuitState {
    /// The backend is used.
    Closed,
    /// The backend is avoided.
    Open,
    /// The backend is avoided while one probe runs.
    HalfOpen,
}

/// The expected outcome of the next request, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outlook {
    /// Success.
    Good,
    /// The last request failed, or another node reports failures.
    Doubtful,
    /// Failure.
    Bad,
}

/// A snapshot of a [`Circuit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The expected outcome of a read.
    pub reads: Outlook,
    /// The expected outcome of a write. Never better than `reads`.
    pub writes: Outlook,
    /// How long the circuit has been open or half-open.
    pub open_for: Option<Duration>,
    /// The recent average time to first byte of reads.
    pub latency: Option<Duration>,
}

/// The circuit breaker of one backend on one node. Consecutive failures open it; any success closes it.
#[derive(Debug)]
pub struct Circuit {
    name: Arc<BackendName>,
    on_transition: fn(&BackendName, CircuitState, CircuitState),
    observed: Mutex<Observed>,
    succeeded_at: Mutex<Instant>,
}

#[derive(Debug, Default)]
struct Observed {
    settings: BreakerSettings,
    outage: Option<Outage>,
    failures: Streak,
    /// Tracked separately, because a full or read-only backend still serves reads and probes.
    failed_writes: Streak,
    hint: Hint,
    was_denied: bool,
    latency: Option<(Duration, Instant)>,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    since: Instant,
    /// `None` while a probe is running.
    next_probe: Option<Instant>,
}

/// Consecutive failures.
#[derive(Debug, Default)]
struct Streak {
    count: u32,
    last: Option<Instant>,
}

/// The state of another node's report that the backend is failing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Hint {
    #[default]
    Absent,
    Heard,
    Checking,
    Checked,
}

impl Circuit {
    /// Creates a closed circuit. `on_transition` is called with the old and the new state, and must not access the
    /// circuit.
    pub fn new(name: Arc<BackendName>, on_transition: fn(&BackendName, CircuitState, CircuitState)) -> Self {
        Self {
            name,
            on_transition,
            observed: Mutex::default(),
            succeeded_at: Mutex::new(Instant::now()),
        }
    }

    /// Applies new settings. Disabling the circuit breaker resets its state.
    pub fn configure(&self, settings: BreakerSettings) {
        self.change(|observed| {
            if !settings.enabled {
                *observed = Observed::default();
            }
            observed.settings = settings;
        });
    }

    /// Returns the current state.
    pub fn reading(&self) -> Reading {
        self.observed.lock().reading()
    }

    /// Notes that a replica was written and verified.
    pub fn write_succeeded(&self) {
        self.forget_failed_writes();
    }

    /// Lets writes use the backend again, unless it fails reads too.
    pub fn forget_failed_writes(&self) {
        self.observe(|observed| observed.failed_writes = Streak::default());
    }

    /// Notes that a replica write was rejected, corrupted or too slow.
    pub fn write_failed(&self) {
        self.observe(|observed| observed.failed_writes.extend());
    }

    /// Notes that another node's circuit is open. The fault may be local to that node, so this only triggers one probe,
    /// whose result decides.
    pub fn hint(&self) {
        self.observe(|observed| {
            if observed.hint == Hint::Absent {
                observed.hint = Hint::Heard;
            }
        });
    }

    pub(super) fn denied(&self) {
        self.observed.lock().was_denied = true;
    }

    /// Whether the backend has denied a request since the last call.
    pub fn take_denial(&self) -> bool {
        std::mem::take(&mut self.observed.lock().was_denied)
    }

    /// Notes that no other node's circuit is open.
    pub fn withdraw_hint(&self) {
        self.observe(|observed| observed.hint = Hint::Absent);
    }

    /// Makes the next probe of an open circuit due.
    pub fn probe_now(&self) {
        self.observe(|observed| {
            if let Some(outage) = &mut observed.outage
                && let Some(due) = &mut outage.next_probe
            {
                *due = Instant::now();
            }
        });
    }

    /// Runs `request` if a probe is due, then closes the circuit on success or opens it on failure. `None` means that
    /// the probe was skipped, which does neither. Not cancel safe: no other probe starts until this one finishes.
    ///
    /// # Errors
    /// The error of `request`.
    pub async fn probe_if_due<T, E>(
        &self,
        request: impl Future<Output = Option<Result<T, E>>>,
    ) -> Result<(), E> {
        if !self.change(Observed::begin_probe) {
            return Ok(());
        }
        let result = request.await.map(|result| result.map(drop));
        self.observe(|observed| {
            if observed.hint != Hint::Absent {
                observed.hint = Hint::Checked;
            }
            match result {
                Some(Ok(())) => observed.close(),
                None if observed.outage.is_none() => {}
                // For a skipped probe, this only schedules the next one.
                Some(Err(_)) | None => observed.open(),
            }
        });
        result.unwrap_or(Ok(()))
    }

    /// When a request last succeeded, or else when the circuit was created. Also kept while the breaker is disabled.
    pub fn succeeded_at(&self) -> Instant {
        *self.succeeded_at.lock()
    }

    /// The number of consecutive failures while the circuit is open or half-open, and `None` while it is closed.
    pub fn failures_if_open(&self) -> Option<u32> {
        let observed = self.observed.lock();
        observed.outage.map(|_| observed.failures.count)
    }

    /// Whether a request has failed since the last success. Never set while the breaker is disabled.
    pub fn has_failed(&self) -> bool {
        self.observed.lock().failures.count > 0
    }

    /// Opens the circuit after a failed check that ran outside [`probe_if_due`](Self::probe_if_due).
    pub fn trip(&self) {
        self.observe(|observed| {
            if observed.outage.is_none() {
                observed.open();
            }
        });
    }

    pub(super) fn succeeded(&self) {
        *self.succeeded_at.lock() = Instant::now();
        self.observe(Observed::close);
    }

    pub(super) fn failed(&self) {
        self.observe(|observed| {
            observed.failures.extend();
            if observed.outage.is_none() && observed.failures.count >= observed.settings.failure_threshold {
                observed.open();
            }
        });
    }

    pub(super) fn answered_after(&self, sample: Duration) {
        self.observe(|observed| {
            let before = observed.latency().unwrap_or(sample);
            let smoothed = (before * (SAMPLE_PART - 1) + sample) / SAMPLE_PART;
            observed.latency = Some((smoothed, Instant::now()));
        });
    }

    fn observe(&self, note: impl FnOnce(&mut Observed)) {
        self.change(|observed| {
            if observed.settings.enabled {
                note(observed);
            }
        });
    }

    fn change<T>(&self, change: impl FnOnce(&mut Observed) -> T) -> T {
        let mut observed = self.observed.lock();
        let before = observed.state();
        let result = change(&mut observed);
        if observed.state() != before {
            (self.on_transition)(&self.name, before, observed.state());
        }
        result
    }
}

impl Observed {
    fn state(&self) -> CircuitState {
        match self.outage {
            None => CircuitState::Closed,
            Some(Outage { next_probe: None, .. }) => CircuitState::HalfOpen,
            Some(_) => CircuitState::Open,
        }
    }

    fn reading(&self) -> Reading {
        let BreakerSettings {
            failure_threshold,
            open_timeout,
            ..
        } = self.settings;
        let doubt = open_timeout / DOUBT_PART;
        let reads = if self.outage.is_some() {
            Outlook::Bad
        } else if self.failures.grew_within(doubt) || matches!(self.hint, Hint::Heard | Hint::Checking) {
            Outlook::Doubtful
        } else {
            Outlook::Good
        };
        let writes = if self.failed_writes.count >= failure_threshold
            && self.failed_writes.grew_within(open_timeout)
        {
            Outlook::Bad
        } else if self.failed_writes.grew_within(doubt) {
            Outlook::Doubtful
        } else {
            Outlook::Good
        };
        Reading {
            reads,
            writes: writes.max(reads),
            open_for: self.outage.map(|outage| outage.since.elapsed()),
            latency: self.latency(),
        }
    }

    fn latency(&self) -> Option<Duration> {
        let (latency, measured) = self.latency?;
        (measured.elapsed() < LATENCY_KEPT).then_some(latency)
    }

    fn begin_probe(&mut self) -> bool {
        match &mut self.outage {
            Some(outage) => outage.next_probe.take_if(|due| *due <= Instant::now()).is_some(),
            None if self.hint == Hint::Heard => {
                self.hint = Hint::Checking;
                true
            }
            None => false,
        }
    }

    fn open(&mut self) {
        let now = Instant::now();
        let timeout = self.settings.open_timeout;
        // Without randomness the probe merely comes on time.
        let share = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
        self.outage = Some(Outage {
            since: self.outage.map_or(now, |outage| outage.since),
            next_probe: Some(now + timeout + (timeout / JITTER_PART).mul_f64(share)),
        });
    }

    fn close(&mut self) {
        self.failures = Streak::default();
        if self.outage.take().is_some() {
            // The outage explains them.
            self.failed_writes = Streak::default();
        }
    }
}

impl Streak {
    fn extend(&mut self) {
        self.count = self.count.saturating_add(1);
        self.last = Some(Instant::now());
    }

    fn grew_within(&self, time: Duration) -> bool {
        self.last.is_some_and(|last| last.elapsed() < time)
    }
}
