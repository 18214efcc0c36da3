//! Removing a backend from a cluster that knows no epoch of its earlier incarnation.

use raft_types::commands::{DrainBackend, SetBackendState};
use raft_types::records::{BackendState, DrainGoal};
use raft_types::{IncarnationCounter, Rejection};

use super::*;

#[tokio::test]
async fn a_removal_waits_for_the_quarantine_and_sweeps_earlier_lives_once_more() {
    let site = Site::new(Options {
        backends: 2,
        ..Options::default()
    })
    .await;
    site.put("key", 1).await;
    let orphan = site.attempt("key", 0);
    let world = site.rebuild().await;
    accept(&world).await;
    let (backend, memory) = (world.backends[1].id, world.backends[1].memory.clone());
    memory.plant(&orphan, bytes(2, 10));
    let drain = Command::DrainBackend(DrainBackend {
        backend,
        goal: DrainGoal::Remove,
        keep: 1,
    });
    assert_eq!(world.metadata.execute(drain).await, Ok(Outcome::Done));
    world.jobs.drain().await;
    assert!(memory.bytes(&orphan).is_some());
    let remove = Command::SetBackendState(SetBackendState {
        backend,
        from: BackendState::Draining,
        to: BackendState::Removed,
    });
    assert_eq!(
        world.metadata.execute(remove).await,
        Ok(Outcome::Rejected(Rejection::BackendInUse))
    );

    let end = Command::EndQuarantine(EndQuarantine {
        incarnation: IncarnationCounter::FIRST,
    });
    assert_eq!(world.metadata.execute(end).await, Ok(Outcome::Done));
    for _ in 0..2 {
        world.jobs.sweep().await;
    }
    // Simulate a delete that was acknowledged but not carried out.
    memory.plant(&orphan, bytes(2, 10));
    for _ in 0..2 {
        world.jobs.drain().await;
    }
    let row = queries::backend(&world.metadata.local(), backend)
        .unwrap()
        .unwrap();
    assert_eq!((row.state, memory.bytes(&orphan)), (BackendState::Removed, None));
    world.finish().await;
}
