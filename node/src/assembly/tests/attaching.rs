//! Attaching backends, with failures injected along the way.

use std::sync::Arc;

use node_backend::fault::{Fault, Faulty, Script, When};
use node_backend::identity::{Identity, Verdict};
use node_backend::memory::MemoryBackend;
use node_backend::{BackendKey, Body, ErrorKind, GetOptions, KeyPrefix, Operation, PutMode, PutOptions};
use node_cluster::attachment::keep_attaching::needs_opening;
use node_config::{BackendKind, BackendSettings, Sharing};
use node_storage::replicas::{AttachError, Attachment, Backends};
use node_storage::testing::{Fate, World, bytes};
use raft_machine::queries;
use raft_types::records::BackendState;
use raft_types::{BackendName, BackendNonce, ClusterId};

struct Disk {
    name: BackendName,
    memory: MemoryBackend,
    script: Script,
}

impl Disk {
    fn new(name: &str) -> Self {
        let name = BackendName::new(name).unwrap();
        Self {
            memory: MemoryBackend::new(name.clone()),
            script: Script::seeded(1),
            name,
        }
    }

    /// Attaches it as a start of the process does.
    async fn attach(&self, world: &World, kind: &'static str) -> Result<Backends, AttachError> {
        let backends = Backends::default();
        self.attach_to(world, &backends, kind).await?;
        Ok(backends)
    }

    async fn attach_to(
        &self,
        world: &World,
        backends: &Backends,
        kind: &'static str,
    ) -> Result<(), AttachError> {
        let adapter = Arc::new(Faulty::new(self.memory.clone(), self.script.clone()));
        let attacher = Attachment {
            metadata: &world.metadata,
            identity: &world.identity,
            backends,
        };
        attacher
            .attach(&self.name, kind, node_backend::KeyPrefix::root(), adapter)
            .await
    }

    fn state(&self, world: &World) -> Option<BackendState> {
        let found = queries::backend_by_name(&world.metadata.local(), &self.name).unwrap();
        found.map(|(_, row)| row.state)
    }

    fn identity_key() -> String {
        BackendKey::identity(&KeyPrefix::root())
            .unwrap()
            .as_str()
            .to_owned()
    }

    fn identity(&self) -> Option<Identity> {
        Identity::parse(&self.memory.bytes(&Self::identity_key())?)
    }
}

#[tokio::test]
async fn a_backend_is_found_again_at_the_next_start() {
    let world = World::new().await;
    let disk = Disk::new("disk");
    let attached = disk.attach(&world, "memory").await.unwrap();
    assert!(attached.takes_writes(&disk.name));
    let first = attached.all();
    let identity = disk.identity().unwrap();
    let again = disk.attach(&world, "memory").await.unwrap().all();
    assert_eq!((first[0].id, first.len()), (again[0].id, again.len()));
    assert_eq!(disk.identity(), Some(identity));
    assert_eq!(disk.state(&world), Some(BackendState::Active));
    let other_kind = disk.attach(&world, "fs").await;
    assert!(
        matches!(other_kind, Err(AttachError::OtherKind { .. })),
        "{other_kind:?}"
    );
    world.finish().await;
}

