//! Results that a repair task has collected for its blob so far.

use raft_types::records::Replica;
use raft_types::{AttemptAddress, BackendId};

use super::Step;

/// What came of handling the bytes of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It was just written and verified.
    Written,
    /// It was read to its end, and has the length and the checksum of its blob.
    Sound,
    /// It is missing, or holds other bytes.
    Damaged,
    /// Its backend failed, which says nothing about the bytes.
    Unreadable,
}

/// What was learnt of one blob. Never stored: after a crash it is learnt again.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    replicas: Vec<(AttemptAddress, Finding)>,
    pub(super) refusing: Vec<BackendId>,
    pub(super) removed: usize,
    /// The shards that took part in a successful trial decode.
    pub(super) decoded: Vec<AttemptAddress>,
    /// The sources of failed salvages.
    pub(super) unsalvageable: Vec<AttemptAddress>,
}

impl Findings {
    /// Notes what was found of a replica. The latest finding holds.
    pub fn note(&mut self, address: AttemptAddress, finding: Finding) {
        self.replicas.push((address, finding));
    }

    /// Notes that these shards were read in full and decoded to the blob's checksum.
    pub fn note_decoded(&mut self, shards: &[Replica]) {
        for shard in shards {
            self.note(shard.address(), Finding::Sound);
            self.decoded.push(shard.address());
        }
    }

    /// Notes that the blob could not be read from these files.
    pub fn note_failed_salvage(&mut self, sources: &[Replica]) {
        self.unsalvageable.extend(sources.iter().map(Replica::address));
    }

    /// Notes that a backend did not take a copy.
    pub fn note_refusal(&mut self, backend: BackendId) {
        self.refusing.push(backend);
    }

    /// Notes that a replica was removed.
    pub fn note_removal(&mut self) {
        self.removed += 1;
    }

    /// Whether a copy was written.
    pub fn has_written(&self) -> bool {
        self.replicas
            .iter()
            .any(|(_, finding)| *finding == Finding::Written)
    }

    pub(super) fn of(&self, replica: &Replica) -> Option<Finding> {
        let latest = self
            .replicas
            .iter()
            .rfind(|(address, _)| *address == replica.address());
        latest.map(|(_, finding)| *finding)
    }

    /// The next step to clear a suspect, unless reading it has failed.
    pub(super) fn examine(&self, suspect: &Replica) -> Option<Step> {
        match self.of(suspect) {
            None | Some(Finding::Written) => Some(Step::Verify(suspect.address())),
            Some(Finding::Sound) => Some(Step::Clear(suspect.address())),
            Some(Finding::Damaged | Finding::Unreadable) => None,
        }
    }

    pub(super) fn has_failed(&self, replica: &Replica) -> bool {
        matches!(self.of(replica), Some(Finding::Damaged | Finding::Unreadable))
    }
}
