//! A leader is partitioned from its followers under load: pending writes promptly get 503 with `Retry-After`.

use std::time::Duration;

use cluster_tests::{Cluster, say, wait};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Clients that write at once: more than the leader has entries on their way.
const WRITERS: usize = 64;
/// How long one answer may take: a read waits for a leader for five seconds, and so does a commit. Debug builds on
/// a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn every_write_under_way_at_a_leader_that_is_cut_off_is_answered_in_time() {
    // With node disks, a write may wait for an unreachable disk until `backend_timeout`.
    let cluster = Cluster::start_shared().await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    let leader = cluster.leader().await;
    let written = watch::Sender::new(0_usize);
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let (client, written) = (cluster.client(leader), written.clone());
        writers.spawn(async move {
            let mut round = 0;
            loop {
                let path = format!("/bucket/{writer}-{round}");
                let answer = wait::within("an answer", PATIENCE, client.put(&path, "bytes")).await;
                if answer.status != 200 {
                    return (path, answer);
                }
                written.send_modify(|written| *written += 1);
                round += 1;
            }
        });
    }
    let mut busy = written.subscribe();
    let busy = busy.wait_for(|written| *written > 4 * WRITERS);
    wait::within("load", PATIENCE, busy).await.unwrap();
    cluster.mesh().isolate(leader);
    let refused = writers.join_all().await;
    for (path, answer) in &refused {
        assert_eq!(answer.status, 503, "{path}: {}", answer.text());
        assert!(
            answer.header("retry-after").is_some(),
            "{path}: {:?}",
            answer.headers
        );
    }
    say(&format!("{} writes went before", *written.borrow()));

    cluster.mesh().heal();
    let client = cluster.client(leader);
    wait::until("a write through the node that was cut off", PATIENCE, || async {
        match client.put("/bucket/after", "bytes").await {
            answer if answer.status == 200 => Ok(()),
            answer => Err(answer.text()),
        }
    })
    .await;
    cluster.assert_no_orphans().await;
}
