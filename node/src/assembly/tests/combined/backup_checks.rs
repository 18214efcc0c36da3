//! Damaged, missing and misplaced backup files, and backups that lack space or budget.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use node_cluster::backup::position::Position;
use node_storage::jobs::BackupOutage;
use node_storage::replicas::BackupSizes;
use raft_machine::queries;
use raft_types::commands::RewindClock;
use raft_types::{BackendId, Command, MillisUtc};
use serde_json::json;

use super::audit::files_under;
use super::clients::put;
use super::world::{DAY, World};

fn files(world: &World, backend: &str, kind: &str) -> Vec<PathBuf> {
    let mut files = files_under(&world.path(backend));
    files.retain(|file| file.extension().is_some_and(|extension| extension == kind));
    files.sort();
    files
}

fn corrupt(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[100] ^= 1;
    fs::write(file, bytes).unwrap();
}

fn with_log() -> World {
    let mut world = World::new(2);
    let bucket = world.any_bucket().unwrap();
    for key in ["a", "b", "c"] {
        world.write_key(&bucket, key);
        world.settle();
    }
    world
}

fn restorable_since(world: &mut World) -> u64 {
    world.admin("status")["health"]["restorable"]["since_ms"]
        .as_u64()
        .unwrap()
}

#[test]
fn backoff_of_an_earlier_leader_is_ignored() {
    let mut world = with_log();
    let mut position = Position::read(&world.node().view()).unwrap();
    position.is_short = true;
    position.retries = 20;

    world.node().set_backup_position(&position);
    super::accidents::restart(&mut world).unwrap();
    world.node().back_up();
    let later = Position::read(&world.node().view()).unwrap();
    assert_eq!((later.is_short, later.retries), (false, 1));
}

#[test]
fn backoff_ends_with_the_outage() {
    let mut world = with_log();
    let mut position = Position::read(&world.node().view()).unwrap();
    position.retries = 5;
    world.node().set_backup_position(&position);
    let bucket = world.any_bucket().unwrap();
    world.write_key(&bucket, "d");
    world.node().back_up();
    let later = Position::read(&world.node().view()).unwrap();
    assert_eq!((later.retries, later.snapshot_ms), (0, position.snapshot_ms));
}

#[test]
fn damaged_and_missing_copies_are_rewritten() {
    let mut world = with_log();
    let since = restorable_since(&mut world);
    let log = files(&world, "disk1", "log").remove(1);
    fs::remove_file(&log).unwrap();
    corrupt(&files(&world, "disk2", "last")[0]);
    assert!(
        world
            .offline("restore --dry-run")
            .unwrap()
            .contains(" 1 unusable")
    );

    world.advance(2 * DAY);
    world.settle();
    assert!(log.exists());
    assert!(
        world
            .offline("restore --dry-run")
            .unwrap()
            .contains(" 0 unusable")
    );
    assert_eq!(restorable_since(&mut world), since);
}

#[test]
fn a_new_leader_reads_older_backups_only_after_damage() {
    let mut world = with_log();
    world.admin("jobs run backup");
    world.settle();
    let snapshots = files(&world, "disk1", "last");
    let oldest = &snapshots[0];
    let intact = fs::read(oldest).unwrap();
    corrupt(oldest);
    super::accidents::restart(&mut world).unwrap();
    world.settle();
    assert!(fs::read(oldest).unwrap() != intact);

    corrupt(files(&world, "disk1", "last").last().unwrap());
    super::accidents::restart(&mut world).unwrap();
    world.settle();
    assert!(fs::read(oldest).unwrap() == intact);
}

#[test]
fn a_file_without_an_intact_copy_ends_the_span() {
    for kind in ["last", "log"] {
        let mut world = with_log();
        for backend in ["disk1", "disk2"] {
            corrupt(files(&world, backend, kind).last().unwrap());
        }
        world.offline("restore --dry-run").unwrap_err();
        let damaged_at = world.now();
        world.start();
        world.settle();
        assert!(restorable_since(&mut world) >= damaged_at, "{kind}");
        assert!(
            world
                .admin("status")
                .to_string()
                .contains("files are damaged or missing"),
            "{kind}"
        );
        world.offline("restore --dry-run").unwrap();
    }
}

#[test]
fn a_missing_end_of_the_log_is_noticed() {
    let mut world = with_log();
    world.lose_metadata();
    for backend in ["disk1", "disk2"] {
        fs::remove_file(files(&world, backend, "log").last().unwrap()).unwrap();
    }
    assert!(world.offline("restore").unwrap_err().contains("--accept-stale"));
}

