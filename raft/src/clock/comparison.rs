//! Compares the local clock with the clocks of peers and backends, and derives agreed time from them.
//!
//! Each peer's reported time is stored with the local monotonic time of the report, so the peer's current time can be
//! extrapolated. A jump of the local clock is therefore detected before the next entry is timestamped, and an
//! unreachable peer still counts for a while.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_types::{MillisUtc, NodeName};

use super::{ClockVerdict, TOLERANCE};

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
    /// Whether this node was the only voter when it last asked every peer.
    is_only_voter: bool,
    /// The last time on which several clocks agreed. It runs on while they disagree.
    holdover: Option<Reading>,
    /// The stored expiry clock, and when this node first saw that value.
    floor: Option<Reading>,
    /// Whether the last comparison confirmed this node's clock.
    is_confirmed: bool,
}

/// The time by which a node stamps entries and sets deadlines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Agreement {
    pub(crate) time: MillisUtc,
    /// Otherwise `time` is an estimate.
    pub(crate) clocks_agree: bool,
}

impl PeerReading {
    /// By how many milliseconds every clock that counts, the own one too, is ahead of the own one now; sorted.
    fn all_ahead(&mut self, own: MillisUtc, now: Instant) -> Vec<i64> {
        self.clocks.retain(|_, reading| reading.counts(now));
        let mut all = vec![0];
        all.extend(self.clocks.values().map(|reading| reading.ahead(own, now)));
        let backends = self.backends.iter().filter(|reading| reading.counts(now));
        all.extend(backends.map(|reading| reading.ahead(own, now)));
        if all.len() < ENOUGH {
            // One provider alone must not put a node's clock in doubt.
            all.truncate(1 + self.clocks.len());
        }
        all.sort_unstable();
        all
    }

    /// How far the best estimate is ahead of the own clock, while the clocks in `all` have no majority.
    fn estimate(&self, all: &[i64], own: MillisUtc, now: Instant) -> i64 {
        let holdover = self.holdover.map(|reading| reading.ahead(own, now));
        let floor = self.floor.map(|reading| reading.ahead(own, now));
        let heard = lower_median(all).filter(|_| all.len() > 1);
        holdover.or(heard).max(floor).unwrap_or(0)
    }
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
        clocks.asked_all(true);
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
        // Zero is a missing field, not a time.
        if shown == MillisUtc(0) || exchange > LONGEST_EXCHANGE {
            return;
        }
        let at = asked + exchange / 2;
        self.0.lock().clocks.insert(peer.clone(), Reading { shown, at });
    }

    /// From now on a clock that was not heard is one that cannot be heard.
    pub(crate) fn asked_all(&self, is_only_voter: bool) {
        let mut heard = self.0.lock();
        heard.asked_all = true;
        heard.is_only_voter = is_only_voter;
    }

    /// Takes a time that has certainly passed. It advances with elapsed time until another is set.
    pub(crate) fn set_floor(&self, shown: MillisUtc, at: Instant) {
        let mut heard = self.0.lock();
        if heard.floor.is_none_or(|floor| floor.shown != shown) {
            heard.floor = Some(Reading { shown, at });
        }
    }

    /// Whether the last comparison confirmed this node's clock.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.0.lock().is_confirmed
    }

    /// Agreed time, when this node's clock shows `own`. Called for every entry, so it must not wait.
    pub(crate) fn agree(&self, own: MillisUtc, at: Instant) -> Agreement {
        let mut heard = self.0.lock();
        let all = heard.all_ahead(own, at);
        let of_majority = majority_ahead(&all);
        let is_alone = heard.is_only_voter && heard.clocks.is_empty();
        let agreed = of_majority.or(is_alone.then_some(0));
        let ahead = agreed.unwrap_or_else(|| heard.estimate(&all, own, at));
        let time = MillisUtc(own.0.saturating_add_signed(ahead));
        if of_majority.is_some() {
            heard.holdover = Some(Reading { shown: time, at });
        }
        heard.is_confirmed = agreed == Some(0);
        Agreement {
            time,
            clocks_agree: agreed.is_some(),
        }
    }

    /// Milliseconds by which the median of all clocks is ahead of the own one; `None` with too few of them.
    pub(crate) fn median_ahead(&self, own: MillisUtc, at: Instant) -> Option<i64> {
        let all = self.all_ahead(own, at);
        (all.len() >= ENOUGH).then(|| median(&all))
    }

    pub(super) fn judge(&self, own: MillisUtc, at: Instant) -> ClockVerdict {
        let all = self.all_ahead(own, at);
        if all.len() < ENOUGH {
            let asked_all = self.0.lock().asked_all;
            return if asked_all {
                ClockVerdict::TooFew
            } else {
                ClockVerdict::NotYet
            };
        }
        match majority_ahead(&all) {
            None => ClockVerdict::NoMajority,
            Some(0) => ClockVerdict::Agrees,
            Some(_) => ClockVerdict::Off,
        }
    }

    fn all_ahead(&self, own: MillisUtc, now: Instant) -> Vec<i64> {
        self.0.lock().all_ahead(own, now)
    }
}

