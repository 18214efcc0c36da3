//! Rules of backups and restores that random histories reach rarely, or whose messages they do not check.

use std::time::Duration;

use serde_json::{Value, json};

use super::clients::{
    copy, delete, delete_bucket, enable_lock, lock_version, put, toggle_document, upload_in_parts,
};
use super::operators::{change_factor, finish_removal, wait, wait_a_month};
use super::recoveries::{listed_losses, restore_after_crash, until};
use super::transfers::import;
use super::world::{DAY, Moment, World};

const ENCRYPTED: u64 = 1;
const WINDOW: u64 = 2;

impl World {
    fn act(&mut self, actions: &[fn(&mut Self) -> Option<()>]) -> Moment {
        for action in actions {
            action(self);
            self.end_action();
        }
        self.moments.last().unwrap().clone()
    }

    fn backup_files(&self, suffix: &str) -> Vec<std::path::PathBuf> {
        let mut files = super::audit::files_under(&self.path(""));
        files.retain(|path| {
            path.to_string_lossy().contains("/backups/") && path.to_string_lossy().ends_with(suffix)
        });
        files
    }

    fn span(&mut self) -> Value {
        self.admin("status")["health"]["restorable"].take()
    }

    fn drill(&mut self, moment: &Moment) -> Result<String, String> {
        self.offline(&format!("restore --dry-run {}", until(moment)))
    }
}

#[test]
fn garbage_waits_for_the_backup() {
    let mut world = World::new(0);
    world.act(&[put, wait, delete]);
    world.node().run_job("collect");
    world.act(&[restore_after_crash]);
    assert_eq!(world.model.versions().len(), 1);
}

#[test]
fn the_window_keeps_objects_and_backups() {
    let mut world = World::new(0);
    world.config["backup"]["restore_window"] = json!("168h");
    world.start();
    let before = world.act(&[put]);
    world.act(&[delete]);
    for day in 1..=9 {
        world.advance(DAY);
        world.act(&[toggle_document]);
        world.settle();
        assert_eq!(world.span()["since_ms"].as_u64().unwrap() <= before.time, day < 7);
        assert_eq!(world.drill(&before).is_ok(), day < 7, "day {day}");
    }
    assert!(
        world
            .drill(&before)
            .unwrap_err()
            .contains("no complete snapshot is that old")
    );
}

#[test]
fn a_full_quota_shortens_the_span_after_a_backup() {
    let mut world = World::new(WINDOW);
    let before = world.act(&[put, wait]);
    world.act(&[delete]);
    for backend in world.backends() {
        backend["quota_bytes"] = json!(100);
    }
    world.reload();
    world.node().run_job("collect");
    assert_eq!(world.span()["shortened_because"], "space ran short");

    assert_eq!(listed_losses(&world.drill(&before).unwrap_err()).len(), 1);
    world.offline("restore --dry-run").unwrap();
}

#[test]
fn the_only_backup_backend_hands_over_its_history() {
    let mut world = World::new(4);
    world.config["backup"]["backends"] = json!(["disk1"]);
    world.start();
    let before = world.act(&[put, wait]);
    world.admin("backends drain disk1 --remove --detach");
    for _ in 0..8 {
        for job in world.node().jobs() {
            world.node().run_job(job.name);
        }
    }
    assert!(
        world
            .admin("jobs")
            .to_string()
            .contains("backups have not been moved")
    );
    world.config["backup"]["backends"] = json!(["disk2"]);
    finish_removal(&mut world, "disk1");
    assert!(world.drill(&before).unwrap().contains("1 restorable"));
}

#[test]
fn a_refused_restore_changes_nothing() {
    let mut world = World::new(0);
    let before = world.act(&[put]);
    world.act(&[delete, wait, enable_lock, put, lock_version]);
    assert!(world.offline("restore").unwrap_err().contains("in use"));
    world.node.take().unwrap().crash();
    let report = world.offline(&format!("restore {}", until(&before))).unwrap_err();
    assert!(
        report.contains("version null: its data was not found"),
        "{report}"
    );
    let report = world.offline("restore").unwrap_err();
    assert!(
        report.contains("(locked until 2099-01-01 00:00:00 UTC): it is not in the backup"),
        "{report}"
    );
    world.start();
    world.check();
}

#[test]
fn damaged_metadata_is_moved_aside() {
    let mut world = World::new(0);
    world.act(&[put]);
    world.node = None;
    std::fs::remove_dir_all(world.path("data/state")).unwrap();
    world.offline("restore").unwrap();
    assert!(world.path("data/replaced-1/raftlog").is_dir());
    world.start();
    world.check();
}

#[test]
fn an_old_master_key_is_needed_until_the_next_backup() {
    let mut world = World::new(ENCRYPTED);
    world.act(&[put, wait]);
    world.config["encryption"] =
        json!({"previous_keys": [world.config["encryption"]["master_key"]], "enabled": true});
    world.config["encryption"]["master_key"] = json!(world.new_master_key());
    world.reload();
    for job in ["master-keys", "report", "master-rotation", "keyring"].repeat(3) {
        world.node().run_job(job);
    }
    world.config["encryption"]["previous_keys"] = json!([]);
    for is_backed_up in [false, true] {
        let old = world.admin("keys list")["master_keys"][0].take();
        assert_eq!(old["state"], "retired");
        assert_eq!(old["safe_to_drop"], is_backed_up);
        assert_eq!(world.offline("restore --dry-run").is_ok(), is_backed_up);
        world.settle();
    }
}