#[test]
fn copies_span_failure_domains() {
    let mut world = with_log();
    for backend in world.backends() {
        backend["domain"] = json!("home");
    }
    super::operators::add_backend(&mut world);
    put(&mut world);
    world.settle();
    let away = world.backends()[2]["name"].as_str().unwrap().to_owned();
    for kind in ["last", "log"] {
        assert_eq!(
            files(&world, &away, kind).len(),
            files(&world, "disk1", kind).len(),
            "{kind}"
        );
    }
}

#[test]
fn a_drain_keeps_the_only_intact_copy() {
    let mut world = with_log();
    corrupt(&files(&world, "disk1", "log")[0]);
    world.admin("backends drain disk2 --remove --detach");
    world.settle();
    assert!(files(&world, "disk2", "log").is_empty());
    let report = world.offline("restore --dry-run --accept-stale").unwrap();
    assert!(report.contains(" 0 unusable"), "{report}");
}

#[test]
fn a_drain_moves_the_pieces_of_an_incomplete_snapshot() {
    let mut world = with_log();
    let last = files(&world, "disk2", "last").pop().unwrap();
    let piece = last.with_extension("").with_extension("1.part");
    fs::copy(&last, &piece).unwrap();
    world.admin("backends drain disk2 --remove --detach");
    world.settle();
    assert!(!piece.exists());
    assert_eq!(files(&world, "disk1", "part").len(), 1);
}

#[test]
fn a_restore_to_a_time_after_the_backups_lists_what_they_lack() {
    let mut world = with_log();
    put(&mut world);
    world.node.take().unwrap().crash();
    let refusal = world
        .offline(&format!("restore {}", super::recoveries::until(&world.moment())))
        .unwrap_err();
    assert!(refusal.contains("3 restorable, 1 lost"), "{refusal}");
}

#[test]
fn recover_refuses_a_survivor_that_is_behind_the_backups() {
    let mut world = with_log();
    world.node = None;
    let copied = std::process::Command::new("cp")
        .arg("-a")
        .args([world.path("data"), world.path("behind")])
        .status();
    assert!(copied.unwrap().success());
    world.start();
    put(&mut world);
    world.node = None;
    world.config["data_dir"] = json!(world.path("behind"));
    let preview = world.offline("recover").unwrap();
    for expected in ["this node is behind the backup", "taken back    writes to bucket"] {
        assert!(preview.contains(expected), "{preview}");
    }
    assert!(
        world
            .offline("recover --yes")
            .unwrap_err()
            .contains("run `holdfast restore` instead")
    );
    world.offline("recover --yes --accept-loss").unwrap();
}

#[test]
fn a_request_budget_delays_only_its_own_backend() {
    check_delay_beside(0);
}

#[test]
fn a_small_request_budget_does_not_delay_a_large_one() {
    check_delay_beside(1_000_000_000);
}

#[test]
fn raising_a_request_budget_ends_the_delay() {
    let mut world = with_log();
    world.backends()[0]["api_request_limit"] = json!(10_000);
    world.reload();
    let bucket = world.any_bucket().unwrap();
    for key in 0..9 {
        world.write_key(&bucket, &key.to_string());
        world.advance(Duration::from_secs(1));
        world.node().back_up();
    }
    let delayed = Position::read(&world.node().view()).unwrap();

    world.backends()[0]["api_request_limit"] = json!(1_000_000_000);
    world.reload();
    for _ in 0..2 {
        world.advance(Duration::from_secs(1));
        world.node().back_up();
    }
    let position = Position::read(&world.node().view()).unwrap();
    assert!(position.affordable_ms < delayed.affordable_ms);
    assert!(position.next > delayed.next);
}

fn check_delay_beside(other_limit: u64) {
    let mut world = with_log();
    world.backends()[0]["api_request_limit"] = json!(10_000);
    world.backends()[1]["api_request_limit"] = json!(other_limit);
    world.reload();
    let bucket = world.any_bucket().unwrap();
    for key in 0..9 {
        world.write_key(&bucket, &key.to_string());
        world.advance(Duration::from_secs(1));
        world.node().back_up();
    }
    assert!(files(&world, "disk1", "interim").is_empty());
    let interim = files(&world, "disk2", "interim");
    assert!(!interim.is_empty());
    world.node().back_up();
    assert_eq!(files(&world, "disk2", "interim"), interim);
    let report = world.offline("restore --dry-run").unwrap();
    assert!(report.contains("12 restorable"), "{report}");

    world.advance(DAY / 4);
    world.node().back_up();
    assert!(files(&world, "disk2", "interim").is_empty());
    for file in files(&world, "disk2", "log") {
        fs::remove_file(file).unwrap();
    }
    let report = world.offline("restore --dry-run").unwrap();
    assert!(report.contains("12 restorable"), "{report}");
}

