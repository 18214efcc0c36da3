//! Retentions under a wrong clock.

use std::time::Duration;

use raft_types::commands::{BucketTarget, ChangeObject, ConfigureBucket, ObjectChange};
use raft_types::records::{BucketLock, Retention, RetentionMode};
use raft_types::replication::{PeerRequest, Role};
use raft_types::{Command, MillisUtc};

use super::Source;

/// Starts the lock clock at cluster time, and gives the object `a` a compliance retention.
pub(super) async fn retain(source: &Source, until: MillisUtc) {
    let lock = ConfigureBucket {
        bucket: BucketTarget::Existing(source.bucket),
        documents: Vec::new(),
        lock: Some(BucketLock::default()),
    };
    source.execute(Command::ConfigureBucket(Box::new(lock))).await;
    let mode = RetentionMode::Compliance;
    let change = ChangeObject {
        bucket: source.bucket,
        key: "a".parse().unwrap(),
        version: source.current("a").version,
        change: ObjectChange::Retention(Retention { mode, until }),
        bypasses_governance: false,
    };
    source.execute(Command::ChangeObject(Box::new(change))).await;
}

async fn sent_while_ahead(role: Option<Role>) -> Source {
    let source = Source::without_rule().await;
    source.there.state.lock().role = role;
    source.write("a", &[1]).await;
    retain(&source, source.world.metadata.agreed_now().plus_millis(3_600_000)).await;
    source.add_rule().await;
    source.world.clock.install();
    source.world.clock.set_ahead(Duration::from_hours(2));
    let job = source.start();
    crate::testing::until("the upload", || async {
        (source.there.sizes("a") == [1])
            .then_some(())
            .ok_or_else(String::new)
    })
    .await;
    source.until_backlog((0, 0)).await;
    job.stop().await;
    source
}

#[tokio::test]
#[cfg_attr(not(debug_assertions), ignore = "needs the fake system clock")]
async fn plain_destination_gets_a_retention_while_clocks_are_ahead() {
    let source = Box::pin(sent_while_ahead(None)).await;
    assert!(source.there.version("a", 0).details.retention.is_some());
    source.world.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(debug_assertions), ignore = "needs the fake system clock")]
async fn standby_gets_a_retention_while_clocks_are_ahead() {
    let source = Box::pin(sent_while_ahead(Some(Role::Standby))).await;
    let requests = source.there.state.lock().peer_requests.clone();
    assert!(matches!(&requests[..], [PeerRequest::Attributes(new)] if new.retention.is_some()));
    source.world.shutdown().await;
}
