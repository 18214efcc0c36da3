//! Stalled clients count against the memory budget, and requests that do not fit get SlowDown.

use std::time::Duration;

use api_s3::port::{BodyError, Error, StoredObject};
use futures_util::{FutureExt, StreamExt};
use node_backend::fault::{Fault, When};
use node_backend::{BodyMemory, ErrorKind, Operation};

use crate::objects::BodyBudget;
use crate::replicas::DiskFault;
use crate::testing::{CHUNK, Feeder, Options, TestBody, World, bytes, collect, conditions, until};

/// Longer than anything here takes.
const PATIENT: Duration = Duration::from_secs(30);
/// Too short for anybody to make room.
const IMPATIENT: Duration = Duration::from_millis(50);

/// An upload under way.
type Put = tokio::task::JoinHandle<Result<StoredObject, Error>>;

/// Longer than what is sealed in memory.
const LONG: usize = 1 << 20;

pub(super) const UPLOAD_FLOOR: u64 = 384 << 10;
const DOWNLOAD_FLOOR: u64 = 256 << 10;

async fn world_with(memory: u64, wait: Duration) -> (World, BodyBudget) {
    let budget = BodyBudget::new(BodyMemory::new(memory)).waiting(wait);
    let options = Options {
        budget: budget.clone(),
        ..Options::default()
    };
    (World::with(options).await, budget)
}

/// What an upload of so many bytes takes.
async fn need_of(length: usize) -> u64 {
    let world = World::new().await;
    let need = world.gateway.parts.writer.memory_for(length as u64, 1);
    world.finish().await;
    need
}

/// A world in which three uploads have stalled, which is all that their user may have of the memory.
async fn world_with_stalled_uploads() -> (World, BodyBudget, Vec<(Feeder, Put)>) {
    let need = UPLOAD_FLOOR;
    let (world, budget) = world_with(4 * need, IMPATIENT).await;
    let mut stalled = Vec::new();
    for n in 0..3 {
        let (feeder, body) = TestBody::fed(LONG);
        feeder.send(bytes(n, 900_000));
        let put = world.begin_put(&format!("stalled-{n}"), body, conditions()).await;
        stalled.push((feeder, put));
        until_in_use(&budget, stalled.len() as u64 * need).await;
    }
    world.until_under_way(3).await;
    assert_eq!(budget.in_use(), 3 * need);
    (world, budget, stalled)
}

#[tokio::test]
async fn stalled_uploads_of_one_user_do_not_starve_others() {
    let (world, _room, stalled) = world_with_stalled_uploads().await;
    let refused = world.put("own", &bytes(7, 4_096)).await;
    assert!(matches!(refused, Err(Error::SlowDown { .. })), "{refused:?}");
    for length in [4_096, LONG] {
        world
            .put_as("another", "theirs", &bytes(8, length))
            .await
            .unwrap();
    }
    for (feeder, put) in stalled {
        feeder.fail(BodyError::TimedOut);
        assert!(put.await.unwrap().is_err());
    }
    world.finish().await;
}

#[tokio::test]
async fn stalled_uploads_hold_memory_and_cause_slow_down() {
    let (world, budget, mut stalled) = world_with_stalled_uploads().await;

    let (feeder, body) = TestBody::fed(LONG);
    let refused = world.put_body("refused", body, conditions()).await;
    assert!(matches!(refused, Err(Error::SlowDown { .. })), "{refused:?}");
    assert!(budget.problem().unwrap().contains("server.body_memory"));
    // Nothing was read of it, and no attempt was begun for it.
    feeder.closed().await;
    assert_eq!(world.epochs.in_flight(), 3);
    // Also what is small finds no room, and what has no body needs none.
    let small = world.put("small", &bytes(7, 4_096)).await;
    assert!(matches!(small, Err(Error::SlowDown { .. })), "{small:?}");
    world.put("empty", &bytes(7, 0)).await.unwrap();

    let (feeder, put) = stalled.remove(0);
    feeder.fail(BodyError::TimedOut);
    assert!(put.await.unwrap().is_err());
    world.put("after", &bytes(8, LONG)).await.unwrap();
    for (n, (feeder, put)) in stalled.into_iter().enumerate() {
        feeder.send(bytes(9, LONG - 900_000));
        drop(feeder);
        put.await.unwrap().unwrap();
        assert_eq!(
            world.get(&format!("stalled-{}", n + 1)).await.unwrap().len(),
            LONG
        );
    }
    until("the return of all memory", || async {
        match budget.in_use() {
            0 => Ok(()),
            left => Err(format!("{left} bytes are held")),
        }
    })
    .await;
    world.finish().await;
}

