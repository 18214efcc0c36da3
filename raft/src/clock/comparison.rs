//! Compares the local clock with the clocks of peers and backends.
//!
//! Each peer's reported time is stored with the local monotonic time of the report, so the peer's current time can be
//! extrapolated. A jump of the local clock is therefore detected before the next entry is timestamped, and an
//! unreachable peer still counts for a while.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_types::{MillisUtc, NodeName};

use super::{ClockComparison, ClockVerdict, TOLERANCE};

/// An answer that took longer than this says too little: the clock may have shown what it says at any
/// moment of that time.
const LONGEST_EXCHANGE: Duration = Duration::from_secs(1);
/// How long a clock counts that was not heard again. By then the worst quartz is off by a tenth of a second.
const KEPT: Duration = Duration::from_secs(10 * 60);
/// Clocks needed to tell which one is wrong.
const ENOUGH: usize = 3;

/// The clocks of peers and backends, as this node has heard them.
#[derive(Debug, Default)]
pub(crate) struct PeerClocks(Mutex<PeerReading>);

#[derive(Debug, Default)]
struct PeerReading {
    clocks: BTreeMap<NodeName, Reading>,
    backends: Vec<Reading>,
    /// Every peer was asked once: who has said nothing by then is not there.
    asked_all: bool,
}

/// What a clock has shown at a moment.
#[derive(Debug, Clone, Copy)]
struct Reading {
    shown: MillisUtc,
    at: Instant,
}

impl Reading {
    fn counts(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.at) < KEPT
    }

    /// By how many milliseconds that clock is ahead of the own one now.
    fn ahead(&self, own: MillisUtc, now: Instant) -> i64 {
        let since = now.saturating_duration_since(self.at).as_millis();
        let shows = i128::from(self.shown.0) + i128::try_from(since).unwrap_or(i128::MAX);
        let ahead = shows - i128::from(own.0);
        let far = if ahead < 0 { i64::MIN } else { i64::MAX };
        i64::try_from(ahead).unwrap_or(far)
    }
}

impl PeerClocks {
    /// For a cluster of one, which has nobody to wait for.
    pub(crate) fn without_peers() -> Self {
        let clocks = Self::default();
        clocks.asked_all();
        clocks
    }

    /// Takes what the clocks of backends have shown and when, in the place of all that they showed before.
    pub(crate) fn set_backends(&self, readings: &[(MillisUtc, Instant)]) {
        self.0.lock().backends = readings
            .iter()
            .map(|&(shown, at)| Reading { shown, at })
            .collect();
    }

    /// Takes the answer of a peer to a question that was asked at `asked` and answered by `answered`.
    pub(crate) fn heard(&self, peer: &NodeName, shown: MillisUtc, asked: Instant, answered: Instant) {
        let exchange = answered.saturating_duration_since(asked);
        // Nodes of an earlier release say nothing.
        if shown == MillisUtc(0) || exchange > LONGEST_EXCHANGE {
            return;
        }
        let at = asked + exchange / 2;
        self.0.lock().clocks.insert(peer.clone(), Reading { shown, at });
    }

    /// From now on a clock that was not heard is one that cannot be heard.
    pub(crate) fn asked_all(&self) {
        self.0.lock().asked_all = true;
    }

    /// Milliseconds by which the median of all clocks is ahead of the own one; `None` with too few of them.
    pub(crate) fn median_ahead(&self, own: MillisUtc, at: Instant) -> Option<i64> {
        let all = self.all_ahead(own, at);
        (all.len() >= ENOUGH).then(|| median(&all))
    }

    /// Peers whose clocks are near the median.
    pub(crate) fn agreeing(&self, own: MillisUtc, at: Instant) -> Vec<NodeName> {
        let Some(median) = self.median_ahead(own, at) else {
            return Vec::new();
        };
        let ahead = self.ahead(own, at).into_iter();
        ahead
            .filter(|(_, ahead)| is_near(*ahead, median))
            .map(|(peer, _)| peer)
            .collect()
    }

    fn judge(&self, own: MillisUtc, at: Instant) -> ClockVerdict {
        let all = self.all_ahead(own, at);
        if all.len() < ENOUGH {
            let asked_all = self.0.lock().asked_all;
            return if asked_all {
                ClockVerdict::TooFew
            } else {
                ClockVerdict::NotYet
            };
        }
        let median = median(&all);
        let near = all.iter().filter(|ahead| is_near(**ahead, median)).count();
        if near * 2 <= all.len() {
            return ClockVerdict::NoMajority;
        }
        if is_near(0, median) {
            ClockVerdict::Agrees
        } else {
            ClockVerdict::Off
        }
    }

    /// By how many milliseconds every clock, the own one too, is ahead of the own one now; sorted.
    fn all_ahead(&self, own: MillisUtc, now: Instant) -> Vec<i64> {
        let mut all: Vec<i64> = self.ahead(own, now).into_values().chain([0]).collect();
        let heard = self.0.lock();
        let backends = heard.backends.iter().filter(|reading| reading.counts(now));
        all.extend(backends.map(|reading| reading.ahead(own, now)));
        all.sort_unstable();
        all
    }

    /// By how many milliseconds each peer's clock is ahead of the own one now.
    fn ahead(&self, own: MillisUtc, now: Instant) -> BTreeMap<NodeName, i64> {
        let mut heard = self.0.lock();
        heard.clocks.retain(|_, reading| reading.counts(now));
        let readings = heard.clocks.iter();
        readings
            .map(|(peer, reading)| (peer.clone(), reading.ahead(own, now)))
            .collect()
    }
}

