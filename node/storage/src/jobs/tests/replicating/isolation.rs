//! A bad or large version holds up no other.

use api_s3::port::{
    BucketName, DeleteObject, DeleteVersion, ObjectGateway, ObjectKey, VersionId, WriteConditions,
};
use node_backend::plain::Part;
use raft_types::commands::MarkSuspect;
use raft_types::{BlobId, Command};

use super::Source;
use crate::replication::wake_command;

/// Writes a version of size 1 and removes its replicas from the backends. The metadata still shows them as present.
async fn write_and_lose(source: &Source, key: &str) -> BlobId {
    source.write(key, &[1]).await;
    let blob = source.world.blobs_of(key)[0];
    for replica in source.world.blob(blob).replicas {
        let file = source.world.key_of_replica(blob, &replica);
        let mut backends = source.world.backends.iter();
        assert!(backends.any(|backend| backend.memory.lose(&file)));
    }
    blob
}

async fn mark_suspect(source: &Source, blob: BlobId) {
    for replica in source.world.blob(blob).replicas {
        let address = replica.address();
        let command = Command::MarkSuspect(MarkSuspect { blob, address });
        source.execute(command).await;
    }
}

#[tokio::test]
async fn lost_version_holds_up_no_later_one() {
    let source = Source::new().await;
    let blob = write_and_lose(&source, "a").await;
    mark_suspect(&source, blob).await;
    source.write("a", &[2]).await;
    let job = source.start();
    source.until_backlog((1, 1)).await;
    job.stop().await;
    assert_eq!(source.there.sizes("a"), [2]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn one_retry_that_finds_a_loss_unblocks_all_keys() {
    let source = Source::new().await;
    let keys = ["a", "b", "c"];
    let mut blobs = Vec::new();
    for key in keys {
        blobs.push(write_and_lose(&source, key).await);
    }
    for key in keys {
        source.write(key, &[2]).await;
    }
    let job = source.start();
    source.until_backlog((6, 6)).await;

    for blob in blobs {
        mark_suspect(&source, blob).await;
    }
    // This ends the wait for the next retry, which is that of a single version.
    source.execute(wake_command(source.bucket)).await;
    source.until_backlog((3, 3)).await;
    job.stop().await;
    for key in keys {
        assert_eq!(source.there.sizes(key), [2]);
    }
    source.world.shutdown().await;
}

#[tokio::test]
async fn suspect_version_is_sent_if_it_can_be_read() {
    let source = Source::new().await;
    source.write("a", &[1]).await;
    mark_suspect(&source, source.world.blobs_of("a")[0]).await;
    source.write("a", &[2]).await;
    source.step().await;
    assert_eq!(source.there.sizes("a"), [1, 2]);
    source.world.shutdown().await;
}

/// Sets a rule that leaves out existing versions. `markers` is the status of its `DeleteMarkerReplication`.
async fn put_rule_for_new_versions(source: &Source, markers: &str) {
    let rules = format!(
        "<ReplicationConfiguration><Role>site</Role><Rule><Priority>1</Priority><Filter/><Status>Enabled</Status>\
         <DeleteMarkerReplication><Status>{markers}</Status></DeleteMarkerReplication>\
         <ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>\
         <Destination><Bucket>arn:aws:s3:::{}</Bucket></Destination></Rule></ReplicationConfiguration>",
        source.name
    );
    source.put_rules(rules).await;
}

/// A delete marker has passed the failed version of key `a`, and was not stored. The version has been retried since.
/// Also returns the marker's id.
async fn with_version_beneath_a_dropped_marker() -> (Source, VersionId) {
    let source = Source::new().await;
    source.there.state.lock().is_minio = true;
    source.there.state.lock().invalid_size = Some(1);
    source.write("a", &[1]).await;
    let deleted = Box::pin(source.world.delete("a")).await.unwrap();
    source.step().await;
    assert_eq!(source.backlog(), (1, 1));

    source.there.state.lock().invalid_size = None;
    source.step().await;
    assert!(source.there.sizes("a").is_empty());
    assert_eq!(source.backlog(), (1, 1));
    (source, deleted.marker.unwrap())
}

#[tokio::test]
async fn repair_sends_a_hidden_version_and_its_marker() {
    let (source, _) = with_version_beneath_a_dropped_marker().await;
    source.repair().await;
    assert_eq!(source.there.sizes("a"), [1, 0]);
    assert_eq!(source.backlog(), (0, 0));
    source.world.shutdown().await;
}

#[tokio::test]
async fn hidden_version_is_sent_once_its_marker_is_removed() {
    let (source, marker) = with_version_beneath_a_dropped_marker().await;
    let bucket = BucketName::new(&source.name).unwrap();
    let removal = DeleteVersion {
        object: DeleteObject {
            bucket: bucket.clone(),
            key: ObjectKey::new("a").unwrap(),
            conditions: WriteConditions::default(),
        },
        version: Some(marker),
    };
    let world = &source.world;
    let removed = world
        .gateway
        .delete_versions(world.view().await, world.caller(), bucket, vec![removal]);
    Box::pin(removed).await.unwrap().remove(0).unwrap();
    source.step().await;
    assert_eq!(source.there.sizes("a"), [1]);
    assert_eq!(source.backlog(), (0, 0));
    source.world.shutdown().await;
}

#[tokio::test]
async fn new_rule_does_not_undo_a_delete() {
    let (source, _) = with_version_beneath_a_dropped_marker().await;
    put_rule_for_new_versions(&source, "Enabled").await;
    source.step().await;
    assert!(source.there.sizes("a").is_empty());
    source.world.shutdown().await;
}

#[tokio::test]
async fn marker_that_no_rule_selects_hides_nothing() {
    let source = Source::without_rule().await;
    put_rule_for_new_versions(&source, "Disabled").await;
    source.there.state.lock().refused_size = Some(1);
    source.write("a", &[1, 0]).await;
    let job = source.start();
    source.until_backlog((1, 1)).await;
    job.stop().await;

    source.there.state.lock().refused_size = None;
    source.step().await;
    assert_eq!(source.there.sizes("a"), [1]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn slow_large_uploads_leave_lanes_to_small_ones() {
    let source = Source::new().await;
    let size = Part::LARGEST_BUFFERED + 1;
    source.there.state.lock().hanging_size = Some(size);
    for key in 0..32 {
        source.write(&key.to_string(), &[size as usize]).await;
    }
    source.write("small", &[1]).await;
    let job = source.start();
    source.until_backlog((32, 0)).await;
    job.stop().await;
    source.world.shutdown().await;
}

#[tokio::test]
async fn refusals_do_not_pause_the_bucket() {
    let source = Source::new().await;
    source.there.state.lock().refused_size = Some(1);
    for key in 0..40 {
        source.write(&key.to_string(), &[1]).await;
    }
    source.write("accepted", &[2]).await;
    source.step().await;
    assert_eq!(source.there.sizes("accepted"), [2]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn invalid_versions_and_renamed_keys_stay_listed() {
    let source = Source::new().await;
    source.there.state.lock().invalid_size = Some(1);
    source.write("a", &[1, 2]).await;
    source.write("/a", &[3, 0]).await;
    source.write("a//b", &[3]).await;
    for _ in 0..2 {
        source.step().await;
        assert_eq!(source.backlog(), (4, 4));
        assert_eq!(source.there.sizes("a"), [2]);
        assert_eq!(source.there.state.lock().keys.len(), 1);
        source.there.state.lock().invalid_size = None;
    }
    source.world.shutdown().await;
}
