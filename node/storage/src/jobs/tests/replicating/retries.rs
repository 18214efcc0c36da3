//! What failures may cost.

use raft_types::commands::JobChange;

use super::Source;
use crate::jobs::JobId;

#[tokio::test]
async fn refused_versions_share_their_retries() {
    let source = Source::new().await;
    source.there.state.lock().refused_size = Some(1);
    for key in 0..10 {
        source.write(&key.to_string(), &[1]).await;
    }
    let job = source.start();
    source.until_backlog((10, 10)).await;
    let writes = source.there.state.lock().writes;
    assert!(writes <= 22, "{writes}");
    source.write("refused", &[1]).await;
    source.until_backlog((11, 11)).await;
    assert_eq!(source.there.state.lock().writes, writes + 1);

    source.there.state.lock().refused_size = None;
    source.write("accepted", &[1]).await;
    source.until_backlog((0, 0)).await;
    job.stop().await;
    source.world.shutdown().await;
}

#[tokio::test]
async fn only_requested_retries_use_the_last_quarter() {
    let source = Source::new().await;
    source.world.limit_egress(0, 250_000);
    source.there.state.lock().refused_size = Some(100_000);
    source.write("a", &[100_000]).await;
    let job = source.start();
    source.until_backlog((1, 1)).await;
    assert_eq!(source.there.state.lock().writes, 1);

    source.there.state.lock().refused_size = None;
    source
        .execute(JobId::ReplicateBuckets.control(JobChange::Run))
        .await;
    source.until_backlog((0, 0)).await;
    job.stop().await;
    source.world.shutdown().await;
}

/// The version is not sent again, and the destination has since enabled versions of its key.
async fn with_version_stored_without_an_id() -> Source {
    let source = Source::new().await;
    source.there.state.lock().is_minio = true;
    source.step().await;
    source.write("content/", &[1]).await;
    for _ in 0..2 {
        source.step().await;
        assert_eq!(source.backlog(), (1, 1));
        assert_eq!(source.there.state.lock().writes, 1);
    }
    source.there.state.lock().is_minio = false;
    source
}

#[tokio::test]
async fn repair_settles_a_version_stored_without_an_id() {
    let source = with_version_stored_without_an_id().await;
    let failure = source.verify().await.differences.remove(0).what;
    let advice = "run `holdfast admin buckets replication verify bucket --repair`";
    assert!(failure.ends_with(advice), "{failure}");
    source.repair().await;
    assert_eq!(source.backlog(), (0, 0));
    source.world.shutdown().await;
}

#[tokio::test]
async fn new_rule_settles_a_version_stored_without_an_id() {
    let source = with_version_stored_without_an_id().await;
    source.put_rules(String::new()).await;
    source.add_rule().await;
    source.step().await;
    assert_eq!(source.backlog(), (0, 0));
    source.world.shutdown().await;
}

/// The version predates the rule, and the destination lists another ETag for it, as it does under SSE-KMS.
#[tokio::test]
async fn own_null_version_does_not_count_as_newer() {
    let source = Source::without_rule().await;
    source.there.state.lock().is_minio = true;
    source.write("content/", &[1]).await;
    source.add_rule().await;
    source.step().await;
    assert_eq!(source.backlog(), (1, 1));
    {
        let mut there = source.there.state.lock();
        there.is_minio = false;
        let listed = &mut there.keys.get_mut("content/").unwrap()[0].0;
        listed.tag = Some("0".repeat(32));
        listed.modified_ms += 1000;
    }
    source.repair().await;
    assert_eq!(source.backlog(), (0, 0));
    assert_eq!(source.there.sizes("content/"), [1, 1]);
    source.world.shutdown().await;
}
