//! Wall clocks jump: cluster time follows the majority of the clocks, and writes continue.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use cluster_tests::{Cluster, Trial, wait};

use crate::faults;

const JUMPED: &str = "clock jumped";
const PATIENCE: Duration = Duration::from_secs(60);
/// What `Last-Modified` may be off: it has no fractions, and debug builds on a busy machine are slow.
const NEAR: Duration = Duration::from_secs(60);
/// Requests to a node whose clock is further off are refused, as any S3 service does.
const JUMP: Duration = Duration::from_secs(10 * 60);
const TRUSTED: &str = "holdfast_raft_clock_trusted";

#[tokio::test(flavor = "multi_thread")]
async fn the_time_of_objects_stays_right_when_clocks_jump() {
    let test = "the_time_of_objects_stays_right_when_clocks_jump";
    let Some(library) = faketime(test) else { return };
    let mut cluster = Cluster::prepare(3, "").await;
    cluster.slow_down_idle_jobs();
    let hands: Vec<PathBuf> = (0..3)
        .map(|node| cluster.node(node).folder().join("clock"))
        .collect();
    for (node, hands) in hands.iter().enumerate() {
        set(hands, 0);
        let node = cluster.node_mut(node);
        node.set_variable("LD_PRELOAD", &library);
        node.set_variable("FAKETIME_TIMESTAMP_FILE", &hands.to_string_lossy());
        node.set_variable("FAKETIME_NO_CACHE", "1");
        // Only the clock on the wall jumps; what is measured by the other one goes on.
        node.set_variable("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        node.set_variable("DONT_FAKE_MONOTONIC", "1");
    }
    cluster.run_all().await;
    let mut trial = Trial::on(test, cluster).await;
    let jump = i64::try_from(JUMP.as_secs()).expect("seconds");
    for round in 0..faults(2) {
        trial.until_busy().await;
        let wrong = trial.cluster.leader().await;
        until_trusted(&trial, wrong, 1.0).await;
        trial.mark(JUMPED);
        set(&hands[wrong], if round % 2 == 0 { jump } else { -jump });
        until_trusted(&trial, wrong, 0.0).await;
        // Writes through every node go on, and bear the right time.
        let all: Vec<usize> = (0..trial.cluster.size()).collect();
        let after = trial.until_writable(&all).await;
        assert_time_is_right(&trial).await;
        trial.until_busy().await;
        assert_time_is_right(&trial).await;
        trial.faults.fired(JUMPED);
        trial.faults.recovered(JUMPED, after);
        set(&hands[wrong], 0);
        until_trusted(&trial, wrong, 1.0).await;
    }
    // Now no two agree: time runs on from the last agreement, and writes go on.
    for (number, hands) in (1_i64..).zip(&hands) {
        set(hands, number * 100);
    }
    for node in 0..3 {
        until_trusted(&trial, node, 0.0).await;
    }
    let first = modified(&trial, "first").await;
    trial.until_busy().await;
    // Real time passes, as much as can be seen in a header.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert!(modified(&trial, "second").await > first, "time has stopped");
    assert_time_is_right(&trial).await;
    for hands in &hands {
        set(hands, 0);
    }
    trial.finish().await;
}

/// The path of the library that fakes the clock of a process; `None`, after saying so, where it is missing.
fn faketime(test: &str) -> Option<String> {
    let found = ["x86_64", "aarch64"]
        .map(|machine| format!("/usr/lib/{machine}-linux-gnu/faketime/libfaketime.so.1"))
        .into_iter()
        .find(|path| Path::new(path).exists());
    if found.is_none() {
        cluster_tests_powercut::require_or_skip(test, "libfaketime is not installed");
    }
    found
}

/// Lets a clock be ahead by so many seconds.
fn set(hands: &Path, seconds: i64) {
    // Put in place at once: a process may read it at any moment.
    let new = hands.with_extension("new");
    std::fs::write(&new, format!("{seconds:+}\n")).expect("the hands of a clock");
    std::fs::rename(new, hands).expect("the hands of a clock");
}

async fn until_trusted(trial: &Trial, node: usize, trusted: f64) {
    wait::until("what a node thinks of its clock", PATIENCE, || async {
        let found = trial.cluster.node(node).metric(TRUSTED).await;
        (found == Some(trusted)).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
}

/// Writes an object and says when it was modified, in seconds since 1970.
async fn modified(trial: &Trial, name: &str) -> u64 {
    let s3 = trial.cluster.client(0);
    let path = format!("/times/{name}");
    for path in ["/times", &path] {
        wait::until("a write", PATIENCE, || async {
            let answer = s3.put(path, "").await;
            let written = matches!(answer.status.as_u16(), 200 | 409);
            written.then_some(()).ok_or(answer.text())
        })
        .await;
    }
    let head = s3.head(&path).await.expect(200);
    let text = head.header("last-modified").expect("a time").to_owned();
    let time = jiff::fmt::rfc2822::parse(&text).expect("a time as HTTP writes it");
    u64::try_from(time.timestamp().as_second()).expect("a time after 1970")
}

async fn assert_time_is_right(trial: &Trial) {
    let modified = modified(trial, "now").await;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.expect("a time after 1970").as_secs();
    assert!(modified.abs_diff(now) < NEAR.as_secs(), "{modified} at {now}");
}