#[test]
fn originals_stay_for_a_backup_file() {
    let mut world = World::new(0);
    world.act(&[import, super::operators::back_up_to_file, change_factor, wait]);
    let commit = format!("import commit --bucket {} --yes", world.bucket_names[0]);
    let drill = format!("restore --dry-run {}", world.path("backup").display());
    world.admin_beside("transfer", &commit).unwrap_err();
    world.offline(&drill).unwrap();
    world.act(&[wait_a_month]);
    assert!(
        world
            .offline(&drill)
            .unwrap_err()
            .contains("its original was not found")
    );
    world.offline("restore --dry-run").unwrap();
}

#[test]
fn undelete_returns_a_whole_bucket() {
    let mut world = World::new(ENCRYPTED | WINDOW);
    let before = world.act(&[
        super::clients::toggle_versioning,
        put,
        upload_in_parts,
        copy,
        copy,
        import,
        delete,
        toggle_document,
    ]);
    world.act(&[delete_bucket, wait, enable_lock, upload_in_parts, lock_version]);
    world.node = None;
    world.run_rebuild(&until(&before));
    world.model.buckets.extend(before.state.buckets);
    super::audit::check_when_quiet(&mut world);
}

#[test]
fn a_rebuild_keeps_the_default_retention_of_the_write() {
    let mut world = World::new(ENCRYPTED);
    world.act(&[enable_lock]);
    let bucket = world.bucket_names[0].clone();
    let configuration = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
        <Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    world.change(&format!("PUT /{bucket}/before"), &[], b"free");
    world.change(
        &format!("PUT /{bucket}?object-lock"),
        &[],
        configuration.as_bytes(),
    );
    world.change(&format!("PUT /{bucket}/after"), &[], b"locked");
    let seen = |world: &World| {
        let state = world.observe();
        let objects: Vec<_> = state
            .versions()
            .into_iter()
            .map(|(_, version)| version.object)
            .collect();
        (state.buckets[&bucket].documents.clone(), objects)
    };
    let before = seen(&world);
    world.advance(Duration::from_hours(7));
    world.lose_metadata();
    world.run_rebuild("--no-backup");
    assert_eq!(seen(&world), before);
}

#[test]
fn an_undelete_can_be_repeated_and_undone() {
    let mut world = World::new(WINDOW);
    let before = world.act(&[put]);
    // No backup has the last upload.
    world.act(&[delete_bucket, wait, upload_in_parts]);
    world.node.take().unwrap().crash();
    world
        .offline(&format!("rebuild --unencrypted adopt {}", until(&before)))
        .unwrap();
    world.run_rebuild(&until(&before));
    world.model.buckets.extend(before.state.buckets);
    world.check();
    world.node = None;
    let report = world
        .offline(&format!("restore {}", world.path("data/replaced-1").display()))
        .unwrap_err();
    assert!(report.contains("1 restorable, 1 lost"), "{report}");
}

#[test]
fn deleted_and_damaged_backups_are_replaced() {
    let mut world = World::new(0);
    let before = world.act(&[put, wait]);
    for file in world.backup_files("") {
        std::fs::remove_file(file).unwrap();
    }
    world.act(&[put, wait]);
    assert!(world.span()["since_ms"].as_u64().unwrap() > before.time);
    world.offline("restore --dry-run").unwrap();

    world.act(&[put, wait]);
    for file in world.backup_files(".log") {
        std::fs::write(file, "damaged").unwrap();
    }
    assert!(
        world
            .offline("restore --dry-run")
            .unwrap_err()
            .contains("jobs run backup")
    );
    world.admin("jobs run backup");
    world.settle();
    world.offline("restore --dry-run").unwrap();
}

#[test]
fn a_backup_of_an_earlier_incarnation_is_stale() {
    let mut world = World::new(0);
    let earlier = world.backup_files(".last");
    world.act(&[super::recoveries::restore, put, wait]);
    for file in world
        .backup_files(".last")
        .iter()
        .filter(|file| !earlier.contains(file))
    {
        std::fs::remove_file(file).unwrap();
    }
    assert!(
        world
            .offline("restore --dry-run")
            .unwrap_err()
            .contains("--accept-stale")
    );
}

#[test]
fn old_metadata_that_lags_is_caught_up() {
    let mut world = World::new(0);
    world.node = None;
    let copied = std::process::Command::new("cp")
        .arg("-r")
        .args([world.path("data"), world.path("follower")])
        .status();
    assert!(copied.unwrap().success());
    world.start();
    world.act(&[put]);
    world.lose_metadata();
    world
        .offline(&format!("restore {}", world.path("follower").display()))
        .unwrap();
    world.start();
    world.check();
}

#[test]
fn going_back_behind_a_lock_counts_as_a_loss() {
    let mut world = World::new(0);
    let empty = world.act(&[wait]);
    let unlocked = world.act(&[put]);
    world.act(&[enable_lock, lock_version, wait]);
    assert!(
        world
            .drill(&empty)
            .unwrap_err()
            .contains("it is not in the backup")
    );
    assert!(
        world
            .drill(&unlocked)
            .unwrap_err()
            .contains("its lock is not in the backup")
    );
}
