//! Imported objects and their originals.

use std::fs::{self, File};
use std::io::Write;

use super::super::operators::back_up_to_file;
use super::super::world::{DAY, World};
use super::{LONG_AGO_MS, set_modified, with_bucket};

const COMMIT: &str = "import commit --yes";

#[test]
fn an_unmounted_disk_removes_nothing() {
    let mut world = with_bucket();
    world.write_file("disk1/k", "x");
    world.transfer("import disk1").unwrap();
    world.admin("backends drain disk1 --detach");
    fs::rename(world.path("disk1"), world.path("away")).unwrap();
    world.new_folder("disk1");
    world.advance(DAY);
    world.node().run_job("transfer");
    let import = world.admin("transfers")[0].take();
    assert!(
        import["waits_for"].is_string() || import["skipped"] == 1,
        "{import}"
    );

    world.node = None;
    fs::rename(world.path("away"), world.path("disk1")).unwrap();
    world.start();
    assert_eq!(world.text_of("k"), "x");
}

#[test]
fn an_unmounted_folder_removes_nothing() {
    let mut world = with_bucket();
    let keys = ["mount/k", "mount/deep/k"];
    for key in keys {
        world.write_file(&format!("disk1/{key}"), "x");
    }
    world.write_file("disk1/folder/kept", "x");
    let deleted = world.write_file("disk1/folder/deleted", "x");
    world.transfer("import disk1").unwrap();
    fs::remove_file(deleted).unwrap();
    fs::rename(world.path("disk1/mount"), world.path("away")).unwrap();
    world.new_folder("disk1/mount");
    world.transfer("import disk1 --copy").unwrap_err();
    assert_eq!(world.get("/data/folder/deleted").status, 404);
    assert_eq!(world.admin("backends lost").as_array().unwrap().len(), keys.len());

    fs::rename(world.path("away"), world.path("disk1/mount")).unwrap();
    for key in keys {
        assert_eq!(world.text_of(key), "x");
    }
}

#[test]
fn verify_takes_no_unmounted_disk_for_a_deletion() {
    let mut world = with_bucket();
    world.write_file("disk1/k", "x");
    world.transfer("import disk1").unwrap();
    fs::rename(world.path("disk1"), world.path("away")).unwrap();
    world.new_folder("disk1");
    let report = world.admin("object verify data k");
    assert_eq!(report[0]["result"], "unreadable", "{report}");
}

/// Recovers from a backup file that has two uncopied objects. The original of `gone` was deleted after the backup.
fn recovered_without_an_original(command: &str) -> World {
    let mut world = with_bucket();
    world.write_file("disk1/kept", "x");
    let path = world.write_file("disk1/gone", "y");
    world.transfer("import disk1").unwrap();
    back_up_to_file(&mut world).unwrap();
    world.lose_metadata();
    fs::remove_file(path).unwrap();
    let line = format!("{command} {}", world.path("backup").display());
    world.offline(&line).unwrap();
    world.start();
    world
}

#[track_caller]
fn assert_loss_is_reported(world: &mut World) {
    world.assert_skipped(1, "gone", "original is missing");
    let status = world.admin("status").to_string();
    assert!(status.contains("has skipped 1 objects"), "{status}");
    assert!(world.reports("transfer-incomplete"));
    let lost = world.admin("backends lost");
    assert_eq!(lost.as_array().unwrap().len(), 1, "{lost}");
    assert_eq!(lost[0]["key"], "gone");
}

#[test]
fn a_lost_original_is_reported_until_it_is_back() {
    let mut world = recovered_without_an_original("restore --accept-loss");
    assert_loss_is_reported(&mut world);
    world.admin("jobs held --resume --yes");
    assert_runs_report_the_loss_until_it_ends(world);
}

#[test]
fn an_original_deleted_by_another_program_is_reported() {
    let mut world = with_bucket();
    world.write_file("disk1/kept", "x");
    let path = world.write_file("disk1/gone", "y");
    world.transfer("import disk1").unwrap();
    fs::remove_file(path).unwrap();
    assert_runs_report_the_loss_until_it_ends(world);
}

fn assert_runs_report_the_loss_until_it_ends(mut world: World) {
    world.transfer("import disk1").unwrap_err();
    assert_loss_is_reported(&mut world);
    world.transfer(COMMIT).unwrap_err();
    assert_loss_is_reported(&mut world);

    world.write_file("disk1/gone", "y");
    world.transfer("import disk1").unwrap();
    assert_eq!(world.text_of("gone"), "y");
    assert_eq!(world.admin("backends lost").to_string(), "[]");
    assert!(!world.admin("status").to_string().contains("has skipped"));
}

