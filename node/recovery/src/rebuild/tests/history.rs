//! Rebuilds of clusters whose buckets have a history.

use api_s3::documents::PublicAccessBlock;
use node_storage::rows;
use raft_types::BucketId;
use raft_types::commands::{Acl, BucketTarget, ChangeObject, ConfigureBucket, ObjectChange, SetBucketOwner};
use raft_types::history::{CreateSnapshot, HistoryChange, VersionTarget, VersionTargets, Window};
use raft_types::records::{
    AclGrant, AclPermission, BucketDocument, BucketDocumentKind, Grantee, ObjectRecord,
};

use super::*;

const BUCKET: BucketId = BucketId(1);

async fn change(site: &Site, change: HistoryChange) {
    let outcome = site.old.metadata.execute(Command::history(BUCKET, change)).await;
    assert_eq!(outcome, Ok(Outcome::Done));
}

/// Its bucket has the object `old`.
async fn site() -> Site {
    let site = Site::new(Options::default()).await;
    let window = Window {
        millis: 3_600_000,
        is_protected: false,
    };
    change(&site, HistoryChange::SetWindow(window)).await;
    site.put("old", 1).await;
    site
}

async fn reuse_name(site: &Site) {
    site.old.delete("old").await.unwrap();
    site.old.delete_bucket().await.unwrap();
    site.old.create_bucket().await;
    site.put("new", 2).await;
}

fn name(world: &World) -> String {
    let record = queries::bucket(&world.metadata.local(), BUCKET).unwrap();
    record.unwrap().name.to_string()
}

#[tokio::test]
async fn a_deleted_bucket_stays_apart_from_its_successor() {
    let site = site().await;
    reuse_name(&site).await;
    let world = site.rebuild().await;
    assert_absent(&world, "old").await;
    assert_holds(&world, "new", 2).await;
    assert_eq!(name(&world), "holdfast-deleted-1");
    world.shutdown().await;
}

#[tokio::test]
async fn a_bucket_restored_after_the_backup_has_its_new_name() {
    let mut site = site().await;
    reuse_name(&site).await;
    site.back_up().await;
    change(&site, HistoryChange::RestoreBucket("renamed".parse().unwrap())).await;
    site.old.keys.keep_keyring().await.unwrap();
    let world = site.rebuild().await;
    assert_eq!(name(&world), "renamed");
    world.shutdown().await;
}

#[tokio::test]
async fn until_takes_versions_from_the_history_of_a_deleted_bucket() {
    let mut site = site().await;
    site.earlier = Some(site.old.metadata.local()).into();
    site.put("later", 2).await;
    site.put("later", 3).await;
    for key in ["old", "later"] {
        site.old.delete(key).await.unwrap();
    }
    site.old.delete_bucket().await.unwrap();
    site.back_up().await;
    let world = site.rebuild().await;
    assert_holds(&world, "old", 1).await;
    assert_holds(&world, "later", 3).await;
    world.shutdown().await;
}

#[tokio::test]
async fn missing_bytes_shorten_the_history_but_are_a_loss_in_a_snapshot() {
    let mut site = site().await;
    let create = CreateSnapshot {
        name: "first".parse().unwrap(),
        at: None,
        expires: None,
        is_scheduled: false,
    };
    change(&site, HistoryChange::CreateSnapshot(create)).await;
    site.put("later", 2).await;
    for key in ["old", "later"] {
        let attempt = site.attempt(key, 0);
        site.old.delete(key).await.unwrap();
        assert!(site.old.backends[0].memory.lose(&attempt));
    }
    site.back_up().await;
    let world = site.rebuild().await;
    assert_eq!(found(&world, FindingKind::Missing), ["old"]);
    let view = world.metadata.local();
    assert_eq!(rows::removed_objects(&view, BUCKET).count(), 1);
    let live = queries::losses_with_history(&view, &[], &[], 100).unwrap();
    let removed = queries::losses_with_history(&view, &[], &live.next.unwrap(), 100).unwrap();
    assert_eq!((live.losses.len(), removed.losses.len()), (0, 1));
    drop(view);
    world.shutdown().await;
}

#[tokio::test]
async fn until_reports_the_purges_that_it_undoes() {
    let mut site = site().await;
    // The history starts a millisecond after its window is set.
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    site.put("deleted", 2).await;
    site.earlier = Some(site.old.metadata.local()).into();
    site.old.delete("deleted").await.unwrap();
    let key = "old".parse().unwrap();
    let version = queries::current(&site.old.metadata.local(), BUCKET, &key)
        .unwrap()
        .unwrap()
        .version;
    let targets = vec![VersionTarget { key, version }];
    change(&site, HistoryChange::Purge(VersionTargets { targets })).await;
    site.back_up().await;
    let world = site.rebuild().await;
    let mut notes = queries::findings(&world.metadata.local(), FindingKind::Bucket, None, 10).unwrap();
    notes.retain(|(_, note)| note.detail.contains("history purge"));
    assert_eq!(notes.len(), 1);
    assert!(notes[0].1.detail.contains(&version.to_string()));
    world.shutdown().await;
}

