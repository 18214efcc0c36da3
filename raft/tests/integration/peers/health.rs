//! Nodes that are rolled back, damaged or half connected.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raft::{Divergence, NodeOptions, Role};
use raft_types::keys::Table;
use raft_types::status_code::Code;
use tempfile::TempDir;

use super::cluster::{Cluster, LIMIT, create, exists, soon};

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    soon(what, async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

fn copy(from: &Path, to: &Path) {
    let copied = std::process::Command::new("cp")
        .arg("-a")
        .args([from, to])
        .status();
    assert!(copied.unwrap().success());
}

impl Cluster {
    fn data(&self, number: usize) -> PathBuf {
        self.open_options(number).path
    }

    async fn lead(&self, number: usize) {
        let handle = self.handle(number);
        soon("a transfer", async {
            while handle
                .transfer_leadership(Some(handle.identity().node), LIMIT)
                .await
                .is_err()
            {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }

    async fn stop(&mut self, number: usize) {
        self.shut_down(number).await;
        // Waits until the files are closed.
        drop(self.opened(number).await);
    }

    async fn snapshot(&mut self, number: usize) -> TempDir {
        self.stop(number).await;
        let snapshot = cluster_tests_kit::data::scratch_folder();
        copy(&self.data(number), snapshot.path());
        self.start(&[number]).await;
        snapshot
    }

    async fn roll_back(&mut self, number: usize, snapshot: &TempDir) {
        self.stop(number).await;
        std::fs::remove_dir_all(self.data(number)).unwrap();
        copy(&snapshot.path().join("data"), self.folder(number));
    }

    async fn write(&self, number: usize, prefix: &str) {
        let session = self.session(number).await;
        for count in 0..10 {
            create(&session, &format!("{prefix}-{count}")).await;
        }
    }

    /// Returns the code of the finding.
    pub(super) async fn until_found(&self, by: usize, about: usize, text: &str) -> Code {
        let matches =
            |found: &raft::Finding| found.node == self.name(about).as_str() && found.what.contains(text);
        let mut found = None;
        until(text, || {
            found = self.handle(by).findings().into_iter().find(matches);
            found.is_some()
        })
        .await;
        found.unwrap().code
    }

    async fn until_fatal(&self, text: &str) {
        until(text, || {
            self.take_fatal().iter().any(|cause| cause.contains(text))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_follower_catches_up_under_the_same_leader() {
    let mut cluster = Cluster::found().await;
    cluster.lead(0).await;
    let snapshot = cluster.snapshot(2).await;
    cluster.write(2, "later").await;
    cluster.roll_back(2, &snapshot).await;
    cluster.start(&[2]).await;
    cluster.write(2, "again").await;
    cluster.assert_equal_states().await;
    cluster.until_found(1, 2, "checking which replicas").await;
    assert!(!cluster.handle(0).must_recheck_disks());
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_rolled_back_voter_does_not_elect_a_lagging_one() {
    let mut cluster = Cluster::found().await;
    cluster.lead(0).await;
    let snapshot = cluster.snapshot(2).await;
    cluster.write(0, "seen").await;
    assert!(exists(&cluster.handle(2), "seen-9").await);
    // A new boot has no link until it has seen the peer's progress.
    cluster.stop(1).await;
    cluster.start(&[1]).await;
    let is_linked =
        |link: &raft::PeerLink| link.from == "node-2" && link.to == "node-3" && link.round_trip.is_some();
    until("a probe", || cluster.handle(1).links().iter().any(is_linked)).await;
    cluster.isolate(1);
    cluster.write(0, "unseen").await;
    cluster.stop(0).await;
    cluster.roll_back(2, &snapshot).await;
    cluster.rejoin(1);
    let returning = tokio::spawn(cluster.starting(2));
    assert_eq!(cluster.until_found(1, 2, "does not vote").await, Code::CatchingUp);
    let abstains = [2, 3].map(|id| cluster.handle(1).abstains(raft_types::NodeId(id)));
    assert_eq!(abstains, [false, true]);
    assert!(cluster.handle(1).read().await.is_err());

    cluster.start(&[0]).await;
    cluster.put(2, returning.await.unwrap().unwrap());
    assert!(exists(&cluster.handle(2), "unseen-9").await);
    cluster.assert_equal_states().await;
}

/// Node 0 and node 2 commit without node 1, after `elections` more terms. Then node 2 forgets it.
async fn diverge(elections: usize) {
    let mut cluster = Cluster::found().await;
    cluster.lead(0).await;
    cluster.write(0, "shared").await;
    assert!(exists(&cluster.handle(2), "shared-9").await);
    cluster.stop(1).await;
    let snapshot = cluster.snapshot(2).await;
    for round in 0..elections {
        cluster.lead(2 - round % 2 * 2).await;
    }
    cluster.write(0, "lost").await;
    cluster.stop(0).await;
    cluster.roll_back(2, &snapshot).await;
    cluster.start(&[1, 2]).await;
    cluster.write(1, "new").await;
    assert_eq!(cluster.handle(1).unconfirmed_node().as_deref(), Some("node-1"));

    let returning = tokio::spawn(cluster.starting(0));
    cluster.until_fatal("its history differs").await;
    assert!(!returning.is_finished());
    returning.abort();
    drop(returning.await);
    drop(cluster.opened(0).await);
    let waiting = tokio::spawn(cluster.starting(0));
    assert_eq!(
        cluster.until_found(1, 0, "alone has acknowledged").await,
        Code::OutOfService
    );
    cluster.write(2, "newer").await;
    assert!(cluster.handle(1).unconfirmed_node().is_some());

    let divergence = Divergence::open(cluster.open_options(0)).unwrap().unwrap();
    let mut listed = String::new();
    divergence
        .visit_proposals(|_, proposal| listed += &format!("{proposal:?}"))
        .unwrap();
    assert_eq!(
        (listed.matches("lost-").count(), listed.contains("shared-")),
        (10, false)
    );
    divergence.discard().unwrap();
    cluster.put(0, soon("healing", waiting).await.unwrap().unwrap());
    assert!(exists(&cluster.handle(0), "new-9").await);
    cluster.assert_equal_states().await;
    until("the sweep's release", || {
        cluster.handle(1).unconfirmed_node().is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_diverged_node_of_an_earlier_term_stays_out() {
    diverge(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_node_of_a_reused_term_stays_out() {
    diverge(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_diverged_node_of_a_later_term_stays_out() {
    diverge(6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_damaged_node_heals_only_from_a_majority() {
    let mut cluster = Cluster::found().await;
    cluster.write(0, "kept").await;
    cluster.stop(0).await;
    cluster.stop(1).await;
    std::fs::write(cluster.data(0).join("state/CURRENT"), "garbage").unwrap();
    let waiting = tokio::spawn(cluster.starting(0));
    cluster.until_found(2, 0, "needs a healthy majority").await;
    assert!(!cluster.data(0).join("damaged").exists());

    cluster.start(&[1]).await;
    cluster.put(0, soon("healing", waiting).await.unwrap().unwrap());
    cluster.assert_equal_states().await;
    assert_eq!(
        std::fs::read(cluster.data(0).join("damaged/state/CURRENT")).unwrap(),
        b"garbage"
    );
    cluster.lead(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silently_changed_state_is_outvoted_and_healed() {
    let mut cluster = Cluster::prepare(3, NodeOptions::default());
    cluster.digest_interval = Duration::from_secs(2);
    cluster.start(&[0, 1, 2]).await;
    cluster.write(2, "kept").await;
    cluster.stop(2).await;
    let state = rocksdb::DB::open_default(cluster.data(2).join("state/00000001")).unwrap();
    state.put([Table::BucketNames.number(), b'x'], b"stray").unwrap();
    state.flush().unwrap();
    drop(state);
    // Two nodes cannot tell which of them is right.
    cluster.stop(1).await;
    cluster.start(&[2]).await;
    let code = cluster.until_found(0, 0, "metadata differs from that of").await;
    assert_eq!(code, Code::MetadataDiffers);

    cluster.start(&[1]).await;
    cluster.until_fatal("differs from the majority's").await;
    cluster.stop(2).await;
    cluster.start(&[2]).await;
    cluster.assert_equal_states().await;
    until("the finding clears", || {
        cluster
            .handle(0)
            .findings()
            .iter()
            .all(|found| found.code != code)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_single_node_finds_a_damaged_block_that_no_request_reads() {
    let mut cluster = Cluster::prepare(1, NodeOptions::default());
    cluster.digest_interval = Duration::from_secs(2);
    cluster.start_alone(0, None).await;
    cluster.stop(0).await;
    let folder = cluster.data(0).join("state/00000001");
    let state = rocksdb::DB::open_default(&folder).unwrap();
    // These keys sort after all tables.
    for key in 0xf000_0000_u32..0xf000_4000 {
        state.put(key.to_be_bytes(), key.to_string()).unwrap();
    }
    // Leaves no work for a background compaction, which would also find the damage.
    state.compact_range(None::<&[u8]>, None::<&[u8]>);
    let files = state.live_files().unwrap();
    drop(state);
    let table = files.iter().max_by_key(|file| file.size).unwrap();
    let path = folder.join(table.name.trim_start_matches('/'));
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[table.size / 2] ^= 1;
    std::fs::write(&path, bytes).unwrap();

    cluster.start_alone(0, None).await;
    assert_eq!(
        cluster.until_found(0, 0, "run `holdfast restore`").await,
        Code::MetadataDamaged
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_accepts_no_connections_steps_down() {
    let cluster = Cluster::found().await;
    cluster.lead(0).await;
    for follower in [1, 2] {
        cluster.net.mute(cluster.name(follower), cluster.name(0));
    }
    cluster.write(1, "served").await;
    for asked in 0..3 {
        assert_eq!(cluster.until_found(asked, 1, "one way").await, Code::LinkDown);
        cluster.until_found(asked, 1, cluster.address(0)).await;
    }
    let ids = [0, 1, 2].map(|number| cluster.handle(number).identity().node);
    let asked = cluster.handle(1);
    until("only the first is cut off", || {
        ids.map(|id| asked.is_cut_off(id)) == [true, false, false]
    })
    .await;
    cluster.until_found(1, 1, "host unreachable").await;
    for follower in [1, 2] {
        cluster.net.mend(cluster.name(follower), cluster.name(0));
    }
    until("the links are up", || {
        !asked.is_cut_off(ids[0]) && asked.probe_error(ids[0]).is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_that_reaches_both_sides_becomes_the_leader() {
    let cluster = Cluster::found().await;
    cluster.lead(0).await;
    cluster.net.cut(cluster.name(0), cluster.name(1));
    cluster.write(1, "served").await;
    assert!(exists(&cluster.handle(0), "served-9").await);
    assert_eq!(cluster.handle(2).leadership().borrow().role, Role::Leader);
    cluster.until_found(2, 0, "cannot connect to node-2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_was_missing_is_used_when_it_returns() {
    let mut cluster = Cluster::found().await;
    cluster.write(0, "kept").await;
    cluster.stop(0).await;
    cluster.stop(1).await;
    let log = cluster.data(0).join("raftlog");
    let unmounted = cluster.folder(0).join("unmounted");
    std::fs::rename(&log, &unmounted).unwrap();
    let waiting = tokio::spawn(cluster.starting(0));
    cluster.until_found(2, 0, "needs a healthy majority").await;
    waiting.abort();
    drop(waiting.await);
    std::fs::rename(&unmounted, &log).unwrap();
    cluster.start(&[0]).await;
    assert!(exists(&cluster.handle(0), "kept-9").await);
}
