//! A fault campaign: several clusters run in parallel under all kinds of faults, and every client response is checked,
//! until the campaign reaches its goal. The default run is a smoke test of a few seconds; `make campaign` runs a long
//! one.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod background;
mod lane;
mod ledger;
mod standby;

use std::sync::Arc;
use std::time::Duration;

use cluster_tests::{Disk, Rng, budget};
use tokio::task::JoinSet;

use crate::lane::{Nemesis, Variant};
use crate::ledger::{Goal, Ledger};

/// The goal of the default run, and its time limit in seconds.
const KILLS: u64 = 4;
const CUTS: u64 = 2;
const REQUESTS: u64 = 2_000;
const SECONDS: u64 = 240;
/// Clusters whose leaders are killed.
const LANES: u64 = 1;
/// How often the report is written.
const NEWS: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_campaign_of_all_faults_finds_nothing() {
    campaign("a_campaign_of_all_faults_finds_nothing", Variant::SharedDirectory).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_on_node_disks_survive_faults() {
    campaign("jobs_on_node_disks_survive_faults", Variant::NodeDisks).await;
}

async fn campaign(test: &str, variant: Variant) {
    let mut rng = Rng::of_test(test);
    let mut goal = Goal {
        leader_kills: budget("HOLDFAST_KILLS", KILLS),
        power_cuts: budget("HOLDFAST_POWER_CUTS", CUTS),
        requests: budget("HOLDFAST_REQUESTS", REQUESTS),
    };
    // Most of the time of a killed leader is waiting for the next one: two clusters make twice as many.
    let mut nemeses = vec![Nemesis::Kills; budget("HOLDFAST_LANES", LANES) as usize];
    if Disk::mount(test).is_some() {
        nemeses.push(Nemesis::PowerCuts);
    } else {
        goal.power_cuts = 0;
    }
    let time = Duration::from_secs(budget("HOLDFAST_BUDGET", SECONDS));
    let ledger = Arc::new(Ledger::open(rng.seed(), goal, time));
    let mut lanes = JoinSet::new();
    for nemesis in nemeses {
        lanes.spawn(lane::run(
            variant,
            nemesis,
            Arc::clone(&ledger),
            Rng::new(rng.draw()),
        ));
    }
    let mut news = tokio::time::interval(NEWS);
    loop {
        tokio::select! {
            ended = lanes.join_next() => match ended {
                Some(ended) => ended.expect("a lane"),
                None => break,
            },
            _ = news.tick() => ledger.report(),
        }
    }
    ledger.report();
    ledger.assert_reached();
}
