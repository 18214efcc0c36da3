//! The fault matrix: every backend fault against every operation that uses backends (`docs/dev/crash-points.md`).
//!
//! Each test is a column, and each cell runs once per [`Reach`]. Creating a world costs more than running a cell, so a
//! world that a cell leaves intact is reused.

mod cell;
mod faults;
mod jobs;
mod requests;

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

use super::World;
use cell::{Cell, Reach};

/// Runs all cells of a column, also after one has failed.
async fn column(backends: u32, scenario: impl AsyncFn(&mut Cell)) {
    let mut failed = Vec::new();
    for reach in [Reach::One, Reach::All] {
        let mut spare: Option<World> = None;
        for row in faults::rows() {
            let world = match spare.take() {
                Some(world) => world,
                None => reach.world(backends).await,
            };
            let run = Box::pin(async {
                let mut cell = Box::pin(Cell::new(world, row.clone(), reach)).await;
                scenario(&mut cell).await;
                cell.finish().await
            });
            spare = AssertUnwindSafe(run).catch_unwind().await.unwrap_or_else(|_| {
                eprintln!("that was `{}` on {reach:?}", row.name);
                failed.push((row.name, reach));
                None
            });
        }
        if let Some(world) = spare {
            Box::pin(world.finish()).await;
        }
    }
    assert_eq!(failed, []);
}

#[test]
fn the_page_names_every_fault() {
    let page = include_str!("../../../../../docs/dev/crash-points.md");
    for row in faults::rows() {
        assert!(page.contains(row.name), "{}", row.name);
    }
}