fn old_object(view: &raft::View) -> ObjectRecord {
    let current = queries::current(view, BUCKET, &"old".parse().unwrap()).unwrap();
    current.unwrap()
}

fn readers(grantees: &[Grantee]) -> Vec<AclGrant> {
    let grant = |grantee| AclGrant {
        grantee,
        permission: AclPermission::Read,
    };
    grantees.iter().cloned().map(grant).collect()
}

async fn set_readers(site: &Site, grantees: &[Grantee]) {
    let change = ChangeObject {
        bucket: BUCKET,
        key: "old".parse().unwrap(),
        version: old_object(&site.old.metadata.local()).version,
        change: ObjectChange::Acl(Acl {
            grants: readers(grantees),
        }),
        bypasses_governance: false,
    };
    let outcome = site
        .old
        .metadata
        .execute(Command::ChangeObject(Box::new(change)))
        .await;
    assert!(
        !matches!(outcome, Err(_) | Ok(Outcome::Rejected(_))),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn restore_narrows_acls_in_a_bucket_that_was_deleted_or_renamed() {
    for is_renamed in [false, true] {
        let mut site = site().await;
        let ann = Grantee::User("ann".to_owned());
        set_readers(&site, &[ann.clone(), Grantee::AllUsers]).await;
        site.back_up().await;
        set_readers(&site, &[ann.clone(), Grantee::AuthenticatedUsers]).await;
        reuse_name(&site).await;
        if is_renamed {
            change(&site, HistoryChange::RestoreBucket("renamed".parse().unwrap())).await;
        }

        let (draft, report) = site.restore();
        let object = old_object(&draft.view());
        assert_eq!(object.attributes().unwrap().grants, readers(&[ann]));
        let is_reported = report.revoked.iter().any(|line| line.contains("ACLs of objects"));
        assert!(is_reported, "{report:?}");
        site.old.shutdown().await;
    }
}

#[tokio::test]
async fn restore_warns_of_acls_in_a_bucket_that_was_deleted_without_history() {
    let mut site = Site::new(Options::default()).await;
    site.put("old", 1).await;
    set_readers(&site, &[Grantee::AllUsers]).await;
    site.back_up().await;
    reuse_name(&site).await;

    let (_, report) = site.restore();
    let is_reported = report
        .warnings
        .iter()
        .any(|line| line.contains("their earlier ACLs"));
    assert!(is_reported, "{report:?}");
    site.old.shutdown().await;
}

#[tokio::test]
async fn restore_keeps_the_later_owner_of_a_renamed_bucket() {
    let mut site = site().await;
    site.back_up().await;
    reuse_name(&site).await;
    change(&site, HistoryChange::RestoreBucket("renamed".parse().unwrap())).await;
    let command = Command::SetBucketOwner(SetBucketOwner::new(BUCKET, "heir".parse().unwrap()));
    assert_eq!(site.old.metadata.execute(command).await, Ok(Outcome::Done));

    let (draft, _) = site.restore();
    let record = queries::bucket(&draft.view(), BUCKET).unwrap().unwrap();
    assert_eq!(record.owner.as_str(), "heir");
    site.old.shutdown().await;
}

#[tokio::test]
async fn restore_names_the_snapshots_of_a_state_without_shared_history() {
    let mut earlier = site().await;
    earlier.back_up().await;
    let later = site().await;
    let create = CreateSnapshot {
        name: "monday".parse().unwrap(),
        at: None,
        expires: None,
        is_scheduled: false,
    };
    change(&later, HistoryChange::CreateSnapshot(create)).await;

    let (_, report) = earlier.restore_over(later.old.metadata.local());
    let is_reported = report
        .taken_back
        .iter()
        .any(|line| line.contains("snapshot monday"));
    assert!(is_reported, "{report:?}");
    earlier.old.shutdown().await;
    later.old.shutdown().await;
}

async fn set_block(site: &Site, text: &str) {
    let command = Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(BUCKET),
        documents: vec![BucketDocument {
            kind: BucketDocumentKind::PublicAccessBlock,
            text: text.to_owned(),
        }],
        lock: None,
    }));
    let outcome = site.old.metadata.execute(command).await.unwrap();
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

#[tokio::test]
async fn restore_keeps_the_block_of_a_deleted_or_renamed_bucket() {
    let all = PublicAccessBlock::ALL.document();
    let open = PublicAccessBlock::default().document();
    for (earlier, later, is_renamed) in [
        ("", all.as_str(), false),
        ("", all.as_str(), true),
        (open.as_str(), all.as_str(), true),
        (all.as_str(), open.as_str(), true),
    ] {
        let mut site = site().await;
        set_block(&site, earlier).await;
        site.back_up().await;
        set_block(&site, later).await;
        reuse_name(&site).await;
        if is_renamed {
            change(&site, HistoryChange::RestoreBucket("renamed".parse().unwrap())).await;
        }

        let (draft, report) = site.restore();
        let documents = queries::bucket_documents(&draft.view(), BUCKET).unwrap();
        assert!(
            documents.iter().any(|document| document.text == all),
            "{report:?}"
        );
        site.old.shutdown().await;
    }
}
