//! What counts as arrived.

use api_s3::documents::replication::ReplicationRules;
use raft_machine::{queries, replication};
use raft_types::Command;
use raft_types::commands::{DeleteObjects, DeleteTarget};
use raft_types::records::VersionName;
use raft_types::replication::{Finding, Kind, ReplicationChange, Role};

use super::Source;
use crate::tables::comparisons::{Comparison, last_comparison, obstacle, wake_command, wake_count};
use crate::testing::{bytes, until};

#[tokio::test]
async fn unversioned_folders_and_dropped_markers_verify() {
    let source = Source::new().await;
    source.there.state.lock().is_minio = true;
    for key in ["kept/", "kept/", "deleted/"] {
        Box::pin(source.world.put(key, &bytes(1, 0))).await.unwrap();
    }
    source.write("deleted/", &[0]).await;
    source.write("never", &[0]).await;
    source.write("later", &[0, 1]).await;
    source.step().await;
    assert_eq!(source.verify().await.matched, 7);
    source.repair().await;
    assert_eq!(source.verify().await.matched, 7);

    source.write("content/", &[1]).await;
    source.write("hidden", &[1, 0]).await;
    source.step().await;
    assert_eq!(source.backlog(), (1, 1));
    source.there.state.lock().keys.remove("kept/");
    source.there.state.lock().keys.get_mut("hidden").unwrap().pop();
    let found = source.verify().await;
    let keys = Vec::from_iter(found.differences.iter().map(|one| one.key.as_str()));
    assert_eq!(keys, ["content/", "hidden", "kept/"]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn oldest_pending_version_is_found_behind_newer_rows() {
    let source = Source::new().await;
    source.write("a", &[1]).await;
    source.step().await;
    assert_eq!(source.verify().await.pending_since, None);
    source.write("b", &[1]).await;
    let cutoff = queries::clock(&source.world.metadata.local()).unwrap();
    source.tag("a", "requeued").await;
    source.write("c", &[1]).await;
    assert!(source.verify().await.pending_since.unwrap() <= cutoff);
    source.world.shutdown().await;
}

#[tokio::test]
async fn comparison_passes_a_key_that_cannot_be_listed() {
    let source = Source::new().await;
    for key in ["b", "c"] {
        source.write(key, &[1]).await;
    }
    source.step().await;
    source.there.state.lock().unlistable_key = Some("a".to_owned());
    source.write("a", &[1]).await;
    let found = source.verify().await;
    assert_eq!((found.matched, found.counts[&Kind::Uncompared]), (2, 1));
    source.repair().await;
    let view = source.world.metadata.local();
    let site = replication::site(&view, source.bucket).unwrap().unwrap();
    assert!(!replication::is_comparing(&view, &site).unwrap());
    drop(view);
    source.world.shutdown().await;
}

async fn fresh_comparison(source: &Source) -> Comparison {
    source.execute(wake_command(source.bucket)).await;
    let ticket = wake_count(&source.world.metadata.local(), source.bucket).unwrap();
    let read = || last_comparison(&source.world.metadata.local(), source.bucket).unwrap();
    until("a comparison", || async {
        match read() {
            Some(last) if last.request >= ticket => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    read().unwrap()
}

#[tokio::test]
async fn plain_destination_fails_a_comparison_only_without_the_current_version() {
    let source = Source::new().await;
    source.write("a", &[1, 2]).await;
    source.step().await;
    let job = source.start();
    assert_eq!(fresh_comparison(&source).await.matched, 2);

    source.there.state.lock().keys.get_mut("a").unwrap().remove(0);
    let expired = fresh_comparison(&source).await;
    assert_eq!((expired.count(Kind::Deleted), expired.failure()), (1, None));

    source.there.state.lock().keys.remove("a");
    assert!(fresh_comparison(&source).await.failure().is_some());
    job.stop().await;
    source.world.shutdown().await;
}

#[tokio::test]
async fn switch_needs_a_clean_comparison_after_the_demotion() {
    let source = Source::new().await;
    let metadata = &source.world.metadata;
    let refusal = || {
        obstacle(&metadata.local(), source.bucket, metadata.agreed_now())
            .unwrap()
            .0
    };
    source.write("a", &[1, 2]).await;
    let listed = replication::list(&metadata.local(), source.bucket, None)
        .unwrap()
        .versions;
    source.there.state.lock().role = Some(Role::Standby);
    source.there.state.lock().listed.clone_from(&listed);
    let job = source.start();
    source.until_backlog((0, 0)).await;
    assert_eq!(fresh_comparison(&source).await.matched, 2);
    source
        .change(ReplicationChange::Demote("peer".parse().unwrap()))
        .await;
    assert!(refusal().unwrap().contains("has not finished"));

    for (kind, blocks) in [
        (Kind::Lost, true),
        (Kind::UnusableKey, true),
        (Kind::Collision, false),
    ] {
        let version = listed[0].version;
        source.there.state.lock().findings = vec![Finding { version, kind }];
        assert_eq!(fresh_comparison(&source).await.count(kind), 1);
        assert_eq!(refusal().is_some(), blocks, "{kind:?}");
    }
    let id = VersionName::Id(listed[0].replica.origin.public_id()).to_string();
    assert!(source.verify().await.notes[0].what.contains(&id));

    // The peer may expire the noncurrent version, but not the current one.
    source.there.state.lock().findings.clear();
    for missing in [0, 1] {
        source.there.state.lock().listed.pop();
        assert_eq!(fresh_comparison(&source).await.count(Kind::Missing), missing);
        assert_eq!(refusal().is_some(), missing > 0);
    }

    let rules = ReplicationRules::whole_bucket("site", &source.name).to_xml();
    source.put_rules(rules.replacen("Enabled", "Disabled", 1)).await;
    assert!(refusal().unwrap().contains("is disabled"));

    source.there.state.lock().role = Some(Role::Primary);
    until("the peer is known as the last primary", || async {
        refusal().map_or(Ok(()), Err)
    })
    .await;
    job.stop().await;
    source.world.shutdown().await;
}

#[tokio::test]
async fn undone_delete_is_pending_and_then_missing_if_the_marker_stays() {
    let source = Source::new().await;
    source.change(ReplicationChange::Promote).await;
    source.write("a", &[1, 0]).await;
    let listed = replication::list(&source.world.metadata.local(), source.bucket, None)
        .unwrap()
        .versions;
    source.there.state.lock().role = Some(Role::Standby);
    source.there.state.lock().listed.clone_from(&listed);
    source.step().await;
    let undo = DeleteObjects {
        bucket: source.bucket,
        targets: vec![DeleteTarget {
            key: listed[0].key.clone(),
            version: Some(VersionName::Id(listed[0].version)),
            conditions: None,
        }],
        owner: None,
    };
    source.execute(Command::DeleteObjects(undo)).await;
    let found = source.verify().await;
    assert_eq!((found.pending, found.different), (1, 0));
    source.step().await;
    assert_eq!(source.verify().await.counts[&Kind::Missing], 1);
    source.world.shutdown().await;
}
