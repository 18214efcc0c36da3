//! Snapshot transfer to a node that needs entries already purged from the log.

use std::path::Path;
use std::time::Duration;

use raft::CompactionLimits;

use crate::peers::cluster::{Cluster, create, exists, soon};

/// A log of a few hundred entries.
fn short_log() -> CompactionLimits {
    CompactionLimits {
        snapshot_entries: 100,
        snapshot_interval: Duration::ZERO,
        keep_entries: 50,
        away_after: Duration::from_millis(300),
        check_interval: Duration::from_millis(20),
        ..CompactionLimits::default()
    }
}

async fn write_past_the_log(cluster: &Cluster, through: usize) {
    let session = cluster.session(through).await;
    for round in 0..600 {
        create(&session, &format!("bucket-{round}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_node_that_missed_more_than_the_log_gets_a_snapshot() {
    let mut cluster = Cluster::found_with(Cluster::compaction(short_log())).await;
    let away = (cluster.leader(0).await + 1) % 3;
    cluster.shut_down(away).await;
    write_past_the_log(&cluster, (away + 1) % 3).await;
    cluster.start(&[away]).await;
    assert!(exists(&cluster.handle(away), "bucket-599").await);
    assert!(snapshots(&cluster, away) > 0, "it caught up from the log");
    cluster.assert_equal_states().await;

    // And goes on from there, also after a restart.
    cluster.kill(away);
    cluster.start(&[away]).await;
    let session = cluster.session(away).await;
    create(&session, "after-all").await;
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_snapshot_arrives_over_links_that_break_again_and_again() {
    let mut cluster = Cluster::found_with(Cluster::compaction(short_log())).await;
    let away = (cluster.leader(0).await + 1) % 3;
    cluster.shut_down(away).await;
    write_past_the_log(&cluster, (away + 1) % 3).await;
    let limit = limit_below_a_snapshot(&cluster, cluster.leader((away + 1) % 3).await).await;
    for other in (0..3).filter(|other| *other != away) {
        cluster
            .net
            .limit_streams(cluster.name(away), cluster.name(other), Some(limit));
    }
    let starting = tokio::spawn(cluster.starting(away));
    let node = soon("a start", starting).await.unwrap().unwrap();
    cluster.put(away, node);
    assert!(cluster.net.broken_by_limit() > 0, "no link has broken");
    assert!(snapshots(&cluster, away) > 0, "it caught up from the log");
    assert!(exists(&cluster.handle(away), "bucket-599").await);
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_leader_with_a_damaged_snapshot_lets_another_node_send_one() {
    let mut cluster = Cluster::found_with(Cluster::compaction(short_log())).await;
    let away = (cluster.leader(0).await + 1) % 3;
    cluster.shut_down(away).await;
    write_past_the_log(&cluster, (away + 1) % 3).await;
    // The last snapshot may still be due.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let leader = cluster.leader((away + 1) % 3).await;
    for snapshot in std::fs::read_dir(cluster.folder(leader).join("data/snapshots")).unwrap() {
        // The live state does not share this file, so only the sender can find the damage.
        let path = snapshot.unwrap().path().join("CURRENT");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace('\n', "x")).unwrap();
    }
    let starting = tokio::spawn(cluster.starting(away));
    cluster
        .until_found(leader, leader, "its metadata is damaged")
        .await;
    cluster.put(away, soon("a start", starting).await.unwrap().unwrap());
    assert!(exists(&cluster.handle(away), "bucket-599").await);
}

/// Bytes of a stream that carries each file of a snapshot, but not all of them.
async fn limit_below_a_snapshot(cluster: &Cluster, leader: usize) -> u64 {
    let folder = cluster.folder(leader).join("data/snapshots");
    let sizes = soon("a snapshot that is complete", async {
        loop {
            match sizes_of_newest(&folder) {
                Some(sizes) => return sizes,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    })
    .await;
    let (total, largest) = (sizes.iter().sum::<u64>(), *sizes.iter().max().unwrap());
    // What HTTP/2 and the announcement of the snapshot add.
    let limit = largest + (8 << 10);
    assert!(limit < total, "one stream carries it all: {sizes:?}");
    limit
}

/// `None` while one is being built, and where the newest is superseded meanwhile.
fn sizes_of_newest(folder: &Path) -> Option<Vec<u64>> {
    let names = std::fs::read_dir(folder)
        .ok()?
        .map(|entry| entry.unwrap().file_name());
    // What is being built is named `tmp-…`, and sorts last.
    let newest = names
        .max()
        .filter(|name| name.as_encoded_bytes()[0].is_ascii_digit())?;
    let files = std::fs::read_dir(folder.join(newest)).ok()?;
    files
        .map(|file| Some(file.ok()?.metadata().ok()?.len()))
        .collect()
}

/// Generations of the state beyond the first: each is an installed snapshot.
fn snapshots(cluster: &Cluster, number: usize) -> u64 {
    let pointer = std::fs::read_dir(cluster.folder(number).join("data/state")).unwrap();
    let generations = pointer.filter_map(|entry| entry.unwrap().file_name().to_str()?.parse::<u64>().ok());
    generations.max().unwrap() - 1
}
