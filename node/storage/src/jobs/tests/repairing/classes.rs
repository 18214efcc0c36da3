//! Tests of relabelling and moving the blobs of an object whose storage class has changed.

use node_common::ClassDefinition;
use raft_types::commands::{ExpireTarget, SetClass};
use raft_types::records::{ClassSet, Coding, StorageClass};
use raft_types::{BucketName, ObjectKey};
use tokio::sync::watch;

use super::*;
use crate::jobs::repair::{Claims, Walk};
use crate::jobs::runner::Job as _;
use crate::testing::TestBody;

/// The length from which a coded class encodes.
pub(super) const MIN_SIZE: usize = 4096;
const COLD: StorageClass = StorageClass::GlacierIr;

pub(super) fn define(
    world: &World,
    class: StorageClass,
    backends: Option<&[usize]>,
    factor: u32,
    coding: Option<Coding>,
) {
    world.change_policy(|policy| {
        let name_of = |index: &usize| policy.backends[*index].name.clone();
        let definition = ClassDefinition {
            backends: backends.map(|indexes| indexes.iter().map(name_of).collect()),
            factor: Some(factor),
            coding,
            min_size: MIN_SIZE as u64,
        };
        policy.classes.defined.insert(class, definition);
    });
}

/// Two replicas on the first backends, and a class with one on the third.
async fn tiered() -> World {
    let world = world(3, 2).await;
    define(&world, StorageClass::Standard, Some(&[0, 1]), 2, None);
    define(&world, COLD, Some(&[2]), 1, None);
    world
}

async fn set_class(world: &World, key: &'static str, class: StorageClass) {
    let view = world.metadata.local();
    let name = BucketName::new("bucket").unwrap();
    let (bucket, record) = queries::bucket_by_name(&view, &name).unwrap().unwrap();
    let key = ObjectKey::new(Bytes::from_static(key.as_bytes())).unwrap();
    let object = queries::current(&view, bucket, &key).unwrap().unwrap();
    let target = ExpireTarget {
        key,
        version: object.version,
        is_current: true,
        tags: Vec::new(),
    };
    let command = SetClass::new(bucket, record.documents_revision, class, vec![target]);
    let outcome = world.metadata.execute(Command::SetClass(command)).await;
    assert!(matches!(outcome, Ok(Outcome::Released(changed)) if changed.after == 1));
}

#[tokio::test]
async fn idle_job_notices_a_changed_class() {
    let world = tiered().await;
    let blob = put(&world, "k", SMALL).await;
    let (_stop, stopped) = watch::channel(false);
    let mut walk = Walk::new(&world.jobs.shared, &Claims::default(), &stopped);
    Box::pin(walk.turn(false)).await.unwrap();
    set_class(&world, "k", COLD).await;
    Box::pin(walk.round()).await.unwrap();
    walk.finish().await;
    assert_eq!(present(&world, blob), [2]);
    world.finish().await;
}

#[tokio::test]
async fn cold_copy_does_not_weaken_its_source() {
    let world = tiered().await;
    let blob = put(&world, "source", SMALL).await;
    world.copy_object("source", "copy").await;
    set_class(&world, "copy", COLD).await;
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [0, 1]);
    world.delete("source").await.unwrap();
    world.jobs.release().await;
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [2]);
    world.finish().await;
}

#[tokio::test]
async fn parts_follow_their_object() {
    let world = tiered().await;
    let body = bytes(1, SMALL);
    for key in ["a", "b"] {
        let upload = world.create_upload(key, None).await;
        let part = world.part(key, &upload, 1, TestBody::of(&body)).await.unwrap();
        world.complete(key, &upload, &[(1, &part)]).await.unwrap();
    }
    let is_queued = || {
        queries::next_relabel(&world.metadata.local(), None)
            .unwrap()
            .is_some()
    };
    for (class, backends) in [(COLD, vec![2]), (StorageClass::Standard, vec![0, 1])] {
        set_class(&world, "a", class).await;
        set_class(&world, "b", class).await;
        let pause = JobChange::Pause("test".to_owned());
        execute(&world, JobId::Release.control(pause)).await;
        world.jobs.release().await;
        assert!(is_queued());

        resume(&world, JobId::Release).await;
        world.jobs.release().await;
        assert!(!is_queued());
        world.jobs.replicate().await;
        for (key, record) in world.rows().blobs {
            assert_eq!(record.classes(), ClassSet::of(class));
            assert_eq!(present(&world, key.blob), backends);
        }
        assert_eq!(world.get("a").await.unwrap(), body);
    }
    world.finish().await;
}
