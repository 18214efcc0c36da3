//! Parallel uploads to a provider whose connections share a narrow link.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use node_backend::memory::MemoryBackend;
use node_backend::{
    Backend, BackendKey, Body, Capabilities, Download, GetOptions, Head, KeyPrefix, ListRequest, Page,
    PutOptions, Reply, Stored, Target,
};
use raft_types::BackendName;
use tokio::sync::Mutex;
use tokio::time::{pause, resume, sleep};

use super::*;
use crate::replicas::Attachment;
use crate::testing::{TestBody, conditions};

/// Stands for one MiB in the default sizes. Much shorter blobs could not use up a write's patience.
const UNIT: usize = 384 << 10;

/// Takes the pieces of all puts in turn.
#[derive(Debug)]
struct NarrowLink {
    inner: MemoryBackend,
    time_per_byte: Arc<Mutex<Duration>>,
}

impl Backend for NarrowLink {
    fn name(&self) -> &Arc<BackendName> {
        self.inner.name()
    }

    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        let length = body.length();
        let link = Arc::clone(&self.time_per_byte);
        let pieces = body.then(move |piece| {
            let link = Arc::clone(&link);
            async move {
                let bytes = piece.as_ref().map_or(0, |piece| piece.len() as u32);
                let time_per_byte = link.lock().await;
                sleep(*time_per_byte * bytes).await;
                piece
            }
        });
        self.inner
            .put(key, Body::from_stream(length, pieces.err_into()), options)
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        self.inner.get(key, options)
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        self.inner.head(key)
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<node_backend::Result<()>>> {
        self.inner.delete(targets)
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        self.inner.list(request)
    }
}

/// The replicas of each of six blobs, if the quorum does not need the provider behind the link.
async fn replicas_behind(time_per_byte: Duration) -> Vec<usize> {
    let mut world = world(2, 2, 1).await;
    let memory = &world.backends[0].memory;
    let adapter = Arc::new(NarrowLink {
        inner: memory.clone(),
        time_per_byte: Arc::new(Mutex::new(time_per_byte)),
    });
    let attachment = Attachment {
        metadata: &world.metadata,
        identity: &world.identity,
        backends: &world.attached,
    };
    let attached = attachment.attach(memory.name(), "memory", KeyPrefix::root(), adapter);
    attached.await.unwrap();
    world.attached.scale_extra_sizes(UNIT as u64);
    world.change_policy(|policy| {
        for backend in &mut policy.backends {
            backend.is_provider = true;
        }
    });

    let (feeder, body) = TestBody::fed(48 * UNIT);
    let put = world.begin_put("k", body, conditions()).await;
    world.until_under_way(2).await;
    pause();
    feeder.send(bytes(1, 48 * UNIT));
    sleep(Duration::from_secs(30)).await;
    resume();
    drop(feeder);
    put.await.unwrap().unwrap();

    world.assert_handed_over().await;
    let blobs = world.blobs_of("k").into_iter();
    blobs.map(|blob| holders_of(&world, blob).len()).collect()
}

#[tokio::test]
async fn a_provider_is_judged_by_all_its_connections() {
    // 1.1 MB/s and 0.2 MB/s.
    assert_eq!(replicas_behind(Duration::from_nanos(900)).await, [2; 6]);
    assert_eq!(replicas_behind(Duration::from_micros(5)).await, [1; 6]);
}
