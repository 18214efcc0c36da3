//! A bad or large version holds up no other.

use node_backend::plain::Part;
use raft_types::commands::MarkSuspect;
use raft_types::current::Command;

use super::Source;

/// Marks every replica of the key's current version as suspect, and returns their keys on the backends.
async fn mark_suspect(source: &Source, key: &str) -> Vec<String> {
    let blob = source.world.blobs_of(key)[0];
    let mut files = Vec::new();
    for replica in source.world.blob(blob).replicas {
        let address = replica.address();
        let command = Command::MarkSuspect(MarkSuspect { blob, address });
        source.execute(command).await;
        files.push(source.world.key_of_replica(blob, &replica));
    }
    files
}

#[tokio::test]
async fn lost_version_holds_up_no_later_one() {
    let source = Source::new().await;
    source.write("a", &[1]).await;
    for file in mark_suspect(&source, "a").await {
        let mut backends = source.world.backends.iter();
        assert!(backends.any(|backend| backend.memory.lose(&file)));
    }
    source.write("a", &[2]).await;
    let job = source.start();
    source.until_backlog((1, 1)).await;
    job.stop().await;
    assert_eq!(source.there.sizes("a"), [2]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn suspect_version_is_sent_if_it_can_be_read() {
    let source = Source::new().await;
    source.write("a", &[1]).await;
    mark_suspect(&source, "a").await;
    source.write("a", &[2]).await;
    source.step().await;
    assert_eq!(source.there.sizes("a"), [1, 2]);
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