/// How far a majority of at least two clocks is ahead of the own one: 0 if that belongs to it.
fn majority_ahead(sorted: &[i64]) -> Option<i64> {
    let middle = if sorted.len() < ENOUGH { 0 } else { median(sorted) };
    let near: Vec<i64> = sorted
        .iter()
        .copied()
        .filter(|ahead| is_near(*ahead, middle))
        .collect();
    if near.len() < 2 || near.len() * 2 <= sorted.len() {
        return None;
    }
    Some(if is_near(0, middle) { 0 } else { median(&near) })
}

fn lower_median(sorted: &[i64]) -> Option<i64> {
    sorted.get(sorted.len().checked_sub(1)? / 2).copied()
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
        clocks.asked_all(false);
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
    fn a_backend_decides_between_two_nodes_while_it_is_heard() {
        let at = Instant::now();
        let own = MillisUtc(NOON);
        let clocks = clocks(&[60_000], at);
        clocks.set_backends(&[(own, at)]);
        assert_eq!(clocks.judge(own, at), ClockVerdict::Agrees);
        clocks.set_backends(&[(MillisUtc(NOON + 60_000), at)]);
        assert_eq!(clocks.judge(own, at), ClockVerdict::Off);
        assert_eq!(clocks.agree(own, at), agreement(60_000, true));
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
        assert_eq!(clocks.all_ahead(MillisUtc(NOON), at), [0]);
        assert_eq!(clocks.judge(MillisUtc(NOON), at), ClockVerdict::NotYet);
        clocks.asked_all(false);
        assert_eq!(clocks.judge(MillisUtc(NOON), at), ClockVerdict::TooFew);
    }

    fn agreement(ahead: i64, clocks_agree: bool) -> Agreement {
        let time = MillisUtc(NOON.checked_add_signed(ahead).unwrap());
        Agreement { time, clocks_agree }
    }

    #[test]
    fn a_starting_node_takes_the_majority_or_else_a_cautious_time() {
        let at = Instant::now();
        let cases: &[(&[i64], i64, bool)] = &[
            (&[], -50_000, false),
            (&[1_500], 0, true),
            (&[9_000], 0, false),
            (&[-9_000], -9_000, false),
            (&[-90_000], -50_000, false),
            (&[0, 9_000], 0, true),
            (&[9_000, 10_000], 9_500, true),
            (&[-90_000, -90_000], -90_000, true),
            (&[-9_000, -20_000], -9_000, false),
            (&[0, -9_000, -9_000], -9_000, false),
        ];
        for &(peers, ahead, agree) in cases {
            let clocks = clocks(peers, at);
            clocks.set_floor(MillisUtc(NOON - 50_000), at);
            assert_eq!(
                clocks.agree(MillisUtc(NOON), at),
                agreement(ahead, agree),
                "{peers:?}"
            );
        }
    }

    #[test]
    fn time_neither_jumps_nor_stops_when_agreement_ends() {
        let at = Instant::now();
        let clocks = clocks(&[0], at);
        assert_eq!(clocks.agree(MillisUtc(NOON), at), agreement(0, true));
        for own in [1, 2 * NOON] {
            let found = clocks.agree(MillisUtc(own), at + Duration::from_secs(7));
            assert_eq!(found, agreement(7_000, false));
        }
    }

    #[test]
    fn the_floor_advances_and_can_be_lowered() {
        let at = Instant::now();
        let later = at + Duration::from_secs(7);
        let clocks = clocks(&[], at);
        clocks.set_floor(MillisUtc(NOON), at);
        clocks.set_floor(MillisUtc(NOON), later);
        assert_eq!(clocks.agree(MillisUtc(1), later), agreement(7_000, false));
        clocks.set_floor(MillisUtc(NOON - 5), later);
        assert_eq!(clocks.agree(MillisUtc(1), later), agreement(-5, false));
    }

    #[test]
    fn an_only_voter_trusts_itself_until_two_providers_outvote_it() {
        let at = Instant::now();
        let clocks = PeerClocks::without_peers();
        let provider = (MillisUtc(NOON - 9_000), at);
        clocks.set_backends(&[provider]);
        assert_eq!(clocks.agree(MillisUtc(NOON), at), agreement(0, true));
        clocks.set_backends(&[provider, provider]);
        assert_eq!(clocks.agree(MillisUtc(NOON), at), agreement(-9_000, true));
    }
}
