//! Keeps backups, lifecycle expiry, bucket key rotation and rebalancing busy during a campaign, and checks that they
//! make progress.

use std::time::{Duration, UNIX_EPOCH};

use cluster_tests::trial::clients_of;
use cluster_tests::{Client, Cluster, wait};
use http::Method;
use tokio::task::JoinSet;

/// Clients fill the first two disks and rebalancing spreads over all three, so it never runs out of work.
pub(crate) const SETTINGS: &str = "\
replication: {factor: 2, worker_interval: 1s}
backend_circuit_breaker: {open_timeout: 200ms}
backup: {enabled: true, log_interval: 1s, interval: 20s, restore_window: 0s}
lifecycle: {interval: 500ms, day_length: 1s, rules: [{prefix: background/expiring/, expiration_days: 2}]}
routing_strategy: pack
rebalance: {enabled: true, strategy: spread, interval: 500ms, threshold: 0.01}
buckets: [{name: background}]
";
/// The bucket in [`SETTINGS`]. It is not part of the checked history.
const BUCKET: &str = "background";
/// Objects that are written once, and must survive every expiry, rewrap and move.
const KEPT: usize = 32;
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
const POLL: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_secs(90);

const COUNTERS: [&str; 3] = [
    "s3o_lifecycle_deleted_total",
    "s3o_key_rotation_objects_total{status=\"success\"}",
    "s3o_rebalance_bytes_moved_total",
];
const LAST_BACKUP: &str = "s3o_backup_last_write_timestamp_seconds";

/// Turns on bucket key rotation. It cannot be in [`SETTINGS`], because every node already has that section.
pub(crate) fn enable_key_rotation(cluster: &Cluster) {
    for node in 0..cluster.size() {
        cluster
            .node(node)
            .configure("encryption:\n", "encryption:\n  rotate_every: 2s\n");
    }
}

/// The workload of the background jobs.
pub(crate) struct Background {
    writer: JoinSet<()>,
}

impl Background {
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        let s3 = cluster.client(0);
        for number in 0..KEPT {
            s3.put(&kept_path(number), content(number)).await.expect(200);
        }
        let mut writer = JoinSet::new();
        writer.spawn(write_expiring(clients_of(cluster)));
        Self { writer }
    }

    /// Checks that exactly the kept objects remain. Then pauses the jobs, because the audit needs a quiet log.
    pub(crate) async fn finish(mut self, cluster: &Cluster) {
        assert_progress(cluster).await;
        self.writer.shutdown().await;
        confirm_time(cluster).await;
        let s3 = cluster.client(0);
        wait::until_every("the last expiry", PATIENCE, POLL, || async {
            let keys = s3.list(BUCKET).await;
            let left = keys.iter().filter(|key| key.starts_with("expiring/")).count();
            (left == 0)
                .then_some(())
                .ok_or(format!("{left} objects are left"))
        })
        .await;
        for s3 in clients_of(cluster) {
            for number in 0..KEPT {
                let response = s3.get(&kept_path(number)).await.expect(200);
                assert_eq!(response.text(), content(number));
            }
        }
        for job in ["lifecycle", "rewrap", "rebalance"] {
            cluster
                .node(0)
                .admin(&["jobs", "pause", job])
                .await
                .expect("a paused job");
        }
    }
}

/// Waits until each of the four jobs has done new work. No node may restart meanwhile, which would reset its counters.
pub(crate) async fn assert_progress(cluster: &Cluster) {
    let begun = UNIX_EPOCH.elapsed().expect("the time").as_secs_f64();
    let before = scrape(cluster).await;
    wait::until_every("progress of every background job", PATIENCE, POLL, || async {
        let now = scrape(cluster).await;
        let mut stalled = COUNTERS.to_vec();
        stalled.retain(|name| samples(&now, name).sum::<f64>() <= samples(&before, name).sum::<f64>());
        if samples(&now, LAST_BACKUP).all(|written| written <= begun) {
            stalled.push(LAST_BACKUP);
        }
        stalled
            .is_empty()
            .then_some(())
            .ok_or(format!("{stalled:?} did not rise"))
    })
    .await;
}

/// Ends the lag of the expiry clock. Each start of all nodes resumes from its last save, and it catches up only after ten
/// minutes. Until then, objects and history expire as much later.
pub(crate) async fn confirm_time(cluster: &Cluster) {
    // The command is refused until the nodes have compared their clocks.
    wait::until_every("a confirmed time", PATIENCE, POLL, || {
        cluster.node(0).admin(&["cluster", "confirm-time", "--yes"])
    })
    .await;
}

/// The metrics of all nodes, concatenated.
async fn scrape(cluster: &Cluster) -> String {
    let mut all = String::new();
    for node in 0..cluster.size() {
        let metrics = cluster.node(node).metrics().await;
        all.push_str(&metrics);
    }
    all
}

fn samples(metrics: &str, name: &str) -> impl Iterator<Item = f64> {
    let lines = metrics.lines().filter(move |line| line.starts_with(name));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse().ok())
}

async fn write_expiring(nodes: Vec<Client>) {
    for (number, s3) in nodes.iter().cycle().enumerate() {
        let path = format!("/{BUCKET}/expiring/{number}");
        // The node may be down. If every write fails, nothing expires and `assert_progress` fails.
        let _ = s3.try_send(Method::PUT, &path, &[], &[], content(number)).await;
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}

fn kept_path(number: usize) -> String {
    format!("/{BUCKET}/kept/{number}")
}

pub(crate) fn content(number: usize) -> String {
    format!("object {number}\n").repeat(100)
}
