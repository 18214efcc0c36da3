//! Encoded commands for scripted histories.

use bytes::Bytes;
use raft_types::commands::{
    ActivateBackend, AttachBackend, BindCluster, BoundNode, CreateBucket, OpenEpoch, OpenSession,
};
use raft_types::{
    BackendId, BackendName, BackendNonce, BootNonce, BucketName, ClusterId, Command, DiskId,
    EncryptionDomain, Envelope, NodeId, PrincipalName, Proposal, Record, SessionId,
};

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
