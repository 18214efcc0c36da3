//! The check at the end of a history: nothing has leaked, and the counters add up.

use std::path::{Path, PathBuf};

use cluster_tests_kit::replica;
use node_crypto::Crc64Nvme;
use node_storage::replicas::KeptReplicas;
use raft_machine::history;
use raft_machine::invariants::{World as Rows, violations};
use raft_types::BlobId;

use super::accidents::heal;
use super::classes::check_placement;
use super::operators::wait_a_month;
use super::past_actions::delete_snapshot;
use super::world::World;

pub(super) fn check_when_quiet(world: &mut World) {
    world.log("end");
    heal(world);
    world.allow_class_moves();
    world.end_quarantines();
    world.node().await_compared_histories();
    check_stored_data(world);
    if delete_snapshot(world).is_some() {
        while delete_snapshot(world).is_some() {}
        check_stored_data(world);
    }
    // A removed version that never expires keeps its blobs live, so `Rows` would not show the leak.
    for (bucket, record) in history::records_after(&world.node().view(), None, usize::MAX).unwrap() {
        assert!(
            record.versions == 0 && record.deleted.is_none(),
            "bucket {bucket}: {record:?}"
        );
    }
}

/// After every window has passed, the backends must hold exactly the live blobs.
fn check_stored_data(world: &mut World) {
    wait_a_month(world);
    wait_a_month(world);
    if has_kept_replicas(world) {
        world.admin("jobs run sweep");
        world.settle();
        assert!(!has_kept_replicas(world));
    }
    world.check();
    check_invariants(world);
    let rows = Rows::read(&world.node().view()).unwrap();
    assert!(
        rows.garbage.is_empty() && rows.release.is_empty(),
        "{}",
        world.admin("garbage")
    );

    let mut expected = Vec::new();
    for (key, blob) in &rows.blobs {
        // A lost blob keeps its remaining shards.
        if blob.has_copy() {
            check_placement(world, &rows, blob);
        }
        let content = blob.content.as_ref().unwrap();
        expected.extend(
            blob.replicas
                .iter()
                .map(|replica| (replica.backend, key.blob, replica.crc(content).0)),
        );
    }
    let mut stored = Vec::new();
    for (key, row) in &rows.backends {
        for (blob, path) in stored_attempts(&world.path(row.name.as_str())) {
            stored.push((key.backend, blob, Crc64Nvme::of(&replica::read(&path).unwrap())));
        }
    }
    expected.sort();
    stored.sort();
    assert_eq!(stored, expected);
}

/// An audit requests a sweep only then, so a replica that no sweep has counted still shows as a leak.
pub(super) fn has_kept_replicas(world: &World) -> bool {
    KeptReplicas::in_cluster(&world.node().view()).unwrap().replicas > 0
}

pub(super) fn check_invariants(world: &World) {
    let view = world.node().view();
    assert_eq!(violations(&view).unwrap(), []);
    world.node().check_census();
    let incidents = Rows::read(&view).unwrap().incidents;
    assert!(incidents.is_empty(), "{incidents:?}");
}

/// The replicas and shards under a folder, packed or not, shortest first, because their names are random.
pub(super) fn stored_attempts(folder: &Path) -> Vec<(BlobId, PathBuf)> {
    let blob_of = |path: &Path| path.file_name()?.to_str()?.split_once('-')?.0.parse().ok();
    let files = files_under(folder);
    let mut found: Vec<_> = files.iter().flat_map(|file| replica::list(file)).collect();
    found.sort_by_key(|(_, size)| *size);
    found
        .into_iter()
        .filter_map(|(path, _)| Some((blob_of(&path)?, path)))
        .collect()
}

pub(super) fn files_under(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files_under(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}
