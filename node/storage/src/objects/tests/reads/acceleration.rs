//! The read cache, hedged reads and prefetch.

use futures_util::StreamExt;
use futures_util::future::join_all;

use super::*;

/// Fails without a trace, so that a read shows whether it needs the backends.
const DENIED: Fault = Fault::FailBefore(|| ErrorKind::Denied);

async fn cached(options: Options, body: &Bytes) -> World {
    let world = World::with(Options {
        cached: true,
        ..options
    })
    .await;
    world.put("k", body).await.unwrap();
    world
}

#[tokio::test]
async fn cached_objects_and_their_ranges_need_no_backend() {
    for (encrypted, length) in [(true, 50_000), (false, 50_000), (true, 1)] {
        let body = bytes(1, length);
        let world = cached(
            Options {
                encrypted,
                ..Options::default()
            },
            &body,
        )
        .await;
        assert!(world.get("k").await.unwrap() == body);
        let rule = on_reads(&world, 0, When::Always, DENIED);
        assert!(world.get("k").await.unwrap() == body);
        let tail = world.open("k", length as u64 / 2..length as u64).await.unwrap();
        assert!(collect(tail).await.unwrap() == body.slice(length / 2..));
        assert_eq!(world.backends[0].script.fired(rule), 0);
        world.backends[0].script.end(rule);

        world.put("k", &bytes(2, length)).await.unwrap();
        assert!(world.get("k").await.unwrap() == bytes(2, length));
        world.finish().await;
    }
}

#[tokio::test]
async fn a_cached_range_serves_other_ranges_of_the_same_chunks() {
    let body = bytes(1, 200_000);
    let world = cached(Options::default(), &body).await;
    let read = async |from: usize, to: usize| {
        let read = world.open("k", from as u64..to as u64).await.unwrap();
        assert!(collect(read).await.unwrap() == body.slice(from..to));
    };
    read(5_000, 9_000).await;
    let rule = on_reads(&world, 0, When::Always, DENIED);
    read(CHUNK as usize, 3 * CHUNK as usize).await;
    read(8_191, 8_193).await;
    world.backends[0].script.end(rule);
    world.finish().await;
}

#[tokio::test]
async fn reads_over_the_size_limit_are_not_cached() {
    let world = cached(Options::default(), &bytes(1, 100_001)).await;
    world.get("k").await.unwrap();
    let rule = on_reads(&world, 0, When::Always, DENIED);
    world.get("k").await.unwrap_err();
    world.backends[0].script.end(rule);
    world.finish().await;
}

#[tokio::test]
async fn concurrent_misses_share_one_request() {
    let body = bytes(1, 50_000);
    let world = cached(Options::default(), &body).await;
    let (script, first) = (
        &world.backends[0].script,
        on_reads(&world, 0, When::First(1), Fault::Stall),
    );
    let later = on_reads(&world, 0, When::Always, DENIED);
    let release = async {
        script.until_fired(first, 1).await;
        script.release().await;
    };
    let (reads, ()) = tokio::join!(join_all((0..20).map(|_| world.get("k"))), release);
    assert!(reads.into_iter().all(|read| read.unwrap() == body));
    assert_eq!(script.fired(later), 0);
    script.end(later);
    world.finish().await;
}

#[tokio::test]
async fn damaged_bytes_of_a_replica_are_not_cached() {
    let body = bytes(1, 50_000);
    let mut world = cached(Options::two_copies(), &body).await;
    on_reads(&world, 0, When::First(1), Fault::FlipBit { at: 30_000 });
    assert!(world.get("k").await.unwrap() == body);
    let rules = [0, 1].map(|backend| on_reads(&world, backend, When::Always, DENIED));
    assert!(world.get("k").await.unwrap() == body);
    (0..2).for_each(|backend| world.backends[backend].script.end(rules[backend]));
    assert_eq!(world.jobs.report().await, 1);
    world.finish().await;
}

#[tokio::test]
async fn a_stalled_read_is_answered_by_the_second_replica() {
    let (world, body) = (
        World::with(Options {
            hedged: true,
            ..Options::two_copies()
        })
        .await,
        bytes(1, 100),
    );
    world.put("k", &body).await.unwrap();
    for _ in 0..100 {
        world.get("k").await.unwrap();
    }
    let stall = on_reads(&world, 0, When::Always, Fault::Stall);
    assert!(world.get("k").await.unwrap() == body);
    assert_eq!(world.backends[0].script.fired(stall), 1);
    world.backends[0].script.end(stall);
    world.backends[0].script.release().await;
    world.finish().await;
}

#[tokio::test]
async fn hedges_leave_the_last_quarter_of_a_budget() {
    let world = World::with(Options {
        hedged: true,
        ..Options::two_copies()
    })
    .await;
    let body = bytes(1, 100_000);
    world.put("k", &body).await.unwrap();
    world.limit_egress(1, 130_000);
    for _ in 0..40 {
        world.get("k").await.unwrap();
    }
    let hedges = on_reads(&world, 1, When::Always, DENIED);
    let stall = on_reads(&world, 0, When::Always, Fault::Stall);
    let script = &world.backends[0].script;
    let release = async {
        script.until_fired(stall, 1).await;
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        script.end(stall);
        script.release().await;
    };
    let (read, ()) = tokio::join!(world.get("k"), release);
    assert!(read.unwrap() == body);
    assert_eq!(world.backends[1].script.fired(hedges), 0);
    world.shutdown().await;
}

#[tokio::test]
async fn later_blobs_are_requested_while_the_second_is_awaited() {
    let (world, body) = (
        World::with(Options {
            blob_bytes: CHUNK,
            ..Options::default()
        })
        .await,
        bytes(1, 40 * CHUNK as usize),
    );
    world.put("k", &body).await.unwrap();
    let mut read = world.open("k", 0..body.len() as u64).await.unwrap();
    let first = read.next().await.unwrap().unwrap();
    let (script, stall) = (
        &world.backends[0].script,
        on_reads(&world, 0, When::Always, Fault::Stall),
    );
    let release = async {
        script.until_fired(stall, 5).await;
        script.end(stall);
        script.release().await;
    };
    let (rest, ()) = tokio::join!(collect(read), release);
    assert!([first, rest.unwrap()].concat() == body);
    world.finish().await;
}
