//! Finds slow and refusing providers from real requests. Comparing them like disks would spend their budgets.

use std::ops::Range;
use std::time::Duration;

use node_backend::ErrorKind;
use node_backend::s3::ProviderResponse;
use tokio::time::Instant;

/// The time of a larger write depends on this node's bandwidth.
pub(crate) const LARGEST_TIMED_WRITE: u64 = 256 * 1024;
/// A slow request takes longer than this, and `SLOW_FACTOR` times the usual time.
const SLOW_AFTER: Duration = Duration::from_secs(2);
const SLOW_FACTOR: u32 = 4;
/// The inverse weight of a new sample in the usual time.
const SAMPLE_PART: u32 = 8;
/// The consecutive slow requests or refused writes that demote a provider.
const STREAK: u32 = 3;
/// After this, a request finds out whether the provider has recovered.
const DEMOTED_FOR: Duration = Duration::from_secs(60);
/// One slow read ranks a provider last for reads for this long, so that the next reads do not wait for it too.
const DOUBTED_FOR: Duration = Duration::from_secs(10);
/// Longer than the demotion, so that the problem stays in the status between occasional writes.
const REFUSAL_KEPT: Duration = Duration::from_secs(15 * 60);
/// A provider hangs once gets have stalled for this long without any response.
const HANG_AFTER: Duration = Duration::from_secs(3);
/// A hang is shown for this long after its last get has ended, which covers a client's pause between retries.
const HANG_KEPT: Duration = Duration::from_secs(30);
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// This node's recent requests to one backend.
#[derive(Debug, Default)]
pub(crate) struct ProviderHealth {
    /// Separate from `writes`, so that fast requests of one kind do not hide slow ones of the other.
    reads: Timing,
    writes: Timing,
    refused: Streak,
    /// The latest writes, as far as they were refused for lack of space.
    full: Streak,
    /// The writes that got an error response other than a refusal.
    failed: Streak,
    /// The response to the last refused write.
    pub(super) refusal: Option<ProviderResponse>,
    /// The last response in `failed`.
    write_error: Option<ProviderResponse>,
    /// The error response to the last identity check.
    pub(super) read_error: Option<ProviderResponse>,
    /// When an identity check last failed at the provider, or on the way there.
    pub(super) check_failed_at: Option<Instant>,
    /// When a get last stalled. Unlike the streak of slow reads, this outlasts a fast one.
    stalled_at: Option<Instant>,
    /// When a get last succeeded.
    read_at: Option<Instant>,
    /// When stalled gets were first and last seen waiting since then.
    waiting: Option<Range<Instant>>,
    is_key_suspected: bool,
    key_checked: Option<Instant>,
}

#[derive(Debug, Default)]
struct Streak {
    count: u32,
    last: Option<Instant>,
}

impl Streak {
    fn extend(&mut self) {
        self.count = self.count.saturating_add(1);
        self.last = Some(Instant::now());
    }

    fn was_long_within(&self, time: Duration) -> bool {
        self.count >= STREAK && self.last.is_some_and(|last| last.elapsed() < time)
    }
}

#[derive(Debug, Default)]
struct Timing {
    /// The moving average of the requests that were not slow.
    usual: Option<Duration>,
    slow: Streak,
}

impl Timing {
    fn slow_after(&self) -> Duration {
        SLOW_AFTER.max(self.usual.unwrap_or_default() * SLOW_FACTOR)
    }

    fn record(&mut self, time: Duration) {
        if time > self.slow_after() {
            return self.slow.extend();
        }
        self.slow = Streak::default();
        self.usual = Some((self.usual.unwrap_or(time) * (SAMPLE_PART - 1) + time) / SAMPLE_PART);
    }
}

impl ProviderHealth {
    pub(crate) fn time_write(&mut self, time: Duration) {
        self.writes.record(time);
    }

    /// `time` ends with the response's headers, because the client sets the pace of the body.
    pub(crate) fn time_read(&mut self, time: Duration) {
        self.read_at = Some(Instant::now());
        self.waiting = None;
        // One download sends several gets at once, and one pause delays them all.
        let overlaps = self.reads.slow.last.is_some_and(|last| last.elapsed() < time);
        if !overlaps {
            self.reads.record(time);
        }
    }

    /// How long a get may be without a response before it has stalled.
    pub(super) fn stall_after(&self) -> Duration {
        self.reads.slow_after()
    }

    /// Counts a get as slow before it has a response, which may never come. Concurrent gets count once.
    pub(super) fn read_stalled(&mut self, sent_at: Instant) {
        self.stalled_at = Some(Instant::now());
        if self.reads.slow.last.is_none_or(|last| last <= sent_at) {
            self.reads.slow.extend();
        }
    }

    /// Notes that a stalled get is still waiting. That says nothing about the provider if a later get has succeeded.
    pub(super) fn read_waits(&mut self, sent_at: Instant) {
        if self.read_at.is_none_or(|read_at| read_at <= sent_at) {
            let now = Instant::now();
            let since = self.recent_wait().map_or(now, |waiting| waiting.start);
            self.waiting = Some(since..now);
        }
    }

    fn recent_wait(&self) -> Option<&Range<Instant>> {
        let waiting = self.waiting.as_ref();
        waiting.filter(|waiting| waiting.end.elapsed() < HANG_KEPT)
    }

    /// Whether gets keep waiting, and none succeeds. The circuit opens only much later, when they time out.
    pub(super) fn hangs(&self) -> bool {
        self.recent_wait()
            .is_some_and(|waiting| waiting.end - waiting.start >= HANG_AFTER)
    }

