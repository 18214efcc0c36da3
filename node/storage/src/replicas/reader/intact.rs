//! Uses the intact chunks of files that are corrupt elsewhere.

use bytes::Bytes;
use raft_types::records::Replica;

use super::{PieceStream, ReadError};

impl PieceStream {
    /// Keeps a file that has failed at the current chunk, for later chunks.
    pub(super) fn set_aside(&mut self, file: Replica) {
        self.corrupt.push((self.decoder.resume_offset(), file));
    }

    /// Takes back the files that failed at another chunk, which is a later one after a rewind. Returns whether there
    /// are any. A file is thus tried at most once per chunk.
    pub(super) fn retry_corrupt(&mut self) -> bool {
        let position = self.decoder.resume_offset();
        let before = self.corrupt.len();
        for (_, file) in self
            .corrupt
            .extract_if(.., |(failed_at, _)| *failed_at != position)
        {
            if file.shard.is_some() {
                self.shards.push(file);
            } else {
                self.untried.push(file);
            }
        }
        self.corrupt.len() < before
    }

    /// Like [`next`](Self::next), but returns the verified bytes as they are stored. The two cannot be mixed.
    pub(crate) async fn next_stored(&mut self) -> Result<Option<Bytes>, ReadError> {
        self.recording.get_or_insert_default();
        loop {
            let is_complete = self.next().await?.is_none();
            let end = if is_complete {
                self.decoder.map().stored().end
            } else {
                self.decoder.resume_offset()
            };
            let length = end.saturating_sub(self.recorded_from) as usize;
            if length > 0 {
                self.recorded_from = end;
                return Ok(Some(
                    self.recording.get_or_insert_default().drain(..length).collect(),
                ));
            }
            if is_complete {
                return Ok(None);
            }
        }
    }
}
