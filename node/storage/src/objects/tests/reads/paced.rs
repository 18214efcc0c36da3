//! A backend whose connections are slow, and that records the gets of replicas.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use node_backend::{
    Backend, BackendKey, Body, Capabilities, Download, GetOptions, Head, KeyKind, ListRequest, Page,
    PutOptions, ReadBody, Reply, Result, Stored, Target,
};
use parking_lot::Mutex;
use raft_types::BackendName;

use crate::testing::CHUNK;

/// The time that one connection takes for a chunk.
pub(super) const CHUNK_TIME: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) gets: u64,
    /// Bytes in the ranges of the gets, for which they are charged.
    pub(super) requested: u64,
    pub(super) sent: u64,
    /// Bodies that are being sent.
    pub(super) open: u64,
    pub(super) most_open: u64,
}

#[derive(Debug)]
pub(super) struct Paced<B> {
    pub(super) inner: B,
    pub(super) traffic: Arc<Mutex<Traffic>>,
}

struct OpenBody(Arc<Mutex<Traffic>>);

impl OpenBody {
    fn new(traffic: &Arc<Mutex<Traffic>>) -> Self {
        let mut counts = traffic.lock();
        counts.open += 1;
        counts.most_open = counts.most_open.max(counts.open);
        Self(Arc::clone(traffic))
    }

    async fn send(&self, piece: &Result<bytes::Bytes>) {
        tokio::time::sleep(CHUNK_TIME).await;
        self.0.lock().sent += piece.as_ref().map_or(0, |piece| piece.len() as u64);
    }
}

impl Drop for OpenBody {
    fn drop(&mut self) {
        self.0.lock().open -= 1;
    }
}

fn in_chunks(piece: Result<bytes::Bytes>) -> Vec<Result<bytes::Bytes>> {
    match piece {
        Ok(piece) => Vec::from_iter(piece.chunks(CHUNK as usize).map(|part| Ok(piece.slice_ref(part)))),
        Err(error) => vec![Err(error)],
    }
}

impl<B: Backend> Backend for Paced<B> {
    fn name(&self) -> &Arc<BackendName> {
        self.inner.name()
    }

    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        self.inner.put(key, body, options)
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        let Some(range) = options.range.filter(|_| key.kind() == KeyKind::Attempt) else {
            return self.inner.get(key, options);
        };
        Box::pin(async move {
            self.traffic.lock().gets += 1;
            self.traffic.lock().requested += range.length();
            let Download { head, body } = self.inner.get(key, options).await?;
            let length = body.length();
            let open = Arc::new(OpenBody::new(&self.traffic));
            let pieces = body.flat_map(|piece| stream::iter(in_chunks(piece)));
            let paced = pieces.then(move |piece| {
                let open = Arc::clone(&open);
                async move {
                    open.send(&piece).await;
                    piece
                }
            });
            let body = ReadBody::from_stream(length, Box::pin(paced), self.name(), key);
            Ok(Download { head, body })
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        self.inner.head(key)
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        self.inner.delete(targets)
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        self.inner.list(request)
    }
}
