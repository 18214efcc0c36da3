//! Measures leader failover, and the catch-up of a node after a long outage.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{ClusterSuite, head, load, new_objects, send_all};
use crate::load::{Outcome, Until};
use crate::report::{Figure, Goal};
use crate::suite::{BUCKET, KIB_4, SuiteError, checked, million_key, noise};
use crate::wire::WireError;

/// Kills of a leader; the slowest of them counts.
const KILLS: usize = 30;
/// Writes per second that go on while a node catches up.
const WRITES: f64 = 500.0;
/// Clients that send these.
const WRITERS: usize = 8;
/// Seconds of requests that are prepared for them; then they begin anew, and overwrite.
const PREPARED: u64 = 3;
/// Log entries that a node misses.
const MISSED: f64 = 200_000.0;
/// Clients that make them: few, since the commands of many share an entry.
const FEW: usize = 4;
/// Entries that are kept where a node shall have missed more than that.
const SHORT_TAIL: &str =
    "metadata:\n  log_entries: 100000\n  snapshot_entries: 50000\n  snapshot_interval: 10s\n";
/// The part of the pace that writes must have kept, so that what was measured is what is said.
const KEPT: f64 = 0.9;
/// The metric of what a node has applied.
const APPLIED: &str = "holdfast_raft_applied_index";
/// How long a write may take to succeed after a leader died before the benchmark fails.
const WRITE_LIMIT: Duration = Duration::from_secs(60);

/// How much a node misses.
#[derive(Clone, Copy, PartialEq)]
enum Missed {
    /// What the log still holds.
    PartOfTheLog,
    /// More than that: it needs a snapshot.
    MoreThanTheLog,
}

impl Missed {
    fn name(self) -> &'static str {
        match self {
            Self::PartOfTheLog => "within the log's tail",
            Self::MoreThanTheLog => "beyond the log's tail",
        }
    }
}

/// Writes that go on in the background until they are ended.
struct Writes {
    over: Arc<AtomicBool>,
    thread: JoinHandle<Result<Outcome, WireError>>,
}

impl Writes {
    /// Begins to send these requests, with so many clients.
    fn begin(addresses: Vec<SocketAddr>, heads: Vec<Vec<u8>>, clients: usize, pace: Option<f64>) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let mut load = load(
            addresses,
            clients,
            Until::Told(Arc::clone(&over)),
            heads,
            noise(KIB_4),
        );
        load.pace = pace;
        let thread = std::thread::spawn(move || load.run());
        Self { over, thread }
    }

    fn end(self) -> Result<Outcome, SuiteError> {
        self.over.store(true, Ordering::Relaxed);
        match self.thread.join() {
            Ok(outcome) => Ok(outcome?),
            Err(_) => Err(SuiteError::Generator),
        }
    }
}