#[tokio::test]
async fn waiting_upload_proceeds_when_memory_is_freed() {
    let (world, _room) = world_with(UPLOAD_FLOOR, PATIENT).await;
    let (feeder, body) = TestBody::fed(LONG);
    let first = world.begin_put("first", body, conditions()).await;
    world.until_under_way(1).await;
    let body = bytes(2, LONG);
    let second = world.begin_put("second", TestBody::of(&body), conditions()).await;
    feeder.send(bytes(1, LONG));
    drop(feeder);
    first.await.unwrap().unwrap();
    second.await.unwrap().unwrap();
    assert!(world.get("second").await.unwrap() == body);
    world.finish().await;
}

#[tokio::test]
async fn put_stays_counted_after_client_disconnects() {
    let (world, budget) = world_with(64 << 20, IMPATIENT).await;
    let script = &world.backends[0].script;
    // The first write into a bucket stores its key, which is none of this.
    world.put("first", &bytes(0, 1)).await.unwrap();
    for length in [100_000, LONG] {
        let rule = script.on(Operation::Put, When::First(1), Fault::Stall);
        let put = world
            .begin_put("gone", TestBody::of(&bytes(1, length)), conditions())
            .await;
        until("a put that hangs", || async {
            (script.fired(rule) == 1).then_some(()).ok_or("none".to_owned())
        })
        .await;
        put.abort();
        assert!(put.await.unwrap_err().is_cancelled());
        assert_eq!(budget.in_use(), need_of(length).await, "{length}");
        script.release().await;
        until("the return of all memory", || async {
            (budget.in_use() == 0).then_some(()).ok_or("held".to_owned())
        })
        .await;
        script.end(rule);
    }
    world.finish().await;
}

#[tokio::test]
async fn response_stays_counted_until_its_last_byte() {
    let (world, budget) = world_with(64 << 20, IMPATIENT).await;
    for length in [4_096, 100_000, 3 << 20] {
        let body = bytes(length as u64, length);
        world.put("k", &body).await.unwrap();
        until("the return of all memory", || async {
            (budget.in_use() == 0).then_some(()).ok_or("held".to_owned())
        })
        .await;
        let mut answer = world.open("k", 0..u64::MAX).await.unwrap();
        let held = budget.in_use();
        assert!(held >= (length as u64).min(1 << 19), "{held} bytes for {length}");
        let mut got = 0;
        while got < length {
            assert_eq!(budget.in_use(), held, "{got} of {length}");
            got += answer.next().await.unwrap().unwrap().len();
        }
        assert_eq!(budget.in_use(), 0, "{length}");
        assert!(answer.next().now_or_never().expect("its end").is_none());
    }
    world.finish().await;
}

#[tokio::test]
async fn unread_responses_cannot_exceed_the_memory_budget() {
    let (world, budget) = world_with(16 << 20, IMPATIENT).await;
    world.put("k", &bytes(1, 4 << 20)).await.unwrap();
    let mut held = Vec::new();
    let refused = loop {
        match world.open("k", 0..u64::MAX).await {
            Ok(answer) => held.push(answer),
            Err(error) => break error,
        }
        assert!(budget.in_use() <= 16 << 20);
        assert!(held.len() < 1_000, "no answer is ever refused");
    };
    assert!(matches!(refused, Error::SlowDown { .. }), "{refused:?}");
    assert!(held.len() > 4, "{} answers fill it", held.len());
    held.pop();
    assert!(world.open("k", 0..u64::MAX).await.is_ok());
    drop(held);
    assert_eq!(budget.in_use(), 0);
    world.finish().await;
}

