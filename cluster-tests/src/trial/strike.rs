//! Fault injections shared by several tests and the campaigns. Each returns once the cluster has recovered.

use std::time::Duration;

use cluster_tests_powercut::CutPolicy;

use crate::cluster::Leader;
use crate::disk::Disk;
use crate::history::Condition;
use crate::trial::Trial;
use crate::trial::run::PATIENCE;
use crate::wait;

/// A leader killed.
pub const LEADER_KILLED: &str = "leader killed";
/// A follower killed.
pub const FOLLOWER_KILLED: &str = "follower killed";
/// All nodes killed at once.
pub const ALL_KILLED: &str = "all killed";
/// The power of all nodes and their backend cut at once.
pub const POWER_CUT: &str = "power cut of all";
/// A leader that reaches nobody, while its clients go on.
pub const LEADER_CUT_OFF: &str = "leader cut off";
/// A leader stopped for longer than an election takes.
pub const LEADER_PAUSED: &str = "leader paused";
/// A node killed and started at once.
pub const RESTARTED: &str = "fast restart";

/// Reads of each key that are sent to a node while it stands still.
const READS_IN_A_PAUSE: usize = 2;

impl Trial {
    /// Kills the leader, waits until every other node serves writes again, and starts it anew.
    pub async fn kill_leader(&mut self) {
        let killed = self.fell_leader().await;
        self.until_succeeded(killed).await;
        self.revive(killed.node).await;
    }

    /// Kills the leader and starts it at once, so that it is back while the others elect.
    pub async fn restart_leader(&mut self) {
        let killed = self.fell_leader().await;
        self.cluster.node_mut(killed.node).run();
        self.until_succeeded(killed).await;
        self.cluster.node_mut(killed.node).ready().await;
        self.up(killed.node);
    }

    async fn fell_leader(&mut self) -> Leader {
        let all: Vec<usize> = (0..self.cluster.size()).collect();
        let leader = self.cluster.leader_among(&all).await;
        self.down(leader.node, LEADER_KILLED);
        self.cluster.node_mut(leader.node).kill();
        leader
    }

    /// Waits until every node but the killed leader serves writes again.
    async fn until_succeeded(&mut self, killed: Leader) {
        let others = self.others(killed.node);
        let after = self.until_writable(&others).await;
        let all: Vec<usize> = (0..self.cluster.size()).collect();
        let now = self.cluster.leader_among(&all).await;
        // It may have lost its leadership just before.
        if now.term > killed.term {
            self.faults.fired(LEADER_KILLED);
            self.faults.recovered(LEADER_KILLED, after);
        }
    }

    /// Kills a node that does not lead. The clients of the others must not notice.
    ///
    /// # Panics
    /// They do.
    pub async fn kill_follower(&mut self) {
        let leader = self.cluster.leader().await;
        let others = self.others(leader);
        let follower = others[self.rng.below(others.len() as u64) as usize];
        self.down(follower, FOLLOWER_KILLED);
        self.cluster.node_mut(follower).kill();
        self.until_busy().await;
        self.faults.fired(FOLLOWER_KILLED);
        self.revive(follower).await;
    }

    /// Kills all nodes at once and starts them again.
    pub async fn kill_all(&mut self) {
        for node in 0..self.cluster.size() {
            self.down(node, ALL_KILLED);
        }
        for node in 0..self.cluster.size() {
            self.cluster.node_mut(node).kill();
        }
        self.faults.fired(ALL_KILLED);
        self.run_all().await;
    }

    /// Takes the power away from all nodes, whose folders lie on this disk, and brings it back.
    pub async fn lose_power(&mut self, disk: &Disk, policy: CutPolicy) {
        for node in 0..self.cluster.size() {
            self.down(node, POWER_CUT);
        }
        // The disk first: no process gets to write down what it has in hand.
        let report = disk.cut(policy).expect("a cut");
        for node in 0..self.cluster.size() {
            self.cluster.node_mut(node).kill();
        }
        disk.power_on(PATIENCE).expect("power");
        if report.unsynced_files > 0 {
            self.faults.fired(POWER_CUT);
        }
        self.run_all().await;
    }

