//! Recoveries of replicated buckets.

use raft_types::document::{KINDS, PutDocument};
use raft_types::pair::{PairChange, PairRecord, PairState, SetPair};
use raft_types::records::AccessKeyRecord;
use raft_types::replication::{Origin, Replica, ReplicationChange, Revisions};
use raft_types::website::AssignHost;
use raft_types::{BucketId, ClusterId, MillisUtc, VersionId};

use super::*;

pub(super) const BUCKET: BucketId = BucketId(1);

pub(super) async fn execute(world: &World, command: Command) {
    assert_eq!(world.metadata.execute(command).await, Ok(Outcome::Done));
}

pub(super) async fn demote(site: &Site) {
    site.old.set_versioning(api_s3::port::Versioning::Enabled).await;
    let demote = ReplicationChange::Demote(site.old.caller().user().parse().unwrap());
    execute(&site.old, Command::replication(BUCKET, demote)).await;
}

pub(super) fn replica_of(origin: Origin) -> Replica {
    Replica {
        origin,
        modified: origin.time,
        revisions: Revisions::default(),
        etag: None,
        is_null: false,
        replaces_lost: false,
        expired: None,
    }
}

pub(super) async fn put_documents(world: &World, text: &str) {
    for &(kind, _) in KINDS {
        let put = PutDocument {
            bucket: BUCKET,
            kind,
            text: text.to_owned(),
            seen: None,
        };
        execute(world, Command::PutDocument(Box::new(put))).await;
    }
}

#[tokio::test]
async fn a_late_replica_stays_beneath() {
    let site = Site::new(Options::default()).await;
    let upload = site.old.create_upload("a", None).await;
    demote(&site).await;
    for seed in [2, 1] {
        let origin = Origin {
            time: MillisUtc(seed),
            cluster: ClusterId([9; 16]),
            version: VersionId::from_bytes([9; 16]),
        };
        let replica = replica_of(origin);
        site.old
            .put_replica("a", &bytes(seed, LENGTH), replica)
            .await
            .unwrap();
        if seed == 1 {
            let body = TestBody::of(&bytes(seed, LENGTH));
            site.old.replica_part("a", &upload, body, replica).await;
        }
    }
    let world = site.rebuild().await;
    assert_holds(&world, "a", 2).await;
    assert_eq!(found(&world, FindingKind::Object), ["a", "a"]);
    let parts = queries::findings(&world.metadata.local(), FindingKind::Part, None, 1).unwrap();
    assert!(parts[0].1.detail.contains("noncurrent replica"));
    world.shutdown().await;
}

#[tokio::test]
async fn a_restore_keeps_the_later_role_and_no_removed_rule() {
    let mut site = Site::new(Options::default()).await;
    demote(&site).await;
    put_documents(&site.old, "rule").await;
    let assign = |host: &str, bucket| {
        Command::AssignHost(Box::new(AssignHost {
            host: host.to_owned(),
            bucket,
        }))
    };
    execute(&site.old, assign("kept.test", Some(BUCKET))).await;
    execute(&site.old, assign("freed.test", Some(BUCKET))).await;
    site.back_up().await;
    put_documents(&site.old, "").await;
    execute(&site.old, assign("freed.test", None)).await;
    execute(
        &site.old,
        Command::replication(BUCKET, ReplicationChange::Promote),
    )
    .await;

    let (draft, report) = site.restore();
    assert_eq!(report.revoked.len(), KINDS.len() + 2);
    let hosts = queries::website_hosts(&draft.view()).unwrap();
    assert_eq!(hosts, [("kept.test".to_owned(), BUCKET)]);
    assert!(!raft_machine::replication::is_standby(&draft.view(), BUCKET).unwrap());
    for &(kind, _) in KINDS {
        assert_eq!(queries::document(&draft.view(), BUCKET, kind).unwrap(), None);
    }
    site.old.shutdown().await;
}

pub(super) async fn set_pair(world: &World, side: Option<(PairState, &str)>) -> Option<PairRecord> {
    let stored = raft_machine::pair::get(world.view().await.tables()).unwrap();
    let revision = stored.map_or(0, |pair| pair.revision);
    let pair = side.map(|(state, key)| {
        Box::new(PairRecord {
            revision,
            state,
            period: 1,
            peer: None,
            keys: vec![AccessKeyRecord {
                id: key.to_owned(),
                ..AccessKeyRecord::default()
            }],
            excluded: Vec::new(),
            drain_until: None,
            history_millis: 0,
        })
    });
    execute(world, PairChange::Set(SetPair { revision, pair }).command()).await;
    raft_machine::pair::get(world.view().await.tables()).unwrap()
}

#[tokio::test]
async fn a_restore_keeps_the_later_side_of_a_site_pair() {
    for later in [Some((PairState::Standby, "new")), None] {
        let mut site = Site::new(Options::default()).await;
        set_pair(&site.old, Some((PairState::Primary, "stolen"))).await;
        site.back_up().await;
        let expected = set_pair(&site.old, later).await;
        let (draft, report) = site.restore();
        assert_eq!(raft_machine::pair::get(&draft.view()).unwrap(), expected);
        assert!(report.revoked.iter().any(|what| what.contains("link key")));
        site.old.shutdown().await;
    }
}
