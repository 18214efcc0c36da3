//! What the admin service concludes from the counts of blobs.

use node_backend::Operation;
use node_backend::fault::{Fault, When};
use node_storage::testing::{Options, World, bytes};
use raft_types::records::StorageClass;

use crate::base::census::{CensusReader, blobs_depending_on};

/// The blobs whose redundancy is judged, and the size of all blobs.
async fn counted(world: &World) -> (u64, u64) {
    let reader = CensusReader::default();
    let census = reader.get(&world.metadata).await.unwrap().unwrap();
    let judged = census.placements().map(|(_, blobs)| blobs).sum();
    (judged, census.usage(StorageClass::Standard).logical_bytes)
}

#[tokio::test]
async fn a_running_upload_is_judged_once_its_session_ends() {
    let world = Box::pin(World::with(Options::two_copies())).await;
    world.put("first", &bytes(1, 100)).await.unwrap();
    assert_eq!(counted(&world).await, (1, 100));

    world.change_policy(|policy| policy.replication.write_copies = 1);
    world.backends[1]
        .script
        .on(Operation::Put, When::First(1), Fault::Stall);
    world.put("second", &bytes(2, 100)).await.unwrap();
    assert_eq!(counted(&world).await, (1, 200));
    for (backend, expected) in [(0, 1), (1, 0)] {
        let depending = blobs_depending_on(&world.metadata, world.backends[backend].id);
        assert_eq!(depending.await.unwrap(), expected);
    }

    world.seal_session().await;
    assert_eq!(counted(&world).await, (2, 200));
    world.find_sealed().await;
    world.jobs.renew_session().await.unwrap();
    world.jobs.repair().await;
    world.finish().await;
}
