//! The fault matrix: every way in which a backend misbehaves, against everything that uses backends
//! (`docs/reference/crash-points.md`).
//!
//! Each test is a column. Each of its cells runs twice, once per [`Reach`], in a world of its own.

mod cell;
mod faults;
mod jobs;
mod requests;

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

use cell::{Cell, Reach};

/// Runs all cells of a column, also after one has failed.
async fn column(backends: u32, scenario: impl AsyncFn(&mut Cell)) {
    let mut failed = Vec::new();
    for row in faults::rows() {
        for reach in [Reach::One, Reach::All] {
            let run = Box::pin(async {
                let mut cell = Cell::new(row.clone(), reach, backends).await;
                scenario(&mut cell).await;
                cell.finish().await;
            });
            if AssertUnwindSafe(run).catch_unwind().await.is_err() {
                eprintln!("that was `{}` on {reach:?}", row.name);
                failed.push((row.name, reach));
            }
        }
    }
    assert_eq!(failed, []);
}

#[test]
fn the_page_names_every_fault() {
    let page = include_str!("../../../../docs/reference/crash-points.md");
    for row in faults::rows() {
        assert!(page.contains(row.name), "{}", row.name);
    }
}
