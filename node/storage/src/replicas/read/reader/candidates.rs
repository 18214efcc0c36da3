//! The replicas and shards from which a piece may be read.

use raft_types::address::AttemptAddress;
use raft_types::records::Replica;

/// The files of one blob, by what a read may still do with them.
#[derive(Debug, Default)]
pub(super) struct SourceCandidates {
    /// Whole replicas that are waiting for a get, best last. A replica returns here if it may be tried again.
    pub(super) queued: Vec<Replica>,
    /// Shards of the codings that have not failed, best first.
    pub(super) shards: Vec<Replica>,
    /// Every file that has been used, which tells newly discovered files from known ones.
    pub(super) tried: Vec<AttemptAddress>,
    /// Missing or corrupt replicas and the shards of failed codings, each with the stored offset of the chunk at which
    /// it failed.
    pub(super) corrupt: Vec<(u64, Replica)>,
}

impl SourceCandidates {
    /// Replaces the queued replicas and the shards with `files`, which are ordered best first.
    pub(super) fn set_files(&mut self, mut files: Vec<Replica>) {
        self.shards = files.extract_if(.., |file| file.shard.is_some()).collect();
        files.reverse();
        self.queued = files;
    }

    /// The whole replica that the next get goes to.
    pub(super) fn best(&self) -> Option<&Replica> {
        self.queued.last()
    }

    /// Queues a replica to be tried before the others.
    pub(super) fn try_first(&mut self, replica: Replica) {
        self.queued.push(replica);
    }

    /// Queues a replica to be tried after the others.
    pub(super) fn try_last(&mut self, replica: Replica) {
        self.queued.insert(0, replica);
    }
}