pub(super) async fn until_in_use(budget: &BodyBudget, expected: u64) {
    until("the expected use of memory", || async {
        let held = budget.in_use();
        (held == expected)
            .then_some(())
            .ok_or(format!("{held} bytes are held"))
    })
    .await;
}

#[tokio::test]
async fn paused_bodies_keep_their_floors_and_borrow_again() {
    let budget = BodyBudget::new(BodyMemory::new(64 << 20));
    let world = World::with(Options {
        budget: budget.clone(),
        blob_bytes: 500_000,
        backends: 3,
        ..Options::two_copies()
    })
    .await;
    // A provider that is only a spare changes no reservation.
    world.change_policy(|policy| policy.backends[2].is_provider = true);
    let content = bytes(1, 4 << 20);
    world.put("k", &content).await.unwrap();
    let mut download = world.open("k", 7..u64::MAX).await.unwrap();
    let mut received = Vec::new();
    // Into the second blob, so that later ones are open.
    while received.len() < 600_000 {
        received.extend_from_slice(&download.next().await.unwrap().unwrap());
    }
    let (feeder, body) = TestBody::fed(content.len());
    feeder.send(content.slice(..100_000));
    let upload = world.begin_put("new", body, conditions()).await;
    until_in_use(&budget, UPLOAD_FLOOR + DOWNLOAD_FLOOR).await;

    while received.len() < 3 << 20 {
        received.extend_from_slice(&download.next().await.unwrap().unwrap());
    }
    assert!(budget.in_use() > UPLOAD_FLOOR + DOWNLOAD_FLOOR);
    received.extend_from_slice(&collect(download).await.unwrap());
    assert!(received == content[7..]);
    for piece in content[100_000..].chunks(100_000) {
        feeder.send(piece.to_vec());
    }
    drop(feeder);
    upload.await.unwrap().unwrap();
    assert!(world.get("new").await.unwrap() == content);
    until_in_use(&budget, 0).await;
    assert_eq!(budget.problem(), None);
    world.finish().await;
}

#[tokio::test]
async fn a_pause_empties_the_decrypt_pipeline() {
    let budget = BodyBudget::new(BodyMemory::new(256 << 20));
    let world = World::with(Options {
        budget: budget.clone(),
        blob_bytes: 8 << 20,
        ..Options::default()
    })
    .await;
    let content = bytes(1, 8 << 20);
    world.put("k", &content).await.unwrap();
    until_in_use(&budget, 0).await;
    let end = content.len() - 9;
    let mut paused = Vec::new();
    // At the second pause, the last chunk has been decrypted.
    for pause in [5 << 20, end - 200_000] {
        let mut download = world.open("k", 7..end as u64).await.unwrap();
        let mut received = Vec::new();
        while received.len() < pause {
            received.extend_from_slice(&download.next().await.unwrap().unwrap());
        }
        assert!(budget.in_use() > 1_500_000, "the loan was not extended");
        paused.push((download, received));
    }
    until_in_use(&budget, 2 * DOWNLOAD_FLOOR).await;
    for (download, mut received) in paused {
        received.extend_from_slice(&collect(download).await.unwrap());
        assert!(received == content[7..end]);
    }
    until_in_use(&budget, 0).await;
    world.finish().await;
}

