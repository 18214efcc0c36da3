use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use raft_types::{BackendId, BackendName, BackendNonce, ClusterId, Incarnation, IncarnationCounter};
use tempfile::TempDir;

use super::LocalDisk;
use crate::disk::{Connect, DiskServer, RemoteDisk};
use crate::identity::write_identity;
use crate::{
    Backend, BackendKey, Body, BodyMemory, ErrorKind, Identity, KeyPrefix, PutOptions, Result, Target,
};

const IDENTITY: Identity = Identity {
    cluster: ClusterId([1; 16]),
    incarnation: Incarnation {
        counter: IncarnationCounter::FIRST,
        tag: 1,
    },
    backend: BackendId(1),
    nonce: BackendNonce([2; 16]),
};

struct Rig {
    folder: TempDir,
    path: PathBuf,
    server: Arc<DiskServer>,
    owner: Arc<LocalDisk>,
    peer: RemoteDisk,
}

impl Rig {
    fn bare() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("disk");
        fs::create_dir(&path).unwrap();
        let name = BackendName::new("disk").unwrap();
        let server = Arc::new(DiskServer::default());
        let owner = server.register(&name, &path, true);
        let serving = Arc::clone(&server);
        let connect: Connect = Arc::new(move || {
            let (near, far) = tokio::io::duplex(64 << 10);
            tokio::spawn(Arc::clone(&serving).serve(far));
            Box::pin(async { Ok(Box::new(near) as _) })
        });
        Self {
            folder,
            path,
            server,
            owner,
            peer: RemoteDisk::new(name, connect),
        }
    }

    async fn in_use() -> Self {
        let rig = Self::bare();
        rig.owner.require(IDENTITY);
        rig.write_identity().await;
        rig.put("first").await.unwrap();
        rig
    }

    async fn write_identity(&self) {
        write_identity(&self.peer, &KeyPrefix::root(), &IDENTITY)
            .await
            .unwrap();
    }

    async fn put(&self, name: &str) -> Result<()> {
        let body = Body::from_bytes(Bytes::from_static(b"x"));
        self.peer
            .put(&key(name), body, PutOptions::default())
            .await
            .map(drop)
    }

    fn unmount(&self) {
        fs::rename(&self.path, self.folder.path().join("unmounted")).unwrap();
        fs::create_dir(&self.path).unwrap();
    }
}

fn key(name: &str) -> BackendKey {
    BackendKey::parse(name).unwrap()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T>) {
    let error = result.unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Unavailable), "{error:?}");
}

#[tokio::test]
async fn a_bare_mount_point_takes_no_write_or_delete() {
    let rig = Rig::bare();
    assert_refused(rig.put(".holdfast/keyring/1").await);
    rig.owner.require(IDENTITY);
    assert_refused(rig.put("replica").await);
    assert_refused(rig.peer.delete(&[Target::current(key("replica"))]).await);
    assert_eq!(fs::read_dir(&rig.path).unwrap().count(), 0);
}

#[tokio::test]
async fn replicas_need_the_identity_that_the_owner_expects() {
    let rig = Rig::bare();
    rig.write_identity().await;
    rig.put(".holdfast/keyring/1").await.unwrap();
    assert_refused(rig.put("replica").await);
    rig.owner.require(Identity {
        backend: BackendId(2),
        ..IDENTITY
    });
    assert_refused(rig.put("replica").await);
    rig.owner.require(IDENTITY);
    rig.put("replica").await.unwrap();
}

#[tokio::test]
async fn a_copy_takes_writes_once_the_change_is_accepted() {
    let rig = Rig::in_use().await;
    rig.unmount();
    rig.owner.compare_with_path().await;
    assert!(!rig.owner.is_verified().await);
    rig.write_identity().await;
    assert!(rig.owner.is_verified().await);
    assert_refused(rig.put("second").await);
    rig.owner.accept(rig.owner.pending_change().unwrap());
    rig.put("second").await.unwrap();
    assert!(rig.path.join("second").exists());
}

#[tokio::test]
async fn reopening_verifies_again_but_is_no_change() {
    let rig = Rig::in_use().await;
    fs::remove_file(rig.path.join(".holdfast/identity")).unwrap();
    rig.owner
        .reopen(&rig.path, &BodyMemory::unbounded())
        .await
        .unwrap();
    rig.owner.compare_with_path().await;
    assert_eq!(rig.owner.pending_change(), None);
    assert_refused(rig.put("second").await);
    rig.peer.head(&key("first")).await.unwrap();
}

#[tokio::test]
async fn a_put_that_ends_on_the_unmounted_disk_fails() {
    let rig = Rig::in_use().await;
    let (mut writer, body) = Body::channel(1);
    let late = key("late");
    let mut put = rig.owner.put(&late, body, PutOptions::default());
    assert!(futures_util::FutureExt::now_or_never(&mut put).is_none());
    rig.unmount();
    rig.owner.compare_with_path().await;
    let (stored, _) = tokio::join!(put, async move { writer.write(Bytes::from_static(b"x")).await });
    assert_refused(stored);
}

#[tokio::test]
async fn a_closed_disk_keeps_no_handle() {
    let rig = Rig::in_use().await;
    rig.server.close(rig.owner.name());
    assert_refused(rig.owner.head(&key("first")).await);
    assert_refused(rig.peer.head(&key("first")).await);
    assert!(rig.owner.current().is_none());
}

#[tokio::test]
async fn requests_count_as_use_from_their_start() {
    let rig = Rig::in_use().await;
    assert!(rig.owner.take_use(), "a peer has written");
    rig.owner.compare_with_path().await;
    assert!(!rig.owner.take_use());

    let name = key("unfinished");
    let (_writer, body) = Body::channel(1);
    let mut put = rig.owner.put(&name, body, PutOptions::default());
    assert!(futures_util::FutureExt::now_or_never(&mut put).is_none());
    assert!(rig.owner.take_use());
}
