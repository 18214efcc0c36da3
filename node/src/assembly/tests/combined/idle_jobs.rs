//! Lifecycle rules that stay in force while the job skips unchanged keys.

use std::time::Duration;

use super::world::{DAY, World};

const TAG: &str = "<Tag><Key>kind</Key><Value>tmp</Value></Tag>";
/// Longer than `lifecycle.interval`.
const NEXT_RUN: Duration = Duration::from_hours(2);

/// A rule that expires tagged objects after a day, and an old untagged object that the job has scanned.
fn scanned() -> World {
    let mut world = World::new(0);
    let rules = format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter>{TAG}</Filter>\
         <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
    );
    world.send("PUT /data", &[], b"").ok();
    world.send("PUT /data?lifecycle", &[], rules.as_bytes()).ok();
    world.send("PUT /data/key", &[], b"old").ok();
    assert_eq!(status_after(&mut world, 3 * DAY), 200);
    world
}

fn tag(world: &World) {
    let tags = format!("<Tagging><TagSet>{TAG}</TagSet></Tagging>");
    world.send("PUT /data/key?tagging", &[], tags.as_bytes()).ok();
}

fn status_after(world: &mut World, time: Duration) -> u16 {
    world.advance(time);
    world.settle();
    world.get("/data/key").status
}

#[test]
fn tagging_expires_a_scanned_object() {
    let mut world = scanned();
    tag(&world);
    assert_eq!(status_after(&mut world, NEXT_RUN), 404);
}

#[test]
fn a_restart_loses_no_write() {
    let mut world = scanned();
    tag(&world);
    world.start();
    assert_eq!(status_after(&mut world, NEXT_RUN), 404);
}

#[test]
fn an_overwrite_expires_on_time() {
    let mut world = scanned();
    world.send("PUT /data/key", &[], b"new").ok();
    tag(&world);
    for (time, status) in [(NEXT_RUN, 200), (NEXT_RUN, 200), (2 * DAY, 404)] {
        assert_eq!(status_after(&mut world, time), status);
    }
}
