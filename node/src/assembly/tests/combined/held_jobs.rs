//! What goes on while jobs are held after a recovery, and how an operator ends the hold.

use serde_json::{Value, json};

use super::audit::stored_attempts;
use super::classes::CLASSES;
use super::coverage::is_encoded;
use super::operators::wait_a_month;
use super::past::PAST;
use super::world::{DAY, World};
use super::{accidents, classes, clients, operators, transfers};

/// Restores the backup file, and leaves the jobs held.
fn restore_file(world: &mut World) {
    world.lose_metadata();
    world
        .offline(&format!("restore {}", world.path("backup").display()))
        .unwrap();
    world.start();
}

fn held_work(world: &mut World, job: &str) -> Value {
    let held = world.admin("jobs held");
    let found = held["jobs"]
        .as_array()
        .unwrap()
        .iter()
        .find(|held| held["name"] == job);
    found.map(|job| job["work"].clone()).unwrap_or_default()
}

fn stored_files(world: &World) -> usize {
    stored_attempts(&world.path("")).len()
}

#[test]
fn jobs_are_counted_and_resumed_one_by_one() {
    let mut world = World::new(0);
    let bucket = world.any_bucket().unwrap();
    world.send(&format!("PUT /{bucket}/key"), &[], b"precious").ok();
    let rules = "<LifecycleConfiguration><Rule><ID>all</ID><Status>Enabled</Status><Filter/>\
                 <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    world
        .send(&format!("PUT /{bucket}?lifecycle"), &[], rules.as_bytes())
        .ok();
    operators::back_up_to_file(&mut world);
    restore_file(&mut world);
    world.advance(3 * DAY);

    let action = format!("expire versions in bucket {bucket} by rule \"all\"");
    assert_eq!(
        held_work(&mut world, "lifecycle"),
        json!([{"action": action, "items": 1, "bytes": 8}])
    );
    let refusal = world.admin_beside("report", "jobs run lifecycle").unwrap_err();
    assert!(refusal.contains("jobs held"), "{refusal}");
    let refusal = world
        .admin_beside("report", "jobs held --resume lifecycle,typo --yes")
        .unwrap_err();
    assert!(refusal.contains("no job typo"), "{refusal}");

    world.admin("jobs held --resume collect --yes");
    world.start();
    world.settle();
    assert_eq!(held_work(&mut world, "collect"), Value::Null);
    world.get(&format!("/{bucket}/key")).ok();

    world.admin("jobs resume lifecycle");
    world.settle();
    assert_eq!(world.get(&format!("/{bucket}/key")).status, 404);
    assert!(
        world
            .admin("status")
            .to_string()
            .contains("held since a recovery")
    );
    assert!(world.reports("jobs-held"));
    world.admin("jobs held --resume --yes");
    assert!(
        !world
            .admin("status")
            .to_string()
            .contains("held since a recovery")
    );
}

#[test]
fn only_later_deletes_free_space() {
    let mut world = World::new(0);
    let bucket = world.any_bucket().unwrap();
    for key in ["earlier", "later"] {
        world.send(&format!("PUT /{bucket}/{key}"), &[], b"body").ok();
    }
    world.send(&format!("DELETE /{bucket}/earlier"), &[], b"").ok();
    operators::back_up_to_file(&mut world);
    restore_file(&mut world);

    world.send(&format!("DELETE /{bucket}/later"), &[], b"").ok();
    wait_a_month(&mut world);
    assert_eq!(stored_files(&world), 1);
    assert_eq!(held_work(&mut world, "collect")[0]["items"], 1);
    world.resume_jobs();
    world.settle();
    assert_eq!(stored_files(&world), 0);
}

#[test]
fn later_drains_and_migrations_run_but_no_exports() {
    let mut world = World::new(0);
    operators::change_factor(&mut world);
    clients::put(&mut world);
    world.settle();
    operators::back_up_to_file(&mut world);
    restore_file(&mut world);
    world.end_action();

    let export = format!("export {} --to remote --detach", world.bucket_names[0]);
    assert!(
        world
            .admin_beside("report", &export)
            .unwrap_err()
            .contains("jobs held")
    );
    transfers::migrate(&mut world).unwrap();
    operators::remove_backend(&mut world).unwrap();
    world.check();
    assert_eq!(stored_files(&world), 4);
}

#[test]
fn shards_that_the_settings_lack_are_kept_and_repaired() {
    let mut world = World::new(CLASSES);
    classes::toggle_coding(&mut world);
    clients::put_coded(&mut world);
    operators::back_up_to_file(&mut world);
    classes::toggle_coding(&mut world);
    wait_a_month(&mut world);
    restore_file(&mut world);

    accidents::corrupt_shard(&mut world).unwrap();
    let blobs = raft_machine::queries::blobs_after(&world.node().view(), None, 1).unwrap();
    assert!(is_encoded(&blobs[0].1), "{blobs:?}");
    assert!(
        held_work(&mut world, "replicate")
            .to_string()
            .contains("decode blobs")
    );
}

#[test]
fn backups_of_the_abandoned_history_are_kept() {
    let mut world = World::new(0);
    operators::back_up_to_file(&mut world);
    clients::put(&mut world);
    let drill = format!("restore --dry-run {}", super::recoveries::until(&world.moment()));
    world.advance(DAY);
    restore_file(&mut world);
    wait_a_month(&mut world);
    assert!(world.offline(&drill).unwrap().contains("1 restorable"));
    world.resume_jobs();
    wait_a_month(&mut world);
    assert!(world.offline(&drill).unwrap_err().contains("that old"));
}

#[test]
fn a_spent_ingress_budget_does_not_block_reads_after_a_restore() {
    let mut world = World::new(0);
    let key = format!("/{}/key", world.any_bucket().unwrap());
    let body = vec![7; 100_000];
    world.send(&format!("PUT {key}"), &[], &body).ok();
    world.settle();
    for backend in world.backends() {
        backend["ingress_byte_limit"] = json!(1);
    }
    world.reload();
    operators::back_up_to_file(&mut world);
    restore_file(&mut world);
    assert_eq!(world.get(&key).ok().body, body);
}

#[test]
fn history_and_snapshots_expire_only_after_the_hold() {
    let mut world = World::new(PAST);
    let bucket = world.any_bucket().unwrap();
    world.put_and_delete(&bucket, &[], b"precious");
    world.admin(&format!("snapshots create {bucket} brief --expires 1h"));
    operators::back_up_to_file(&mut world);
    restore_file(&mut world);
    world.advance(2 * DAY);
    let kept = |world: &mut World| {
        world.settle();
        (
            world.history_of(&bucket).versions,
            world.observe_snapshots(&bucket).len(),
        )
    };
    assert_eq!(kept(&mut world), (1, 1));
    assert_eq!(held_work(&mut world, "history").as_array().unwrap().len(), 2);
    world.resume_jobs();
    assert_eq!(kept(&mut world), (0, 0));
}
