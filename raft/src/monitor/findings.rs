//! Describes the health of the nodes and links for operators. Needs no leader, and never blocks.

use std::time::Duration;

use raft_time::Age as _;
use raft_types::status_code::Code;

use crate::consensus::RaftId;
use crate::handle::Shared;
use crate::health::peers::{Peers, mismatch};
use crate::network::wire::Stage;
use crate::timing::{Timing, millis};
use crate::{ClockVerdict, MetadataHandle};

/// A shorter fault is not reported, because starts and elections cause such faults too.
const LASTING: Duration = Duration::from_secs(3);

pub(crate) const DIVERGED: &str = "it alone has acknowledged changes that the cluster lost when another node was \
    rolled back. It stays out of service, and the sweep keeps their replicas; run `holdfast heal --config FILE` on it \
    to list them and get them back";

pub(crate) const NEEDS_QUORUM: &str = "this needs a healthy majority of the other nodes, so start any that are stopped; if they \
    are lost or damaged, stop this node and run `holdfast recover` on a sound one, or `holdfast restore`";

/// A problem of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The node's name.
    pub node: String,
    /// The kind of problem.
    pub code: Code,
    /// The cause and the remedy.
    pub what: String,
}

/// The connection from one member to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerLink {
    /// The node that connects.
    pub from: String,
    /// The node that accepts.
    pub to: String,
    /// The lowest recent round trip; `None` while the link is down.
    pub round_trip: Option<Duration>,
}

pub(crate) fn damaged(cause: impl std::fmt::Display) -> String {
    format!("its metadata is damaged ({cause})")
}

impl Shared {
    pub(super) fn damage(&self) -> Option<String> {
        self.state.generation().damage.get().map(damaged)
    }

    pub(super) fn slow_sync(&self) -> Option<Duration> {
        Some(self.log.sync_time()).filter(|time| *time > self.health.timing.warning())
    }

    pub(super) fn own_problems(&self) -> Vec<(Code, String)> {
        let mut problems = Vec::new();
        let mut add = |code, what: String| problems.push((code, what));
        match self.damage() {
            Some(damage) if self.has_peers() => {
                add(
                    Code::MetadataDamaged,
                    format!("{damage}. It heals itself; {NEEDS_QUORUM}"),
                );
            }
            Some(damage) => add(
                Code::MetadataDamaged,
                format!("{damage}; stop it and run `holdfast restore`"),
            ),
            None => {}
        }
        let known = self.health.known.lock();
        let blocked = known.last_tick.age();
        if self.reach.is_some() && blocked > LASTING {
            add(
                Code::DataDirSlow,
                format!(
                    "the disk of its data directory hangs: its Raft thread has been blocked for {} s",
                    blocked.as_secs()
                ),
            );
        } else if let Some(time) = self.slow_sync() {
            let fault = if time > LASTING { "hangs" } else { "is slow" };
            add(
                Code::DataDirSlow,
                format!(
                    "the disk of its data directory {fault}: a log sync takes {} ms, and cluster.max_round_trip allows {}",
                    millis(time),
                    millis(self.health.timing.max_round_trip)
                ),
            );
        }
        if known.record.stage() == Stage::CatchingUp {
            add(
                Code::CatchingUp,
                format!(
                    "{}. It does not vote until it has caught up; {NEEDS_QUORUM}",
                    known.record.reason
                ),
            );
        } else if known.record.recheck_disks {
            add(Code::DiskRechecking, "it is checking which replicas its disks still have, after a rollback or a repair of its metadata".to_owned());
        }
        for (id, peer) in known.peers.all_fresh() {
            let name = known.peers.name(id);
            if peer.differs && peer.report.stage() == Stage::Damaged {
                add(
                    Code::MetadataDamaged,
                    format!(
                        "{name} is not healed, because its damaged metadata has changes that the cluster lacks. To discard them, stop \
                         it and run `holdfast admin cluster nodes invite --replace {name}`"
                    ),
                );
            } else if peer.differs {
                add(
                    Code::MetadataDiffers,
                    format!(
                        "its history differs from that of {name}; start all nodes, so that a majority decides"
                    ),
                );
            } else if mismatch(known.checksum, peer.report.checksum) {
                add(
                    Code::MetadataDiffers,
                    format!(
                        "its metadata differs from that of {name}; start all nodes, so that a majority decides"
                    ),
                );
            }
        }
        problems
    }
}

fn pairs(peers: &Peers) -> impl Iterator<Item = (RaftId, RaftId)> {
    let ids = || peers.names.keys().copied();
    ids().flat_map(move |from| ids().map(move |to| (from, to)))
}

fn link_problem(peers: &Peers, timing: Timing, from: RaftId, to: RaftId) -> Option<(Code, String)> {
    let link = peers.link(from, to)?;
    let name = peers.name(to);
    if let Some(round_trip) = link.round_trip_micros.map(Duration::from_micros) {
        return (round_trip > timing.warning()).then(|| {
            let what = format!(
                "its link to {name} has a round trip of {} ms, and cluster.max_round_trip allows {}; fix the link, or \
                 raise that setting on every node",
                millis(round_trip),
                millis(timing.max_round_trip)
            );
            (Code::LinkSlow, what)
        });
    }
    let running = if to == peers.own { from } else { to };
    if link.silent_millis < millis(LASTING) || peers.get(running)?.alive_since?.age() < LASTING {
        return None;
    }
    let is_one_way = peers
        .link(to, from)
        .is_some_and(|back| back.round_trip_micros.is_some());
    let fault = if is_one_way {
        "works one way only"
    } else {
        "is down"
    };
    let address = peers.addresses.get(&to).map_or("", String::as_str);
    // Reports carry no errors, so only those of this node's own links are known.
    let probed = peers.get(to).filter(|_| from == peers.own);
    let error = probed
        .and_then(|peer| peer.probe_error.as_ref())
        .map(|error| format!(" ({error})"))
        .unwrap_or_default();
    let what = format!(
        "it cannot connect to {name}, which is running: the link {fault}{error}; check routes and firewalls for the \
         peer port {address}"
    );
    Some((Code::LinkDown, what))
}

