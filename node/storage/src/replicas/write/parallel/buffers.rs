//! The memory and connections that a parallel write reserves before its first byte.

use bytes::Bytes;
use node_backend::meter::cost;
use node_backend::{BodyMemory, Operation, Taken};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use super::cut::BodyCut;
use crate::replicas::attached::Backends;
use crate::replicas::extra_requests::ExtraRefusal;

/// An estimate of the header and footer that one more blob adds.
const BLOB_OVERHEAD: u64 = 1024;

/// The buffers of the blobs in flight.
#[derive(Debug)]
pub(crate) struct BlobBuffers {
    pub(crate) cut: BodyCut,
    /// As large as the buffers together. Each sealed piece is charged to it until the last put lets go of the piece,
    /// so puts that outlive their blob's quorum stay within the reservation too.
    pool: BodyMemory,
    window: Mutex<Window>,
}

#[derive(Debug)]
enum Window {
    Open {
        /// The grant for all buffers but one.
        _memory: Taken,
        _connections: Vec<OwnedSemaphorePermit>,
    },
    /// One buffer is left. The others are blocked in the pool.
    Closed { _blocked: Taken },
}

impl BlobBuffers {
    /// `extra_memory` is a grant of [`BodyCut::extra_memory`]. Refuses if a provider has no connections or budget to
    /// spare.
    pub(crate) fn reserve(
        backends: &Backends,
        cut: BodyCut,
        extra_memory: Taken,
    ) -> Result<Self, ExtraRefusal> {
        // The last blob's puts wait for the earlier blobs, so they must never hold all of a provider's connections.
        let mut connections = Vec::new();
        for &provider in &cut.providers {
            let reserved = backends.try_reserve_connections(&vec![provider; cut.window], 0);
            connections.extend(reserved.ok_or(ExtraRefusal::Connections(provider))?);
        }
        let extra_put = cost(Operation::Put, BLOB_OVERHEAD);
        for &provider in &cut.providers {
            for _ in 1..cut.count {
                backends.debit_extra(provider, extra_put)?;
            }
        }
        Ok(Self {
            pool: BodyMemory::new(cut.buffer_bytes + cut.extra_memory()),
            window: Mutex::new(Window::Open {
                _memory: extra_memory,
                _connections: connections,
            }),
            cut,
        })
    }

    /// Waits until the buffers have space for `piece`. The pool always fits one whole blob, so this waits only for
    /// earlier blobs, whose puts need nothing more from the client.
    pub(super) async fn hold(&self, piece: Bytes) -> Bytes {
        self.pool.take(piece.len() as u64).await.attach(piece)
    }

    /// Releases all buffers but one, as soon as the earlier blobs have left them. Call it at most once.
    pub(super) async fn keep_only_one(&self) {
        let blocked = self.pool.take(self.cut.extra_memory()).await;
        *self.window.lock() = Window::Closed { _blocked: blocked };
    }
}
