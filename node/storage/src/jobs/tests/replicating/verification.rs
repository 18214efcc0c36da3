//! What counts as arrived.

use raft_machine::queries;

use super::Source;
use crate::testing::bytes;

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
