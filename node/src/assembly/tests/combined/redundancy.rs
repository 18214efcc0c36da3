//! Lost data, and changes of redundancy that run short of space.

use std::fs;

use serde_json::json;

use super::classes::{CLASS_HEADER, CLASSES, CODED, COLD_BACKEND};
use super::clients::put_coded;
use super::node::elements;
use super::operators::{back_up_to_file, wait_a_month};
use super::past::PAST;
use super::world::World;

/// Loses the first disk and abandons it. Its replicas stay in the rows until the job `drain` runs.
fn abandon_first_disk(world: &mut World) {
    world.node = None;
    fs::remove_dir_all(world.path("disk1")).unwrap();
    world.new_folder("disk1");
    world.start();
    world.admin("backends remove disk1 --accept-loss --yes --detach");
}

#[test]
fn a_mended_identity_changes_no_object() {
    let mut world = World::new(0);
    let bucket = world.any_bucket().unwrap();
    let object = format!("/{bucket}/kept");
    world.send(&format!("PUT {object}"), &[], b"kept").ok();
    let path = world.path("disk1/.holdfast/identity");
    let identity = fs::read(&path).unwrap();
    fs::write(&path, "damaged").unwrap();
    world.admin("backends attach disk1");
    assert_eq!(fs::read(&path).unwrap(), identity);
    world.settle();
    assert_eq!(world.get(&object).text(), "kept");
}

#[test]
fn lost_bytes_replace_nothing() {
    let mut world = World::new(0);
    let bucket = world.any_bucket().unwrap();
    let lost = format!("/{bucket}/lost");
    let good = format!("/{bucket}/good");
    world.send(&format!("PUT {lost}"), &[], b"gone").ok();
    let created = world.send(&format!("POST {good}?uploads"), &[], b"").ok();
    let upload = format!(
        "{good}?uploadId={}",
        elements(created.text(), "UploadId").concat()
    );
    let part = world
        .send(&format!("PUT {upload}&partNumber=1"), &[], b"gone too")
        .ok();
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        part.header("etag").unwrap()
    );
    let complete = |world: &World| world.send(&format!("POST {upload}"), &[], list.as_bytes());
    abandon_first_disk(&mut world);
    world.send(&format!("PUT {good}"), &[], b"precious").ok();

    for _ in 0..2 {
        assert!(
            world
                .send(&format!("PUT {good}"), &[("x-amz-copy-source", &lost)], b"")
                .status
                >= 500
        );
        assert_eq!(elements(complete(&world).text(), "Code"), ["InvalidPart"]);
        assert_eq!(world.get(&good).text(), "precious");
        world.settle();
    }
    world
        .send(&format!("PUT {upload}&partNumber=1"), &[], b"gone too")
        .ok();
    complete(&world).ok();
    assert_eq!(world.get(&good).text(), "gone too");
}

#[test]
fn undelete_lists_lost_bytes() {
    let mut world = World::new(PAST);
    let bucket = world.any_bucket().unwrap();
    let undelete = world.put_and_delete(&bucket, &[], b"gone");
    abandon_first_disk(&mut world);
    let done = world.restore_objects(undelete).unwrap();
    assert_eq!((done.restored, done.skipped.len()), (0, 1));
    assert!(done.skipped[0].note.contains("no good replica"), "{done:?}");
    assert_eq!(world.get(&format!("/{bucket}/key")).status, 404);
}

#[test]
fn verify_reports_a_missing_shard() {
    let mut world = World::new(CLASSES);
    put_coded(&mut world);
    wait_a_month(&mut world);
    abandon_first_disk(&mut world);
    world.node().run_job("drain");
    let (name, _) = world.any_version().unwrap();
    let report = world
        .admin(&format!("object verify {} {}", name.bucket, name.key))
        .to_string();
    assert!(report.contains("of 2+1 is missing"), "{report}");
}

#[test]
fn encoding_leaves_space_for_clients() {
    let mut world = World::new(CLASSES);
    for backend in world.backends() {
        backend["quota_bytes"] = json!("2MiB");
    }
    world.config["routing_strategy"] = json!("spread");
    // Metadata backups would take a part of the quotas that the sizes below fill.
    world.config["backup"]["backends"] = json!([COLD_BACKEND]);
    world.reload();
    world.start();

    let bucket = world.any_bucket().unwrap();
    let put = |world: &World, number: u64| {
        let body = node_storage::testing::bytes(number, 100_000);
        world
            .send(
                &format!("PUT /{bucket}/{number}"),
                &[(CLASS_HEADER, CODED)],
                &body,
            )
            .ok();
    };
    (0..20).for_each(|number| put(&world, number));
    // The backup keeps the replaced replicas.
    back_up_to_file(&mut world);
    world.settle();
    (20..24).for_each(|number| put(&world, number));

    for _ in 0..2 {
        wait_a_month(&mut world);
    }
    let blobs = raft_machine::queries::blobs_after(&world.node().view(), None, 100).unwrap();
    assert!(blobs.iter().all(|(_, row)| super::coverage::is_encoded(row)));
}

#[test]
fn a_class_is_in_force_when_its_command_returns() {
    let mut world = World::new(0);
    let bucket = world.any_bucket().unwrap();
    world
        .admin_beside("report", "classes set GLACIER --backends disk2 --yes")
        .unwrap();
    world
        .send(
            &format!("PUT /{bucket}/key"),
            &[(CLASS_HEADER, "GLACIER")],
            b"body",
        )
        .ok();
    assert_eq!(super::audit::stored_attempts(&world.path("disk2")).len(), 1);
}

#[test]
fn the_offsite_copy_outlives_jobs_a_restore_and_all_other_disks() {
    let mut world = World::new(CLASSES);
    put_coded(&mut world);
    wait_a_month(&mut world);
    let far = json!({"name": "far", "path": world.new_folder("far")});
    world.backends().push(far);
    world.config["replication"]["offsite"] = json!("far");
    world.start();
    put_coded(&mut world);
    for action in [
        wait_a_month,
        super::operators::rebalance,
        super::recoveries::restore,
        wait_a_month,
    ] {
        action(&mut world).unwrap();
        world.settle();
    }
    assert!(world.path("far/.holdfast/backups").exists());
    let expected = world.observe();
    for disk in world.backends().iter().filter(|disk| disk["name"] != "far") {
        fs::remove_dir_all(disk["path"].as_str().unwrap()).unwrap();
    }
    assert_eq!(world.observe(), expected);
}
