//! The health of this node and its peers, which decides whether a node may vote, campaign or lead.
//!
//! [`crate::monitor`] updates it, and [`Record`] is the part that survives a restart.

pub(crate) mod peers;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;

use self::peers::Peers;
use crate::consensus::RaftId;
use crate::network::wire::{self, Stage};
use crate::store::health_record::Record;
use crate::timing::Timing;
use crate::{Error, Fatal, Store};

/// What a running node knows about itself and its peers.
pub(crate) struct Health {
    pub(crate) timing: Timing,
    pub(crate) nonce: Bytes,
    path: PathBuf,
    pub(crate) fatal: Fatal,
    /// Never held during I/O, so that status works while the disk hangs.
    pub(crate) known: Mutex<Known>,
    /// The record on the disk. Held while it is written.
    saved: Mutex<Record>,
}

pub(crate) struct Known {
    pub(crate) record: Record,
    pub(crate) peers: Peers,
    pub(crate) start_index: u64,
    /// Counts this boot's reports.
    pub(crate) sequence: u64,
    pub(crate) checksum: Option<wire::StateChecksum>,
    /// Whether a peer has seen this very process further along, so its memory is outdated too.
    pub(crate) was_resumed: bool,
    /// See [`Health::may_campaign`].
    pub(crate) is_last_resort: bool,
    pub(crate) last_tick: Instant,
}

impl Health {
    pub(crate) fn new(store: &Store) -> Result<Self, Error> {
        let record = Record::read(&store.path, &store.identity)?;
        let last = store.log.last_log_id().max(store.snapshots.last());
        let start_index = match record.stage() {
            Stage::CatchingUp => u64::MAX,
            _ => last
                .map_or(0, |last| last.index())
                .max(store.state.applied_index()),
        };
        Ok(Self {
            timing: store.timing,
            nonce: Bytes::copy_from_slice(&store.nonce.0),
            path: store.path.clone(),
            fatal: store.fatal.clone(),
            saved: Mutex::new(record.clone()),
            known: Mutex::new(Known {
                record,
                peers: Peers::new(store.identity.raft_id, store.timing),
                start_index,
                sequence: 0,
                checksum: None,
                was_resumed: false,
                is_last_resort: false,
                last_tick: raft_time::monotonic(),
            }),
        })
    }

    /// Whether this node takes no part in elections.
    pub(crate) fn abstains(&self) -> bool {
        self.known.lock().record.stage() != Stage::Sound
    }

    /// A node that abstains still votes if all other voters are present and none has more than the candidate. No
    /// better leader can turn up then.
    pub(crate) fn may_vote(&self, request: &wire::VoteRequest) -> bool {
        let term = request.candidate.map_or(0, |ballot| ballot.term);
        !self.abstains() || self.known.lock().is_best_candidate(request.last, term)
    }

    /// A node that abstains still campaigns if no better leader can turn up.
    pub(crate) fn may_campaign(&self) -> bool {
        !self.abstains() || self.known.lock().is_last_resort
    }

    /// A node that has discarded its vote must not follow a leader that was deposed before.
    pub(crate) fn may_follow(&self, term: u64) -> bool {
        term >= self.known.lock().record.min_term
    }

    /// Whether the peer and this node have committed different entries.
    pub(crate) fn differs_from(&self, peer: RaftId) -> bool {
        self.known.lock().peers.get(peer).is_some_and(|peer| peer.differs)
    }

    /// Whether nothing is known against the peer as a leader.
    pub(crate) fn may_lead(&self, peer: RaftId) -> bool {
        let known = self.known.lock();
        known
            .peers
            .get(peer)
            .is_none_or(|peer| peer.report.stage() == Stage::Sound)
    }

    pub(crate) fn note_different(&self, peer: RaftId) {
        self.known.lock().peers.entry(peer).differs = true;
    }

    /// Notes that a follower lacks an entry that it has acknowledged.
    pub(crate) fn note_lost(&self, peer: RaftId, index: u64) {
        self.known.lock().peers.entry(peer).lost_index = index;
    }

    /// Notes that this node's data directory is older than what the cluster has seen of it.
    pub(crate) fn note_rollback(&self) {
        self.known.lock().note_rollback();
    }

    /// Whether the saved record lacks only report counters, and nothing has happened beyond its committed entry. A peer
    /// that is resumed from a memory snapshot of such a time has forgotten no vote or entry, so the counters that
    /// would reveal it need not survive a restart. `term` and `last_index` are this node's.
    pub(crate) fn is_idle(&self, term: u64, last_index: u64) -> bool {
        let Some(saved) = self.saved.try_lock() else {
            return false;
        };
        let is_settled = saved
            .committed
            .is_some_and(|entry| entry.term == term && entry.index == last_index);
        is_settled && !self.known.lock().record.has_progress_over(&saved)
    }

    /// Writes the record if it has changed. Blocks on the disk.
    pub(crate) fn save(&self) -> Result<(), Error> {
        let mut saved = self.saved.lock();
        let record = self.known.lock().record.clone();
        // After a fatal error the file may have a later stage.
        if *saved != record && !self.fatal.is_triggered() {
            record.write(&self.path)?;
            *saved = record;
        }
        Ok(())
    }

    pub(crate) async fn save_async(self: &Arc<Self>) -> Result<(), Error> {
        let health = Arc::clone(self);
        blocking(move || health.save()).await
    }
}

impl Known {
    pub(crate) fn is_best_candidate(&self, last: Option<wire::LogId>, term: u64) -> bool {
        term >= self.record.min_term
            && self
                .peers
                .is_best_candidate(last, term, self.record.watermarks.keys().copied())
    }

    pub(crate) fn note_rollback(&mut self) {
        let is_recorded = self.start_index == u64::MAX && !self.was_resumed;
        if is_recorded || self.record.stage() != Stage::Sound {
            return;
        }
        tracing::warn!(
            "this node was rolled back to an older state; it does not vote until it has caught up"
        );
        self.record.set_stage(Stage::CatchingUp);
        self.record.reason = "it was rolled back to an older state".to_owned();
        self.record.recheck_disks = true;
    }
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = raft_time::spawn_blocking(work).await;
    done.map_err(|error| Error::Start {
        what: "a thread for the data directory",
        source: std::io::Error::other(error),
    })?
}
