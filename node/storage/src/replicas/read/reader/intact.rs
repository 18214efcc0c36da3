//! Uses the intact chunks of files that are corrupt elsewhere, and returns verified chunks in their stored form.

use bytes::Bytes;
use raft_types::records::Replica;

use super::{PieceStream, ReadError};

impl PieceStream {
    /// Keeps a file that has failed at the current chunk, for later chunks.
    pub(super) fn set_aside(&mut self, file: Replica) {
        self.candidates.corrupt.push((self.decoder.resume_offset(), file));
    }

    /// Queues the files again that failed at a chunk other than the current one, and returns whether there are any.
    /// After a rewind, that chunk can be a later one. A file that has failed at the current chunk is not retried for
    /// it.
    pub(super) fn retry_corrupt(&mut self) -> bool {
        let position = self.decoder.resume_offset();
        let before = self.candidates.corrupt.len();
        for (_, file) in self
            .candidates
            .corrupt
            .extract_if(.., |(failed_at, _)| *failed_at != position)
        {
            if file.shard.is_some() {
                self.candidates.shards.push(file);
            } else {
                self.candidates.queued.push(file);
            }
        }
        self.candidates.corrupt.len() < before
    }

    /// Like [`next`](Self::next), but returns the verified bytes as they are stored. The two cannot be mixed.
    pub(crate) async fn next_stored(&mut self) -> Result<Option<Bytes>, ReadError> {
        self.recording.enable();
        loop {
            let is_complete = self.next().await?.is_none();
            let end = if is_complete {
                self.decoder.map().stored().end
            } else {
                self.decoder.resume_offset()
            };
            if let Some(verified) = self.recording.take_before(end) {
                return Ok(Some(verified));
            }
            if is_complete {
                return Ok(None);
            }
        }
    }
}
