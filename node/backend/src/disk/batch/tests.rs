use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use raft_types::checksum::Crc64;
use tokio::io::{AsyncReadExt, DuplexStream};
use tokio::time::{sleep, timeout};

use super::{MAX_BATCHED_BYTES, MAX_CALLS, with_batching};
use crate::breaker::{Breaker, BreakerSettings, Circuit};
use crate::conformance::backend_name;
use crate::disk::wire::{Failure, WireBody};
use crate::disk::{Connect, RemoteDisk, server};
use crate::fault::{Fault, Faulty, KeyFilter, Rule, Script, When};
use crate::memory::MemoryBackend;
use crate::{
    Backend, BackendKey, Body, ByteRange, ErrorKind, GetOptions, Operation, PutOptions, Result, Stored,
};

const LENGTH: u64 = 1_000;

/// A node that counts its requests and open connections.
struct Node {
    disk: Arc<dyn Backend>,
    script: Script,
    requests: AtomicUsize,
    connections: AtomicUsize,
}

impl Node {
    fn start() -> (Arc<Self>, RemoteDisk) {
        let script = Script::seeded(0);
        let node = Arc::new(Self {
            disk: Arc::new(Faulty::new(MemoryBackend::new(backend_name()), script.clone())),
            script,
            requests: AtomicUsize::new(0),
            connections: AtomicUsize::new(0),
        });
        let serving = Arc::clone(&node);
        let connect: Connect = Arc::new(move || {
            // Shorter than a record, so that records arrive in pieces.
            let (near, far) = tokio::io::duplex(700);
            tokio::spawn(Arc::clone(&serving).serve(far));
            Box::pin(async { Ok(Box::new(near) as _) })
        });
        (node, RemoteDisk::new(backend_name(), connect))
    }

    async fn serve(self: Arc<Self>, stream: DuplexStream) {
        self.connections.fetch_add(1, Ordering::Relaxed);
        let service = service_fn(|request| async { Ok::<_, Infallible>(self.respond(request).await) });
        let _ = http1::Builder::new()
            .serve_connection(TokioIo::new(stream), service)
            .await;
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<WireBody> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let response = server::dispatch(Arc::clone(&self.disk), request).await;
        response.unwrap_or_else(Failure::into_response)
    }

    fn take_requests(&self) -> usize {
        self.requests.swap(0, Ordering::Relaxed)
    }

    fn stall_reads_of(&self, number: usize) {
        self.script.add(Rule {
            operation: Some(Operation::Get),
            key: KeyFilter::Contains(key(number).as_str().to_owned()),
            when: When::Always,
            fault: Fault::Stall,
        });
    }
}

fn key(number: usize) -> BackendKey {
    BackendKey::parse(&format!("blob-{number:03}")).unwrap()
}

fn content(number: usize) -> Bytes {
    vec![number as u8; LENGTH as usize].into()
}

async fn put(disk: &RemoteDisk, number: usize, checksum: Option<Crc64>) -> Result<Stored> {
    let options = PutOptions {
        checksum,
        ..PutOptions::default()
    };
    with_batching(
        true,
        disk.put(&key(number), Body::from_bytes(content(number)), options),
    )
    .await
}

async fn get(disk: &RemoteDisk, number: usize, length: u64) -> Result<Bytes> {
    let range = ByteRange::new(0, length);
    let download = with_batching(true, disk.get(&key(number), GetOptions { range })).await?;
    download.body.collect().await
}

/// Puts, heads and gets these blobs concurrently.
async fn round_trip(disk: &RemoteDisk, numbers: std::ops::Range<usize>) {
    for stored in join_all(numbers.clone().map(|number| put(disk, number, None))).await {
        assert_eq!(stored.unwrap().size, LENGTH);
    }
    let keys: Vec<_> = numbers.clone().map(key).collect();
    for head in with_batching(true, join_all(keys.iter().map(|key| disk.head(key)))).await {
        assert_eq!(head.unwrap().size, LENGTH);
    }
    let read = join_all(numbers.clone().map(|number| get(disk, number, LENGTH))).await;
    for (number, bytes) in numbers.zip(read) {
        assert_eq!(bytes.unwrap(), content(number));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_share_bounded_requests() {
    let (node, disk) = Node::start();
    round_trip(&disk, 0..20).await;
    assert_eq!(node.take_requests(), 3);
    round_trip(&disk, 100..101 + MAX_CALLS).await;
    assert_eq!(node.take_requests(), 6);
}

#[tokio::test(start_paused = true)]
async fn large_calls_and_those_of_clients_travel_alone() {
    let (node, disk) = Node::start();
    join_all((0..5).map(|number| get(&disk, number, MAX_BATCHED_BYTES + 1))).await;
    assert_eq!(node.take_requests(), 5);
    let key = key(0);
    join_all((0..5).map(|_| disk.head(&key))).await;
    assert_eq!(node.take_requests(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_bad_call_fails_alone() {
    let (node, disk) = Node::start();
    let (bad, good) = tokio::join!(put(&disk, 0, Some(Crc64(1))), put(&disk, 1, None));
    assert!(matches!(bad.unwrap_err().kind(), ErrorKind::Corrupt { .. }));
    good.unwrap();
    let (missing, found) = tokio::join!(get(&disk, 0, LENGTH), get(&disk, 1, LENGTH));
    assert!(missing.unwrap_err().is_not_found());
    assert_eq!(found.unwrap(), content(1));
    assert_eq!(node.take_requests(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_hung_read_blocks_neither_its_batch_nor_the_next() {
    let (node, disk) = Node::start();
    round_trip(&disk, 0..3).await;
    node.stall_reads_of(0);
    let others = async {
        for number in 1..3 {
            assert_eq!(get(&disk, number, LENGTH).await.unwrap(), content(number));
        }
    };
    let (hung, others) = tokio::join!(
        timeout(Duration::from_secs(5), get(&disk, 0, LENGTH)),
        timeout(Duration::from_millis(50), others)
    );
    assert!(hung.is_err());
    others.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_exchange_ends_with_its_last_caller() {
    let (node, disk) = Node::start();
    node.stall_reads_of(0);
    assert!(
        timeout(Duration::from_secs(5), get(&disk, 0, LENGTH))
            .await
            .is_err()
    );
    assert_eq!(node.connections.load(Ordering::Relaxed), 1);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(node.connections.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn puts_to_an_unreachable_node_are_unsent() {
    let connect: Connect = Arc::new(|| Box::pin(async { Err(io::Error::other("connection refused")) }));
    let disk = RemoteDisk::new(backend_name(), connect);
    for stored in join_all((0..3).map(|number| put(&disk, number, None))).await {
        assert!(stored.unwrap_err().is_unsent());
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_connection_counts_as_one_failure() {
    let connect: Connect = Arc::new(|| {
        let (near, mut far) = tokio::io::duplex(700);
        tokio::spawn(async move { far.read_u8().await });
        Box::pin(async { Ok(Box::new(near) as _) })
    });
    let circuit = Arc::new(Circuit::new(backend_name().into(), |_, _, _| {}));
    let disk = Breaker::new(RemoteDisk::new(backend_name(), connect), Arc::clone(&circuit));
    let key = key(0);
    for _ in 0..BreakerSettings::default().failure_threshold {
        assert!(circuit.reading().open_for.is_none());
        let heads = with_batching(true, join_all((0..20).map(|_| disk.head(&key)))).await;
        assert!(heads.iter().all(Result::is_err));
    }
    assert!(circuit.reading().open_for.is_some());
}
