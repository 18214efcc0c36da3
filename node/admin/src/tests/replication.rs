//! The `Replication` service at a standby whose primary is gone.

use api_admin::proto::replication_server::Replication;
use node_cluster::warnings::collect;
use node_storage::testing::bytes;
use raft_machine::feed::SEQUENCER_WARNING;
use raft_machine::queries;
use raft_types::feed::FeedChange;
use raft_types::replication::{ReplicationChange, Report};
use raft_types::{Command, MillisUtc};
use serde::de::DeserializeOwned;
use serde_json::json;
use tonic::{Code, Request};

use super::cluster;
use super::users::request;
use crate::handlers::replication::problems;

fn with_flags<T: DeserializeOwned>(flags: &[&str]) -> Request<T> {
    let mut message = json!({"bucket": "bucket"});
    for flag in flags {
        message[*flag] = true.into();
    }
    request(serde_json::from_value(message).unwrap())
}

#[tokio::test]
async fn setup_is_guarded_repeatable_and_removable() {
    let (world, admin) = Box::pin(cluster()).await;
    let incomplete = admin.setup_replication(with_flags(&[])).await;
    assert_eq!(incomplete.unwrap_err().code(), Code::InvalidArgument);
    let existing = admin.setup_replication(with_flags(&["standby"])).await;
    assert!(existing.unwrap_err().message().contains("--force"));
    let unpaired = admin.demote_bucket(with_flags(&[])).await;
    assert_eq!(unpaired.unwrap_err().code(), Code::NotFound);

    admin
        .setup_replication(with_flags(&["standby", "force"]))
        .await
        .unwrap();
    let again = admin.setup_replication(with_flags(&["standby"])).await.unwrap();
    let key = again.get_ref().key.as_ref().unwrap();
    assert!(!format!("{again:?}").contains(&key.secret_access_key));
    let (_, user) = queries::users(&world.metadata.local()).unwrap().remove(0);
    assert!(user.buckets.is_empty() && user.role.is_none() && !user.create_buckets);
    assert_eq!(
        Vec::from_iter(user.keys.iter().map(|key| &key.id)),
        [&key.access_key_id]
    );
    world.put("key", &bytes(1, 10)).await.unwrap_err();

    admin.remove_replication(with_flags(&[])).await.unwrap();
    assert!(queries::users(&world.metadata.local()).unwrap().is_empty());
    world.put("key", &bytes(1, 10)).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn forced_promotion_shows_the_last_report_as_text() {
    let (world, admin) = Box::pin(cluster()).await;
    admin
        .setup_replication(with_flags(&["standby", "force"]))
        .await
        .unwrap();
    let id = queries::buckets_after(&world.metadata.local(), None, 1).unwrap()[0].0;
    let report = Report {
        time: MillisUtc(0),
        pending: 3,
        sample: Vec::new(),
        users: vec!["ann\n\u{1b}[2J".to_owned()],
        documents: Vec::new(),
    };
    let command = Command::replication(id, ReplicationChange::Report(report));
    world.metadata.execute(command).await.unwrap();

    let refused = admin.promote_bucket(with_flags(&[])).await.unwrap_err();
    assert!(refused.message().starts_with("not promoted"), "{refused}");
    assert!(
        problems(&world.gateway, &world.metadata.local())
            .unwrap()
            .is_none()
    );
    let promoted = admin.promote_bucket(with_flags(&["force"])).await.unwrap();
    let missing = promoted.into_inner().here.unwrap();
    assert_eq!(missing.version_count, 3);
    assert_eq!(missing.users, [r"ann\n\u{1b}[2J"]);
    let problem = problems(&world.gateway, &world.metadata.local()).unwrap();
    let problem = problem.unwrap();
    assert!(problem.what.contains("no rule"));
    assert_eq!(problem.code.name(), "replication-behind");
    world.finish().await;
}

#[tokio::test]
async fn promotion_warns_of_sequencers_if_the_bucket_records_events() {
    let (world, admin) = Box::pin(cluster()).await;
    let id = queries::buckets_after(&world.metadata.local(), None, 1).unwrap()[0].0;
    for has_feed in [false, true] {
        admin
            .setup_replication(with_flags(&["standby", "force"]))
            .await
            .unwrap();
        if has_feed {
            let lease = FeedChange::Lease.command(id);
            world.metadata.execute(lease).await.unwrap();
        }
        let (promoted, warnings) = collect(admin.promote_bucket(with_flags(&["force"]))).await;
        promoted.unwrap();
        assert_eq!(warnings, Vec::from_iter(has_feed.then_some(SEQUENCER_WARNING)));
    }
    world.finish().await;
}
