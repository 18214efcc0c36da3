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
pub(super) struct StreamStalls {
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    since: HashMap<u64, Instant>,
    streams: u64,
}

/// One stream's entry, removed on drop.
#[derive(Debug)]
pub(super) struct StreamGuard {
    stream_stalls: Arc<StreamStalls>,
    stream: u64,
}

impl StreamStalls {
    /// Registers a stream with no pending chunk.
    pub(super) fn begin(self: &Arc<Self>) -> StreamGuard {
        let mut waiting = self.waiting.lock();
        waiting.streams += 1;
        StreamGuard {
            stream: waiting.streams,
            stream_stalls: Arc::clone(self),
        }
    }

    /// When the oldest pending chunk started waiting.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.waiting.lock().since.values().min().copied()
    }
}

impl StreamGuard {
    /// Records that a chunk was passed to the connection, which polls for the next once the client reads.
    pub(super) fn chunk_sent(&self) {
        self.stream_stalls
            .waiting
            .lock()
            .since
            .insert(self.stream, Instant::now());
    }

    /// Records that the connection polled for the next chunk.
    pub(super) fn chunk_polled(&self) {
        self.stream_stalls.waiting.lock().since.remove(&self.stream);
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.chunk_polled();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tracks_oldest_pending_chunk() {
        let stream_stalls = Arc::<StreamStalls>::default();
        let one = stream_stalls.begin();
        let two = stream_stalls.begin();
        assert_eq!(stream_stalls.oldest(), None);
        one.chunk_sent();
        let first = stream_stalls.oldest().unwrap();
        two.chunk_sent();
        assert_eq!(stream_stalls.oldest(), Some(first));
        one.chunk_polled();
        let second = stream_stalls.oldest().unwrap();
        assert!(second >= first);
        one.chunk_sent();
        assert_eq!(
            stream_stalls.oldest(),
            Some(second),
            "the second stream now has the oldest pending chunk"
        );
        drop(two);
        assert!(stream_stalls.oldest().unwrap() >= second);
        drop(one);
        assert_eq!(stream_stalls.oldest(), None);
    }
}
