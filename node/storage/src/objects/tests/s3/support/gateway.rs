//! The real gateway of a test, with blocking helpers to arrange and inspect its contents.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, LazyLock};

use api_s3::port::{
    BucketName, CreateBucket, Credential, ObjectGateway as _, PutObject, SecretKey, Versioning,
};
use bytes::Bytes;
use futures_util::stream;
use parking_lot::{Mutex, MutexGuard};
use raft_machine::queries;
use raft_types::records::{Content, Pieces};
use tokio::runtime::Runtime;

use super::ask::{ALICE, BOB};
use super::faults::Faults;
use crate::objects::{AccessPolicy, CreateBuckets};
use crate::testing::{Options, World, bodies, caller_named, key_of};

/// Wraps a [`World`]'s gateway; [`Faults`] can be injected in front of it. Clones share everything.
#[derive(Clone)]
pub(crate) struct TestGateway(Arc<Inner>);

struct Inner {
    world: Option<Arc<World>>,
    users: Arc<Users>,
    faults: Mutex<Faults>,
}

/// Every user may use the buckets that it owns. Alice and Bob may create buckets.
#[derive(Debug, Default)]
struct Users(Mutex<HashMap<String, Arc<Credential>>>);

impl AccessPolicy for Users {
    fn credential(&self, access_key: &str) -> Option<Arc<Credential>> {
        self.0.lock().get(access_key).cloned()
    }

    fn grants(&self, _access_key: &str, _bucket: &str) -> bool {
        false
    }

    fn create_buckets(&self, access_key: &str) -> CreateBuckets {
        if [ALICE.access_key, BOB.access_key].contains(&access_key) {
            CreateBuckets::Allowed
        } else {
            CreateBuckets::Denied
        }
    }

    fn is_configured(&self, _bucket: &str) -> bool {
        false
    }
}

/// Runs a future on a runtime of its own, so that a test may pause its clock or have no runtime at all.
fn block_on<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
    let (sender, receiver) = std::sync::mpsc::channel();
    RUNTIME.spawn(async move { sender.send(future.await) });
    receiver.recv().unwrap()
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(world) = self.world.take().and_then(Arc::into_inner) {
            block_on(world.shutdown());
        }
    }
}

impl TestGateway {
    pub(crate) fn new(mut options: Options) -> Self {
        let users = Arc::new(Users::default());
        options.access = Some(Arc::<Users>::clone(&users));
        let world = Some(Arc::new(block_on(World::empty(options))));
        let gateway = Self(Arc::new(Inner {
            world,
            users,
            faults: Mutex::default(),
        }));
        gateway.add_user(ALICE.access_key, ALICE.secret, "alice");
        gateway.add_user(BOB.access_key, BOB.secret, "bob");
        gateway
    }

    pub(crate) fn world(&self) -> &Arc<World> {
        self.0.world.as_ref().unwrap()
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, Faults> {
        self.0.faults.lock()
    }

    fn run<T: Send + 'static, F>(&self, action: impl FnOnce(Arc<World>) -> F) -> T
    where
        F: Future<Output = T> + Send + 'static,
    {
        block_on(action(Arc::clone(self.world())))
    }

    pub(crate) fn add_user(&self, access_key: &str, secret: &str, user: &str) {
        let credential = Credential {
            access_key: access_key.into(),
            user: user.into(),
            secret: SecretKey::new(secret.to_owned()),
        };
        self.0
            .users
            .0
            .lock()
            .insert(access_key.to_owned(), Arc::new(credential));
    }

    pub(crate) fn remove_user(&self, access_key: &str) {
        self.0.users.0.lock().remove(access_key);
    }

    /// Keeps today's users as the ones known before the read barrier, whatever changes.
    pub(crate) fn freeze_candidates(&self) {
        self.state().stale = Some(self.0.users.0.lock().clone());
    }

    pub(crate) fn add_bucket(&self, name: &str, owner: &str) {
        let name = BucketName::new(name).unwrap();
        // Alice's key may create buckets, whichever user it stands for.
        let owner = api_s3::port::Caller::verified(Arc::new(Credential {
            access_key: ALICE.access_key.into(),
            user: owner.into(),
            secret: SecretKey::new(ALICE.secret.to_owned()),
        }));
        self.run(|world| async move {
            world
                .gateway
                .create_bucket(world.view().await, owner, CreateBucket { name })
                .await
        })
        .unwrap();
    }

    /// A bucket and its owner.
    fn bucket(&self, name: &str) -> (BucketName, api_s3::port::Caller) {
        let found = queries::bucket_by_name(&self.world().metadata.local(), &name.parse().unwrap());
        (
            BucketName::new(name).unwrap(),
            caller_named(found.unwrap().unwrap().1.owner.as_str()),
        )
    }

    pub(crate) fn keep_versions(&self, bucket: &str) {
        let (bucket, owner) = self.bucket(bucket);
        self.run(|world| async move {
            world
                .gateway
                .set_versioning(world.view().await, owner, bucket, Versioning::Enabled)
                .await
        })
        .unwrap();
    }

    /// Stores an object without an HTTP request.
    pub(crate) fn store(&self, bucket: &str, key: &str, bytes: impl Into<Bytes>) {
        let ((bucket, owner), bytes): (_, Bytes) = (self.bucket(bucket), bytes.into());
        let body = bodies().copied(stream::iter([bytes.clone()]), bytes.len() as u64, None);
        let request = PutObject {
            bucket,
            key: key_of(key),
            metadata: Default::default(),
            conditions: Default::default(),
        };
        self.run(|world| async move {
            Box::pin(world.gateway.put_object(world.view().await, owner, request, body)).await
        })
        .unwrap();
    }

    /// What is stored: `bucket/key` of every current object, and `upload#number` of every part of an open upload.
    pub(crate) fn contents(&self) -> BTreeMap<String, Content> {
        let rows = self.world().rows();
        let name = |bucket| &rows.buckets[&raft_types::keys::BucketKey { bucket }].name;
        let objects = rows
            .current
            .iter()
            .map(|(at, object)| (format!("{}/{}", name(at.bucket), at.key), object.content.clone()));
        let open = rows
            .parts
            .iter()
            .filter(|(part, _)| rows.uploads.keys().any(|open| open.upload == part.upload));
        let parts = open.map(|(at, part)| {
            (
                format!("{}#{}", at.upload, at.number),
                Content::Blobs(Pieces {
                    pieces: part.pieces.clone(),
                }),
            )
        });
        objects.chain(parts).collect()
    }

    /// The bytes of an object in `books`.
    pub(crate) fn object(&self, key: &str) -> Option<Bytes> {
        let ((bucket, owner), key) = (self.bucket("books"), key_of(key));
        self.run(|world| async move {
            let request = api_s3::port::FindObject {
                bucket,
                key,
                part: None,
            };
            let found = match world
                .gateway
                .find_object(world.view().await, owner, request)
                .await
            {
                Err(api_s3::port::Error::NoSuchKey { .. }) => return None,
                found => found.unwrap(),
            };
            let range = api_s3::port::ByteRange {
                offset: 0,
                length: found.info.size,
            };
            Some(
                crate::testing::collect(world.gateway.read_object(found.handle, range).await.unwrap())
                    .await
                    .unwrap(),
            )
        })
    }
}