#[tokio::test]
async fn what_fails_on_the_way_is_completed_by_the_next_start() {
    let steps: [(&'static str, Option<Fault>, Option<Fate>); 7] = [
        ("the row", None, Some(Fate::NotTaken)),
        ("the row", None, Some(Fate::AnswerLost)),
        (
            "the identity",
            Some(Fault::FailBefore(|| ErrorKind::Unavailable)),
            None,
        ),
        (
            "the identity",
            Some(Fault::FailAfter(|| ErrorKind::Unavailable)),
            None,
        ),
        ("the identity", Some(Fault::Lie), None),
        ("the activation", None, Some(Fate::NotTaken)),
        ("the activation", None, Some(Fate::AnswerLost)),
    ];
    for (step, fault, fate) in steps {
        let world = World::new().await;
        let disk = Disk::new("disk");
        if let Some(fault) = &fault {
            disk.script.on(Operation::Put, When::First(1), fault.clone());
        }
        if let Some(fate) = &fate {
            let command = if step == "the row" {
                "AttachBackend"
            } else {
                "ActivateBackend"
            };
            world.wire.next(command, fate.clone());
        }
        disk.attach(&world, "memory").await.unwrap_err();
        let attached = disk.attach(&world, "memory").await;
        assert_eq!(attached.unwrap().all().len(), 1, "{step} {fault:?} {fate:?}");
        assert_eq!(disk.state(&world), Some(BackendState::Active));
        world.finish().await;
    }
}

#[tokio::test]
async fn a_place_that_is_not_ours_is_neither_used_nor_changed() {
    let world = World::new().await;
    let disk = Disk::new("disk");
    disk.attach(&world, "memory").await.unwrap();
    let ours = disk.identity().unwrap();
    let stranger = Identity {
        nonce: BackendNonce([9; 16]),
        ..ours
    };
    let key = Disk::identity_key();
    for (present, verdict) in [
        (None, "the identity object is missing; mount its disk"),
        (Some("garbage".to_owned()), "the identity object is malformed"),
        (Some(stranger.to_string()), "different nonce"),
    ] {
        disk.memory.lose(&key);
        if let Some(present) = &present {
            disk.memory.plant(&key, present.clone().into());
        }
        let backends = Backends::default();
        let refused = disk.attach_to(&world, &backends, "memory").await;
        assert!(
            matches!(&refused, Err(error @ AttachError::NotOurs { .. }) if error.to_string().contains(verdict)),
            "{verdict}: {refused:?}"
        );
        assert!(!backends.takes_writes(&disk.name));
        // Where nobody says that it is somebody else's, what lies there can be read.
        let readable = verdict != "different nonce";
        assert_eq!(backends.all().len(), usize::from(readable), "{verdict}");
        for attached in backends.all() {
            let key = BackendKey::system(&attached.prefix, "keyring/x").unwrap();
            disk.memory.plant(key.as_str(), bytes(3, 10));
            let read = attached.backend.get(&key, GetOptions::default()).await.unwrap();
            assert_eq!(read.body.collect().await.unwrap(), bytes(3, 10));
            let options = PutOptions {
                mode: PutMode::Replace,
                checksum: None,
            };
            let written = attached
                .backend
                .put(&key, Body::from_bytes(bytes(4, 10)), options)
                .await;
            assert!(
                matches!(written.unwrap_err().kind(), ErrorKind::NotOurs { .. }),
                "nothing is written to it"
            );
        }
        let left = disk.memory.bytes(&key).map(|bytes| bytes.to_vec());
        assert_eq!(
            left,
            present.map(String::into_bytes),
            "an active backend is never given an identity"
        );
    }
    world.finish().await;
}

#[tokio::test]
async fn a_bucket_of_another_cluster_is_refused_with_advice() {
    let world = World::new().await;
    let ours = Disk::new("ours");
    ours.attach(&world, "memory").await.unwrap();
    let foreign = Identity {
        cluster: ClusterId([9; 16]),
        ..ours.identity().unwrap()
    };
    let shared = Disk::new("shared");
    shared
        .memory
        .plant(&Disk::identity_key(), foreign.to_string().into());
    let refused = shared.attach(&world, "memory").await.unwrap_err();
    assert!(refused.to_string().contains("its own `prefix`"), "{refused}");
    assert_eq!(shared.identity(), Some(foreign));
    world.finish().await;
}

#[tokio::test]
async fn one_place_under_two_names_is_found() {
    let world = World::new().await;
    let disk = Disk::new("disk");
    disk.attach(&world, "memory").await.unwrap();
    let alias = Disk {
        name: BackendName::new("alias").unwrap(),
        memory: disk.memory.clone(),
        script: Script::seeded(2),
    };
    let refused = alias.attach(&world, "memory").await;
    assert!(matches!(refused, Err(AttachError::Backend { .. })), "{refused:?}");
    assert_eq!(
        alias.state(&world),
        Some(BackendState::Attaching),
        "it takes no replicas"
    );
    let attached = disk.attach(&world, "memory").await.unwrap().all();
    assert_eq!(attached[0].check_identity().await.unwrap(), Verdict::Ours);
    world.finish().await;
}

#[tokio::test]
async fn failed_probe_reopens_directory_unless_throttled() {
    let world = World::new().await;
    let disk = Disk::new("disk");
    let backends = disk.attach(&world, "fs").await.unwrap();
    let settings = BackendSettings {
        name: disk.name.clone(),
        kind: BackendKind::Fs {
            path: "/mnt/disk".into(),
            sharing: Sharing::Shared,
        },
        domain: None,
        quota: None,
    };
    let attached = backends.all().remove(0);
    let busy = Fault::FailBefore(|| ErrorKind::Throttled { retry_after: None });
    let dead = Fault::FailBefore(|| ErrorKind::Unavailable);
    for (fault, expected) in [(busy, false), (dead, true)] {
        disk.script.on(Operation::Get, When::Always, fault);
        attached.check_identity().await.unwrap_err();
        assert_eq!(needs_opening(&backends, &settings), expected);
        disk.script.end_all();
    }
    disk.attach_to(&world, &backends, "fs").await.unwrap();
    assert!(!needs_opening(&backends, &settings));
    world.finish().await;
}

#[tokio::test]
async fn unreadable_disk_is_down_although_it_takes_writes() {
    let world = World::new().await;
    let disk = Disk::new("disk");
    let backends = disk.attach(&world, "fs").await.unwrap();
    for is_reopened in [false, true] {
        let attached = backends.all().remove(0);
        let eio = Fault::FailBefore(|| ErrorKind::corrupt("the file's data cannot be read"));
        disk.script.on(Operation::Get, When::Always, eio);
        attached.check_identity().await.unwrap_err();
        assert!(backends.is_cut_off(&disk.name));
        assert!(backends.is_usable(attached.id), "one failure is not enough");
        let error = disk.attach_to(&world, &backends, "fs").await.unwrap_err();
        backends.note_attach_error(&world.metadata.local(), &disk.name, &error);

        let key = BackendKey::system(&attached.prefix, "keyring/x").unwrap();
        let options = PutOptions {
            mode: PutMode::Replace,
            checksum: None,
        };
        let body = Body::from_bytes(bytes(4, 10));
        attached.backend.put(&key, body, options).await.unwrap();
        assert!(!backends.is_usable(attached.id));

        disk.script.end_all();
        if is_reopened {
            disk.attach_to(&world, &backends, "fs").await.unwrap();
        } else {
            attached.check_identity().await.unwrap();
        }
        assert!(backends.is_usable(attached.id));
        assert!(!backends.is_cut_off(&disk.name));
    }
    world.finish().await;
}

#[tokio::test]
async fn a_backend_that_never_attached_counts_as_down() {
    let world = World::new().await;
    let backends = Backends::default();
    backends.set_policy((*world.attached.policy()).clone());
    assert!(backends.are_all_down());
    assert!(!world.attached.are_all_down());
    world.finish().await;
}