impl ClockComparison for PeerClocks {
    fn verdict(&self, own: MillisUtc) -> ClockVerdict {
        self.judge(own, raft_time::monotonic())
    }
}

/// The middle one; of an even number the middle between the two.
fn median(sorted: &[i64]) -> i64 {
    let middle = sorted.len() / 2;
    let upper = sorted.get(middle).copied().unwrap_or(0);
    if sorted.len() % 2 == 1 {
        return upper;
    }
    let lower = sorted.get(middle.wrapping_sub(1)).copied().unwrap_or(upper);
    lower.midpoint(upper)
}

fn is_near(ahead: i64, median: i64) -> bool {
    u128::from(ahead.abs_diff(median)) <= TOLERANCE.as_millis()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_800_000_000_000;

    /// Clocks of peers that are ahead of noon by so many milliseconds, heard at once.
    fn clocks(ahead: &[i64], at: Instant) -> PeerClocks {
        let clocks = PeerClocks::default();
        for (number, ahead) in ahead.iter().enumerate() {
            let name = NodeName::new(format!("n{number}")).unwrap();
            let shown = MillisUtc(NOON.checked_add_signed(*ahead).unwrap());
            clocks.heard(&name, shown, at, at);
        }
        clocks.asked_all();
        clocks
    }

    #[test]
    fn a_clock_is_off_when_it_is_far_from_the_median_of_three() {
        let at = Instant::now();
        let year = 365 * 24 * 60 * 60 * 1000;
        let cases: &[(&[i64], ClockVerdict)] = &[
            (&[], ClockVerdict::TooFew),
            (&[year], ClockVerdict::TooFew),
            (&[0, 0], ClockVerdict::Agrees),
            (&[-1_900, 1_900], ClockVerdict::Agrees),
            (&[0, year], ClockVerdict::Agrees),
            (&[-year, -year], ClockVerdict::Off),
            (&[2_001, 2_001], ClockVerdict::Off),
            (&[2_000, 2_000], ClockVerdict::Agrees),
            (&[5_000, 10_000], ClockVerdict::NoMajority),
            (&[-5_000, 5_000], ClockVerdict::NoMajority),
            (&[0, year, year], ClockVerdict::NoMajority),
            (&[0, 0, year], ClockVerdict::Agrees),
            (&[year, year, year], ClockVerdict::Off),
            (&[0, 0, year, -year], ClockVerdict::Agrees),
            (&[year, year, year, 0], ClockVerdict::Off),
        ];
        for (ahead, verdict) in cases {
            assert_eq!(
                clocks(ahead, at).judge(MillisUtc(NOON), at),
                *verdict,
                "{ahead:?}"
            );
        }
    }

    #[test]
    fn a_jump_of_the_own_clock_is_seen_without_hearing_anybody_again() {
        let at = Instant::now();
        let clocks = clocks(&[0, 0], at);
        let later = at + Duration::from_secs(60);
        let judged = |own| clocks.judge(MillisUtc(own), later);
        assert_eq!(judged(NOON + 60_000), ClockVerdict::Agrees);
        assert_eq!(judged(NOON + 63_000), ClockVerdict::Off);
        assert_eq!(judged(NOON), ClockVerdict::Off);
        assert_eq!(clocks.median_ahead(MillisUtc(NOON), later), Some(60_000));
    }

    #[test]
    fn a_backend_decides_between_two_nodes_while_it_is_heard_and_is_no_heir() {
        let at = Instant::now();
        let own = MillisUtc(NOON);
        let clocks = clocks(&[60_000], at);
        clocks.set_backends(&[(own, at)]);
        assert_eq!(clocks.judge(own, at), ClockVerdict::Agrees);
        clocks.set_backends(&[(MillisUtc(NOON + 60_000), at)]);
        assert_eq!(clocks.judge(own, at), ClockVerdict::Off);
        assert_eq!(clocks.agreeing(own, at).len(), 1);
        assert_eq!(clocks.all_ahead(own, at + KEPT), [0]);
    }

    #[test]
    fn a_clock_that_was_not_heard_for_long_counts_no_more() {
        let at = Instant::now();
        let clocks = clocks(&[0, 0], at);
        let later = at + KEPT;
        assert_eq!(clocks.judge(MillisUtc(0), later), ClockVerdict::TooFew);
    }

    #[test]
    fn an_answer_that_took_too_long_or_names_no_time_says_nothing() {
        let at = Instant::now();
        let clocks = PeerClocks::default();
        let name = NodeName::new("n1").unwrap();
        let slow = at + LONGEST_EXCHANGE + Duration::from_millis(1);
        clocks.heard(&name, MillisUtc(NOON), at, slow);
        clocks.heard(&name, MillisUtc(0), at, at);
        assert!(clocks.ahead(MillisUtc(NOON), at).is_empty());
        assert_eq!(clocks.judge(MillisUtc(NOON), at), ClockVerdict::NotYet);
        clocks.asked_all();
        assert_eq!(clocks.judge(MillisUtc(NOON), at), ClockVerdict::TooFew);
    }

    #[test]
    fn leadership_goes_to_a_peer_whose_clock_is_near_the_median() {
        let at = Instant::now();
        let clocks = clocks(&[60_000, 60_500, -9_000, 60_000], at);
        let agreeing = clocks.agreeing(MillisUtc(NOON), at);
        let names: Vec<&str> = agreeing.iter().map(NodeName::as_str).collect();
        assert_eq!(names, ["n0", "n1", "n3"]);
    }
}
