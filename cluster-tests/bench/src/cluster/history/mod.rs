//! Bucket history on the cluster that `holdfast init` sets up: its cost to clients, snapshot listings and undelete.

mod undelete;

use std::time::Duration;

use super::compare::{Comparison, slice};
use super::init_cluster::InitCluster;
use super::store::Store;
use crate::load::Until;
use crate::report::{Goal, Report};
use crate::suite::{Plan, SuiteError};

/// Two small buckets that get the same requests.
const ON: &str = "history-yes";
const OFF: &str = "history-off";
/// Has ten times their objects, and is filled once.
const LARGE: &str = "history-large";

const TITLE: &str = "history on, of off";
/// How much more a write may cost with history, as a factor.
const WRITE_COST: f64 = 1.1;
/// Reads should cost nothing more; this allows for noise.
const READ_COST: f64 = 1.05;

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let cluster = InitCluster::start(&plan.holdfast, &plan.disk)?;
    // An even number, so that each side goes first equally often.
    let rounds = 2 * plan.rounds.max(1);
    let mut suite = HistorySuite {
        store: Store {
            binary: &plan.holdfast,
            cluster: &cluster,
        },
        report,
        rounds,
        read_time: Duration::from_secs(plan.seconds.max(1)) / rounds as u32,
    };
    suite.small_buckets((plan.objects / 100).max(rounds))?;
    suite.large_bucket((plan.objects / 10).max(rounds))?;
    Ok(cluster.remove()?)
}

struct HistorySuite<'a> {
    store: Store<'a>,
    report: &'a mut Report,
    rounds: usize,
    /// The length of one round of GETs or listings.
    read_time: Duration,
}

impl HistorySuite<'_> {
    fn small_buckets(&mut self, objects: usize) -> Result<(), SuiteError> {
        self.store.create(OFF, "off", objects)?;
        self.store.create(ON, "24h", objects)?;
        let snapshot = self.store.snapshot(ON)?;
        self.snapshot_listings([&snapshot, ON], objects, "unchanged")?;
        self.writes("PUT", objects)?
            .add_cost(self.report, TITLE, "overwrite", WRITE_COST);
        self.snapshot_listings([&snapshot, ON], objects, "replaced")?;

        let gets = self.reads([ON, OFF], |bucket| self.store.heads("GET", bucket, 0..objects))?;
        gets.add_cost(self.report, TITLE, "GET", READ_COST);
        let listings = self.reads([ON, OFF], |bucket| self.store.pages(bucket, objects))?;
        listings.add_cost(self.report, TITLE, "listing", READ_COST);
        self.writes("DELETE", objects)?
            .add_cost(self.report, TITLE, "DELETE", WRITE_COST);
        Ok(())
    }

    fn large_bucket(&mut self, objects: usize) -> Result<(), SuiteError> {
        self.store.create(LARGE, "24h", objects)?;
        let snapshot = self.store.snapshot(LARGE)?;
        self.snapshot_listings([&snapshot, LARGE], objects, "unchanged")?;
        // Like an overwrite, this leaves each key with a removed version and a new one.
        undelete::measure(&self.store, LARGE, objects, self.report)?;
        self.snapshot_listings([&snapshot, LARGE], objects, "replaced")
    }

    /// Sends one request for each object of both small buckets, a slice per round.
    fn writes(&self, method: &str, objects: usize) -> Result<Comparison, SuiteError> {
        Comparison::run(self.store.cluster, [ON, OFF], self.rounds, |bucket, round| {
            Ok(self
                .store
                .each(method, bucket, slice(objects, round, self.rounds)))
        })
    }

    fn reads(
        &self,
        buckets: [&str; 2],
        heads: impl Fn(&str) -> Vec<Vec<u8>>,
    ) -> Result<Comparison, SuiteError> {
        Comparison::run(self.store.cluster, buckets, self.rounds, |bucket, round| {
            let mut heads = heads(bucket);
            // A round may end before it has sent them all.
            let first = heads.len() * round / self.rounds;
            heads.rotate_left(first);
            Ok(self.store.load(Until::Elapsed(self.read_time), heads, Vec::new()))
        })
    }

    /// `buckets` is the snapshot's alias, then the live bucket.
    fn snapshot_listings(
        &mut self,
        buckets: [&str; 2],
        objects: usize,
        state: &str,
    ) -> Result<(), SuiteError> {
        for bucket in buckets {
            self.store.check_listing(bucket, objects)?;
        }
        let listings = self.reads(buckets, |bucket| self.store.pages(bucket, objects))?;
        let name = format!("snapshot listing, {objects} {state} objects, rate of live");
        self.report.add(listings.rate(name, Goal::AtLeast(50.0)));
        Ok(())
    }
}
