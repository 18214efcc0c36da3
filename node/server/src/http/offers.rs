//! Detects stalled response streams on HTTP/2 connections.
//!
//! Over HTTP/1.1, a client that stops reading blocks the socket, which then times out. Over HTTP/2 it can
//! withhold the flow-control window of one stream while the socket stays active. So each stream is tracked
//! here, to tell whether the server or the client is responsible for the time between two body chunks.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

/// The response chunks that are waiting for the client, across all streams of a connection.
#[derive(Debug, Default)]
pub(super) struct Offers {
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    since: HashMap<u64, Instant>,
    streams: u64,
}

/// One stream's entry, removed on drop.
#[derive(Debug)]
pub(super) struct Offer {
    offers: Arc<Offers>,
    stream: u64,
}

impl Offers {
    /// Registers a stream with no pending chunk.
    pub(super) fn begin(self: &Arc<Self>) -> Offer {
        let mut waiting = self.waiting.lock();
        waiting.streams += 1;
        Offer {
            stream: waiting.streams,
            offers: Arc::clone(self),
        }
    }

    /// When the oldest pending chunk started waiting.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.waiting.lock().since.values().min().copied()
    }
}

impl Offer {
    /// Records that a chunk was passed to the connection, which polls for the next once the client reads.
    pub(super) fn made(&self) {
        self.offers
            .waiting
            .lock()
            .since
            .insert(self.stream, Instant::now());
    }

    /// Records that the connection polled for the next chunk.
    pub(super) fn taken(&self) {
        self.offers.waiting.lock().since.remove(&self.stream);
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.taken();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_piece_that_waits_is_known() {
        let offers = Arc::<Offers>::default();
        let (one, two) = (offers.begin(), offers.begin());
        assert_eq!(offers.oldest(), None);
        one.made();
        let first = offers.oldest().unwrap();
        two.made();
        assert_eq!(offers.oldest(), Some(first));
        one.taken();
        let second = offers.oldest().unwrap();
        assert!(second >= first);
        one.made();
        assert_eq!(
            offers.oldest(),
            Some(second),
            "the first offers anew, and is the younger one"
        );
        drop(two);
        assert!(offers.oldest().unwrap() >= second);
        drop(one);
        assert_eq!(offers.oldest(), None);
    }
}
