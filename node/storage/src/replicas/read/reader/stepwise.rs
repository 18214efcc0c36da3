//! Reads one chunk per get, so that a slow client holds no buffers, file or peer connection (ADR 73).

use node_backend::{Taken, budget};
use raft_types::address::AttemptAddress;
use raft_types::records::Replica;

use super::{BlobReader, PieceStream, ReplicaError};
use crate::replicas::memory_share::MemoryShare;
use crate::replicas::read::pieces::PieceRead;

/// Whether and how a stream reads stepwise.
#[derive(Debug, Default)]
pub(super) struct StepwiseState {
    /// Whether each get from a disk fetches one chunk.
    pub(super) is_on: bool,
    /// Set if the caller has reserved only for stepwise gets. Any other source reserves its buffers here.
    pub(super) share: Option<MemoryShare>,
    /// The replica whose get was closed on purpose. If its next get fails, that counts as a broken connection.
    pub(super) suspended: Option<AttemptAddress>,
}

impl BlobReader {
    /// Whether a read of the piece would start on a replica that can be read stepwise.
    pub(crate) fn can_step(&self, piece: &PieceRead) -> bool {
        if piece
            .replicas
            .iter()
            .all(|replica| self.can_step_on(piece, replica))
        {
            return true;
        }
        let mut replicas = piece.replicas.clone();
        self.backends
            .read_order(&mut replicas, piece.range.end - piece.range.start);
        let best = replicas.iter().find(|replica| replica.shard.is_none());
        best.is_some_and(|best| {
            self.can_step_on(piece, best) && self.is_healthy(best) && !self.is_offsite(best)
        })
    }

    /// Whether the replica is whole, uncompressed and on a disk. Providers bill each get, and compressed frames and
    /// shards span many chunks.
    pub(super) fn can_step_on(&self, piece: &PieceRead, replica: &Replica) -> bool {
        piece.content.frame.compression.is_none()
            && replica.shard.is_none()
            && self.backends.are_disks(std::iter::once(replica.backend))
    }
}

/// Reserves the buffers of a source that stays open, and `decoding` bytes. Without a share, the caller has done so.
pub(super) async fn reserve_source(
    share: Option<MemoryShare>,
    decoding: u64,
) -> Result<Option<Taken>, ReplicaError> {
    let Some(share) = share else {
        return Ok(None);
    };
    // The read already holds its minimum reservation in this share, so a request for the whole share could never
    // succeed.
    let bytes = (budget::streamed_get() + decoding).min(share.memory.size() / 2);
    Box::pin(share.take(bytes))
        .await
        .map(Some)
        .ok_or(ReplicaError::NoMemory)
}

impl PieceStream {
    /// With a share, gets from disks can be stepwise, and every other source reserves its buffers while it is open.
    pub(crate) fn reserving_from(mut self, share: Option<MemoryShare>) -> Self {
        self.stepwise.share = share;
        self
    }

    /// Switches between stepwise gets, where the replica allows them, and one get for the rest of the piece.
    pub(crate) fn set_stepwise(&mut self, is_wanted: bool) {
        self.stepwise.is_on = is_wanted && self.piece.content.frame.compression.is_none();
        self.close_if_stepwise();
    }

    /// Closes the source of a stepwise read. The next chunk comes from the same replica, unless its disk is avoided.
    pub(super) fn close_if_stepwise(&mut self) {
        if self.stepwise.is_on
            && self.source.can_step()
            && let Some(source) = self.source.take_replica()
        {
            self.stepwise.suspended = Some(source.replica.address());
            let should_leave = self.reader.backends.is_avoided(source.replica.backend)
                && self
                    .candidates
                    .best()
                    .is_some_and(|other| self.reader.is_healthy(other));
            if should_leave {
                self.candidates.try_last(source.replica);
            } else {
                self.candidates.try_first(source.replica);
            }
        }
    }
}
