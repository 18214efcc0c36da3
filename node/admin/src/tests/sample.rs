//! The sample of replicas that shows whether a backend has lost data.

use node_backend::fault::{Fault, When};
use node_backend::{ErrorKind, Operation};
use node_storage::testing::{World, bytes};

use super::admin_service;

#[tokio::test]
async fn a_corrupt_replica_counts_as_missing() {
    let world = World::new().await;
    for key in ["a", "b"] {
        world.put(key, &bytes(1, 100)).await.unwrap();
    }
    let backend = &world.backends[0];
    let attached = world.attached.get(backend.id).unwrap();
    let corrupt = Fault::FailBefore(|| ErrorKind::corrupt("wrong checksum"));
    backend.script.on(Operation::Head, When::First(1), corrupt);
    let sample = admin_service(&world).sample(&attached).await.unwrap();
    assert_eq!((sample.size, sample.missing.len()), (2, 1));

    // Other errors are no evidence of a loss.
    let denied = Fault::FailBefore(|| ErrorKind::Denied);
    backend.script.on(Operation::Head, When::First(1), denied);
    admin_service(&world).sample(&attached).await.unwrap_err();
    world.shutdown().await;
}
