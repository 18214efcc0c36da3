//! Runs a row's requests on every side, and reports their times and billed traffic beside the direct client's.

use std::thread::sleep;
use std::time::Duration;

use serde_json::json;

use super::client::{Client, concurrently};
use super::deployment::Deployment;
use super::mebibytes;
use super::providers::{ProviderHost, Providers};
use super::rclone::Rclone;
use super::relay::Conditions;
use super::traffic::Traffic;
use crate::report::{Figure, Goal, Report, Table};
use crate::suite::{Plan, SuiteError};

/// Traffic has ended once the providers have seen none for this many round trips.
pub(super) const QUIET_ROUND_TRIPS: u32 = 6;

/// A way to reach the providers, with a link of its own.
struct Side {
    title: &'static str,
    client: Client,
    providers: Providers,
}

/// How a row is run, and which of its steps' times is reported.
#[derive(Clone, Copy)]
pub(super) enum Method {
    /// The median of this many steps. The sides take turns at each, so that they share the machine's noise.
    Median(usize),
    /// The sum of this many steps, which each side runs without a break.
    Total(usize),
    /// The p99 of this many steps, while 2 % of responses are slow. The sides mostly wait, so they run at once.
    Tail(usize),
}

/// A side's result in one row.
#[derive(serde::Serialize)]
pub(super) struct Measurement {
    pub(super) side: &'static str,
    pub(super) milliseconds: f64,
    pub(super) traffic: Traffic,
}

impl Measurement {
    /// Its line in a table with these [`columns`].
    pub(super) fn cells(&self, title: &str, reference: &Self) -> Vec<String> {
        vec![
            title.to_owned(),
            self.side.to_owned(),
            format!("{:.1} ms", self.milliseconds),
            format!("{:.2}", self.milliseconds / reference.milliseconds),
            self.traffic.requests_text(),
            mebibytes(self.traffic.bytes_sent),
            mebibytes(self.traffic.bytes_fetched),
        ]
    }
}

/// The titles of a table of measurements. `ratio` is that of the time relative to the reference side.
pub(super) fn columns(ratio: &str) -> Vec<String> {
    let titles = [
        "Row",
        "Side",
        "Time",
        ratio,
        "Billed requests",
        "MiB sent",
        "MiB fetched",
    ];
    titles.map(str::to_owned).to_vec()
}

pub(super) struct Comparison<'a> {
    /// The direct client, the nodes with two providers, and then the others.
    sides: [Side; 4],
    conditions: Conditions,
    deployment: Deployment<'a>,
    _rclone: Rclone,
    report: &'a mut Report,
    /// The index of this comparison's table in the report.
    table: usize,
}

impl<'a> Comparison<'a> {
    pub(super) fn start(
        plan: &'a Plan,
        host: &ProviderHost,
        report: &'a mut Report,
    ) -> Result<Self, SuiteError> {
        let conditions = plan.profile.conditions();
        let direct = host.create(&["direct"], conditions)?;
        let pair = host.create(&["first", "second"], conditions)?;
        let offsite = host.create(&["offsite"], conditions)?;
        let crypt = host.create(&["crypt"], conditions)?;
        let (rclone, rclone_client) = Rclone::start(plan, &crypt.all[0])?;
        let deployment = Deployment::start(plan, "distant", &pair, &offsite)?;
        let side = |title, client, providers| Side {
            title,
            client,
            providers,
        };
        let sides = [
            side("direct", direct.all[0].client(), direct),
            side("two providers", deployment.at_providers()?, pair),
            side("rclone", rclone_client, crypt),
            // Last, so that its background copy takes no CPU from another side's turn.
            side("disks and off-site", deployment.on_disks()?, offsite),
        ];
        report.tables.push(Table {
            rows: vec![columns("Of direct")],
            detail: json!({ "conditions": conditions }),
        });
        let comparison = Self {
            sides,
            conditions,
            deployment,
            _rclone: rclone,
            table: report.tables.len() - 1,
            report,
        };
        // A node's first write waits for the bucket's key and for the probes.
        comparison.prepare(|client| client.put("first", b"x"))?;
        Ok(comparison)
    }

