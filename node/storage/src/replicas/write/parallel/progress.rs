//! Tracks how far the blobs of a parallel write are sent, and keeps the client from getting too far ahead of them.
//!
//! After its last byte, a client hears nothing until the backlog is sent. On a slow uplink four full buffers would take
//! minutes, and the client would time out on every try. So the backlog is limited to what the providers take in
//! [`LONGEST_DRAIN`], at their average rate so far.
//!
//! Socket buffers and proxies accept megabytes at once, however slow the link is. So a blob's bytes count towards the
//! rate only once its puts have pushed back and taken one more burst, or when it is stored.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// Well below the 30 to 60 s for which SDKs wait for a response.
const LONGEST_DRAIN: Duration = Duration::from_secs(10);

/// The rate is averaged over at least this time, so that a first burst cannot inflate it.
const SHORTEST_SAMPLE: Duration = Duration::from_secs(1);

/// A wait within this many bytes of a blob's start may be for the connection, and does not show that buffers are full.
const STARTUP_BYTES: u64 = 1 << 20;

/// Buffers count as full once a blob has waited this long for its puts in total.
const PUSHBACK: Duration = Duration::from_millis(100);

/// Full buffers are refilled in bursts of up to this size, which may be ahead of the link.
const BURST: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct SendProgress {
    began: Instant,
    totals: watch::Sender<Totals>,
}

#[derive(Debug, Default)]
struct Totals {
    /// Bytes that are sealed, and that the puts have not accepted yet.
    backlog: u64,
    /// Bytes that are known to have left the buffers.
    delivered: u64,
    /// The number of blobs that have reached their quorum.
    stored_blobs: u64,
}

/// Reports one blob's share of a [`SendProgress`].
#[derive(Debug)]
pub(super) struct BlobProgress<'a> {
    body: &'a SendProgress,
    accepted: u64,
    /// The bytes accepted since the puts pushed back.
    paced: u64,
    /// The total wait for the puts beyond [`STARTUP_BYTES`].
    waited: Duration,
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

    pub(super) fn of_blob(&self) -> BlobProgress<'_> {
        BlobProgress {
            body: self,
            accepted: 0,
            paced: 0,
            waited: Duration::ZERO,
        }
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

impl BlobProgress<'_> {
    /// Notes that the puts have accepted the next `bytes`, after a wait of `waited`.
    pub(super) fn note_accepted(&mut self, bytes: u64, waited: Duration) {
        if self.accepted >= STARTUP_BYTES {
            self.waited += waited;
        }
        let before = self.delivered();
        self.accepted += bytes;
        if self.waited >= PUSHBACK {
            self.paced += bytes;
        }
        self.body.totals.send_modify(|totals| {
            totals.backlog -= bytes;
            totals.delivered += self.delivered() - before;
        });
    }

    /// Notes that the blob has reached its quorum.
    pub(super) fn note_stored(self) {
        self.body.totals.send_modify(|totals| {
            totals.delivered += self.accepted - self.delivered();
            totals.stored_blobs += 1;
        });
    }

    fn delivered(&self) -> u64 {
        self.paced.saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::advance;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// How many MiB can be queued after the puts have accepted one MiB after each of the waits, given in milliseconds.
    async fn backlog_after(waits: &[u64], is_stored: bool) -> usize {
        let progress = SendProgress::new();
        let mut blob = progress.of_blob();
        for wait in waits.iter().copied().map(Duration::from_millis) {
            progress.queue(MIB).await;
            advance(wait).await;
            blob.note_accepted(MIB, wait);
        }
        if is_stored {
            blob.note_stored();
        }
        // One piece may always wait, beyond the limit.
        std::iter::from_fn(|| progress.queue(MIB).now_or_never()).count() - 1
    }

    #[tokio::test(start_paused = true)]
    async fn the_backlog_follows_the_rate_of_the_providers() {
        assert_eq!(backlog_after(&[0, 100, 100, 100], false).await, 20);
        assert_eq!(backlog_after(&[0, 2_000, 2_000, 2_000], false).await, 3);
        assert_eq!(backlog_after(&[0, 20_000, 20_000], false).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_that_buffers_absorb_allow_no_backlog() {
        // A slow handshake, a burst that fills the buffers, and their first refill.
        let waits = [500, 0, 0, 0, 300];
        assert_eq!(backlog_after(&waits, false).await, 0);
        assert_eq!(backlog_after(&waits, true).await, 50);
    }
}
