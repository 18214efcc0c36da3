//! Runs a peer's batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body::Frame;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::Incoming;

use super::record::{self, Finished};
use super::{MAX_BATCHED_BYTES, MAX_CALLS};
use crate::body::Body;
use crate::disk::wire::{self, BoxError, Call, Failure, Stat, WireBody, invalid};
use crate::download::{ByteRange, Download};
use crate::key::BackendKey;
use crate::port::{Backend, GetOptions};

static SERVED: AtomicU64 = AtomicU64::new(0);

/// The number of batches that this process has accepted. Lets tests of whole nodes prove that they use batches.
pub fn batches_served() -> u64 {
    SERVED.load(Ordering::Relaxed)
}

/// Returns the body of the response, which runs the calls as it is polled. After an error, no call has run.
pub(crate) async fn serve(disk: Arc<dyn Backend>, body: Incoming) -> Result<WireBody, Failure> {
    let received = Limited::new(body, MAX_CALLS * record::MAX_BYTES).collect().await;
    let calls = decode(received.map_err(invalid)?.to_bytes())?;
    SERVED.fetch_add(1, Ordering::Relaxed);
    Ok(respond(&disk, calls))
}

fn decode(body: Bytes) -> Result<Vec<(Call, Bytes)>, Failure> {
    let mut buffer = BytesMut::from(body);
    let mut calls = Vec::new();
    while let Some(call) = record::take(&mut buffer).map_err(invalid)? {
        calls.push(call);
    }
    if !buffer.is_empty() || calls.len() > MAX_CALLS {
        return Err(invalid("the batch is truncated or has too many calls"));
    }
    Ok(calls)
}

fn respond(disk: &Arc<dyn Backend>, calls: Vec<(Call, Bytes)>) -> WireBody {
    let running = FuturesUnordered::new();
    for (position, (call, data)) in calls.into_iter().enumerate() {
        let disk = Arc::clone(disk);
        running.push(async move {
            match run(&*disk, call, data).await {
                Ok((stat, data)) => ((position, Ok(stat)), data),
                Err(failure) => ((position, Err(failure)), Bytes::new()),
            }
        });
    }
    let frames = running.ready_chunks(MAX_CALLS).map(encode);
    StreamBody::new(frames.map(Ok::<_, BoxError>)).boxed_unsync()
}

fn encode(results: Vec<(Finished, Bytes)>) -> Frame<Bytes> {
    let mut buffer = BytesMut::new();
    for (message, data) in results {
        record::append(&mut buffer, &message, &data);
    }
    Frame::data(buffer.freeze())
}

async fn run(disk: &dyn Backend, call: Call, data: Bytes) -> Result<(Stat, Bytes), Failure> {
    match call {
        Call::Put {
            key,
            length,
            replace,
            crc64,
        } if length == data.len() as u64 => {
            let key = BackendKey::parse(&key).map_err(invalid)?;
            let options = wire::put_options(replace, crc64);
            let stored = disk.put(&key, Body::from_bytes(data), options).await?;
            Ok((Stat::new(stored.size, stored.evidence), Bytes::new()))
        }
        Call::Get {
            key,
            range: Some((offset, length)),
        } if length <= MAX_BATCHED_BYTES => {
            let key = BackendKey::parse(&key).map_err(invalid)?;
            let range = ByteRange::new(offset, length).ok_or_else(|| invalid("an empty range"))?;
            let Download { head, body } = disk.get(&key, GetOptions::range(range)).await?;
            let data = body.collect().await?;
            Ok((Stat::new(head.size, head.evidence), data))
        }
        Call::Head { key } => {
            let key = BackendKey::parse(&key).map_err(invalid)?;
            let head = disk.head(&key).await?;
            Ok((Stat::new(head.size, head.evidence), Bytes::new()))
        }
        _ => Err(invalid("a batch takes only whole puts, small gets and heads")),
    }
}
