//! The latest reports of the other members, and the decisions that follow from them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_time::Age as _;

use crate::consensus::RaftId;
use crate::network::wire::{self, HealthReport, LinkReport, Stage, StateChecksum};
use crate::timing::{Timing, millis};

/// The lowest of this many round trips is reported, which leaves out queueing.
const ROUND_TRIPS: usize = 10;

/// For this many call timeouts, a report can still name a successor. A node that stays silent longer may be gone.
const SUCCESSOR_TIMEOUTS: u32 = 6;

pub(crate) struct Peers {
    pub(crate) own: RaftId,
    timing: Timing,
    by_id: BTreeMap<RaftId, Peer>,
    /// All members, including this node.
    pub(crate) names: BTreeMap<RaftId, String>,
    /// Their peer addresses, as `host:port`.
    pub(crate) addresses: BTreeMap<RaftId, String>,
    pub(crate) voters: BTreeSet<RaftId>,
    /// When a boot of this node or a peer was last noticed. Any boot may follow a rollback.
    pub(crate) last_boot: Instant,
}

pub(crate) struct Peer {
    /// Empty for a release without probes.
    pub(crate) report: HealthReport,
    /// The last exchange, in either direction.
    pub(crate) heard: Option<Instant>,
    /// When this node last had everything that the peer has committed.
    pub(crate) covered: Option<Instant>,
    /// The last response to a probe, or when the peer became known.
    responded: Instant,
    round_trips: VecDeque<Duration>,
    /// Why the last probe failed, if it did.
    pub(crate) probe_error: Option<String>,
    /// Since when this node or a third one has been in contact with it.
    pub(crate) alive_since: Option<Instant>,
    /// Whether its history differs, in its current boot.
    pub(crate) differs: bool,
    pub(crate) lost_index: u64,
}

impl Peer {
    pub(crate) fn nonce(&self) -> Bytes {
        self.report
            .own
            .as_ref()
            .map(|own| own.nonce.clone())
            .unwrap_or_default()
    }

    pub(crate) fn note_response(&mut self, round_trip: Duration) {
        self.responded = raft_time::monotonic();
        self.probe_error = None;
        self.round_trips.truncate(ROUND_TRIPS - 1);
        self.round_trips.push_front(round_trip);
    }

    fn is_sound(&self) -> bool {
        self.report.stage() == Stage::Sound && !self.differs
    }
}

impl Peers {
    pub(crate) fn new(own: RaftId, timing: Timing) -> Self {
        Self {
            own,
            timing,
            by_id: BTreeMap::new(),
            names: BTreeMap::new(),
            addresses: BTreeMap::new(),
            voters: BTreeSet::new(),
            last_boot: raft_time::monotonic(),
        }
    }

    pub(crate) fn get(&self, id: RaftId) -> Option<&Peer> {
        self.by_id.get(&id)
    }

    pub(crate) fn entry(&mut self, id: RaftId) -> &mut Peer {
        self.by_id.entry(id).or_insert_with(|| Peer {
            report: HealthReport::default(),
            heard: None,
            covered: None,
            responded: raft_time::monotonic(),
            round_trips: VecDeque::new(),
            probe_error: None,
            alive_since: None,
            differs: false,
            lost_index: 0,
        })
    }

    pub(crate) fn others(&self) -> BTreeSet<RaftId> {
        self.names.keys().copied().filter(|id| *id != self.own).collect()
    }

    fn other_voters(&self) -> impl Iterator<Item = RaftId> {
        self.voters.iter().copied().filter(|id| *id != self.own)
    }

    pub(crate) fn name(&self, id: RaftId) -> String {
        self.names
            .get(&id)
            .cloned()
            .unwrap_or_else(|| format!("node {id}"))
    }

    /// The peer, if its report is recent.
    pub(crate) fn fresh(&self, id: RaftId) -> Option<&Peer> {
        self.get(id)
            .filter(|peer| peer.heard.is_some_and(|heard| heard.age() < self.timing.call()))
    }

    pub(crate) fn all_fresh(&self) -> impl Iterator<Item = (RaftId, &Peer)> {
        self.by_id.keys().filter_map(|id| Some((*id, self.fresh(*id)?)))
    }

    pub(crate) fn sound_voters(&self) -> impl Iterator<Item = (RaftId, &Peer)> {
        self.all_fresh()
            .filter(|(id, peer)| self.voters.contains(id) && peer.is_sound())
    }

    fn is_majority(&self, count: usize) -> bool {
        count > self.voters.len() / 2
    }

    pub(crate) fn link(&self, from: RaftId, to: RaftId) -> Option<LinkReport> {
        if from != self.own {
            return self
                .fresh(from)?
                .report
                .links
                .iter()
                .find(|link| link.node == to)
                .copied();
        }
        let peer = self.get(to)?;
        let silent = peer.responded.age();
        let round_trip = peer
            .round_trips
            .iter()
            .min()
            .filter(|_| silent < self.timing.call());
        Some(LinkReport {
            node: to,
            round_trip_micros: round_trip.map(|time| time.as_micros() as u64),
            silent_millis: millis(silent),
        })
    }

    fn is_up(&self, from: RaftId, to: RaftId) -> Option<bool> {
        Some(self.link(from, to)?.round_trip_micros.is_some())
    }

