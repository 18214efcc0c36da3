//! Adaptive throttling of non-urgent transfers in favour of client requests (ADR 39).
//!
//! The impact of a transfer depends on CPU, network and provider, so no fixed rate suits all deployments. Transfers
//! pause periodically to measure baseline read latency, and slow down while latency is above that baseline.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::metadata::{Latencies, Reads};

/// Requests per second from which a node counts as busy: above what operators and monitors ask.
const BUSY_REQUESTS: f64 = 20.0;

/// Over how long requests are counted at least.
const SAMPLE: Duration = Duration::from_secs(1);

/// What one of the concurrent transfers is given on a busy node at most: ten blobs or 8 MiB a second.
const PER_BLOB: Duration = Duration::from_millis(100);
const BYTES_PER_SECOND: f64 = 8.0 * 1024.0 * 1024.0;

/// The minimum fraction of that rate, so that a drain finishes under any load.
const SLOWEST: f64 = 1.0 / 16.0;

/// Speed adjustment per sample. Slowing down is faster than speeding up.
const BRAKE: f64 = 0.5;
const SPEED_UP: f64 = 1.2;

/// Tolerated ratio of read p99 to its baseline. Lower than the target of 1.5, because a sample shows a slowdown only
/// after it has happened.
const TOLERATED: f64 = 1.2;

/// How long a baseline stays valid. Pausing to measure it takes a twentieth of the time.
const BASELINE_AGE: Duration = Duration::from_secs(40);

/// Time for the requests that the work has under way to end, before a baseline is taken.
const SETTLING: Duration = Duration::from_millis(200);

/// How far the pace may fall behind and catch up. Timers are coarser than the cost of a small piece.
const SLACK: Duration = Duration::from_millis(5);

/// What is about to be done.
#[derive(Debug, Clone, Copy)]
pub(in crate::jobs) enum Cost {
    /// The requests and commands for one blob.
    Blob,
    /// So many bytes are moved.
    Bytes(usize),
}

/// Whether any of a job's tasks is for an at-risk blob. That task may be waiting for a transfer slot, so no transfer
/// is throttled meanwhile.
#[derive(Debug, Clone, Default)]
pub(in crate::jobs) struct UrgentWork(watch::Sender<()>);

/// Disables throttling until it is dropped.
pub(super) type UrgentWorkGuard = watch::Receiver<()>;

impl UrgentWork {
    pub(super) fn call_for(&self) -> UrgentWorkGuard {
        self.0.subscribe()
    }

    fn is_called_for(&self) -> bool {
        !self.0.is_closed()
    }
}

/// Spaces out the work of all transfers of a job, which take turns at it.
#[derive(Debug)]
pub(in crate::jobs) struct Pace {
    reads: Reads,
    haste: UrgentWork,
    sample: Sample,
    is_busy: bool,
    /// The reads of a time in which the work stood still, and when that ended.
    baseline: Option<(Latencies, Instant)>,
    /// From [`SLOWEST`] to 1.
    speed: f64,
    free: Instant,
}

/// The node's counts at one moment.
#[derive(Debug)]
struct Sample {
    at: Instant,
    requests: u64,
    latencies: Latencies,
}

impl Sample {
    fn of(reads: &Reads) -> Self {
        Self {
            at: Instant::now(),
            requests: reads.begun(),
            latencies: reads.latencies(),
        }
    }
}

impl Pace {
    pub(in crate::jobs) fn new(reads: &Reads, haste: &UrgentWork) -> Self {
        Self {
            reads: reads.clone(),
            haste: haste.clone(),
            sample: Sample::of(reads),
            is_busy: false,
            baseline: None,
            speed: SLOWEST,
            free: Instant::now(),
        }
    }

    /// Looks at what clients have done since the last sample, if another is due.
    pub(super) fn observe(&mut self) {
        let elapsed = self.sample.at.elapsed();
        if elapsed < SAMPLE {
            return;
        }
        let earlier = std::mem::replace(&mut self.sample, Sample::of(&self.reads));
        self.is_busy =
            (self.sample.requests - earlier.requests) as f64 >= BUSY_REQUESTS * elapsed.as_secs_f64();
        // A time without paced work says nothing of what clients bear.
        if let Some((baseline, _)) = &self.baseline
            && self.free > earlier.at
        {
            let is_felt = is_slower(&self.sample.latencies.since(&earlier.latencies), baseline);
            self.speed = (self.speed * if is_felt { BRAKE } else { SPEED_UP }).clamp(SLOWEST, 1.0);
        }
    }

