//! A download from disks that buffers, prefetches and pipelines its decryption only while it has a loan (ADR 73).

use std::sync::{Arc, Weak};
use std::time::Duration;

use api_s3::port::Error;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::decrypt_pipeline::DecryptPipeline;
use super::reading::Reading;
use crate::replicas::MemoryLoan;

/// Without a loan, the connection gets slices of this size. It queues 16 at most, which span two default chunks.
const FLOOR_SLICE: usize = 4 << 10;

/// Interval between checks of a download that is waiting for a disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The bytes that the connection has not taken are those of `unsent`, `pipeline` and `reading`, in that order.
struct Download {
    reading: Reading,
    pipeline: DecryptPipeline,
    loan: MemoryLoan,
    /// Whether a task runs [`watch`].
    is_watched: bool,
    /// Verified bytes that the connection has not taken.
    unsent: Bytes,
    /// The length of the piece that it took last.
    sent: usize,
    left: u64,
}

/// The `length` bytes of `reading`.
pub(super) fn start(
    reading: Reading,
    loan: MemoryLoan,
    length: u64,
) -> BoxStream<'static, Result<Bytes, Error>> {
    let download = Arc::new(Mutex::new(Download {
        reading,
        pipeline: DecryptPipeline::default(),
        loan,
        is_watched: false,
        unsent: Bytes::new(),
        sent: 0,
        left: length,
    }));
    let pieces = stream::try_unfold(Some(download), |download| async move {
        let Some(download) = download else {
            return Ok(None);
        };
        let mut locked = download.lock().await;
        let next = locked.next().await;
        if !locked.is_watched && locked.loan.is_held() {
            locked.is_watched = true;
            tokio::spawn(watch(Arc::downgrade(&download)));
        }
        // The loan ends with the last piece.
        let rest = (locked.left > 0).then(|| Arc::clone(&download));
        next.map(|piece| piece.map(|piece| (piece, rest)))
    });
    pieces.boxed()
}

/// Recalls the loan from a task of its own, because a blocked connection does not poll its body. Ends with the loan.
async fn watch(download: Weak<Mutex<Download>>) {
    let check = |download: Arc<Mutex<Download>>| {
        let Ok(mut idle) = download.try_lock() else {
            return Some(CHECK_INTERVAL);
        };
        let next = idle.recall_if_due();
        idle.is_watched = next.is_some();
        next
    };
    let mut next = Some(CHECK_INTERVAL);
    while let Some(wait) = next {
        sleep(wait).await;
        next = download.upgrade().and_then(check);
    }
}

impl Download {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.loan.end_wait(self.sent);
        let has_loan = self.loan.is_held();
        if self.unsent.is_empty() {
            self.reading.is_stepwise = !has_loan;
            let Some(bytes) = self.pipeline.next(&mut self.reading, &self.loan).await? else {
                return Ok(None);
            };
            self.unsent = bytes;
        }
        let limit = if has_loan { usize::MAX } else { FLOOR_SLICE };
        self.sent = self.unsent.len().min(limit);
        self.left = self.left.saturating_sub(self.sent as u64);
        self.loan.begin_wait();
        Ok(Some(self.unsent.split_to(self.sent)))
    }

    /// Returns how long the loan may still be held, if it is.
    fn recall_if_due(&mut self) -> Option<Duration> {
        let left = self.loan.time_left()?;
        if !left.is_zero() {
            return Some(left);
        }
        if !self.pipeline.try_rewind(&mut self.reading) {
            return Some(CHECK_INTERVAL);
        }
        self.reading.cancel_prefetches();
        self.loan.repay();
        None
    }
}
