//! Node disks hold packed replicas and files side by side.

use std::collections::BTreeSet;

use node_backend::disk::batches_served;

use super::accidents::corrupt_replica;
use super::audit::check_when_quiet;
use super::clients::put_coded_text;
use super::cluster::THREE_NODES;
use super::coverage::Event;
use super::world::World;

#[test]
fn slow_node_disks_pack_only_small_replicas() {
    let mut world = World::new(THREE_NODES + 1);
    put_coded_text(&mut world, 5_000).unwrap();
    let batches = batches_served();
    // The action may choose the disk that has no replica.
    (0..20).find_map(|_| corrupt_replica(&mut world)).unwrap();
    world.end_action();
    assert_eq!(world.coverage.events, BTreeSet::from([Event::Packed]));
    assert!(batches_served() > batches, "the repair used no batch");

    put_coded_text(&mut world, 70_000).unwrap();
    world.end_action();
    assert!(world.coverage.events.contains(&Event::Unpacked));
    check_when_quiet(&mut world);
}
