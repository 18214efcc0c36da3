//! The home's side. It uses only its local store, and never waits for memory.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::PeerStream;
use tokio::io::AsyncReadExt;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::wire::{self, Request, Response};
use crate::replicas::ChunkStore;

/// How long a connection stays open without a request; longer than a peer keeps it idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The time for one request and its response, after which a stalled peer's buffers are freed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Responds until the stream ends or fails. Each chunk of a response takes a permit of `space`.
pub(super) async fn serve(local: Arc<dyn ChunkStore>, space: Arc<Semaphore>, mut stream: PeerStream) {
    let Err(error) = respond_to_all(&*local, &space, &mut stream).await;
    tracing::debug!(node = %stream.name, %error, "a cache connection has ended");
}

async fn respond_to_all(
    local: &dyn ChunkStore,
    space: &Semaphore,
    stream: &mut PeerStream,
) -> io::Result<Infallible> {
    loop {
        let kind = timeout(IDLE_TIMEOUT, stream.io.read_u8()).await??;
        timeout(REQUEST_TIMEOUT, respond(local, space, kind, stream)).await??;
    }
}

async fn respond(
    local: &dyn ChunkStore,
    space: &Semaphore,
    kind: u8,
    stream: &mut PeerStream,
) -> io::Result<()> {
    let mut chunks = Vec::new();
    let mut permit = None;
    match Request::read(kind, &mut stream.io).await? {
        Request::Get { blob, numbers } => {
            // Under load, responses get shorter before any becomes a miss. The reader then asks for the rest.
            let share = (space.available_permits() / 4).max(1);
            let count = (numbers.end - numbers.start).min(share as u64);
            permit = space.try_acquire_many(count as u32).ok();
            if permit.is_some() {
                chunks = local.get(blob, numbers.start..numbers.start + count).await;
            }
        }
        Request::Update(updates) => {
            for update in updates {
                update.apply(local);
            }
        }
    }
    let capacity = local.capacity();
    let message = Response { capacity, chunks }.encode();
    let sent = wire::send(&mut stream.io, &message).await;
    drop(permit);
    sent
}