impl MetadataHandle {
    /// The problems of this node, of the peers that it is in contact with, and of their links.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let shared = self.shared();
        let own = shared.own_problems().into_iter();
        let mut findings: Vec<_> = own
            .map(|(code, what)| Finding {
                node: shared.identity.name.to_string(),
                code,
                what,
            })
            .collect();
        let known = shared.health.known.lock();
        let peers = &known.peers;
        let mut add = |id, code, what| {
            findings.push(Finding {
                node: peers.name(id),
                code,
                what,
            });
        };
        for id in peers.others() {
            if known.record.diverged.contains(&id) {
                add(id, Code::OutOfService, DIVERGED.to_owned());
            } else if let Some(peer) = peers.fresh(id) {
                for (index, what) in peer.report.problems.iter().enumerate() {
                    let name = peer.report.problem_codes.get(index).map_or("", String::as_str);
                    add(id, Code::of_problem(name), what.clone());
                }
            }
        }
        for (from, to) in pairs(peers) {
            if let Some((code, what)) = link_problem(peers, shared.health.timing, from, to) {
                add(from, code, what);
            }
        }
        findings
    }

    /// The links of this node and of the peers that it is in contact with.
    #[must_use]
    pub fn links(&self) -> Vec<PeerLink> {
        let peers = &self.shared().health.known.lock().peers;
        let describe = |(from, to)| {
            Some(PeerLink {
                round_trip: peers.link(from, to)?.round_trip_micros.map(Duration::from_micros),
                from: peers.name(from),
                to: peers.name(to),
            })
        };
        pairs(peers).filter_map(describe).collect()
    }

    /// Whether the node runs, and [`findings`](Self::findings) has a link to it that is down. An unmeasured link is not.
    #[must_use]
    pub fn is_cut_off(&self, node: raft_types::NodeId) -> bool {
        let health = &self.shared().health;
        let known = health.known.lock();
        known.peers.names.keys().any(|from| {
            let problem = link_problem(&known.peers, health.timing, *from, node.0);
            matches!(problem, Some((Code::LinkDown, _)))
        })
    }

    /// Why this node's last probe of `node` failed, if it did.
    #[must_use]
    pub fn probe_error(&self, node: raft_types::NodeId) -> Option<String> {
        let known = self.shared().health.known.lock();
        known.peers.get(node.0)?.probe_error.clone()
    }

    /// Whether this node's metadata is damaged, while that of a running peer is not.
    #[must_use]
    pub fn is_damaged_alone(&self) -> bool {
        let shared = self.shared();
        shared.damage().is_some() && shared.health.known.lock().peers.sound_voters().next().is_some()
    }

    /// How far this node's clock is from a majority of clocks that agree; zero within the tolerance.
    #[must_use]
    pub fn clock_skew(&self) -> Duration {
        let shared = self.shared();
        let offset = shared
            .clock
            .others
            .median_ahead(shared.clock.clock.now(), raft_time::monotonic());
        let offset = offset.filter(|_| shared.clock.verdict() == ClockVerdict::Off);
        Duration::from_millis(offset.map_or(0, i64::unsigned_abs))
    }

    /// Whether the node is known to withhold its vote, as it does after a rollback until it has caught up.
    #[must_use]
    pub fn abstains(&self, node: raft_types::NodeId) -> bool {
        let known = self.shared().health.known.lock();
        let stage = if node.0 == known.peers.own {
            Some(known.record.stage())
        } else {
            known.peers.fresh(node.0).map(|peer| peer.report.stage())
        };
        stage.is_some_and(|stage| stage != Stage::Sound)
    }

    /// Whether the node is running, and alone has changes that the cluster has lost.
    #[must_use]
    pub fn is_diverged(&self, node: raft_types::NodeId) -> bool {
        let known = self.shared().health.known.lock();
        known.record.diverged.contains(&node.0) && known.peers.fresh(node.0).is_some()
    }

    /// Whether any member, running or not, is known to have changes that the cluster has lost.
    #[must_use]
    pub fn has_diverged_node(&self) -> bool {
        !self.shared().health.known.lock().record.diverged.is_empty()
    }

    /// The log indexes of the entries that a running member alone has. Of several such members, the furthest counts.
    #[must_use]
    pub fn diverged_entries(&self) -> Option<std::ops::RangeInclusive<u64>> {
        let known = self.shared().health.known.lock();
        let running = known
            .record
            .diverged
            .iter()
            .filter_map(|id| known.peers.fresh(*id));
        let report = &running.max_by_key(|peer| peer.report.diverged_index)?.report;
        Some(report.fork_index + 1..=report.diverged_index)
    }

    /// A node that has, or may have, acknowledged writes that this node's state lacks. While there is one, data that
    /// the state does not reference must be kept.
    #[must_use]
    pub fn unconfirmed_node(&self) -> Option<String> {
        let known = self.shared().health.known.lock();
        let id = known
            .record
            .diverged
            .first()
            .copied()
            .or(known.peers.unconfirmed_member())?;
        Some(known.peers.name(id))
    }
}
