//! Lone operations at the leader of three nodes, with two replicas, encryption and history. Jobs run only when stepped.

use std::time::Duration;

use cluster_tests_kit::replica;
use raft_machine::queries;
use raft_types::Command;
use raft_types::commands::MarkSuspect;

use super::super::audit::stored_attempts;
use super::super::cluster::THREE_NODES;
use super::super::past::PAST;
use super::super::sim;
use super::super::world::{OWNER, SECRET, World};
use super::meter::{BACKEND_CALLS, COMMANDS, Counts, DISK_SYNCS, LOG_SYNCS, LOOKUPS, Meter};
use super::{BODY, Table, at_both_sizes, check, median};

/// Too few suspects for the repair safety stop.
const SAMPLES: usize = 11;
/// Lets the followers finish their part of an operation.
const AFTERMATH: Duration = Duration::from_millis(5);
/// Timers fire in bursts, and one burst can cover most of the reads if these follow each other at once. This is no
/// multiple of a timer's period.
const READ_GAP: Duration = Duration::from_millis(73);

struct Rig<'a> {
    world: World,
    leader: usize,
    meter: &'a Meter,
}

impl Rig<'_> {
    fn send(&self, line: &str, body: &[u8]) {
        let request = self
            .world
            .node()
            .begin(self.leader, (OWNER, SECRET), line, &[], body);
        sim::finish(request.unwrap()).unwrap().ok();
        sim::sleep(AFTERMATH);
    }

    /// Appends each sample's number to `line`.
    fn requests(&self, line: &str, body: &[u8], gap: Duration) -> Counts {
        let sample = |number| {
            sim::sleep(gap);
            self.meter.during(|| self.send(&format!("{line}{number}"), body))
        };
        median(&Vec::from_iter((0..SAMPLES).map(sample)))
    }

    /// Each sample follows a write, so that a cached scan cannot serve it.
    fn status(&self) -> Counts {
        let data = self.world.own_path("data", self.leader);
        let line = format!("holdfast admin --json --data-dir {} status", data.display());
        let mut samples = Vec::new();
        for number in 0..SAMPLES {
            self.send(&format!("PUT /data/status{number}"), BODY);
            self.world.node().catch_up();
            samples.push(self.meter.during(|| {
                let (_exit_code, _output) = crate::cli::captured::run_with_code(&line).unwrap();
            }));
        }
        median(&samples)
    }

    /// Each sample replaces one damaged replica on a follower's disk.
    fn repair(&self) -> Counts {
        let node = self.world.node();
        let disk = self.world.config["backends"][(self.leader + 1) % 3]["name"]
            .as_str()
            .unwrap();
        let found = queries::backend_by_name(&node.view(), &disk.parse().unwrap());
        let (backend, _) = found.unwrap().unwrap();
        let mut samples = Vec::new();
        for (blob, path) in stored_attempts(&self.world.path(disk)).into_iter().take(SAMPLES) {
            let row = || queries::blob(&node.view(), blob).unwrap().unwrap();
            let replicas = row().replicas;
            let damaged = replicas.iter().find(|replica| replica.backend == backend);
            let address = damaged.unwrap().address();
            replica::damage(&path, 100);
            node.commit(Command::MarkSuspect(MarkSuspect { blob, address }));
            self.world.advance(Duration::from_secs(1));
            node.catch_up();
            samples.push(self.meter.during(|| {
                node.run_job("repair");
                sim::sleep(AFTERMATH);
            }));
            assert_eq!(row().present(), 2, "{:?}", row());
        }
        median(&samples)
    }
}

fn measure(meter: &Meter, objects: usize) -> Table {
    let world = World::new(THREE_NODES | PAST | 1);
    let leader = world.node().leader().unwrap();
    let mut rig = Rig { world, leader, meter };
    rig.send("PUT /data", b"");
    rig.world.settle();
    for number in 0..objects {
        rig.send(&format!("PUT /data/old{number}"), BODY);
    }
    // The first status starts the census, which every later write keeps current.
    let status = rig.status();
    let get = rig.requests("GET /data/old", b"", READ_GAP);
    let put = rig.requests("PUT /data/new", BODY, Duration::ZERO);
    let repair = rig.repair();

    for name in [LOOKUPS, COMMANDS, BACKEND_CALLS, LOG_SYNCS, DISK_SYNCS] {
        assert!(put[name] > 0, "{name} are not counted: {put:?}");
    }
    for name in [COMMANDS, LOG_SYNCS, DISK_SYNCS] {
        assert_eq!(
            get[name] + status[name],
            0,
            "a read causes {name}: {get:?} {status:?}"
        );
    }
    Table::from([
        ("GET of 4 KiB".to_owned(), get),
        ("PUT of 4 KiB".to_owned(), put),
        ("repair of a replica".to_owned(), repair),
        ("status".to_owned(), status),
    ])
}

#[test]
fn slow_operations_do_the_expected_work() {
    check("operations.json", at_both_sizes(measure));
}
