//! A full or failing metadata disk: the process reports the cause and exits, and never continues after a failed
//! sync. Once the disk recovers, the node has every write it acknowledged.

use std::time::Duration;

use cluster_tests::workload::Writer;
use cluster_tests::{Disk, Node, NodeConfig, Rng, say};
use cluster_tests_powercut::{Control, CutPolicy, Effect, Fault, FaultError, OpClass};

/// Failures of each kind in the ordinary run. Campaigns ask for more by `HOLDFAST_DISK_FAULTS`.
const ROUNDS: u64 = 4;
const CLIENTS: usize = 3;
/// Syncs of the log that go well before one fails.
const SYNCS: u64 = 20;
/// Room that is left on a disk that fills up, at most.
const ROOM: u64 = 256 << 10;
/// What something else takes of it each time, until nothing is left.
const BITE: u64 = 8 << 10;
/// Time between two bites.
const PAUSE: Duration = Duration::from_millis(20);
/// Less than a first start writes. What it uses is no measure: nearly all of that is reserved for logs, which do without.
const FIRST_START: u64 = 16 << 10;
/// Enough log entries for several snapshots.
const COMMANDS: usize = 200;
/// What the system says of a full disk.
const NO_SPACE: &str = "No space left on device";
/// The exit code of a node that served and could not go on.
const COULD_NOT_GO_ON: i32 = 3;
/// The exit code of a node that could not start.
const NOT_STARTED: i32 = 1;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_of_the_log_ends_the_process_and_loses_nothing() {
    let test = "a_failed_sync_of_the_log_ends_the_process_and_loses_nothing";
    let Some(mut rig) = Rig::start(test, "").await else {
        return;
    };
    for round in 0..rounds() {
        // Only once: whoever syncs again is told that all is well, although the bytes are gone.
        let fault = Fault::new(
            OpClass::SyncFile,
            "data/raftlog/*.log",
            Effect::Fail(FaultError::Io),
        )
        .after(rig.rng.below(SYNCS))
        .times(1);
        let fault = rig.disk.inject(fault).expect("a fault");
        // Said by the thread that syncs, or by a write that RocksDB refuses with the sync's error.
        rig.until_ended("While fdatasync: ").await;
        assert!(rig.node.last_words().ends_with(".log: Input/output error"));
        assert_eq!(rig.disk.fault_count(fault).expect("its count").fired, 1);
        rig.disk.clear_faults().expect("a disk that is well");
        // The kernel has dropped what it could not write; with the machine off nobody remembers it.
        let report = rig
            .disk
            .lose_power(&mut rig.node, CutPolicy::nothing(rig.rng.draw()));
        eprintln!("round {round}: {report}");
        rig.recovers().await;
    }
    say(&format!("{test}: {} failed syncs", rounds()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_without_room_for_the_log_ends_the_process_and_loses_nothing() {
    let test = "a_disk_without_room_for_the_log_ends_the_process_and_loses_nothing";
    let Some(mut rig) = Rig::start(test, "").await else {
        return;
    };
    for round in 0..rounds() {
        let log = ["data/raftlog/*.log", "data/state/*/*.log"][round as usize % 2];
        let fault =
            Fault::new(OpClass::Write, log, Effect::Fail(FaultError::NoSpace)).after(rig.rng.below(SYNCS));
        let fault = rig.disk.inject(fault).expect("a fault");
        rig.until_ended(NO_SPACE).await;
        assert!(rig.disk.fault_count(fault).expect("its count").fired > 0);
        rig.disk.clear_faults().expect("a disk with room");
        rig.recovers().await;
    }
    say(&format!("{test}: {} disks without room", rounds()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_ends_the_process_and_the_node_goes_on_once_there_is_room() {
    let test = "a_full_disk_ends_the_process_and_the_node_goes_on_once_there_is_room";
    // Snapshots need new room soon; the logs have theirs reserved for long.
    let snapshots = "metadata: {snapshot_entries: 40, snapshot_interval: 1ms, check_interval: 20ms}\n";
    let Some(mut rig) = Rig::start(test, snapshots).await else {
        return;
    };
    for _ in 0..rounds() {
        let space = rig.disk.stats().expect("the counters").space;
        let filling = tokio::spawn(fill(rig.disk.clone(), rig.rng.below(ROOM)));
        rig.until_ended(NO_SPACE).await;
        filling.abort();
        // Once it has ended the budget is this test's again.
        let _ = filling.await;
        assert!(rig.disk.stats().expect("the counters").space.refused > space.refused);
        // A supervisor starts it again and again: it says why it ends, and makes nothing worse.
        for _ in 0..2 {
            rig.disk.set_space_budget(Some(0)).expect("a full disk");
            rig.node.run();
            let status = rig.node.ready_or_ended().await.expect("an end");
            assert_eq!(status.code(), Some(NOT_STARTED), "{}", rig.node.log());
            let last = rig.node.last_words();
            assert!(
                last.starts_with("holdfast: cannot start: ") && last.contains(NO_SPACE),
                "{last}"
            );
        }
        rig.disk.set_space_budget(None).expect("a larger disk");
        rig.recovers().await;
    }
    say(&format!("{test}: {} full disks", rounds()));
}

#[tokio::test(flavor = "multi_thread")]
async fn first_start_reports_disk_error_and_can_be_retried() {
    let test = "first_start_reports_disk_error_and_can_be_retried";
    let mut rng = Rng::of_test(test);
    let Some(disk) = Disk::mount(test) else { return };
    let mut node = new_node(&disk);
    node.run();
    node.ready().await;
    let needed = disk.stats().expect("the counters");
    node.assert_no_orphans().await;
    // For want of room, and for a failed sync.
    let mut refused = [0; 2];
    for round in 0..2 * rounds() {
        let disk = Disk::mount(test).expect("a second mount");
        let mut node = new_node(&disk);
        let (cause, words) = if round % 2 == 0 {
            let budget = rng.below(FIRST_START);
            disk.set_space_budget(Some(budget)).expect("a small disk");
            (format!("{budget} bytes"), NO_SPACE)
        } else {
            let syncs = rng.below(needed.ops.file_syncs);
            let fault = Fault::new(OpClass::SyncFile, "data/**", Effect::Fail(FaultError::Io));
            disk.inject(fault.after(syncs)).expect("a fault");
            (format!("{syncs} syncs"), "Input/output error")
        };
        node.run();
        if let Some(status) = node.ready_or_ended().await {
            let last = node.last_words();
            assert_eq!(status.code(), Some(NOT_STARTED), "{cause}: {last}");
            assert!(
                last.starts_with("holdfast: cannot start: ") && last.contains(words),
                "{cause}: {last}"
            );
            refused[round as usize % 2] += 1;
        }
        node.kill();
        disk.clear_faults().expect("a disk that is well");
        disk.set_space_budget(None).expect("a larger disk");
        // What a failed sync left is not to be relied on.
        disk.lose_power(&mut node, CutPolicy::nothing(rng.draw()));
        node.run();
        node.ready().await;
        node.client().put("/first", "").await.expect(200);
        node.client().put("/first/object", "whole").await.expect(200);
        assert_eq!(
            node.client().get("/first/object").await.expect(200).text(),
            "whole"
        );
        node.assert_no_orphans().await;
    }
    say(&format!("{test}: {refused:?} of {} each refused", rounds()));
    assert_eq!(refused[0], rounds(), "a first start had room");
    assert!(refused[1] > 0, "no sync of a first start has failed");
}

/// Leaves `room` bytes free and takes them bit by bit. What is in use is looked at each time: a node that has
/// just started holds the reserved room of two logs for each database, and would write for hours into what it
/// gives back.
async fn fill(disk: Control, mut room: u64) {
    loop {
        let used = disk.stats().expect("the counters").space.used;
        disk.set_space_budget(Some(used + room)).expect("a smaller disk");
        room = room.saturating_sub(BITE);
        tokio::time::sleep(PAUSE).await;
    }
}

/// A node whose data directory does not exist.
fn new_node(disk: &Disk) -> Node {
    Node::prepare(&NodeConfig {
        data_dir: Some(disk.path().join("data")),
        ..NodeConfig::default()
    })
}

fn rounds() -> u64 {
    std::env::var("HOLDFAST_DISK_FAULTS").map_or(ROUNDS, |number| {
        number.parse().expect("HOLDFAST_DISK_FAULTS is a number")
    })
}

/// A node whose metadata, and nothing else, lies on a disk that fails, and the clients that write.
struct Rig {
    node: Node,
    disk: Disk,
    rng: Rng,
    writers: Vec<Writer>,
}

impl Rig {
    async fn start(test: &str, extra: &str) -> Option<Self> {
        let mut rng = Rng::of_test(test);
        let disk = Disk::mount(test)?;
        let config = NodeConfig {
            data_dir: Some(disk.folder("data")),
            extra: extra.to_owned(),
            ..NodeConfig::default()
        };
        let node = Node::start(&config).await;
        node.client().put("/faults", "").await.expect(200);
        let writers = (0..CLIENTS)
            .map(|n| Writer::new("faults", &format!("client-{n}"), Rng::new(rng.draw())))
            .collect();
        Some(Self {
            node,
            disk,
            rng,
            writers,
        })
    }

    /// Writes until the process ends, which says so.
    async fn until_ended(&mut self, why: &str) {
        self.writers = Writer::all_until_failure(std::mem::take(&mut self.writers), &self.node).await;
        // A timely measurement refuses the clients before the disk fails. Admin commands still grow the log then.
        for _ in 0..COMMANDS {
            if self.node.admin(&["jobs", "run", "release"]).await.is_err() {
                break;
            }
        }
        let status = self.node.end().await;
        assert_eq!(status.code(), Some(COULD_NOT_GO_ON), "{}", self.node.log());
        let last = self.node.last_words();
        assert!(
            last.starts_with("holdfast: cannot continue: ") && last.contains(why),
            "{last}"
        );
    }

    /// Starts and has everything.
    async fn recovers(&mut self) {
        self.node.run();
        self.node.ready().await;
        Writer::assert_all_there(&mut self.writers, &self.node).await;
        self.node.assert_no_orphans().await;
    }
}
