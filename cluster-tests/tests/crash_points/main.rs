//! Tests every crash point of `docs/dev/crash-points.md` in five failure modes, on real processes.
//!
//! A scenario drives a node's task to the crash point and pauses it there. The mode then injects its fault, the task is
//! released, and the cluster heals. Each scenario checks what clients may see afterwards; all share one backend audit.
//!
//! `HOLDFAST_CRASH_POINTS` selects the cells: `all`, or a list such as `p5,r1:partition`. By default each mode runs at
//! one point, chosen by the random seed.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod copies;
mod deletes;
mod imports;
mod keys;
mod lifecycle;
mod moves;
mod nodes;
mod providers;
mod puts;
mod request;
mod rig;
mod shards;
mod strike;
mod table;
mod transitions;
mod uploads;

use std::sync::Arc;
use std::time::Instant;

use cluster_tests::{Rng, budget, say};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use rig::Rig;
use strike::Mode;
use table::{POINTS, Point};

/// Clusters that run at once. They mostly wait, for elections and timeouts.
const LANES: u64 = 3;

#[tokio::test(flavor = "multi_thread")]
async fn every_promise_holds_whatever_strikes_at_a_crash_point() {
    let rows = chosen();
    let cells: usize = rows.iter().map(|(_, modes)| modes.len()).sum();
    let lanes = Arc::new(Semaphore::new(budget("HOLDFAST_LANES", LANES) as usize));
    let mut running = JoinSet::new();
    for (point, modes) in rows {
        let lane = Arc::clone(&lanes).acquire_owned().await.unwrap();
        running.spawn(async move {
            let _lane = lane;
            run_row(point, modes).await
        });
    }
    let failed = running.join_all().await.concat();
    say(&format!(
        "{} of {cells} cells of crash points hold",
        cells - failed.len()
    ));
    assert!(
        failed.is_empty(),
        "again: HOLDFAST_CRASH_POINTS={}",
        failed.join(",")
    );
}

#[test]
fn the_page_names_every_point() {
    let page = include_str!("../../../docs/dev/crash-points.md");
    let rows = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `cp_")?.split_once('`'));
    let documented: Vec<_> = rows.map(|(id, _)| id).collect();
    let tested: Vec<_> = POINTS.iter().map(|point| point.id).collect();
    assert_eq!(documented, tested);
}

/// Runs the cells of a point on one cluster, as long as that stays fit. Returns those that failed.
async fn run_row(point: &'static Point, modes: Vec<Mode>) -> Vec<String> {
    let mut failed = Vec::new();
    let mut spare = None;
    for mode in modes {
        let (cell, begun) = (format!("{}:{}", point.id, mode.name()), Instant::now());
        match tokio::spawn(run_cell(point, mode, spare.take())).await {
            Ok(rig) => {
                say(&format!("{cell} holds ({:.1?})", begun.elapsed()));
                spare = point.setup.is_reusable.then_some(rig);
            }
            Err(error) => {
                say(&format!("{cell} FAILS: {error}"));
                failed.push(cell);
            }
        }
    }
    failed
}

async fn run_cell(point: &'static Point, mode: Mode, spare: Option<Rig>) -> Rig {
    let mut rig = match spare {
        Some(rig) => rig,
        None => Rig::start(point).await,
    };
    rig.begin_cell(mode).await;
    (point.scenario)(&mut rig).await;
    rig.end_cell().await;
    rig
}

fn chosen() -> Vec<(&'static Point, Vec<Mode>)> {
    match std::env::var("HOLDFAST_CRASH_POINTS").as_deref() {
        Ok("all") => POINTS.iter().map(|point| (point, Mode::ALL.to_vec())).collect(),
        Ok(list) => list.split(',').map(named).collect(),
        Err(_) => {
            let mut rng = Rng::of_test("crash points");
            let draw = |mode| (&POINTS[rng.below(POINTS.len() as u64) as usize], vec![mode]);
            Mode::ALL.map(draw).into()
        }
    }
}

/// `p5`, or `p5:partition`.
fn named(cells: &str) -> (&'static Point, Vec<Mode>) {
    let (id, name) = cells.split_once(':').unwrap_or((cells, ""));
    let modes: Vec<_> = Mode::ALL
        .into_iter()
        .filter(|mode| name.is_empty() || mode.name() == name)
        .collect();
    assert!(!modes.is_empty(), "there is no mode {name}");
    let point = POINTS.iter().find(|point| point.id == id);
    (point.unwrap_or_else(|| panic!("there is no point {id}")), modes)
}
