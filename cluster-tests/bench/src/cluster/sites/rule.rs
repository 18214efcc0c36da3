//! The measurements that both kinds of rule share.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cluster::compare::{Comparison, slice};
use crate::cluster::store::Store;
use crate::report::{Figure, Goal, Report};
use crate::suite::{Plan, SuiteError, checked};

/// How much more a PUT may cost with a rule, as a factor.
const COST: f64 = 1.1;
/// PUTs per second while the lag is measured.
const PACE: usize = 100;
const WARM_UP_OBJECTS: usize = 100;
const POLL: Duration = Duration::from_millis(50);
const ARRIVAL_LIMIT: Duration = Duration::from_secs(60);

/// Returns the number of the first object, from the given one on, that is not known to have arrived.
type FirstMissing<'a> = &'a dyn Fn(usize) -> Result<usize, SuiteError>;

/// A bucket with a rule, and a baseline without one.
pub(super) struct Rule<'a> {
    plan: &'a Plan,
    store: &'a Store<'a>,
    bucket: &'static str,
    baseline: String,
    /// The job that sends.
    job: &'static str,
    first_missing: FirstMissing<'a>,
    /// Objects in the bucket.
    pub(super) written: usize,
    /// All objects below this number have arrived.
    arrived: usize,
}

impl<'a> Rule<'a> {
    /// The caller adds the rule.
    pub(super) fn create_buckets(
        plan: &'a Plan,
        store: &'a Store<'a>,
        bucket: &'static str,
        job: &'static str,
        first_missing: FirstMissing<'a>,
    ) -> Result<Self, SuiteError> {
        let baseline = format!("no-{bucket}");
        store.create_versioned(bucket)?;
        store.create_versioned(&baseline)?;
        Ok(Self {
            plan,
            store,
            bucket,
            baseline,
            job,
            first_missing,
            written: 0,
            arrived: 0,
        })
    }

    /// The first measurement. It leaves the job paused, with a backlog.
    pub(super) fn cost_while_paused(&mut self, report: &mut Report) -> Result<(), SuiteError> {
        self.store.fill(&self.baseline, 0..WARM_UP_OBJECTS)?;
        self.store.fill(self.bucket, 0..WARM_UP_OBJECTS)?;
        self.written = WARM_UP_OBJECTS;
        self.arrivals()?;
        self.store.admin(&["jobs", "pause", self.job])?;
        let puts = self.puts(2 * self.plan.rounds.max(1), |_| Ok(()))?;
        // A job pauses only after its current batch.
        let middle = self.arrived.midpoint(self.written);
        if (self.first_missing)(middle)? > middle {
            return Err(SuiteError::Invalid(format!("{} did not pause", self.job)));
        }
        puts.add_cost(
            report,
            &format!("{} paused, of no rule", self.bucket),
            "PUT",
            COST,
        );
        Ok(())
    }

    /// Resumes the job, and returns its objects per second.
    pub(super) fn drain_rate(&mut self) -> Result<f64, SuiteError> {
        self.arrived = (self.first_missing)(self.arrived)?;
        let begun = Instant::now();
        self.store.admin(&["jobs", "resume", self.job])?;
        let objects = self.arrivals()?.len();
        Ok(objects as f64 / begun.elapsed().as_secs_f64())
    }

    /// Two long rounds, because the job starts with a delay. No backlog is left to slow down the baseline.
    pub(super) fn cost_while_sending(&mut self, report: &mut Report) -> Result<(), SuiteError> {
        let puts = self.puts(2, |rule| rule.arrivals().map(drop))?;
        report.add(puts.rate(
            format!("{} sending, of no rule: PUT rate", self.bucket),
            Goal::None,
        ));
        self.arrivals().map(drop)
    }

    /// Counts from the time at which a PUT is due, so a slow source cannot hide any lag.
    pub(super) fn lag(&mut self, report: &mut Report) -> Result<(), SuiteError> {
        let objects = 3 * PACE * self.plan.seconds.max(1) as usize;
        let mut load = self
            .store
            .each("PUT", self.bucket, self.written..self.written + objects);
        load.pace = Some(PACE as f64);
        self.written += objects;
        let begun = Instant::now();
        let writer = thread::spawn(move || load.run());
        let arrivals = self.arrivals();
        let puts = checked(
            "write at a steady rate",
            writer.join().map_err(|_| SuiteError::Generator)??,
        )?;
        let mut lags = Vec::new();
        for (number, arrival) in arrivals?.into_iter().enumerate() {
            let due = number as f64 / PACE as f64;
            lags.push((arrival - begun).as_secs_f64() - due);
        }
        lags.sort_by(f64::total_cmp);
        report.add(Figure {
            name: format!("{}: lag at {PACE} PUT/s, p99", self.bucket),
            value: lags[objects * 99 / 100],
            unit: "s",
            goal: Goal::Under(2.0),
            detail: json!({ "p50": lags[objects / 2], "max": lags.last(), "puts": puts }),
        });
        Ok(())
    }

    /// Writes the same new objects to both buckets.
    fn puts(
        &mut self,
        rounds: usize,
        before_round: impl Fn(&mut Self) -> Result<(), SuiteError>,
    ) -> Result<Comparison, SuiteError> {
        let objects = (self.plan.objects / 100).max(rounds);
        let first = self.written;
        let store = self.store;
        let baseline = self.baseline.clone();
        let buckets = [self.bucket, baseline.as_str()];
        Comparison::run(store.cluster, buckets, rounds, |bucket, round| {
            before_round(self)?;
            let part = slice(objects, round, rounds);
            if bucket == self.bucket {
                self.written = first + part.end;
            }
            Ok(store.each("PUT", bucket, first + part.start..first + part.end))
        })
    }

    /// Waits for the outstanding objects. Returns for each one when it and all earlier ones had arrived.
    fn arrivals(&mut self) -> Result<Vec<Instant>, SuiteError> {
        let first = self.arrived;
        let begun = Instant::now();
        let mut times: Vec<Instant> = Vec::new();
        while self.arrived < self.written {
            if times.last().unwrap_or(&begun).elapsed() > ARRIVAL_LIMIT {
                return Err(SuiteError::Invalid(format!(
                    "object {} of {} did not arrive",
                    self.arrived, self.bucket
                )));
            }
            thread::sleep(POLL);
            self.arrived = (self.first_missing)(self.arrived)?;
            times.resize(self.arrived - first, Instant::now());
        }
        Ok(times)
    }
}
