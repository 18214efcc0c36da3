//! Runs the same load on two buckets in alternating rounds.

use std::ops::Range;

use serde::Serialize;
use serde_json::json;

use crate::cluster::init_cluster::InitCluster;
use crate::cpu::CpuClock;
use crate::load::{Load, Outcome};
use crate::report::{Figure, Goal, Report};
use crate::suite::{SuiteError, checked};

/// The numbers of one round's objects.
pub(super) fn slice(objects: usize, round: usize, rounds: usize) -> Range<usize> {
    objects * round / rounds..objects * (round + 1) / rounds
}

pub(super) struct Comparison {
    measured: Side,
    baseline: Side,
}

#[derive(Default, Serialize)]
struct Side {
    rounds: Vec<Outcome>,
    /// Of all nodes.
    cpu_seconds: f64,
}

impl Side {
    fn requests(&self) -> f64 {
        self.rounds.iter().map(|round| round.ok as f64).sum()
    }

    fn per_second(&self) -> f64 {
        self.requests() / self.rounds.iter().map(|round| round.seconds).sum::<f64>()
    }

    fn cpu_micros_per_request(&self) -> f64 {
        1e6 * self.cpu_seconds / self.requests()
    }
}

impl Comparison {
    /// The second bucket is the baseline. `load` gets a bucket and the round's number.
    pub(super) fn run(
        cluster: &InitCluster,
        buckets: [&str; 2],
        rounds: usize,
        mut load: impl FnMut(&str, usize) -> Result<Load, SuiteError>,
    ) -> Result<Self, SuiteError> {
        let mut sides = [Side::default(), Side::default()];
        for round in 0..rounds {
            for side in [round % 2, 1 - round % 2] {
                let requests = load(buckets[side], round)?;
                let cpu = CpuClock::of(cluster.pids());
                sides[side]
                    .rounds
                    .push(checked("compare buckets", requests.run()?)?);
                sides[side].cpu_seconds += cpu.elapsed_seconds();
            }
        }
        let [measured, baseline] = sides;
        Ok(Self { measured, baseline })
    }

    pub(super) fn rate(&self, name: String, goal: Goal) -> Figure {
        self.percentage(name, goal, Side::per_second)
    }

    /// Reports the rate and the CPU time, each of which may be worse than the baseline's by `factor`.
    pub(super) fn add_cost(&self, report: &mut Report, title: &str, request: &str, factor: f64) {
        let name = format!("{title}: {request} rate");
        report.add(self.rate(name, Goal::AtLeast((100.0 / factor).round())));
        let name = format!("{title}: CPU per {request}");
        let goal = Goal::Under((100.0 * factor).round());
        report.add(self.percentage(name, goal, Side::cpu_micros_per_request));
    }

    fn percentage(&self, name: String, goal: Goal, value: fn(&Side) -> f64) -> Figure {
        let measured = value(&self.measured);
        let baseline = value(&self.baseline);
        Figure {
            name,
            value: 100.0 * measured / baseline,
            unit: "%",
            goal,
            detail: json!({ "values": [measured, baseline], "measured": self.measured, "baseline": self.baseline }),
        }
    }
}