#[tokio::test]
async fn a_download_fails_over_inside_a_batch() {
    let budget = BodyBudget::new(BodyMemory::new(256 << 20));
    let world = World::with(Options {
        budget: budget.clone(),
        blob_bytes: 8 << 20,
        ..Options::two_copies()
    })
    .await;
    let content = bytes(1, 6 << 20);
    world.put("k", &content).await.unwrap();
    // The fault is in the middle of a chunk of the second batch. Each stored chunk has a 16-byte tag.
    let intact = 1_200 * CHUNK as usize;
    let at = intact + 1_200 * 16 + 2_000;
    let reset = Fault::Reset {
        keep: at,
        error: || ErrorKind::Unavailable,
    };
    let first = &world.backends[0].script;
    let second = &world.backends[1].script;
    let spare = world.attached.get(world.backends[1].id).unwrap();
    for (fault, has_spare) in [
        (reset, true),
        (Fault::Truncate { keep: at }, true),
        (Fault::FlipBit { at }, true),
        (Fault::FlipBit { at }, false),
    ] {
        until_in_use(&budget, 0).await;
        let rule = first.on(Operation::Get, When::First(1), fault);
        spare.condition.set_fault(Some(DiskFault::Slow));
        let mut download = world.open("k", 0..u64::MAX).await.unwrap();
        let mut received = Vec::new();
        while received.len() <= 4 << 20 {
            received.extend_from_slice(&download.next().await.unwrap().unwrap());
        }
        spare.condition.set_fault(None);
        assert!(budget.in_use() > 1_500_000, "the loan was not extended");
        if has_spare {
            received.extend_from_slice(&collect(download).await.unwrap());
            assert!(received == content[..]);
        } else {
            for script in [first, second] {
                script.on(
                    Operation::Get,
                    When::Always,
                    Fault::FailBefore(|| ErrorKind::Unavailable),
                );
            }
            received.extend_from_slice(&collect(download).await.unwrap_err().0);
            assert!(received == content[..intact]);
        }
        assert_eq!(first.fired(rule), 1);
        first.end(rule);
    }
    until_in_use(&budget, 0).await;
    world.shutdown().await;
}

#[tokio::test]
async fn an_upload_at_its_floor_fails_over_by_copying() {
    let world = World::with(Options {
        budget: BodyBudget::new(BodyMemory::new(2 * UPLOAD_FLOOR)),
        backends: 3,
        ..Options::two_copies()
    })
    .await;
    world.put("first", &bytes(0, 1)).await.unwrap();
    let script = &world.backends[0].script;
    let failure = Fault::FailAfter(|| ErrorKind::Unavailable);
    let rule = script.on(Operation::Put, When::First(1), failure);
    let content = bytes(1, LONG);
    world.put("k", &content).await.unwrap();
    assert_eq!(script.fired(rule), 1);
    assert!(world.backends[2].memory.stored_bytes() > 1 << 20);
    assert!(world.get("k").await.unwrap() == content);
    world.shutdown().await;
}

#[tokio::test]
async fn an_upload_at_its_floor_replaces_all_disks_that_refuse_it() {
    let world = World::with(Options {
        budget: BodyBudget::new(BodyMemory::new(2 * UPLOAD_FLOOR)),
        backends: 4,
        ..Options::two_copies()
    })
    .await;
    world.put("first", &bytes(0, 1)).await.unwrap();
    for backend in &world.backends[..2] {
        backend.script.on(Operation::Put, When::First(1), Fault::Unsent);
    }
    let content = bytes(1, LONG);
    world.put("k", &content).await.unwrap();
    assert!(world.get("k").await.unwrap() == content);
    world.finish().await;
}

