//! The state of one backend's circuit breaker.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_types::BackendName;
use tokio::time::Instant;

/// A probe comes up to this part of `open_timeout` late, so that nodes which saw one outage do not probe in step.
const JITTER_PART: u32 = 4;

/// A failure casts doubt for this part of `open_timeout`: long enough for a client's retry to go elsewhere.
const DOUBT_PART: u32 = 3;

/// A new sample makes up this part of the latency, as in TCP's smoothed round-trip time.
const SAMPLE_PART: u32 = 8;

/// After this long without a read the latency is unknown again, so that a backend that was slow gets another chance.
const LATENCY_KEPT: Duration = Duration::from_secs(60);

/// When a failing backend is left alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BreakerSettings {
    /// Whether anything is observed.
    pub enabled: bool,
    /// Failures in a row that open the circuit.
    pub failure_threshold: u32,
    /// From its opening, or a failed probe, to the next probe.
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

/// The position of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CircuitState {
    /// The backend is used.
    Closed,
    /// It is left alone.
    Open,
    /// It is left alone, and one probe is under way.
    HalfOpen,
}

/// What to expect of the next request; best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outlook {
    /// Success.
    Good,
    /// The last one has failed, or another node says that its own do.
    Doubtful,
    /// Failure.
    Bad,
}

/// What a [`Circuit`] says at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// What to expect of a read.
    pub reads: Outlook,
    /// What to expect of a write; never more than of a read.
    pub writes: Outlook,
    /// For how long the circuit has not been closed.
    pub open_for: Option<Duration>,
    /// How long reads have waited for their first byte of late.
    pub latency: Option<Duration>,
}

/// The circuit breaker of one backend on one node. Failures in a row open it; any success closes it.
#[derive(Debug)]
pub struct Circuit {
    name: Arc<BackendName>,
    on_transition: fn(&BackendName, CircuitState, CircuitState),
    observed: Mutex<Observed>,
}

#[derive(Debug, Default)]
struct Observed {
    settings: BreakerSettings,
    outage: Option<Outage>,
    failures: Streak,
    /// Kept apart, since a backend that is full or read-only answers every read and probe.
    failed_writes: Streak,
    hint: Hint,
    latency: Option<(Duration, Instant)>,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    since: Instant,
    /// `None` while a probe is under way.
    next_probe: Option<Instant>,
}

/// Failures without a success in between.
#[derive(Debug, Default)]
struct Streak {
    count: u32,
    last: Option<Instant>,
}

/// What has become of the word of other nodes that the backend fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Hint {
    #[default]
    Absent,
    Heard,
    Checking,
    Checked,
}

impl Circuit {
    /// A closed circuit. `on_transition` is told the old and the new state, in order, and must not use the circuit.
    pub fn new(name: Arc<BackendName>, on_transition: fn(&BackendName, CircuitState, CircuitState)) -> Self {
        Self {
            name,
            on_transition,
            observed: Mutex::default(),
        }
    }

    /// Goes by these settings from now on. Switched off, it forgets what it has seen.
    pub fn configure(&self, settings: BreakerSettings) {
        self.change(|observed| {
            if !settings.enabled {
                *observed = Observed::default();
            }
            observed.settings = settings;
        });
    }

    /// What it says now.
    pub fn reading(&self) -> Reading {
        self.observed.lock().reading()
    }

    /// Notes that a replica was written and verified.
    pub fn write_succeeded(&self) {
        self.observe(|observed| observed.failed_writes = Streak::default());
    }

    /// Notes that a replica was refused, stored wrongly or taken too slowly.
    pub fn write_failed(&self) {
        self.observe(|observed| observed.failed_writes.extend());
    }

    /// Notes that the circuit of another node is open. That calls for one probe, which decides: the fault may lie with
    /// that node.
    pub fn hint(&self) {
        self.observe(|observed| {
            if observed.hint == Hint::Absent {
                observed.hint = Hint::Heard;
            }
        });
    }

    /// Notes that no other node's circuit is open.
    pub fn withdraw_hint(&self) {
        self.observe(|observed| observed.hint = Hint::Absent);
    }

    /// Runs `request` if a probe is due, and opens or closes by its result. To be awaited to its end: no other probe
    /// is due meanwhile.
    ///
    /// # Errors
    /// That of `request`.
    pub async fn probe_if_due<T, E>(&self, request: impl Future<Output = Result<T, E>>) -> Result<(), E> {
        if !self.change(Observed::begin_probe) {
            return Ok(());
        }
        let result = request.await.map(drop);
        self.observe(|observed| {
            if observed.hint != Hint::Absent {
                observed.hint = Hint::Checked;
            }
            match result {
                Ok(()) => observed.close(),
                Err(_) => observed.open(),
            }
        });
        result
    }

    pub(super) fn succeeded(&self) {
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
        let (now, timeout) = (Instant::now(), self.settings.open_timeout);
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
