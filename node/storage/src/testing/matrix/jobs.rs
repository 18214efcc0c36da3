//! The matrix columns for background jobs.

use std::collections::BTreeSet;

use node_backend::ErrorKind;
use node_backend::Operation::{self, Delete, Get, List, Put};
use node_backend::fault::{Fault, When};
use raft_machine::queries;
use raft_types::commands::DrainBackend;
use raft_types::records::{BackendState, DrainGoal};
use raft_types::{BlobId, Command, Outcome};

use super::cell::{Cell, KEY, LENGTH, Reach, TURNS};
use super::column;
use crate::testing::bytes;

/// The object has two of three copies.
#[tokio::test]
async fn repair() {
    column(4, async |cell| {
        cell.set_factor(3);
        cell.world
            .change_policy(|policy| policy.replication.shortage = node_common::Shortage::Recorded);
        for backend in &cell.world.backends[2..] {
            backend
                .script
                .on(Put, When::First(1), Fault::FailBefore(|| ErrorKind::Full));
        }
        cell.world.put(KEY, &cell.content).await.unwrap();
        assert_eq!(cell.replicas().len(), 2);
        strike_a_move(cell);
        for _ in 0..TURNS {
            cell.world.jobs.repair().await;
            assert_sound(cell, 2);
        }
        cell.world.assert_handed_over().await;
        cell.end_fault(&[Get, Put]);
        if let Some(is_possible) = can_copy(cell) {
            assert_eq!(cell.replicas().len(), if is_possible { 3 } else { 2 });
        }
    })
    .await;
}

/// The first backend is drained and removed. Where all backends misbehave it holds the only copy.
#[tokio::test]
async fn drain() {
    column(4, async |cell| {
        let copies = if cell.reach == Reach::All { 1 } else { 2 };
        cell.set_factor(copies);
        cell.world.put(KEY, &cell.content).await.unwrap();
        cell.world.jobs.collect().await;
        let backend = cell.world.backends[0].id;
        let drain = DrainBackend {
            backend,
            goal: DrainGoal::Remove,
            keep: copies,
        };
        assert_eq!(
            cell.world.metadata.execute(Command::DrainBackend(drain)).await,
            Ok(Outcome::Done)
        );
        strike_a_move(cell);
        let is_removed = drain_until_removed(cell, copies).await;
        cell.end_fault(&[Get, Put, Delete, List]);
        if let Some(is_possible) = can_copy(cell) {
            let has_moved = cell
                .replicas()
                .iter()
                .all(|(_, replica)| replica.backend != backend);
            assert_eq!(has_moved, is_possible);
            assert_eq!(is_removed, is_possible && !cell.row.hits(Delete));
        }
        assert!(drain_until_removed(cell, copies).await, "the drain does not end");
    })
    .await;
}

#[tokio::test]
async fn garbage() {
    column(2, async |cell| {
        cell.world.put(KEY, &cell.content).await.unwrap();
        cell.strike(|_| 0);
        cell.world.jobs.collect().await;
        cell.end_fault(&[Delete]);
        assert_sound(cell, 2);
        for (index, backend) in cell.world.backends.iter().enumerate() {
            let waiting = queries::backend_counters(&cell.world.metadata.local(), backend.id)
                .unwrap()
                .garbage;
            if !is_struck(cell, index, Delete) {
                assert_eq!((waiting, cell.world.attempts_on(index).len()), (0, 1));
            } else if !cell.row.lies_about(Delete) {
                assert_eq!(waiting, 1, "what is not known to be deleted stays counted");
            }
        }
    })
    .await;
}

/// Each backend holds an attempt of which no row knows, as after a crash.
#[tokio::test]
async fn sweep() {
    column(2, async |cell| {
        for (_, replica) in cell.replicas() {
            let key = cell.world.key_of_replica(BlobId([0; 16]), &replica);
            cell.world
                .backend(replica.backend)
                .memory
                .plant(&key, bytes(4, LENGTH));
        }
        cell.seal_epoch().await;
        cell.strike(|_| 0);
        // A sweep that fails does not count, however often. One that is deceived does, and leaves its work to a
        // requested sweep.
        let is_deceived = matches!(cell.row.fault, Fault::Lie | Fault::Omit { .. });
        for _ in 0..if is_deceived { 1 } else { TURNS } {
            cell.world.jobs.sweep().await;
            cell.world.jobs.sweep_ended().await;
        }
        cell.end_fault(&[List, Delete]);
        assert_sound(cell, 2);
        for index in 0..2 {
            let is_hindered = [List, Delete]
                .into_iter()
                .any(|operation| is_struck(cell, index, operation))
                && !matches!(cell.row.fault, Fault::Duplicate);
            assert_eq!(
                cell.world.attempts_on(index).len(),
                if is_hindered { 2 } else { 1 }
            );
        }
        if is_deceived {
            cell.world.jobs.sweep_ended().await;
        }
    })
    .await;
}

/// Strikes the first source, the first target, and the backend that a drain empties.
fn strike_a_move(cell: &mut Cell) {
    let source = cell.first_source();
    cell.strike(|operation| match operation {
        Get => source,
        Delete | List => 0,
        _ => 2,
    });
}

/// Whether a copy can be made while the fault lasts; `None` where that depends on how a flapping one falls.
fn can_copy(cell: &Cell) -> Option<bool> {
    // Jobs ask for no range.
    let is_blocked = (cell.blocks(Get) || cell.blocks(Put)) && !matches!(cell.row.fault, Fault::IgnoreRange);
    (!is_blocked || cell.row.when == When::Always).then_some(!is_blocked)
}

async fn drain_until_removed(cell: &mut Cell, copies: u32) -> bool {
    for _ in 0..TURNS {
        cell.world.jobs.drain().await;
        let row = queries::backend(&cell.world.metadata.local(), cell.world.backends[0].id);
        if row.unwrap().unwrap().state == BackendState::Removed {
            assert_eq!(cell.world.attempts_on(0), BTreeSet::new());
            return true;
        }
        cell.mend().await;
        cell.world.jobs.collect().await;
        cell.world.jobs.advance().await.unwrap();
        assert_sound(cell, copies as usize);
    }
    false
}

fn is_struck(cell: &Cell, backend: usize, operation: Operation) -> bool {
    cell.row.hits(operation) && (cell.reach == Reach::All || backend == 0)
}

/// No job records a copy that is none, or leaves fewer than there were.
#[track_caller]
fn assert_sound(cell: &Cell, at_least: usize) {
    let replicas = cell.replicas();
    assert_eq!(cell.unsound(), 0, "{replicas:?}");
    assert!(replicas.len() >= at_least, "{replicas:?}");
}
