//! Tracks how far the blobs of a parallel write are sent, and keeps the client from getting too far ahead of them.
//!
//! After its last byte, a client hears nothing until the backlog is sent. On a slow uplink four full buffers would take
//! minutes, and the client would time out on every try. So the backlog is limited to what the providers take in
//! [`LONGEST_DRAIN`], at their average rate so far.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// Well below the 30 to 60 s for which SDKs wait for a response.
const LONGEST_DRAIN: Duration = Duration::from_secs(10);

/// The rate is averaged over at least this time, so that a first burst cannot inflate it.
const SHORTEST_SAMPLE: Duration = Duration::from_secs(1);

/// The queues and the socket of a put take about this much at once, however slow the link is.
const ABSORBED: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct SendProgress {
    began: Instant,
    totals: watch::Sender<Totals>,
}

#[derive(Debug, Default)]
struct Totals {
    /// Bytes that are sealed, and that the puts have not accepted yet.
    backlog: u64,
    /// Bytes that the puts have accepted beyond the first [`ABSORBED`] of each blob.
    delivered: u64,
    /// The number of blobs that have reached their quorum.
    stored_blobs: u64,
}

impl SendProgress {
    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            totals: watch::Sender::new(Totals::default()),
        }
    }

    /// Waits until the backlog is short enough, and adds `bytes` to it.
    pub(super) async fn queue(&self, bytes: u64) {
        self.until(|totals| {
            let sample = self.began.elapsed().max(SHORTEST_SAMPLE);
            let limit = u128::from(totals.delivered) * LONGEST_DRAIN.as_millis() / sample.as_millis();
            u128::from(totals.backlog) <= limit
        })
        .await;
        self.totals.send_modify(|totals| totals.backlog += bytes);
    }

    /// Notes that the puts of a blob have accepted the `bytes` at `offset`.
    pub(super) fn note_accepted(&self, offset: u64, bytes: u64) {
        self.totals.send_modify(|totals| {
            totals.backlog -= bytes;
            totals.delivered += (offset + bytes).saturating_sub(ABSORBED).min(bytes);
        });
    }

    pub(super) fn note_stored(&self) {
        self.totals.send_modify(|totals| totals.stored_blobs += 1);
    }

    /// Waits until `count` blobs have reached their quorum.
    pub(super) async fn until_stored(&self, count: u64) {
        self.until(|totals| totals.stored_blobs >= count).await;
    }

    async fn until(&self, holds: impl FnMut(&Totals) -> bool + Send) {
        let mut totals = self.totals.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let _ = totals.wait_for(holds).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::advance;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// How many MiB can be queued after the puts have accepted `accepted` MiB of a blob in `seconds`.
    async fn backlog_after(accepted: u64, seconds: u64) -> usize {
        let progress = SendProgress::new();
        progress.queue(accepted * MIB).await;
        advance(Duration::from_secs(seconds)).await;
        progress.note_accepted(0, accepted * MIB);
        std::iter::from_fn(|| progress.queue(MIB).now_or_never()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn the_backlog_follows_the_rate_of_the_providers() {
        // One piece may always wait.
        assert_eq!(backlog_after(1, 0).await, 1);
        assert_eq!(backlog_after(4, 0).await, 31);
        assert_eq!(backlog_after(4, 10).await, 4);
        assert_eq!(backlog_after(4, 60).await, 1);
    }
}
