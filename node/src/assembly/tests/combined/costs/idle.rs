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
use super::meter::{BACKEND_CALLS, CURSOR_STEPS, Counts, DISK_PROBES, DISK_SYNCS, LOOKUPS, Meter};
use super::{BODY, Table, check, median};

/// Enough for the backups and markers of the last writes.
const SETTLING_MINUTES: usize = 12;
/// The hourly backup, its marker, the pruning and their probes each wait for a timer, and so for another minute.
const MAX_BUSY_MINUTES: usize = 10;
/// Jobs tick at multiples of 100 ms. Each minute runs from this long after a tick until twice as long after a later one,
/// so all have the same ticks, and no jump falls into a disk request.
const TICK_MARGIN: Duration = Duration::from_millis(40);
const SECOND: Duration = Duration::from_secs(1);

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

fn check_writes(minutes: &[Counts]) {
    let written = WRITTEN.take();
    let count_in = |folder: &str| {
        written
            .iter()
            .filter(|path| path.to_string_lossy().contains(folder))
            .count()
    };
    let backups = count_in("/.holdfast/backups/");
    assert!(backups > 0, "the hourly backup is missing: {written:#?}");
    let markers = count_in("/.holdfast/marker/");
    assert_eq!(
        backups + markers,
        written.len(),
        "only backups and their markers may be written: {written:#?}"
    );

    let mut busy: Vec<_> = minutes.iter().enumerate().collect();
    busy.retain(|(_, counts)| counts[BACKEND_CALLS] + counts[DISK_SYNCS] + counts[DISK_PROBES] > 0);
    assert!(busy.len() <= MAX_BUSY_MINUTES, "the disk does not rest: {busy:?}");
}

fn measure(meter: &Meter, objects: usize) -> Table {
    let _world = start(objects);
    for _ in 0..SETTLING_MINUTES {
        pass_minute();
    }
    WRITTEN.with_borrow_mut(BTreeSet::clear);
    let mut minutes = Vec::new();
    let mut hour = meter.during(|| minutes.extend((0..60).map(|_| meter.during(pass_minute))));
    check_writes(&minutes);
    assert!(hour[DISK_PROBES] > 0, "the hourly probe is missing");
    // At these sizes, the sample that `replicate` checks every few minutes covers all blobs.
    hour.remove(LOOKUPS);
    hour.remove(CURSOR_STEPS);
    Table::from([
        ("idle hour".to_owned(), hour),
        ("median idle minute".to_owned(), median(&minutes)),
    ])
}

#[test]
fn slow_an_idle_hour_does_the_expected_work() {
    check("idle.json", measure);
}