#[test]
fn sizes_follow_the_log_without_causing_more_of_it() {
    let world = with_log();
    let stored = || [files(&world, "disk1", "last"), files(&world, "disk1", "log")].concat();
    let before = stored();
    world.node().back_up();
    assert_eq!(stored(), before);
    let bytes: u64 = before.iter().map(|file| file.metadata().unwrap().len()).sum();
    let view = world.node().view();
    let holder = BackendId(Position::read(&view).unwrap().holders[0]);
    // The head file counts once it has been listed.
    assert!(BackupSizes::read(&view).unwrap().on(holder).abs_diff(bytes) < 50);
}

/// Restarts without a last backup.
fn set_reserve(world: &mut World, reserve: &str) {
    world.config["disk_reserve"] = json!(reserve);
    world.reload();
    world.node.take().unwrap().crash();
    world.start();
}

/// Has several snapshots, and garbage that waits for a large log file.
fn with_unrecorded_garbage() -> World {
    let mut world = with_log();
    let bucket = world.any_bucket().unwrap();
    world.change(&format!("PUT /{bucket}/gone"), &[], &vec![7; 100_000]);
    for _ in 0..2 {
        world.admin("jobs run backup");
        world.settle();
    }
    // A full disk still takes small log files.
    let padding = "x".repeat(1_800);
    for _ in 0..40 {
        world.change(
            &format!("PUT /{bucket}/padded"),
            &[("x-amz-meta-padding", padding.as_str())],
            b"",
        );
    }
    for key in ["padded", "gone"] {
        world.change(&format!("DELETE /{bucket}/{key}"), &[], b"");
    }
    world
}

fn is_incomplete(world: &World) -> bool {
    let view = world.node().view();
    let next = Position::read(&view).unwrap().next;
    BackupOutage::read(&view, next).unwrap().is_backup_incomplete
}
#[test]
fn full_targets_give_up_older_backups_and_then_garbage() {
    let mut world = with_unrecorded_garbage();
    let snapshots = files(&world, "disk2", "last");
    corrupt(snapshots.last().unwrap());
    set_reserve(&mut world, "1000000GiB");
    for _ in &snapshots {
        world.node().try_back_up().unwrap_err();
    }
    assert_eq!(files(&world, "disk1", "last").len(), 1);
    assert_eq!(files(&world, "disk2", "last"), &snapshots[snapshots.len() - 2..]);

    for job in ["report", "release", "collect"].repeat(2) {
        world.node().run_job(job);
    }
    assert!(is_incomplete(&world));
    assert!(world.reports("backup-incomplete"));

    set_reserve(&mut world, "1MiB");
    world.settle();
    assert!(!is_incomplete(&world));
    assert!(!world.reports("backup-incomplete"));
    world.offline("restore --dry-run").unwrap();
    world.check();
}

#[test]
fn a_size_limit_neither_prunes_nor_keeps_another_target_full() {
    let mut world = with_unrecorded_garbage();
    // The limit goes on the backend that lacks the deleted object.
    let is_on_first = files_under(&world.path("disk1")).iter().any(|file| {
        !file.to_string_lossy().contains("backups/") && file.metadata().unwrap().len() >= 100_000
    });
    let limited = usize::from(is_on_first);
    let name = ["disk1", "disk2"][limited];
    let snapshots = files(&world, name, "last");
    world.backends()[limited]["max_object_size"] = json!("32KiB");
    set_reserve(&mut world, "1000000GiB");
    world.node().try_back_up().unwrap_err();
    for job in ["report", "release", "collect"].repeat(2) {
        world.node().run_job(job);
    }
    assert!(is_incomplete(&world));
    assert_eq!(files(&world, name, "last"), snapshots);
}

#[test]
fn times_after_a_rewind_can_be_restored() {
    let mut world = with_log();
    let bucket = world.any_bucket().unwrap();
    let snapshots = files(&world, "disk1", "last").len();
    let position = Position::read(&world.node().view()).unwrap();
    world.clock.set_ahead(60 * DAY);
    // Any log entry takes cluster time along.
    world.node().set_backup_position(&position);
    world.clock.set_ahead(Duration::ZERO);
    world.advance(Duration::from_mins(10));
    let from = queries::clock(&world.node().view()).unwrap();
    let to = MillisUtc(world.now());
    world
        .node()
        .commit(Command::RewindClock(RewindClock { from, to }));
    world.settle();
    world.write_key(&bucket, "d");
    world.settle();
    assert_eq!(files(&world, "disk1", "last").len(), snapshots + 1);
    let until = super::recoveries::until(&world.moment());
    let report = world.offline(&format!("restore --dry-run {until}")).unwrap();
    assert!(report.contains("4 restorable"), "{report}");
}
