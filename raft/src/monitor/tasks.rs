//! The task that probes the peers and acts on their reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use raft_time::Age as _;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout_at};

use super::{digests, history};
use crate::consensus::{RaftId, ServerWatch};
use crate::handle::Shared;
use crate::network::wire::Stage;
use crate::tick::next_tick;
use crate::{FatalCause, MetadataHandle, Role};

pub(super) const INTERVAL: Duration = Duration::from_millis(500);

/// How often new watermarks are written.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// How long another voter must look better. Peers notice a node's start or end at different times.
const HAND_OVER_AFTER: Duration = Duration::from_millis(900);

/// A transfer stops service until an election, so a leader does not repeat it sooner.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(10);

const LANDMARKS: usize = 256;

/// Starts the tasks on the current runtime, which ends them.
pub(crate) fn start(handle: &MetadataHandle) {
    let monitor = Monitor {
        handle: handle.clone(),
        probes: BTreeMap::new(),
        hand_over_at: None,
    };
    tokio::spawn(monitor.run());
    tokio::spawn(keep_record(handle.clone()));
    digests::start(handle);
}

/// Never waits for a disk or a peer.
struct Monitor {
    handle: MetadataHandle,
    probes: BTreeMap<RaftId, JoinHandle<()>>,
    hand_over_at: Option<Instant>,
}

impl Monitor {
    async fn run(mut self) {
        let mut server = ServerWatch::new(self.handle.shared().raft.server_metrics());
        loop {
            self.follow_membership();
            self.send_probes();
            self.yield_leadership().await;
            self.allow_elections();
            // A shortened interval would postpone a pending hand-over by a further one.
            let pause = match self.hand_over_at {
                Some(_) => sleep(INTERVAL),
                None => next_tick(INTERVAL),
            };
            if let Ok(false) = timeout_at(pause.deadline(), server.changed()).await {
                return;
            }
        }
    }

    fn follow_membership(&self) {
        let shared = self.handle.shared();
        let membership = Arc::clone(&shared.raft.server_metrics().borrow_watched().membership_config);
        let mut known = shared.health.known.lock();
        known.last_tick = raft_time::monotonic();
        known.peers.names = membership
            .nodes()
            .map(|(id, peer)| (*id, peer.name.clone()))
            .collect();
        known.peers.addresses = membership
            .nodes()
            .map(|(id, peer)| (*id, peer.address.clone()))
            .collect();
        known.peers.voters = membership.voter_ids().collect();
        known.peers.update_liveness();
        // The core publishes the membership shortly after it starts, and replays old ones while it catches up.
        if !known.peers.names.is_empty() && known.record.stage() == Stage::Sound {
            let others = known.peers.others();
            known.record.set_peers(&others);
        }
    }

    fn allow_elections(&self) {
        let shared = self.handle.shared();
        let last = shared.log.last_log_id().map(Into::into);
        let term = shared.leadership.borrow().term;
        let mut known = shared.health.known.lock();
        let has_leader = known
            .peers
            .all_fresh()
            .any(|(_, peer)| peer.report.leads_voters > 0);
        // An emptied node may be replaying a time when it was the only voter.
        let is_alone = known.peers.is_only_voter() && known.record.min_term == 0;
        known.is_last_resort = known.record.stage() == Stage::CatchingUp
            && !has_leader
            && (is_alone || known.is_best_candidate(last, term));
        drop(known);
        shared.raft.runtime_config().elect(shared.health.may_campaign());
    }

    fn send_probes(&mut self) {
        self.probes.retain(|_, probe| !probe.is_finished());
        let others = self.handle.shared().health.known.lock().peers.others();
        for peer in others {
            let handle = self.handle.clone();
            self.probes.entry(peer).or_insert_with(|| {
                tokio::spawn(async move {
                    if let Err(error) = handle.shared().probe(peer).await {
                        tracing::trace!(peer, %error, "probe failed");
                        let mut known = handle.shared().health.known.lock();
                        known.peers.entry(peer).probe_error = Some(error.root_cause());
                    }
                })
            });
        }
    }

    async fn yield_leadership(&mut self) {
        let shared = self.handle.shared();
        let is_unfit = shared.damage().is_some() || shared.slow_sync().is_some();
        let better = shared.health.known.lock().peers.better_leader(is_unfit);
        let Some(target) = better.filter(|_| shared.leadership.borrow().role == Role::Leader) else {
            self.hand_over_at = None;
            return;
        };
        let now = raft_time::monotonic();
        if *self.hand_over_at.get_or_insert(now + HAND_OVER_AFTER) <= now {
            tracing::warn!(
                target,
                "transferring leadership to a node with better links or a healthier disk"
            );
            self.hand_over_at = Some(now + HAND_OVER_PAUSE);
            // A stopped core is reported elsewhere.
            let _ = shared.raft.trigger().transfer_leader(target).await;
        }
    }
}

