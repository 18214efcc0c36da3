//! Random commands. Ids come from a small pool so that commands interact: most kinds are sometimes applied and
//! sometimes rejected.

use bytes::Bytes;
use proptest::prelude::*;
use raft_machine::MemoryTables;
use raft_types::checksum::{ChecksumScope, Crc64};
use raft_types::commands::{
    ActivateBackend, AttachBackend, BindCluster, BoundNode, CloseEpoch, Command, CommitObject, CreateBucket,
    CreateUpload, DeleteBucket, DeleteObjects, DeleteTarget, GiveUpAttempts, IssueToken, NewBlob, NewObject,
    NewReplica, OpenEpoch, OpenSession, OrderStamp, ProposeSettings, RegisterNode, RevokeToken, SealEpoch,
    SetVersioning, SettingsProposal, Settle, UploadTarget, Written,
};
use raft_types::records::{Frame, Suite, Versioning};
use raft_types::{
    Attempt, BackendId, BackendName, BackendNonce, BlobId, BootNonce, BucketId, BucketName, ClusterId,
    Digest, DiskId, ETag, EncryptionDomain, Envelope, EpochId, IncarnationCounter, MillisUtc, NodeId,
    ObjectKey, PrincipalName, Proposal, Record, SessionId, TokenId, UploadId,
};

use super::intent::{Intent, intent};
use super::memory::MemoryMachine;
use super::name;

pub(crate) const CLUSTER: ClusterId = ClusterId([0xc1; 16]);

/// The first entry of a cluster.
pub(crate) fn bind() -> Bytes {
    let command = BindCluster {
        cluster: CLUSTER,
        tag: 7,
        domain: EncryptionDomain([5; 16]),
        nodes: vec![BoundNode {
            name: name(),
            disk: DiskId([1; 16]),
        }],
        feature_level: None,
    };
    Envelope::new(Proposal::BindCluster(command)).encode()
}

/// Opens the session of a boot.
pub(crate) fn open_session(boot: u64) -> Bytes {
    let nonce = BootNonce([u8::try_from(boot % 256).unwrap(); 16]);
    let command = OpenSession {
        node: NodeId(1),
        boot,
        nonce,
    };
    Envelope::new(Proposal::OpenSession(command)).encode()
}

/// A numbered command.
pub(crate) fn numbered(session: u64, seq: u64, settled_below: u64, command: Command) -> Bytes {
    Envelope::numbered(SessionId(session), seq, settled_below, command).encode()
}

/// A bucket of this name.
pub(crate) fn create_bucket(bucket: &str) -> Command {
    Command::CreateBucket(CreateBucket {
        name: BucketName::new(bucket).unwrap(),
        owner: PrincipalName::new("owner").unwrap(),
    })
}

/// A cluster with a session, an epoch, a backend that takes replicas and two buckets.
pub(crate) fn prelude() -> Vec<Bytes> {
    let attach = AttachBackend {
        name: BackendName::new("disk").unwrap(),
        kind: "fs".into(),
        spec: Bytes::from_static(b"{}"),
        prefix: "data".into(),
        nonce: BackendNonce([3; 16]),
    };
    let activate = ActivateBackend {
        backend: BackendId(1),
        readers: vec![SessionId(1)],
    };
    vec![
        bind(),
        open_session(1),
        numbered(1, 1, 1, Command::OpenEpoch(OpenEpoch {})),
        numbered(1, 2, 1, Command::AttachBackend(attach)),
        numbered(1, 3, 1, Command::ActivateBackend(activate)),
        numbered(1, 4, 1, create_bucket("first")),
        numbered(1, 5, 1, create_bucket("second")),
    ]
}

pub(super) fn key() -> impl Strategy<Value = ObjectKey> {
    (0_u8..6).prop_map(|key| ObjectKey::new(format!("folder/{key}")).unwrap())
}

pub(super) fn bucket() -> impl Strategy<Value = BucketId> {
    (1_u64..4).prop_map(BucketId)
}

/// One blob of such a size, with one copy.
pub(super) fn written(size: impl Strategy<Value = u64>) -> impl Strategy<Value = Written> {
    // Mostly the epoch of the prelude.
    let epoch = prop::sample::select(vec![1_u64, 1, 1, 2]);
    (0_u8..200, epoch, size).prop_map(|(blob, epoch, size)| {
        let replica = NewReplica {
            backend: BackendId(1),
            incarnation: IncarnationCounter::FIRST,
            epoch: EpochId(epoch),
            attempt: Attempt(u32::from(blob)),
            provider_version: None,
        };
        let frame = Frame {
            suite: Suite::Clear,
            chunk_log2: 16,
            sealing: None,
        };
        let blob = NewBlob {
            blob: BlobId::from_parts(0, [blob; BlobId::RANDOM_BYTES]),
            size,
            stored: size + 512,
            crc: Crc64(size),
            frame,
            replicas: vec![replica],
        };
        Written {
            blobs: vec![blob],
            given_up: Vec::new(),
            running: Vec::new(),
            wanted: 1,
        }
    })
}

/// A version without anything that may be left out.
pub(super) fn new_object(size: u64, etag: ETag) -> NewObject {
    NewObject {
        size,
        etag,
        headers: None,
        metadata: Vec::new(),
        checksums: Vec::new(),
        storage_class: None,
        owner: None,
    }
}