    pub(crate) fn update_liveness(&mut self) {
        for id in self.others() {
            let is_alive =
                self.fresh(id).is_some() || self.names.keys().any(|from| self.is_up(*from, id) == Some(true));
            let since = &mut self.entry(id).alive_since;
            *since = is_alive.then(|| since.unwrap_or_else(raft_time::monotonic));
        }
    }

    /// How many members could follow `leader`: it reaches them, and they are not known to fail in reaching it.
    fn followers(&self, leader: RaftId) -> usize {
        let can_follow =
            |id: &&RaftId| self.is_up(leader, **id) == Some(true) && self.is_up(**id, leader) != Some(false);
        self.names.keys().filter(can_follow).count()
    }

    /// A voter that more members could use than this node or, if this node is unfit, as many.
    pub(crate) fn better_leader(&self, is_unfit: bool) -> Option<RaftId> {
        // A slow disk can block log writes, and with them the Raft thread, which also runs the probes. They all time
        // out then, while enough heartbeats get through to prevent an election. If the links are really down, this
        // node has no quorum, so the transfer interrupts nothing.
        let reaches_voter = self
            .other_voters()
            .any(|id| self.is_up(self.own, id) == Some(true));
        if is_unfit && !reaches_voter {
            return self.last_heard_fit_voter();
        }
        let needed = self.followers(self.own) + usize::from(!is_unfit);
        self.sound_voters()
            .filter(|(id, peer)| !peer.report.has_slow_log && self.is_up(self.own, *id) == Some(true))
            .map(|(id, _)| (self.followers(id), id))
            .max()
            .filter(|(followers, _)| *followers >= needed)
            .map(|(_, id)| id)
    }

    fn last_heard_fit_voter(&self) -> Option<RaftId> {
        self.by_id
            .iter()
            .filter(|(id, peer)| self.voters.contains(*id) && peer.is_sound() && !peer.report.has_slow_log)
            .filter_map(|(id, peer)| Some((peer.heard?, *id)))
            .max()
            .filter(|(heard, _)| heard.age() < self.timing.call() * SUCCESSOR_TIMEOUTS)
            .map(|(_, id)| id)
    }

    /// Whether no voter, and none of the `recorded` members, is absent or ahead of this log and term. A node that is
    /// refilled knows no membership, or an old one.
    pub(crate) fn is_best_candidate(
        &self,
        last: Option<wire::LogId>,
        term: u64,
        recorded: impl Iterator<Item = RaftId>,
    ) -> bool {
        let rank = |last: Option<wire::LogId>| last.map(|id| (id.term, id.index));

        let is_no_better = |peer: &Peer| {
            let report = &peer.report;
            report.last.is_some() && rank(report.last) <= rank(last) && report.term <= term && !peer.differs
        };
        let mut witnesses = self.other_voters().chain(recorded).peekable();
        witnesses.peek().is_some() && witnesses.all(|id| self.fresh(id).is_some_and(is_no_better))
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        self.voters.iter().eq([&self.own])
    }

    /// The node that a sound leader lets heal next: one at a time, while a majority shares the leader's state.
    pub(crate) fn next_to_heal(&self, own: Option<StateChecksum>) -> Option<RaftId> {
        let sharing = self
            .sound_voters()
            .filter(|(_, peer)| !mismatch(own, peer.report.checksum));
        let first_in = |stage| {
            self.all_fresh()
                .find(|(_, peer)| peer.report.stage() == stage && !peer.differs)
        };
        if !self.is_majority(sharing.count() + 1) || first_in(Stage::CatchingUp).is_some() {
            return None;
        }
        first_in(Stage::Damaged).map(|(id, _)| id)
    }

    /// A leader with a quorum whose history differs. One that went back to fewer voters proves nothing.
    pub(crate) fn differing_leader(&self) -> Option<RaftId> {
        self.all_fresh()
            .find(|(_, peer)| peer.differs && peer.report.leads_voters as usize > self.voters.len() / 2)
            .map(|(id, _)| id)
    }

    /// Whether a majority has the same history as this node, and agrees on another state.
    pub(crate) fn is_outvoted(&self, own: Option<StateChecksum>) -> bool {
        let checksums = || self.sound_voters().map(|(_, peer)| peer.report.checksum);
        checksums().any(|theirs| {
            mismatch(own, theirs) && self.is_majority(checksums().filter(|other| *other == theirs).count())
        })
    }

    /// A member that may alone hold committed entries, because it was last seen before some node's boot. Learners count
    /// only beside a single voter, because otherwise a second voter has each entry.
    pub(crate) fn unconfirmed_member(&self) -> Option<RaftId> {
        let mut witnesses = self
            .others()
            .into_iter()
            .filter(|id| self.voters.contains(id) || self.is_only_voter());
        witnesses.find(|id| {
            self.get(*id)
                .is_none_or(|peer| peer.differs || peer.covered < Some(self.last_boot))
        })
    }
}

pub(crate) fn mismatch(one: Option<StateChecksum>, other: Option<StateChecksum>) -> bool {
    one.zip(other)
        .is_some_and(|(one, other)| one.index == other.index && one.value != other.value)
}

#[cfg(test)]
mod tests;