#[test]
fn a_rebuild_reports_a_lost_original() {
    let mut world = recovered_without_an_original("rebuild --unencrypted adopt --backup");
    for (kind, key, other) in [("missing", "gone", "kept"), ("restored", "kept", "gone")] {
        let list = world
            .admin_beside("report", &format!("rebuild list {kind}"))
            .unwrap();
        assert!(list.contains(key) && !list.contains(other), "{kind}: {list}");
    }
    world.admin("rebuild accept --yes");
    assert_loss_is_reported(&mut world);
    world.send("DELETE /data/gone", &[], b"").ok();
    assert_eq!(world.admin("backends lost").to_string(), "[]");
}

#[test]
fn a_growing_file_is_kept() {
    let mut world = with_bucket();
    world.transfer("import disk1 --copy").unwrap();
    world.transfer(COMMIT).unwrap();
    let finished = world.write_file("disk1/finished", "x");
    let path = world.path("disk1/k");
    let mut file = File::create(&path).unwrap();
    for piece in ["first", " second"] {
        file.write_all(piece.as_bytes()).unwrap();
        set_modified(&path, world.now());
        world.admin("jobs run transfer");
        world.settle();
    }
    world.advance(DAY);
    world.settle();
    assert!(!finished.exists());
    assert_eq!(fs::read_to_string(path).unwrap(), "first second");
}

#[test]
fn a_backup_after_the_commit_is_restorable() {
    let mut world = with_bucket();
    world.write_file("disk1/k", "x");
    world.transfer("import disk1").unwrap();
    world.transfer(COMMIT).unwrap();
    back_up_to_file(&mut world).unwrap();
    assert_eq!(world.transfer("import disk1 --copy").unwrap()["left_objects"], 0);
    let drill = format!("restore --dry-run {}", world.path("backup").display());
    let report = world.offline(&drill).unwrap();
    assert!(report.contains("1 restorable"), "{report}");
}

#[test]
fn size_and_time_make_no_duplicate() {
    let mut world = with_bucket();
    let first = world.write_file("disk1/k", "AAAA");
    let second = world.write_file("disk2/k", "BBBB");
    world.transfer("import disk1 --copy").unwrap();
    world.transfer("import disk2 --copy").unwrap_err();
    world.assert_skipped(2, "k", "other bytes");
    world.transfer(COMMIT).unwrap();
    assert!(!first.exists());
    assert!(second.exists());
    assert_eq!(world.text_of("k"), "AAAA");
}

#[test]
fn a_file_changed_in_place_is_kept() {
    let mut world = with_bucket();
    world.write_file("disk1/k", "AAAA");
    world.transfer("import disk1 --copy").unwrap();
    let path = world.write_file("disk1/k", "BBBB");
    world.transfer(COMMIT).unwrap_err();
    world.assert_skipped(1, "k", "differs");
    assert!(path.exists());
}

#[test]
fn a_restored_original_is_readable_again() {
    let mut world = with_bucket();
    world.enable_versions();
    let path = world.write_file("disk1/k", "old");
    world.transfer("import disk1").unwrap();
    let version = world.current_version("k");
    world.send("PUT /data/k", &[], b"client").ok();
    set_modified(&path, LONG_AGO_MS + 5_000);
    assert_ne!(world.get(&format!("/data/{version}")).status, 200);
    set_modified(&path, LONG_AGO_MS);
    world.transfer("import disk1").unwrap();
    assert_eq!(world.text_of(&version), "old");
}

#[test]
fn a_touch_keeps_tags_and_version_id() {
    let mut world = with_bucket();
    world.enable_versions();
    let path = world.write_file("disk1/k", "x");
    world.transfer("import disk1").unwrap();
    let version = world.current_version("k");
    let tags = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    world.send("PUT /data/k?tagging", &[], tags).ok();
    set_modified(&path, LONG_AGO_MS + 5_000);
    world.transfer("import disk1").unwrap();
    assert_eq!(world.current_version("k"), version);
    assert!(world.text_of("k?tagging").contains("<Value>b</Value>"));
}

#[test]
fn commit_keeps_an_expired_original() {
    let mut world = with_bucket();
    let path = world.write_file("disk1/k", "x");
    world.transfer("import disk1").unwrap();
    world.expire_old_objects();
    world.transfer(COMMIT).unwrap_err();
    world.assert_skipped(1, "k", "lifecycle");
    assert!(path.exists());
}

#[test]
fn a_recreated_file_is_reported() {
    let mut world = with_bucket();
    let path = world.write_file("disk1/k", "old");
    world.transfer("import disk1 --copy").unwrap();
    world.transfer(COMMIT).unwrap();
    assert!(!path.exists());
    world.write_file("disk1/k", "new");
    assert!(!world.verifies("--bytes"));
    for _ in 0..2 {
        world.transfer("import disk1 --copy").unwrap_err();
        world.assert_skipped(1, "k", "has had before");
    }
    assert!(path.exists());
}