fn commit() -> impl Strategy<Value = Command> {
    (bucket(), key(), written(0_u64..1 << 20)).prop_map(|(bucket, key, written)| {
        Command::CommitObject(Box::new(CommitObject {
            bucket,
            key,
            object: new_object(written.size().unwrap(), ETag::of_whole([7; 16])),
            written,
            conditions: None,
            order: OrderStamp {
                incarnation: IncarnationCounter::FIRST,
                read_index: 0,
                time: MillisUtc(0),
            },
        }))
    })
}

fn create_upload() -> impl Strategy<Value = Command> {
    (bucket(), key(), any::<u8>()).prop_map(|(bucket, key, upload)| {
        let target = UploadTarget {
            bucket,
            key,
            upload: UploadId([upload; 16]),
        };
        Command::CreateUpload(Box::new(CreateUpload {
            target,
            owner: None,
            headers: None,
            metadata: Vec::new(),
            storage_class: None,
            algorithm: None,
            scope: ChecksumScope::Full,
            backends: Vec::new(),
        }))
    })
}

fn delete() -> impl Strategy<Value = Command> {
    (bucket(), prop::collection::vec(key(), 1..4)).prop_map(|(bucket, keys)| {
        let target = |key| DeleteTarget {
            key,
            version: None,
            conditions: None,
        };
        Command::DeleteObjects(DeleteObjects {
            bucket,
            targets: keys.into_iter().map(target).collect(),
            owner: None,
        })
    })
}

fn command() -> impl Strategy<Value = Command> {
    let name = prop::sample::select(vec!["first", "second", "third"]);
    prop_oneof![
        8 => commit(),
        4 => delete(),
        3 => create_upload(),
        1 => name.prop_map(create_bucket),
        1 => bucket().prop_map(|bucket| Command::DeleteBucket(DeleteBucket { bucket })),
        2 => (bucket(), any::<bool>()).prop_map(|(bucket, enabled)| Command::SetVersioning(SetVersioning {
            bucket,
            versioning: if enabled { Versioning::Enabled } else { Versioning::Suspended },
        })),
        1 => Just(Command::OpenEpoch(OpenEpoch {})),
        2 => (1_u64..3).prop_map(|epoch| Command::CloseEpoch(CloseEpoch { epoch: EpochId(epoch), used: Vec::new() })),
        2 => (1_u64..3).prop_map(|epoch| Command::SealEpoch(SealEpoch { epoch: EpochId(epoch) })),
        1 => (0_u64..60).prop_map(|seq| Command::Settle(Settle { seq, attempts: Vec::new() })),
        1 => (0_u8..4).prop_map(|disk| Command::RegisterNode(RegisterNode {
            name: raft_types::NodeName::new(format!("node-{disk}")).unwrap(),
            disk: DiskId([disk; 16]),
            address: String::new(),
        })),
        1 => prop::collection::vec(any::<u8>(), 0..64).prop_map(|content| Command::ProposeSettings(ProposeSettings {
            node: NodeId(1),
            content: content.into(),
            fingerprint: Digest([4; 32]),
            proposal: SettingsProposal::Offer,
        })),
        1 => Just(Command::GiveUpAttempts(GiveUpAttempts { attempts: Vec::new() })),
        1 => (0_u8..2, 1_u32..3).prop_map(|(id, uses)| Command::IssueToken(IssueToken {
            id: TokenId([id; 16]),
            secret: Digest([6; 32]),
            name: None,
            uses,
            lifetime_millis: 60_000,
        })),
        1 => (0_u8..2).prop_map(|id| Command::RevokeToken(RevokeToken { id: TokenId([id; 16]) })),
    ]
}

/// What an envelope is made of once it is known what stands.
#[derive(Clone, Debug)]
enum Draft {
    /// The session of this boot.
    Session(u64),
    /// Session, number and floor of what somebody wants.
    Numbered(u64, u64, u64, Intent),
}

impl Draft {
    fn envelope(self, tables: &MemoryTables) -> Bytes {
        match self {
            Draft::Session(boot) => open_session(boot),
            Draft::Numbered(session, seq, floor, intent) => {
                numbered(session, seq, floor, intent.command(tables))
            }
        }
    }
}

fn draft() -> impl Strategy<Value = Draft> {
    let intent = prop_oneof![3 => command().prop_map(Intent::Send), 2 => intent()];
    // Mostly the session of the prelude, while it is open.
    let session = prop::sample::select(vec![1_u64, 1, 2]);
    prop_oneof![
        1 => (1_u64..4).prop_map(Draft::Session),
        // Numbers come again and again, some under the floor.
        60 => (session, 1_u64..120, 1_u64..20, intent)
            .prop_map(|(session, seq, floor, intent)| Draft::Numbered(session, seq, floor, intent)),
    ]
}

/// Commands after the prelude, in entries of one to five, with a clock that jumps.
pub(crate) fn entries() -> impl Strategy<Value = Vec<(u64, Vec<Bytes>)>> {
    let entry = (0_u64..10_000, prop::collection::vec(draft(), 1..5));
    prop::collection::vec(entry, 1..60).prop_map(write_out)
}

/// Whoever sends the commands of an entry has read what the entries before it came to.
fn write_out(drafts: Vec<(u64, Vec<Draft>)>) -> Vec<(u64, Vec<Bytes>)> {
    let mut machine = MemoryMachine::default();
    machine.apply(1000, &prelude());
    let mut entries = Vec::new();
    for (now, drafts) in drafts {
        let envelopes = drafts.into_iter().map(|draft| draft.envelope(&machine.tables));
        let envelopes: Vec<_> = envelopes.collect();
        machine.apply(now, &envelopes);
        entries.push((now, envelopes));
    }
    entries
}
