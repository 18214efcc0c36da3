//! Backups and recoveries with storage classes, shards and compression.

use cluster_tests_kit::replica;
use raft_machine::invariants::World as Rows;
use serde_json::json;

use super::audit::{files_under, stored_attempts};
use super::classes::{CLASS_HEADER, CLASSES, CODED, COLD, COLD_BACKEND, transition};
use super::clients::{complete, put_coded};
use super::coverage::is_encoded;
use super::node::elements;
use super::operators::{back_up_to_file, wait_a_month};
use super::recoveries::{listed_losses, rebuild_from_file, restore_file, until};
use super::world::World;

type Action = fn(&mut World) -> Option<()>;

fn run(world: &mut World, actions: &[Action]) {
    for action in actions {
        action(world).unwrap();
        world.end_action();
    }
}

fn backend_names(world: &mut World) -> Vec<String> {
    let backends = world.backends().iter();
    backends
        .map(|backend| backend["name"].as_str().unwrap().to_owned())
        .collect()
}

/// The only blob must be compressed, encoded and held under [`CODED`].
fn assert_coded(world: &World) {
    let blobs = Rows::read(&world.node().view()).unwrap().blobs;
    assert_eq!(blobs.len(), 1);
    let blob = blobs.values().next().unwrap();
    assert!(is_encoded(blob), "{blob:?}");
    assert!(blob.content.as_ref().unwrap().frame.compression.is_some());
    assert!(blob.classes().iter().all(|held| held.name() == CODED), "{blob:?}");
}

#[test]
fn undelete_brings_back_shards() {
    let mut world = World::new(CLASSES + 3);
    run(&mut world, &[put_coded, wait_a_month]);
    let moment = world.moments.last().unwrap().clone();
    let (name, _) = world.any_version().unwrap();
    world.send(&format!("DELETE {}", name.target()), &[], b"").ok();
    world.settle();
    world.lose_metadata();
    world.run_rebuild(&until(&moment));
    assert_coded(&world);
    // The shards have left the garbage.
    run(&mut world, &[wait_a_month]);
}

#[test]
fn rebuild_reopens_a_coded_upload() {
    let mut world = World::new(CLASSES + 1);
    let path = format!("/{}/key", world.any_bucket().unwrap());
    let created = world
        .send(&format!("POST {path}?uploads"), &[(CLASS_HEADER, CODED)], b"")
        .ok();
    let target = format!(
        "{path}?uploadId={}",
        elements(created.text(), "UploadId").concat()
    );
    let body = world.new_text(20_000);
    let part = world.send(&format!("PUT {target}&partNumber=2"), &[], &body).ok();
    let etag = part.header("etag").unwrap();
    complete(&mut world, &target, etag).unwrap();
    wait_a_month(&mut world);
    world.lose_metadata();
    world.run_rebuild("--no-backup");
    assert_coded(&world);
    complete(&mut world, &target, etag).unwrap();
    assert_eq!(world.get(&path).ok().body, body);
}

#[test]
fn a_later_transition_is_repeated() {
    for recover in [restore_file, rebuild_from_file] {
        let mut world = World::new(CLASSES);
        run(
            &mut world,
            &[put_coded, back_up_to_file, transition, wait_a_month, recover],
        );
        assert_eq!(world.any_version().unwrap().1.class(), COLD);
    }
}

#[test]
fn a_class_may_be_newer_than_the_backup() {
    let mut world = World::new(CLASSES);
    world.config["storage_classes"][1]["name"] = json!("ONEZONE_IA");
    world.reload();
    run(&mut world, &[back_up_to_file]);
    world.config["storage_classes"][1]["name"] = json!(CODED);
    world.reload();
    run(&mut world, &[put_coded, wait_a_month, rebuild_from_file]);
    assert_coded(&world);
}

#[test]
fn too_few_shards_fail_a_drill() {
    let mut world = World::new(CLASSES);
    run(&mut world, &[put_coded, wait_a_month]);
    assert_coded(&world);
    let names = backend_names(&mut world);
    let mut drill_without = |backend: &str| {
        for (_, path) in stored_attempts(&world.path(backend)) {
            replica::remove(&path);
        }
        world.offline("restore --dry-run")
    };
    drill_without(&names[0]).unwrap();
    let report = drill_without(&names[1]).unwrap_err();
    assert_eq!(listed_losses(&report).len(), 1, "{report}");
    assert!(report.contains("too few of its shards"), "{report}");
}

#[test]
fn backups_survive_as_much_as_shards() {
    // This seed sets `backup.copies` to 1.
    let mut world = World::new(CLASSES + 4);
    let names = backend_names(&mut world);
    let has_backup = |world: &World, name: &str| {
        let files = files_under(&world.path(name));
        files.iter().any(|file| file.iter().any(|part| part == "backups"))
    };
    let holders: Vec<_> = names.iter().map(|name| has_backup(&world, name)).collect();
    assert_eq!(holders, [true, true, false, false]);

    // The new backend is preferred, and shares the domain of the next one. The cold one is listed third.
    let twin = world.new_backend();
    world.backends().insert(0, twin);
    for backend in &mut world.backends()[..2] {
        backend["domain"] = json!("rack");
    }
    world.backends().swap(2, 4);
    world.list_warm_backends();
    world.start();
    run(&mut world, &[put_coded, wait_a_month]);
    assert!(has_backup(&world, &names[2]));
    assert!(!has_backup(&world, COLD_BACKEND));
}