    /// Waits until it may be done.
    pub(in crate::jobs) async fn admit(&mut self, cost: Cost, concurrency: usize) {
        self.observe();
        if !self.is_busy || self.haste.is_called_for() {
            return;
        }
        if self
            .baseline
            .as_ref()
            .is_none_or(|(_, at)| at.elapsed() >= BASELINE_AGE)
        {
            self.stand_still().await;
        }
        let now = Instant::now();
        if self.free > now {
            sleep_until(self.free).await;
        } else if self.free + SLACK < now {
            self.free = now;
        }
        let cost = match cost {
            Cost::Blob => PER_BLOB,
            Cost::Bytes(bytes) => Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND),
        };
        self.free += cost.div_f64(self.speed * concurrency.max(1) as f64);
    }

    /// Uses the better of two samples. Otherwise one latency spike would mask all slowdowns until the baseline
    /// expires.
    async fn stand_still(&mut self) {
        sleep(SETTLING).await;
        let calmer = std::cmp::min_by_key(self.listen().await, self.listen().await, |reads| {
            reads.p99().unwrap_or(Duration::MAX)
        });
        self.sample = Sample::of(&self.reads);
        self.baseline = Some((calmer, self.sample.at));
    }

    async fn listen(&self) -> Latencies {
        let earlier = self.reads.latencies();
        sleep(SAMPLE).await;
        self.reads.latencies().since(&earlier)
    }
}

fn is_slower(reads: &Latencies, baseline: &Latencies) -> bool {
    // One read in n is slower than n others by chance alone.
    let expected = (1.0 / baseline.count() as f64).max(0.01) * reads.count() as f64;
    baseline
        .p99()
        .is_some_and(|usual| reads.slower_than(usual.mul_f64(TOLERATED)) as f64 > expected)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Blobs per second in the second of two minutes. A read takes what `millis` makes of the time since the start and
    /// of whether a blob was begun in the last 50 ms, and the one before it too.
    async fn rate(reads_per_second: u32, millis: impl Fn(Duration, bool) -> u64) -> u64 {
        const MINUTE: Duration = Duration::from_secs(60);
        let (reads, start) = (Reads::default(), Instant::now());
        let (mut pace, mut blobs, latest) = (
            Pace::new(&reads, &UrgentWork::default()),
            0,
            Cell::new([start; 2]),
        );
        let clients = async {
            while start.elapsed() < 2 * MINUTE {
                sleep(Duration::from_secs(1) / reads_per_second).await;
                let is_crowded = latest.get()[0].elapsed() < Duration::from_millis(50);
                let (read, time) = (reads.register(0), millis(start.elapsed(), is_crowded));
                tokio::spawn(async move {
                    sleep(Duration::from_millis(time)).await;
                    read.note_first_bytes();
                });
            }
        };
        let work = async {
            loop {
                pace.admit(Cost::Blob, 5).await;
                latest.set([latest.get()[1], Instant::now()]);
                blobs += u64::from(start.elapsed() > MINUTE);
                sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::select! {
            () = clients => {}
            () = work => {}
        }
        blobs / MINUTE.as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_waits_beside_a_blob_at_risk() {
        let (reads, haste) = (Reads::default(), UrgentWork::default());
        let mut pace = Pace::new(&reads, &haste);
        (0..100).for_each(|_| drop(reads.register(0)));
        sleep(SAMPLE).await;
        let (at_risk, start) = (haste.call_for(), Instant::now());
        pace.admit(Cost::Blob, 1).await;
        assert!(start.elapsed().is_zero());
        drop(at_risk);
        pace.admit(Cost::Blob, 1).await;
        assert!(!start.elapsed().is_zero());
    }

    #[tokio::test(start_paused = true)]
    async fn work_goes_as_fast_as_clients_do_not_feel() {
        let feels_crowds = |_, is_crowded| if is_crowded { 20 } else { 10 };
        let slows_anyway = |time: Duration, _| if time.as_secs() < 10 { 10 } else { 90 };
        let hiccups = |time: Duration, is_crowded| {
            if is_crowded || time.as_secs() % 42 == 1 {
                20
            } else {
                10
            }
        };
        for (case, found, expected) in [
            ("hardly any clients", rate(5, feels_crowds).await, 160..=200),
            ("they feel nothing", rate(200, |_, _| 10).await, 45..=50),
            ("they feel more than 20", rate(200, feels_crowds).await, 10..=20),
            ("hiccups in the baselines", rate(200, hiccups).await, 10..=20),
            ("it is not the work", rate(200, slows_anyway).await, 45..=50),
        ] {
            assert!(expected.contains(&found), "{case}: {found} blobs a second");
        }
    }
}
