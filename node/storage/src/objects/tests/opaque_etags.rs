//! Migration from a store whose ETags look like MD5 sums but are not.

use std::sync::Arc;

use bytes::Bytes;
use md5::{Digest as _, Md5};
use node_backend::plain::{Head, ListQuery, Page, PlainStore};
use node_backend::{ByteRange, ReadBody, Reply};
use parking_lot::Mutex;
use raft_machine::queries;
use raft_types::commands::TransferChange;
use raft_types::records::{Content, ObjectRecord, TransferSpec};
use raft_types::{BackendName, ETag, ObjectKey, TransferId};

use crate::objects::{RewriteError, Source, Stores};
use crate::pace::Throttle;
use crate::testing::{Options, World};

const OPAQUE: ETag = ETag::of_whole([7; 16]);

/// Holds one object of four bytes. Each read returns the next of the scripted bodies.
#[derive(Clone, Debug)]
struct ScriptedStore(Arc<Mutex<Vec<&'static str>>>);

impl Stores for ScriptedStore {
    fn open<'a>(&'a self, _name: &'a BackendName, _is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>> {
        let store: Arc<dyn PlainStore> = Arc::new(self.clone());
        Box::pin(async move { Ok(store) })
    }
}

impl PlainStore for ScriptedStore {
    fn head<'a>(&'a self, _key: &'a str) -> Reply<'a, Head> {
        let head = Head {
            size: 4,
            tag: "tag".to_owned(),
            etag: Some(OPAQUE.to_string()),
            modified_ms: 1,
            ..Head::default()
        };
        Box::pin(async move { Ok(head) })
    }

    fn get<'a>(&'a self, _key: &'a str, _tag: &'a str, _range: ByteRange) -> Reply<'a, ReadBody> {
        let bytes = Bytes::from(self.0.lock().remove(0));
        Box::pin(async move { Ok(ReadBody::from_bytes(bytes)) })
    }

    fn list<'a>(&'a self, _query: &'a ListQuery) -> Reply<'a, Page> {
        unreachable!("a copy does not list its source")
    }

    fn put<'a>(&'a self, _key: &'a str, _head: &'a Head, _body: ReadBody) -> Reply<'a, ()> {
        unreachable!("a copy does not change its source")
    }

    fn delete<'a>(&'a self, _key: &'a str, _tag: &'a str) -> Reply<'a, ()> {
        unreachable!("a copy does not change its source")
    }
}

async fn world_reading(bodies: [&'static str; 2]) -> World {
    let mut world = Box::pin(World::empty(Options::default())).await;
    let store = ScriptedStore(Arc::new(Mutex::new(bodies.to_vec())));
    Arc::get_mut(&mut world.gateway.parts).unwrap().stores = Arc::new(store);
    world.create_bucket().await;
    world
}

fn object(world: &World) -> ObjectRecord {
    world.rows().current.into_values().next().unwrap()
}

/// Imports the store's object as `k` and copies it into blobs.
async fn migrate(world: &World, has_opaque_etags: bool) -> Result<bool, RewriteError> {
    let found = queries::bucket_by_name(&world.metadata.local(), &"bucket".parse().unwrap());
    let (bucket, _) = found.unwrap().unwrap();
    let source = Source {
        gateway: world.gateway.clone(),
        bucket,
        transfer: TransferId(1),
        spec: TransferSpec {
            has_opaque_etags,
            copies_all: true,
            ..TransferSpec::new(BackendName::new("remote").unwrap())
        },
    };
    let start = TransferChange::Start(source.spec.clone());
    assert!(source.change(None, start).await.unwrap());
    let key = ObjectKey::new(Bytes::from_static(b"k")).unwrap();
    assert!(source.import(&key).await.unwrap());
    let imported = object(world);
    assert_eq!(imported.etag, OPAQUE);
    let throttle: Throttle = Box::new(|_| Box::pin(async {}));
    Box::pin(world.gateway.copy_external((bucket, &key, &imported), throttle)).await
}

#[tokio::test]
async fn equal_reads_correct_the_etag() {
    let world = world_reading(["text", "text"]).await;
    assert!(migrate(&world, true).await.unwrap());
    assert_eq!(object(&world).etag, ETag::of_whole(Md5::digest("text").into()));
    assert_eq!(world.get("k").await.unwrap(), "text");
    world.finish().await;
}

#[tokio::test]
async fn unverified_bytes_are_not_committed() {
    for (has_opaque_etags, bodies, reason) in [
        (false, ["text", "text"], "--opaque-etags is needed"),
        (true, ["text", "test"], "different bytes"),
    ] {
        let world = world_reading(bodies).await;
        let error = migrate(&world, has_opaque_etags).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        assert_eq!(object(&world).content, Content::External(TransferId(1)));
        world.finish().await;
    }
}
