//! Reads one chunk per get, so that a slow client holds no read-ahead, file or peer connection (ADR 73).

use raft_types::records::Replica;

use super::{BlobReader, PieceStream};
use crate::replicas::pieces::PieceRead;

impl BlobReader {
    /// Whether a piece can be read stepwise. Providers bill each get, and frames and shards span many chunks.
    pub(crate) fn can_step(&self, piece: &PieceRead) -> bool {
        piece.content.frame.compression.is_none() && self.are_whole_on_disks(&piece.replicas)
    }

    pub(super) fn are_whole_on_disks(&self, replicas: &[Replica]) -> bool {
        replicas.iter().all(|replica| replica.shard.is_none())
            && self
                .backends
                .are_disks(replicas.iter().map(|replica| replica.backend))
    }
}

impl PieceStream {
    /// Switches between stepwise gets, if the piece allows them, and one get for its rest.
    pub(crate) fn set_stepwise(&mut self, is_wanted: bool) {
        self.is_stepwise = is_wanted && !self.has_left_disks && self.reader.can_step(&self.piece);
        self.end_step();
    }

    /// Closes the source of a stepwise read. The next chunk comes from the same replica, unless its disk is avoided.
    pub(super) fn end_step(&mut self) {
        if self.is_stepwise
            && let Some(source) = self.source.take()
        {
            self.suspended = Some(source.replica.address());
            let leaves = self.reader.backends.is_avoided(source.replica.backend)
                && self
                    .untried
                    .last()
                    .is_some_and(|other| self.reader.is_healthy(other));
            let place = if leaves { 0 } else { self.untried.len() };
            self.untried.insert(place, source.replica);
        }
    }
}