/// Moves this node from stage to stage, and saves the record.
async fn keep_record(handle: MetadataHandle) {
    let shared = handle.shared();
    let health = &shared.health;
    let mut saved_at = None::<Instant>;
    loop {
        if let Some(reason) = reason_to_restart(shared).await {
            return shared.restart(reason).await;
        }
        note_landmark(shared).await;
        if health.abstains() {
            catch_up(&handle).await;
        }
        // Rounded to the nearest tick.
        let is_due = saved_at.is_none_or(|at| at.age() + INTERVAL / 4 >= SAVE_INTERVAL);
        if is_due && shared.has_peers() {
            saved_at = Some(raft_time::monotonic());
            let term = shared.leadership.borrow().term;
            let last_index = shared.log.last_log_id().map_or(0, |last| last.index());
            if !health.is_idle(term, last_index)
                && let Err(error) = health.save_async().await
            {
                tracing::debug!(%error, "cannot save the watermarks");
            }
        }
        next_tick(INTERVAL / 2).await;
    }
}

/// Sets the stage that the node restarts in.
async fn reason_to_restart(shared: &Shared) -> Option<String> {
    let differing_leader = shared.health.known.lock().peers.differing_leader();
    let fork = match differing_leader {
        Some(leader) => Some(history::find_fork(shared, leader).await?),
        None => None,
    };
    let mut known = shared.health.known.lock();
    // A damaged node keeps voting until the cluster can do without it.
    let may_heal = known.peers.all_fresh().any(|(_, peer)| peer.report.may_heal);
    let (stage, reason) = if fork.is_some() {
        (
            Stage::Diverged,
            "its history differs from the cluster's".to_owned(),
        )
    } else if known.peers.is_outvoted(known.checksum) {
        (
            Stage::Damaged,
            "its metadata differs from the majority's".to_owned(),
        )
    } else if let Some(damage) = shared.damage().filter(|_| may_heal) {
        (Stage::Damaged, damage)
    } else if known.was_resumed {
        (
            Stage::CatchingUp,
            "it was resumed from an older memory snapshot".to_owned(),
        )
    } else {
        return None;
    };
    known.record.set_stage(stage);
    known.record.fork = fork;
    known.record.diverged_index = fork.and(shared.log.last_log_id()).map(|last| last.index());
    Some(reason)
}

async fn note_landmark(shared: &Shared) {
    let Some(position) = history::committed(shared).await else {
        return;
    };
    let record = &mut shared.health.known.lock().record;
    record.committed = Some(position);
    let landmarks = &mut record.landmarks;
    // Two per term, because the first may be the blank entry, which is the same in every history.
    let in_term = landmarks
        .iter()
        .filter(|known| known.term == position.term)
        .count();
    if in_term < 2 && landmarks.last().is_none_or(|last| last.index < position.index) {
        landmarks.push(position);
        landmarks.drain(..landmarks.len().saturating_sub(LANDMARKS));
    }
}

/// A linearizable read proves that this node has every committed entry, and has the current leader's term.
async fn catch_up(handle: &MetadataHandle) {
    let shared = handle.shared();
    let health = &shared.health;
    if let Err(error) = health.save_async().await {
        return tracing::warn!(%error, "cannot record the rollback");
    }
    health.known.lock().start_index = u64::MAX;
    if handle.read().await.is_err() || shared.log.sync().await.is_err() {
        return;
    }
    tracing::info!("this node has caught up and votes again");
    {
        let record = &mut health.known.lock().record;
        record.set_stage(Stage::Sound);
        record.min_term = 0;
    }
    if let Err(error) = health.save_async().await {
        tracing::warn!(%error, "cannot record that this node has caught up");
    }
}

impl Shared {
    pub(crate) fn has_peers(&self) -> bool {
        !self.health.known.lock().record.watermarks.is_empty()
    }

    async fn restart(&self, reason: String) {
        self.health.known.lock().record.reason.clone_from(&reason);
        let cause = match self.health.save_async().await {
            Ok(()) => FatalCause::Restart(reason),
            Err(error) => FatalCause::CoreStopped(format!("{reason}, and {error}")),
        };
        self.health.fatal.trigger(&cause);
    }
}

impl MetadataHandle {
    /// Reports [`FatalCause::Restart`] if a read has found damage that peers could heal. For a caller that cannot go on.
    pub async fn restart_if_damaged(&self) {
        let shared = self.shared();
        if let Some(damage) = shared
            .damage()
            .filter(|_| shared.has_peers() && !shared.health.fatal.is_triggered())
        {
            shared.health.known.lock().record.set_stage(Stage::Damaged);
            shared.restart(damage).await;
        }
    }

    /// Whether this node has healed or was rolled back since its disks were last checked for their replicas.
    #[must_use]
    pub fn must_recheck_disks(&self) -> bool {
        self.shared().health.known.lock().record.recheck_disks
    }

    /// Ends [`must_recheck_disks`](Self::must_recheck_disks).
    pub fn note_disks_rechecked(&self) {
        self.shared().health.known.lock().record.recheck_disks = false;
    }
}
