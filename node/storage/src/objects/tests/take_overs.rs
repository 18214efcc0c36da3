//! Take-overs from a directory.

use std::sync::Arc;

use bytes::Bytes;
use md5::{Digest as _, Md5};
use node_backend::Reply;
use node_backend::plain::{Directory, PlainStore};
use node_common::ClassDefinition;
use raft_machine::queries;
use raft_types::commands::TransferChange;
use raft_types::records::{ClassSet, Content, StorageClass, TransferSpec};
use raft_types::{BackendName, ETag, ObjectKey, TransferId};
use tempfile::TempDir;

use crate::objects::transfers::copy_external::LARGEST_BODY;
use crate::objects::{Source, Stores, TakenOver};
use crate::pace::Throttle;
use crate::testing::{Options, World, bytes};

#[derive(Debug)]
struct OneStore(Arc<dyn PlainStore>);

impl Stores for OneStore {
    fn open<'a>(&'a self, _name: &'a BackendName, _is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>> {
        Box::pin(async move { Ok(Arc::clone(&self.0)) })
    }
}

async fn migration() -> (World, Source, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let store = BackendName::new("remote").unwrap();
    let directory = Directory::new(store.clone(), folder.path().to_owned());
    let mut world = Box::pin(World::empty(Options::default())).await;
    Arc::get_mut(&mut world.gateway.parts).unwrap().stores = Arc::new(OneStore(Arc::new(directory)));
    world.create_bucket().await;
    let found = queries::bucket_by_name(&world.metadata.local(), &"bucket".parse().unwrap());
    let source = Source {
        gateway: world.gateway.clone(),
        bucket: found.unwrap().unwrap().0,
        transfer: TransferId(1),
        spec: TransferSpec::new(store),
    };
    let start = TransferChange::Start(source.spec.clone());
    assert!(source.change(None, start).await.unwrap());
    (world, source, folder)
}

async fn take_over(source: &Source) -> TakenOver {
    let key: ObjectKey = "k".parse().unwrap();
    let throttle: Throttle = Box::new(|_| Box::pin(async {}));
    Box::pin(source.take_over(&key, None, throttle)).await.unwrap()
}

#[tokio::test]
async fn updates_until_a_client_writes() {
    let (world, source, folder) = migration().await;
    for text in ["", "old", "newer"] {
        std::fs::write(folder.path().join("k"), text).unwrap();
        assert_eq!(take_over(&source).await, TakenOver::Done(text.len() as u64));
        assert_eq!(take_over(&source).await, TakenOver::Unchanged);
    }
    assert_eq!(world.get("k").await.unwrap(), "newer");
    world.put("k", &Bytes::from("client")).await.unwrap();
    assert_eq!(take_over(&source).await, TakenOver::Superseded);
    drop(source);
    world.finish().await;
}

#[tokio::test]
async fn a_large_object_is_copied_in_parts() {
    let (world, source, folder) = migration().await;
    let content = bytes(1, LARGEST_BODY as usize + 1);
    std::fs::write(folder.path().join("k"), &content).unwrap();
    assert_eq!(take_over(&source).await, TakenOver::Done(LARGEST_BODY + 1));
    let object = world.rows().current.into_values().next().unwrap();
    assert!(matches!(object.content, Content::Manifest(_)));
    assert_eq!(object.etag, ETag::of_whole(Md5::digest(&content).into()));
    assert!(world.get("k").await.unwrap() == content);
    drop(source);
    world.finish().await;
}

#[tokio::test]
async fn copies_get_the_default_class() {
    let class = StorageClass::Glacier;
    for size in [1, LARGEST_BODY as usize + 1] {
        let (world, source, folder) = migration().await;
        world.change_policy(|policy| {
            policy.classes.defined.insert(class, ClassDefinition::default());
            policy.classes.default = class;
        });
        std::fs::write(folder.path().join("k"), bytes(1, size)).unwrap();
        assert_eq!(take_over(&source).await, TakenOver::Done(size as u64));
        let object = world.rows().current.into_values().next().unwrap();
        assert_eq!(object.placement, class);
        assert_eq!(object.storage_class, class.label());
        for blob in world.rows().blobs.values() {
            assert_eq!(blob.classes(), ClassSet::of(class));
        }
        drop(source);
        world.finish().await;
    }
}