    /// Starts all nodes, of which none runs, and lets their clients go on.
    pub async fn run_all(&mut self) {
        self.cluster.run_all().await;
        for node in 0..self.cluster.size() {
            self.up(node);
        }
    }

    /// Cuts the leader off from its peers while its clients go on: nothing they are told may contradict
    /// what the others are told.
    pub async fn cut_off_leader(&mut self) {
        let leader = self.cluster.leader().await;
        let held = self.cluster.mesh().sent_by(leader).held;
        self.mark(&format!("n{}: {LEADER_CUT_OFF}", leader + 1));
        self.cluster.mesh().isolate(leader);
        let others = self.others(leader);
        let after = self.until_writable(&others).await;
        self.until_busy().await;
        if self.cluster.mesh().sent_by(leader).held > held {
            self.faults.fired(LEADER_CUT_OFF);
            self.faults.recovered(LEADER_CUT_OFF, after);
        }
        self.cluster.mesh().heal();
        self.mark("the links are whole");
    }

    /// Stops the leader until another one has acknowledged writes, and asks it for every key meanwhile: it
    /// finds the questions when it goes on, and does not know that it has slept.
    pub async fn pause_leader(&mut self) {
        let all: Vec<usize> = (0..self.cluster.size()).collect();
        let before = self.cluster.leader_among(&all).await;
        let leader = before.node;
        self.mark(&format!("n{}: {LEADER_PAUSED}", leader + 1));
        self.cluster.node(leader).pause();
        let others = self.others(leader);
        let after = self.until_writable(&others).await;
        let page = self.crowd.page();
        let mut reads = tokio::task::JoinSet::new();
        for (number, key) in page.keys().iter().enumerate() {
            for n in 0..READS_IN_A_PAUSE {
                let name = format!("late{number}.{n}@n{}", leader + 1);
                let client = page.client(&name, self.cluster.client(leader));
                let key = key.clone();
                reads.spawn(async move { client.get(&key, Condition::Always).await });
            }
        }
        // So that they are there when it goes on.
        let sent = page.keys().len() * READS_IN_A_PAUSE;
        wait::until("reads sent to a node that stands still", PATIENCE, || async {
            let in_flight = page.recorder().in_flight();
            (in_flight >= sent).then_some(()).ok_or(format!("{in_flight}"))
        })
        .await;
        let now = self.cluster.leader_among(&others).await;
        self.cluster.node(leader).resume();
        self.mark(&format!("n{} goes on", leader + 1));
        wait::within("answers of a node that stood still", PATIENCE, reads.join_all()).await;
        if now.term > before.term {
            self.faults.fired(LEADER_PAUSED);
            self.faults.recovered(LEADER_PAUSED, after);
        }
    }

    /// Kills a node and starts it at once: it is back within the time in which a leader counts on its vote.
    pub async fn restart_fast(&mut self) {
        let node = self.rng.below(self.cluster.size() as u64) as usize;
        self.down(node, RESTARTED);
        self.cluster.node_mut(node).kill();
        self.faults.fired(RESTARTED);
        self.revive(node).await;
    }

    /// Starts a node, waits until it is ready, and lets its clients go on.
    pub async fn revive(&mut self, node: usize) {
        self.cluster.node_mut(node).run();
        self.cluster.node_mut(node).ready().await;
        self.up(node);
    }

    /// Lets all links delay what they pass until they are healed.
    pub fn delay_links(&self, each_way: Duration) {
        let mesh = self.cluster.mesh();
        for from in mesh.nodes() {
            for to in mesh.nodes().filter(|to| *to != from) {
                mesh.link(from, to).delay(each_way);
            }
        }
    }
}