    /// Whether a get has stalled lately, and may still hold its connection.
    pub(super) fn may_hang(&self) -> bool {
        self.stalled_at.is_some_and(|at| at.elapsed() < DEMOTED_FOR)
    }

    /// Whether the latest read was slow, and recent.
    pub(super) fn has_stalled(&self) -> bool {
        self.reads
            .slow
            .last
            .is_some_and(|last| last.elapsed() < DOUBTED_FOR)
    }

    pub(crate) fn write_failed(&mut self, kind: &ErrorKind, response: Option<ProviderResponse>) {
        if matches!(kind, ErrorKind::Full) {
            self.full.extend();
        } else {
            self.full = Streak::default();
        }
        if matches!(kind, ErrorKind::Denied | ErrorKind::Full) {
            self.refused.extend();
            self.refusal = response;
        } else if response.is_some() {
            self.failed.extend();
            self.write_error = response;
        }
    }

    pub(crate) fn identity_checked(&mut self, error: Option<&node_backend::Error>) {
        // An unsent request, as during a pause that the provider has asked for, tells nothing new.
        if error.is_some_and(|error| error.is_unsent() && !matches!(error.kind(), ErrorKind::Unavailable)) {
            return;
        }
        if error.is_some_and(|error| error.budget_refusal().is_none() && !error.is_from_local_queue()) {
            self.check_failed_at = Some(Instant::now());
        }
        self.read_error = error.and_then(ProviderResponse::of);
        if error.is_some() {
            // The outage explains them.
            self.failed = Streak::default();
        }
    }

    /// The last error response, while writes keep getting one that is no refusal.
    pub(super) fn repeated_write_error(&self) -> Option<&ProviderResponse> {
        let is_repeated = self.failed.was_long_within(DEMOTED_FOR);
        self.write_error.as_ref().filter(|_| is_repeated)
    }

    pub(crate) fn forget_refusals(&mut self) {
        self.refused = Streak::default();
        self.full = Streak::default();
        self.failed = Streak::default();
    }

    /// Forgets the responses to a replaced key. If that was refused, a check of the new one is due.
    pub(super) fn key_changed(&mut self, was_denied: bool) {
        self.is_key_suspected |= was_denied || self.refused.count > 0;
        self.forget_refusals();
        self.read_error = None;
        self.key_checked = None;
    }

    /// Whether to probe now. A provider at its cap also responds with 403, so only a read can blame the key.
    pub(super) fn take_key_check(&mut self, was_denied: bool) -> bool {
        self.is_key_suspected |= was_denied;
        let is_due = self.is_key_suspected
            && self
                .key_checked
                .is_none_or(|last| last.elapsed() >= KEY_CHECK_INTERVAL);
        if is_due {
            self.is_key_suspected = false;
            self.key_checked = Some(Instant::now());
        }
        is_due
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.reads.slow.was_long_within(DEMOTED_FOR) || self.writes.slow.was_long_within(DEMOTED_FOR)
    }

    pub(super) fn refuses_writes(&self) -> bool {
        self.refused.was_long_within(REFUSAL_KEPT)
    }

    /// Whether the last write was refused for lack of space.
    pub(super) fn was_full(&self) -> bool {
        self.full.count > 0
    }

    /// Whether writes keep being refused for lack of space. A disk's refusals count only briefly, because its reports
    /// show when it has space again.
    pub(super) fn stays_full(&self, is_provider: impl FnOnce() -> bool) -> bool {
        self.full.was_long_within(DEMOTED_FOR) || (self.full.was_long_within(REFUSAL_KEPT) && is_provider())
    }

    pub(super) fn is_demoted_for_refusals(&self) -> bool {
        self.refused.was_long_within(DEMOTED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slowness_is_relative_and_never_becomes_usual() {
        let mut health = ProviderHealth::default();
        for seconds in [1, 3, 3, 3, 9, 9, 1, 9, 9] {
            health.time_write(Duration::from_secs(seconds));
            assert!(!health.is_slow());
        }
        for _ in 0..50 {
            health.time_write(Duration::from_secs(9));
            assert!(health.is_slow());
            tokio::time::advance(DEMOTED_FOR).await;
            assert!(!health.is_slow());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_slow_reads_count_once() {
        let mut health = ProviderHealth::default();
        let time = Duration::from_secs(3);
        for expected in [false, false, true] {
            tokio::time::advance(time).await;
            for _ in 0..STREAK {
                health.time_read(time);
            }
            health.time_write(Duration::ZERO);
            assert_eq!(health.is_slow(), expected);
        }
        tokio::time::advance(DEMOTED_FOR).await;
        assert!(!health.is_slow());
    }

    #[tokio::test(start_paused = true)]
    async fn a_hang_lasts_while_gets_wait_and_none_succeeds() {
        for is_answered in [false, true] {
            let mut health = ProviderHealth::default();
            let sent_at = Instant::now();
            for expected in [false, true] {
                health.read_waits(sent_at);
                assert_eq!(health.hangs(), expected);
                tokio::time::advance(HANG_AFTER).await;
            }
            if is_answered {
                health.time_read(Duration::ZERO);
            } else {
                tokio::time::advance(HANG_KEPT).await;
            }
            // After the expiry, the waiting get starts a new hang. After a later get has succeeded, it does not.
            for expected in [false, !is_answered] {
                health.read_waits(sent_at);
                assert_eq!(health.hangs(), expected);
                tokio::time::advance(HANG_AFTER).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn key_checks_are_rate_limited() {
        let mut health = ProviderHealth::default();
        for expected in [true, false] {
            assert_eq!(health.take_key_check(true), expected);
        }
        for expected in [true, false] {
            tokio::time::advance(KEY_CHECK_INTERVAL).await;
            assert_eq!(health.take_key_check(false), expected);
        }
    }
}
