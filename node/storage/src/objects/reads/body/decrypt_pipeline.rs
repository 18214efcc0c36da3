//! Pipelined decryption: decrypts the next batch of a download in another task, while its connection sends the previous one.

use std::collections::VecDeque;

use api_s3::port::Error;
use bytes::Bytes;
use node_backend::meter::charged_as_caller;
use tokio::task::{JoinError, JoinSet};
use tracing::Instrument;

use super::reading::Reading;
use crate::replicas::{MemoryLoan, PieceStream};

/// Takes several times longer to decrypt than a thread takes to wake.
const BATCH: usize = 512 << 10;

/// Shorter downloads would not make up for the handoffs.
const STARTS_AFTER: u64 = 4 << 20;

type Batch = (PieceStream, Vec<Bytes>);

#[derive(Default)]
pub(super) struct DecryptPipeline {
    /// At most one task, which owns the current piece while it runs.
    task: JoinSet<Batch>,
    /// Verified chunks of the current piece.
    ready: VecDeque<Bytes>,
    returned: u64,
    /// Whether a task has panicked. Reading on would skip the rest of its piece.
    has_lost_piece: bool,
}

impl DecryptPipeline {
    /// The next verified bytes of `reading`.
    pub(super) async fn next(
        &mut self,
        reading: &mut Reading,
        loan: &MemoryLoan,
    ) -> Result<Option<Bytes>, Error> {
        if self.ready.is_empty()
            && let Some(joined) = self.task.join_next().await
        {
            self.accept(joined, reading);
        }
        let next = match self.ready.pop_front() {
            Some(chunk) => Some(chunk),
            None if self.has_lost_piece => return Err(Error::Internal),
            None => reading.next().await?,
        };
        self.returned += next.as_ref().map_or(0, |chunk| chunk.len() as u64);
        let may_start = |piece: &mut PieceStream| piece.can_batch(BATCH) && loan.extend(2 * BATCH as u64);
        if self.returned > STARTS_AFTER
            && let Some(piece) = reading.current.stream.take_if(may_start)
        {
            self.start(piece);
        }
        Ok(next)
    }

    fn start(&mut self, mut piece: PieceStream) {
        let batch = async move {
            let chunks = piece.next_batch(BATCH).await;
            (piece, chunks)
        };
        self.task
            .spawn(charged_as_caller(Box::pin(batch).in_current_span()));
        // Tokio keeps the newest task in this thread's LIFO slot, from which no idle thread can steal it.
        tokio::spawn(async {});
    }

    fn accept(&mut self, joined: Result<Batch, JoinError>, reading: &mut Reading) {
        match joined {
            Ok((piece, chunks)) => {
                reading.current.stream = Some(piece);
                self.ready.extend(chunks);
            }
            Err(_) => self.has_lost_piece = true,
        }
    }

    /// Frees the chunks and makes the current piece stepwise. Returns `false` while a batch is being read.
    pub(super) fn try_rewind(&mut self, reading: &mut Reading) -> bool {
        if let Some(joined) = self.task.try_join_next() {
            self.accept(joined, reading);
        }
        if let Some(stream) = &mut reading.current.stream
            && stream.rewind(self.ready.len())
        {
            self.ready.clear();
        }
        self.task.is_empty()
    }
}
