//! Changes that came after the time of an undelete.

use super::clients;
use super::recoveries::until;
use super::world::{DAY, World};

#[test]
fn undelete_lists_later_copies_and_uploads() {
    let mut world = World::new(2);
    let bucket = world.any_bucket().unwrap();
    world.write_key(&bucket, "source");
    let before = world.moment();
    world.end_action();
    clients::upload_in_parts(&mut world);
    world
        .send(
            &format!("PUT /{bucket}/copy"),
            &[("x-amz-copy-source", &format!("/{bucket}/source"))],
            b"",
        )
        .ok();
    let uploaded = world.model.versions().remove(0).0.key;
    world.advance(DAY / 24);
    for key in ["copy", &uploaded] {
        world.send(&format!("DELETE /{bucket}/{key}"), &[], b"").ok();
    }
    world.node = None;
    world.run_rebuild(&until(&before));

    let missing = world.admin_beside("report", "rebuild list missing").unwrap();
    assert!(
        missing.contains("\"copy\"") && missing.contains(&uploaded),
        "{missing}"
    );
    world.node = None;
    world.run_rebuild(missing.rsplit('`').nth(1).unwrap());
    world.get(&format!("/{bucket}/copy")).ok();
}

#[test]
fn undelete_keeps_a_delete_that_was_repeated_later() {
    let mut world = World::new(2);
    let bucket = world.any_bucket().unwrap();
    clients::toggle_versioning(&mut world);
    world.write_key(&bucket, "key");
    clients::toggle_versioning(&mut world);
    clients::delete(&mut world);
    let before = world.moment();
    world.end_action();
    clients::delete(&mut world);
    world.node = None;
    world.run_rebuild(&until(&before));
    assert_eq!(world.get(&format!("/{bucket}/key")).status, 404);
}
