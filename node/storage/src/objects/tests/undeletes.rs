//! The decisions on a page of an undelete.

use api_s3::port::Versioning;
use raft_machine::{history, queries};
use raft_types::history::{HistoryChange, Window};
use raft_types::{Command, ObjectKey, Outcome, VersionId};

use crate::objects::UsableBucket;
use crate::objects::history::{RestoreScope, Step};
use crate::testing::{World, bytes};

/// The position after every command so far.
fn position(world: &World) -> VersionId {
    VersionId {
        incarnation: world.identity.incarnation.counter,
        index: world.metadata.local().applied_index() + 1,
        position: 0,
    }
}

/// Turns on the history of the only bucket, and returns that bucket.
async fn keep_history(world: &World) -> UsableBucket {
    let (id, record) = queries::buckets_after(&world.metadata.local(), None, 1)
        .unwrap()
        .remove(0);
    let window = Window {
        millis: 3_600_000,
        is_protected: false,
    };
    let command = Command::history(id, HistoryChange::SetWindow(window));
    assert_eq!(world.metadata.execute(command).await.unwrap(), Outcome::Done);
    UsableBucket { id, record }
}

fn deletes_between(bucket: UsableBucket, at: VersionId, until: VersionId) -> RestoreScope {
    RestoreScope {
        target: bucket.clone(),
        bucket,
        prefix: String::new(),
        is_exact: false,
        at,
        until,
        overwrites: false,
        remove_new: false,
    }
}

#[tokio::test]
async fn pages_agree_wherever_they_start() {
    let world = World::new().await;
    let bucket = keep_history(&world).await;
    for key in ["a", "b", "c", "d", "e", "f", "g"] {
        world.put(key, &bytes(0, 10)).await.unwrap();
    }
    let at = position(&world);
    world.delete("b").await.unwrap();
    world.put("d", &bytes(1, 10)).await.unwrap();
    world.delete("g").await.unwrap();
    let until = position(&world);
    world.delete("e").await.unwrap();
    world.put("g", &bytes(1, 10)).await.unwrap();
    world.delete("g").await.unwrap();
    assert_eq!(
        history::record(&world.metadata.local(), bucket.id)
            .unwrap()
            .versions,
        5
    );

    let scope = deletes_between(bucket, at, until);
    let expected = [
        ("a", "unchanged"),
        ("b", "restore"),
        ("c", "unchanged"),
        ("d", "overwritten"),
        ("e", "changed later"),
        ("f", "unchanged"),
        ("g", "changed later"),
    ];
    let mut after = None;
    for (start, (first, _)) in expected.iter().enumerate() {
        let view = world.metadata.local();
        let page = world.gateway.scan_restore(&view, &scope, after.as_ref()).unwrap();
        let steps = page.steps.iter().map(|(key, step)| (key.as_str(), name(step)));
        assert_eq!(Vec::from_iter(steps), expected[start..]);
        after = Some(first.parse::<ObjectKey>().unwrap());
    }
    world.shutdown().await;
}

#[tokio::test]
async fn versioned_key_deleted_again_after_until_stays_deleted() {
    let world = World::new().await;
    world.set_versioning(Versioning::Enabled).await;
    let bucket = keep_history(&world).await;
    // The later write of one key must not count for a key that is its prefix.
    let keys = ["a", "ab"];
    for key in keys {
        world.put(key, &bytes(0, 10)).await.unwrap();
    }
    let at = position(&world);
    for key in keys {
        world.delete(key).await.unwrap();
    }
    let until = position(&world);
    world.put("ab", &bytes(1, 10)).await.unwrap();
    world.delete("ab").await.unwrap();

    let scope = deletes_between(bucket, at, until);
    let view = world.metadata.local();
    let page = world.gateway.scan_restore(&view, &scope, None).unwrap();
    drop(view);
    let steps = page.steps.iter().map(|(key, step)| (key.as_str(), name(step)));
    assert_eq!(Vec::from_iter(steps), [("a", "restore"), ("ab", "changed later")]);
    world.shutdown().await;
}

fn name(step: &Step) -> &'static str {
    match step {
        Step::Restore(_) => "restore",
        Step::Remove(_) => "remove",
        Step::Unchanged => "unchanged",
        Step::Overwritten => "overwritten",
        Step::ChangedLater => "changed later",
        Step::Skipped(reason) => reason,
    }
}