    /// Runs unmeasured requests on all sides. The distance applies, because nodes learn their hedge delay from it.
    pub(super) fn prepare<T: Send>(
        &self,
        requests: impl Fn(&Client) -> Result<T, SuiteError> + Sync,
    ) -> Result<(), SuiteError> {
        concurrently(&self.sides, |side| requests(&side.client))?;
        self.settle().map(drop)
    }

    /// Adds a row to the report, and returns the traffic of the nodes with two providers. `goal` is for their share of
    /// the direct time. `step` gets the step's number.
    pub(super) fn measure(
        &mut self,
        title: &str,
        method: Method,
        goal: Goal,
        step: impl Fn(&Client, usize) -> Result<Duration, SuiteError> + Sync,
    ) -> Result<Traffic, SuiteError> {
        let before = self.traffic();
        let times = self.times(method, step)?;
        let after = self.settle()?;
        let measurements: [Measurement; 4] = std::array::from_fn(|number| Measurement {
            side: self.sides[number].title,
            milliseconds: times[number].as_secs_f64() * 1e3,
            traffic: after[number].clone().since(&before[number]),
        });
        let [direct, holdfast, ..] = &measurements;
        let cells = measurements
            .iter()
            .map(|measurement| measurement.cells(title, direct));
        self.report.tables[self.table].rows.extend(cells);
        self.report.add(Figure {
            name: title.to_owned(),
            value: holdfast.milliseconds / direct.milliseconds,
            unit: "of direct",
            goal,
            detail: json!(measurements),
        });
        Ok(holdfast.traffic.clone())
    }

    /// Adds a figure that follows from a row's traffic.
    pub(super) fn add_cost(&mut self, name: &str, value: f64, unit: &'static str, goal: Goal) {
        self.report.add(Figure {
            name: format!("  {name}"),
            value,
            unit,
            goal,
            detail: serde_json::Value::Null,
        });
    }

    /// One time for each side.
    fn times(
        &self,
        method: Method,
        step: impl Fn(&Client, usize) -> Result<Duration, SuiteError> + Sync,
    ) -> Result<Vec<Duration>, SuiteError> {
        let run = |side: &Side, steps: usize| -> Result<Vec<Duration>, SuiteError> {
            (0..steps).map(|number| step(&side.client, number)).collect()
        };
        match method {
            Method::Median(steps) => {
                let mut times = vec![Vec::new(); self.sides.len()];
                for number in 0..steps {
                    for (side, times) in self.sides.iter().zip(&mut times) {
                        times.push(step(&side.client, number)?);
                    }
                }
                Ok(times.into_iter().map(|times| percentile(times, 50)).collect())
            }
            Method::Total(steps) => {
                let total = |side: &Side| run(side, steps).map(|times| times.iter().sum::<Duration>());
                self.sides.iter().map(total).collect()
            }
            Method::Tail(steps) => concurrently(&self.sides, |side| {
                side.providers.link.set(Conditions {
                    has_slow_responses: true,
                    ..self.conditions
                });
                let times = run(side, steps)?;
                side.providers.link.set(self.conditions);
                Ok(percentile(times, 99))
            }),
        }
    }

    /// Waits for the off-site copies and for requests that no client waits for, and returns the traffic so far.
    fn settle(&self) -> Result<[Traffic; 4], SuiteError> {
        self.deployment.wait_for_offsite_copies()?;
        loop {
            let earlier = self.traffic();
            sleep(self.conditions.round_trip * QUIET_ROUND_TRIPS);
            if self.traffic() == earlier {
                return Ok(earlier);
            }
        }
    }

    fn traffic(&self) -> [Traffic; 4] {
        self.sides.each_ref().map(|side| side.providers.traffic())
    }
}

/// By nearest rank. `times` must not be empty.
pub(super) fn percentile(mut times: Vec<Duration>, percent: usize) -> Duration {
    times.sort_unstable();
    times[(times.len() * percent).div_ceil(100) - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let times = |count| (1..=count).rev().map(Duration::from_secs).collect();
        assert_eq!(percentile(times(200), 99).as_secs(), 198);
        assert_eq!(percentile(times(3), 50).as_secs(), 2);
        assert_eq!(percentile(times(1), 50).as_secs(), 1);
    }
}