#[tokio::test]
async fn only_disks_get_a_request_per_chunk() {
    let (world, _budget) = world_with(2 * UPLOAD_FLOOR, PATIENT).await;
    let content = bytes(1, LONG);
    world.put("k", &content).await.unwrap();
    let script = &world.backends[0].script;
    for (is_provider, has_budget, failures) in [(false, false, 2), (true, false, 0), (false, true, 0)] {
        if has_budget {
            world.limit_egress(0, 1 << 30);
        }
        world.change_policy(|policy| policy.backends[0].is_provider = is_provider);
        let download = world.open("k", 0..u64::MAX).await.unwrap();
        let failure = Fault::FailBefore(|| ErrorKind::Unavailable);
        let rule = script.on(Operation::Get, When::First(2), failure);
        assert!(collect(download).await.unwrap() == content);
        assert_eq!(script.fired(rule), failures);
        script.end(rule);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_download_at_its_floor_leaves_a_slow_disk() {
    let world = World::with(Options {
        budget: BodyBudget::new(BodyMemory::new(2 * UPLOAD_FLOOR)),
        ..Options::two_copies()
    })
    .await;
    let content = bytes(1, LONG);
    world.put("k", &content).await.unwrap();
    let mark = |index: usize, fault: Option<DiskFault>| {
        let disk = world.attached.get(world.backends[index].id).unwrap();
        disk.condition.set_fault(fault);
    };
    mark(1, Some(DiskFault::Slow));
    let download = world.open("k", 0..u64::MAX).await.unwrap();
    mark(1, None);
    mark(0, Some(DiskFault::Slow));
    let script = &world.backends[0].script;
    let failure = Fault::FailBefore(|| ErrorKind::Unavailable);
    let second_get = script.on(Operation::Get, When::Nth(2), failure);
    assert!(collect(download).await.unwrap() == content);
    assert_eq!(script.fired(second_get), 0);
    script.end(second_get);
    world.finish().await;
}

#[tokio::test]
async fn a_download_reserves_for_the_replica_that_it_reads() {
    let budget = BodyBudget::new(BodyMemory::new(64 << 20));
    let world = World::with(Options {
        budget: budget.clone(),
        blob_bytes: 8 << 20,
        ..Options::two_copies()
    })
    .await;
    let content = bytes(1, LONG);
    world.put("k", &content).await.unwrap();
    world.change_policy(|policy| {
        policy.backends[0].is_local = true;
        policy.backends[1].is_provider = true;
    });
    let mut download = world.open("k", 0..u64::MAX).await.unwrap();
    until_in_use(&budget, DOWNLOAD_FLOOR).await;

    let failure = Fault::FailBefore(|| ErrorKind::Unavailable);
    world.backends[0]
        .script
        .on(Operation::Get, When::Always, failure.clone());
    let provider = &world.backends[1].script;
    let second_get = provider.on(Operation::Get, When::Nth(2), failure);
    let mut received = Vec::new();
    while received.len() < LONG / 2 {
        received.extend_from_slice(&download.next().await.unwrap().unwrap());
    }
    assert_eq!(
        budget.in_use(),
        DOWNLOAD_FLOOR + node_backend::budget::streamed_get()
    );
    received.extend_from_slice(&collect(download).await.unwrap());
    assert!(received == content[..]);
    assert_eq!(provider.fired(second_get), 0);
    until_in_use(&budget, 0).await;
    world.shutdown().await;
}

#[tokio::test]
async fn an_upload_reserves_for_the_provider_that_it_fails_over_to() {
    let budget = BodyBudget::new(BodyMemory::new(64 << 20));
    let world = World::with(Options {
        budget: budget.clone(),
        blob_bytes: 8 << 20,
        backends: 3,
        ..Options::two_copies()
    })
    .await;
    world.change_policy(|policy| policy.backends[2].is_provider = true);
    let failure = Fault::FailBefore(|| ErrorKind::Unavailable);
    world.backends[0].script.on(Operation::Put, When::Always, failure);
    let content = bytes(1, LONG);
    let (feeder, body) = TestBody::fed(LONG);
    // More than the failed put queues, and less than the replay buffer holds.
    feeder.send(content.slice(..800_000));
    let upload = world.begin_put("k", body, conditions()).await;
    until_in_use(&budget, UPLOAD_FLOOR + world.gateway.parts.writer.put_memory()).await;

    feeder.send(content.slice(800_000..));
    drop(feeder);
    upload.await.unwrap().unwrap();
    assert!(world.get("k").await.unwrap() == content);
    until_in_use(&budget, 0).await;
    world.shutdown().await;
}
