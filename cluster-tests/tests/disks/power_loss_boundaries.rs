//! Power loss before and after every sync boundary of a short workload. Acknowledged writes survive byte for byte,
//! and unacknowledged writes are atomic. Once the background jobs settle, the backend matches the metadata exactly.
//!
//! `make test-disks` cuts at an evenly spread random sample of the boundaries, and `make campaign` at all of them.

use std::sync::Arc;

use cluster_tests::cut::{self, Point, Tally, points};
use cluster_tests::workload::{Pace, Run, Step, Stopped};
use cluster_tests::{Disk, Node, NodeConfig, Rng, say};
use cluster_tests_powercut::{Boundary, CutPolicy, Side, SyncKind};

/// Machines that are cut side by side: most of the time of each goes into waiting.
const MACHINES: usize = 3;
/// Runs that may end before the point at which they are to be cut, one after the other.
const TRIES_OF_A_POINT: usize = 5;
/// The shortest part that another one may follow.
const SHORTEST_PART: usize = 5 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn a_short_workload_survives_a_power_cut_at_every_sync_boundary() {
    let campaign = Campaign {
        test: "a_short_workload_survives_a_power_cut_at_every_sync_boundary",
        extra: "",
        steps: every_kind_of_change,
        pace: Pace::OnceDeleted,
        cuts_at: |_| true,
        ordinary: 48,
    };
    campaign
        .run(&[
            "fdatasync data/raftlog/*.log",
            "fdatasync backend/.holdfast/*/*/*/*.tmp",
        ])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_and_a_purged_log_survive_a_power_cut_at_every_sync_boundary() {
    let campaign = Campaign {
        test: "snapshots_and_a_purged_log_survive_a_power_cut_at_every_sync_boundary",
        // A snapshot after every second step or so, and no entry is kept that a snapshot holds.
        extra: "metadata: {snapshot_entries: 4, snapshot_interval: 1ms, log_entries: 1, check_interval: 10ms}\n",
        steps: some_changes,
        // Snapshots are built and logs purged beside the requests.
        pace: Pace::OnceQuiet,
        cuts_at: |boundary| boundary.path.starts_with("data/"),
        ordinary: 24,
    };
    campaign
        .run(&[
            "directory data/snapshots",
            "fsync data/snapshots/*/SNAPSHOT.tmp",
            "fdatasync data/state/*/*.sst",
        ])
        .await;
}

/// Enough changes for several snapshots, the shortest possible.
fn some_changes(rng: &mut Rng) -> Vec<Step> {
    vec![
        Step::CreateBucket,
        Step::put("a", rng.bytes(100)),
        Step::put("b", rng.bytes(200)),
        Step::put("a", rng.bytes(300)),
        Step::delete("b"),
        Step::put("c", rng.bytes(400)),
    ]
}

/// A change of every kind: a bucket, its first object (which makes its key), an overwrite, a body of
/// several writes, an upload of several parts with one written twice, deletions, an upload given up.
fn every_kind_of_change(rng: &mut Rng) -> Vec<Step> {
    vec![
        Step::CreateBucket,
        Step::put("small", rng.bytes(3_000)),
        Step::put("small", rng.bytes(5_000)),
        Step::put("streamed", rng.bytes(700_000)),
        Step::begin("parts"),
        Step::part("parts", 1, rng.bytes(SHORTEST_PART)),
        Step::part("parts", 2, rng.bytes(20_000)),
        Step::part("parts", 2, rng.bytes(10_000)),
        Step::complete("parts"),
        Step::delete("streamed"),
        Step::begin("aborted"),
        Step::part("aborted", 7, rng.bytes(1_000)),
        Step::abort("aborted"),
        Step::delete("parts"),
    ]
}

/// A workload that is cut.
#[derive(Clone, Copy)]
struct Campaign {
    test: &'static str,
    /// Lines of the node's configuration.
    extra: &'static str,
    steps: fn(&mut Rng) -> Vec<Step>,
    pace: Pace,
    /// Which boundaries are cut at.
    cuts_at: fn(&Boundary) -> bool,
    /// How many points the ordinary run cuts at.
    ordinary: usize,
}

impl Campaign {
    /// Counts the boundaries of a whole run, then cuts one run at each point, and one at each of the
    /// kinds that are named. Does nothing where no disk can be mounted.
    async fn run(self, kinds: &[&str]) {
        let mut rng = Rng::of_test(self.test);
        let Some(machine) = Machine::new(self, &mut rng).await else {
            return;
        };
        let mut machines = vec![machine];
        let passed = machines[0].count().await;
        let boundaries = (1..).zip(&passed).filter(|(_, passed)| (self.cuts_at)(passed));
        let points = points(boundaries.map(|(n, _)| n), self.ordinary, &mut rng);
        while machines.len() < MACHINES {
            machines.extend(Machine::new(self, &mut rng).await);
        }
        let (count, points) = (points.len(), Arc::new(points));
        let mut tasks = tokio::task::JoinSet::new();
        for (first, mut machine) in machines.into_iter().enumerate() {
            let points = Arc::clone(&points);
            tasks.spawn(async move {
                let mut tally = Tally::default();
                for point in points.iter().skip(first).step_by(MACHINES) {
                    machine.cut_near(*point, &mut tally).await;
                }
                (tally, machine)
            });
        }
        let mut tally = Tally::default();
        let mut machines = Vec::new();
        for (part, machine) in tasks.join_all().await {
            tally.add(part);
            machines.push(machine);
        }
        for kind in kinds {
            machines[0].cut_at_kind(kind, &mut tally).await;
        }
        say(&format!(
            "{}: {} sync boundaries in a whole run, {count} points to cut at; {tally}",
            self.test,
            passed.len(),
        ));
        tally.assert_fired(kinds);
    }
}

/// A node on a disk, which goes through the workload again and again, each time in a new bucket.
struct Machine {
    campaign: Campaign,
    // Before the disk, so that the process is gone when that is unmounted.
    node: Node,
    disk: Disk,
    rng: Rng,
    runs: u32,
}

impl Machine {
    /// A machine whose first run is behind it: every further one begins as after a power cut.
    async fn new(campaign: Campaign, rng: &mut Rng) -> Option<Self> {
        let disk = Disk::mount(campaign.test)?;
        let config = NodeConfig {
            extra: campaign.extra.to_owned(),
            ..disk.config()
        };
        let mut machine = Self {
            campaign,
            node: Node::start(&config).await,
            disk,
            rng: Rng::new(rng.draw()),
            runs: 0,
        };
        machine.count().await;
        Some(machine)
    }

    fn next_run(&mut self) -> (Run, Vec<Step>) {
        self.runs += 1;
        let run = Run::new(&format!("run-{}", self.runs), self.campaign.pace);
        (run, (self.campaign.steps)(&mut self.rng))
    }

    /// The boundaries of a whole run. The power is cut at its end.
    async fn count(&mut self) -> Vec<Boundary> {
        let (mut run, steps) = self.next_run();
        let base = self.disk.quiet().await;
        let stopped = run.take(&steps, &self.node, &self.disk).await;
        assert!(matches!(stopped, Stopped::AtTheEnd), "{stopped:?}");
        let end = self.disk.quiet().await;
        let policy = CutPolicy::nothing(self.rng.draw());
        self.restart(&mut run, None, policy).await;
        let mut boundaries = self.disk.boundaries().expect("the boundaries");
        boundaries.retain(|passed| (base + 1..=end).contains(&passed.number));
        boundaries
    }

    /// Cuts the power at a point; where a run ends before it, somewhere in a run that is as short: what runs beside
    /// the requests passes more boundaries in some runs than in others.
    async fn cut_near(&mut self, mut point: Point, tally: &mut Tally) {
        for _ in 0..TRIES_OF_A_POINT {
            let mut made = Tally::default();
            let passed = self.cut(point, &mut made).await;
            if made.cuts() > 0 {
                return tally.add(made);
            }
            point.boundary = 1 + self.rng.below(passed);
        }
        tally.miss(point);
    }

    /// Cuts the power at a point of one run if it comes to that, and looks at what there is. With how many
    /// boundaries the run has passed.
    async fn cut(&mut self, point: Point, tally: &mut Tally) -> u64 {
        let base = self.disk.quiet().await;
        self.disk
            .freeze_at(base + point.boundary, point.side)
            .expect("a point of the cut");
        self.run_until_cut(point.side, point.policy, tally).await - base
    }

    /// One run on a disk that knows where its power goes off. With the number of the last boundary of the run.
    async fn run_until_cut(&mut self, side: Side, policy: CutPolicy, tally: &mut Tally) -> u64 {
        let (mut run, steps) = self.next_run();
        let open = match run.take(&steps, &self.node, &self.disk).await {
            Stopped::Open(step) => Some(step),
            Stopped::BetweenSteps => None,
            Stopped::AtTheEnd => {
                // The jobs may still have something to write down.
                self.disk.quiet().await;
                None
            }
        };
        if self.disk.is_on() {
            assert!(open.is_none(), "{open:?} failed although the power was on");
            self.disk.clear_freeze().expect("no cut");
        } else {
            let outage = self.disk.wait_off(std::time::Duration::ZERO).expect("an outage");
            let boundary = outage.boundary.expect("the boundary of the cut");
            tally.note(&boundary, side);
            // Shown if this round fails.
            eprintln!(
                "run {} was cut {side:?} {boundary:?} by {policy:?}, {open:?} open",
                self.runs
            );
        }
        let passed = self.disk.passed();
        self.restart(&mut run, open, policy).await;
        passed
    }

    /// Cuts at the first boundary of a kind. Its number would not do: what runs beside the requests comes earlier or
    /// later in each run.
    async fn cut_at_kind(&mut self, kind: &str, tally: &mut Tally) {
        let (sync, path) = kind.split_once(' ').expect("a sync and a path");
        let sync: SyncKind = serde_json::from_value(sync.into()).expect("a kind of sync");
        for _ in 0..TRIES_OF_A_POINT {
            let side = [Side::Before, Side::After][self.rng.below(2) as usize];
            let policy = cut::policy(&mut self.rng);
            self.disk.quiet().await;
            self.disk.freeze_at_next(sync, path, side).expect("a kind of cut");
            let mut made = Tally::default();
            self.run_until_cut(side, policy, &mut made).await;
            if made.cuts() > 0 {
                return tally.add(made);
            }
        }
        panic!("no run has come to {kind}");
    }

    /// Loses the power, starts again, asserts, and removes what is there.
    async fn restart(&mut self, run: &mut Run, open: Option<Step>, policy: CutPolicy) {
        let report = self.disk.lose_power(&mut self.node, policy);
        eprintln!("{report}");
        self.node.run();
        self.node.ready().await;
        run.resolve(&self.node, open.as_ref()).await;
        run.assert_clean(&self.node).await;
        run.clean_up(&self.node).await;
    }
}