impl ClusterSuite<'_> {
    /// Kills leaders while clients of the others write.
    pub(super) fn failover(&mut self) -> Result<(), SuiteError> {
        let (mut took, mut meanwhile) = (Vec::new(), Vec::new());
        let heads = new_objects(&self.signer, "meanwhile-failover", PREPARED);
        for kill in 0..KILLS {
            let leadership = self.nodes.leadership()?;
            let others = (0..3).filter(|number| *number != leadership.leader);
            let others = others.map(|number| self.nodes.address(number)).collect();
            let writes = Writes::begin(others, heads.clone(), WRITERS, Some(WRITES));
            let killed = Instant::now();
            self.nodes.kill(leadership.leader);
            loop {
                let path = format!("/{BUCKET}/failover/{kill}");
                let write = vec![head(&self.signer, "PUT", &path, KIB_4)];
                let address = vec![self.nodes.address(leadership.follower())];
                let outcome = load(address, 1, Until::AllSent, write, noise(KIB_4)).run()?;
                if outcome.ok == 1 {
                    break;
                }
                if killed.elapsed() > WRITE_LIMIT {
                    return Err(SuiteError::NoLeader);
                }
            }
            took.push(killed.elapsed().as_secs_f64());
            self.nodes.launch(leadership.leader)?;
            self.nodes.ready(leadership.leader)?;
            meanwhile.push(writes.end()?);
        }
        self.report.add(Figure {
            name: format!("3 nodes: a new leader writes, slowest of {KILLS} kills"),
            value: took.iter().copied().fold(0.0, f64::max),
            unit: "s",
            goal: Goal::Under(3.0),
            detail: json!({ "seconds": took, "writes": meanwhile }),
        });
        Ok(())
    }

    pub(super) fn catch_up(&mut self) -> Result<(), SuiteError> {
        self.fill()?;
        self.away(Missed::PartOfTheLog)?;
        self.nodes.restart_all(SHORT_TAIL)?;
        self.away(Missed::MoreThanTheLog)
    }

    /// Writes as many objects as the large bucket has.
    fn fill(&self) -> Result<(), SuiteError> {
        const BATCH: usize = 50_000;
        let leader = self.nodes.address(self.nodes.leadership()?.leader);
        let mut written = 0;
        while written < self.plan.objects {
            let until = (written + BATCH).min(self.plan.objects);
            let heads = (written..until).map(|n| head(&self.signer, "PUT", &million_key(n), 0));
            send_all("fill the large bucket", leader, heads.collect(), Vec::new())?;
            written = until;
        }
        Ok(())
    }

    /// Kills a follower, lets it miss much, and measures how long it takes to serve again while writes go on.
    fn away(&mut self, missed: Missed) -> Result<(), SuiteError> {
        let name = missed.name();
        let leadership = self.nodes.leadership()?;
        let (leader, follower) = (leadership.leader, leadership.follower());
        let address = vec![self.nodes.address(leader)];
        let before = self.nodes.metric(leader, APPLIED)?;
        self.nodes.kill(follower);
        let heads = new_objects(&self.signer, &format!("missed-{before}"), 10);
        let busy = Writes::begin(address.clone(), heads, FEW, None);
        while !self.has_missed(leader, before, missed)? {
            if busy.thread.is_finished() {
                busy.end()?;
                return Err(SuiteError::Generator);
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        let entries = self.nodes.metric(leader, APPLIED)? - before;
        checked("write what a node misses", busy.end()?)?;
        let heads = new_objects(&self.signer, &format!("meanwhile-{before}"), PREPARED);
        let writes = Writes::begin(address, heads, WRITERS, Some(WRITES));
        self.nodes.launch(follower)?;
        let back = self.nodes.ready(follower)?;
        let installed = self
            .nodes
            .metric(follower, "holdfast_raft_snapshots_installed_total")?;
        let writes = checked("write while a node catches up", writes.end()?)?;
        self.report.add(Figure {
            name: format!("3 nodes: back after 200,000 entries, {name}"),
            value: back.as_secs_f64(),
            unit: "s",
            goal: Goal::Under(60.0),
            detail: json!({ "missed": entries, "snapshots": installed, "writes": writes }),
        });
        self.report.add(Figure {
            name: format!("3 nodes: writes meanwhile, {name}"),
            value: writes.per_second,
            unit: "per second",
            goal: Goal::AtLeast(KEPT * WRITES),
            detail: json!(writes),
        });
        if (installed > 0.0) == (missed == Missed::MoreThanTheLog) {
            Ok(())
        } else {
            Err(SuiteError::Snapshots(installed))
        }
    }

    /// Whether a node that had applied so much when it was killed lacks enough by now.
    fn has_missed(&self, leader: usize, before: f64, missed: Missed) -> Result<bool, SuiteError> {
        let applied = self.nodes.metric(leader, APPLIED)?;
        let begins = applied - self.nodes.metric(leader, "holdfast_raft_log_entries")?;
        let is_gone = begins > before + 1.0;
        Ok(applied - before >= MISSED && (missed == Missed::PartOfTheLog || is_gone))
    }
}
