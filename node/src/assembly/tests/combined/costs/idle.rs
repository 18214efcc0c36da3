//! An idle hour with the backups, history and scrubbing of `init`. Every job runs on its timer.
//!
//! A debug build would take minutes to simulate every second. So one second of each minute runs, and a jump over the
//! rest fires every timer that is due: work that is more frequent shows in every minute. There is only one node, because
//! jumps cause elections.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::time::Duration;

use node_storage::jobs::next_tick;
use raft_time::host::Access;
use serde_json::json;

use super::super::sim::{self, Host};
use super::super::timed::{TIMED, disks};
use super::super::world::World;
use super::meter::{BACKEND_CALLS, CURSOR_STEPS, DISK_PROBES, DISK_SYNCS, LOOKUPS, Meter};
use super::{BODY, SIZES, Table, at_both_sizes, check, median};

/// Enough for the backups and markers of the last writes.
const SETTLING_MINUTES: usize = 12;
/// Jobs tick at multiples of 100 ms. Each minute runs from this long after a tick until twice as long after a later one,
/// so all have the same ticks, and no jump falls into a disk request.
const TICK_MARGIN: Duration = Duration::from_millis(40);
const SECOND: Duration = Duration::from_secs(1);
const IDLE_HOUR: &str = "idle hour";

/// The files that were written to the object disk.
#[derive(Debug)]
struct Writes {
    before: BTreeSet<PathBuf>,
    while_idle: BTreeSet<PathBuf>,
}

thread_local! {
    static WRITTEN: RefCell<BTreeSet<PathBuf>> = const { RefCell::new(BTreeSet::new()) };
}

fn record_write(file: BorrowedFd<'_>, access: Access) -> Result<(), i32> {
    if matches!(access, Access::Written) {
        let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap();
        WRITTEN.with_borrow_mut(|written| written.insert(path));
    }
    Ok(())
}

fn start(objects: usize) -> World {
    sim::set_disks(disks::space, record_write);
    let mut world = World::unstarted(TIMED | 1);
    world.backends().truncate(1);
    let config = &mut world.config;
    config["backends"][0]["type"] = json!("node");
    config["backends"][0]["node"] = json!("node");
    config["backup"]["restore_window"] = json!("24h");
    config["history"] = json!({"window": "24h"});
    config["integrity"] = json!({"enabled": true, "scrubber_period": "720h"});
    world.start();
    sim::sleep(SECOND * 2);
    world.send("PUT /data", &[], b"").ok();
    for number in 0..objects {
        world.send(&format!("PUT /data/{number}"), &[], BODY).ok();
    }
    sim::sleep(SECOND * 2);
    Host::new("clock").block_on(async { next_tick(SECOND).await });
    sim::sleep(TICK_MARGIN * 2);
    world
}

fn pass_minute() {
    let running = SECOND + TICK_MARGIN;
    sim::jump(Duration::from_mins(1) - running);
    sim::sleep(running);
}

fn measure(meter: &Meter, objects: usize) -> (Table, Writes) {
    let _world = start(objects);
    for _ in 0..SETTLING_MINUTES {
        pass_minute();
    }
    let before = WRITTEN.take();
    let mut minutes = Vec::new();
    let hour = meter.during(|| minutes.extend((0..60).map(|_| meter.during(pass_minute))));
    let while_idle = WRITTEN.take();
    eprintln!("written while idle with {objects} objects: {while_idle:#?}");
    let table = Table::from([
        (IDLE_HOUR.to_owned(), hour),
        ("median idle minute".to_owned(), median(&minutes)),
    ]);
    (table, Writes { before, while_idle })
}

/// Replaces the hour's reads by a part per object and a fixed part, which together pin their total.
///
/// The total grows at these sizes, because the bounded sample that `replicate` checks every few minutes covers all blobs.
fn split_reads(mut tables: [Table; 2]) -> [Table; 2] {
    let [few, many] = SIZES.map(|objects| objects as u64);
    let added = many - few;
    for name in [LOOKUPS, CURSOR_STEPS] {
        let [small, large] = tables.each_ref().map(|table| table[IDLE_HOUR][name]);
        let per_object = (large.saturating_sub(small) + added / 2) / added;
        let per_minute = small.saturating_sub(per_object * few) / 60;
        for table in &mut tables {
            let hour = table.get_mut(IDLE_HOUR).unwrap();
            hour.remove(name);
            hour.insert(format!("{name} per object"), per_object);
            hour.insert(format!("other {name} per minute"), per_minute);
        }
    }
    tables
}

#[test]
fn slow_an_idle_hour_does_the_expected_work() {
    let runs = at_both_sizes(measure);
    let tables = runs.each_ref().map(|(table, _)| table.clone());
    check("idle.json", split_reads(tables));

    // These hold whatever `idle.json` says.
    for (table, writes) in runs {
        let mut paths = writes.before.iter();
        let has_backup = paths.any(|path| path.to_string_lossy().contains("/.holdfast/backups/"));
        assert!(has_backup, "backups are off or not observed: {writes:#?}");
        // The hour's only command saves the expiry clock, which is not worth a backup.
        assert!(
            writes.while_idle.is_empty(),
            "an idle disk is written: {writes:#?}"
        );
        for (name, expected) in [(BACKEND_CALLS, 0), (DISK_SYNCS, 0), (DISK_PROBES, 1)] {
            assert_eq!(table[IDLE_HOUR][name], expected, "{name} in an idle hour");
        }
    }
}
