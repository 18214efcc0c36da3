//! Gateway overhead with a provider that has no added latency.

use std::time::Duration;

use serde_json::json;

use super::distant::huge_bodies_of;
use super::rig::{Rig, Side};
use crate::cluster::{load, per_second};
use crate::cpu::CpuClock;
use crate::load::{Outcome, Until};
use crate::report::{Figure, Goal, Report, median};
use crate::suite::{CLIENTS, KIB_4, Plan, SMALL_OBJECTS, SuiteError, checked, noise};

/// More PUTs than `s3s-fs` takes in a second, so that each is of a new object.
const PUTS_PER_SECOND: usize = 20_000;

pub(super) fn small_objects(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let rig = Rig::start(plan, 1)?;
    let objects = SMALL_OBJECTS.min(plan.objects);
    rig.leader()?.fill("small", objects, KIB_4)?;
    rig.direct(0).fill("small", objects, KIB_4)?;
    let gets = |side: &Side, _| side.heads("GET", "small", objects, 0);
    let puts = |side: &Side, round| {
        side.heads(
            "PUT",
            &format!("new-{round}"),
            plan.seconds as usize * PUTS_PER_SECOND,
            KIB_4,
        )
    };

    report.add(Rounds::run(plan, &rig, CLIENTS, &[], gets)?.share("GET"));
    let alone = Rounds::run(plan, &rig, 1, &[], gets)?;
    let p50 = |rounds: &[Outcome]| median(rounds.iter().map(|round| round.p50_us as f64 / 1e3).collect());
    report.add(Figure {
        name: "s3s-fs: 4 KiB GET, 1 client, p50 over direct".to_owned(),
        value: p50(&alone.holdfast) - p50(&alone.direct),
        unit: "ms",
        goal: Goal::Under(0.6),
        detail: json!(alone),
    });
    report.add(Rounds::run(plan, &rig, CLIENTS, &noise(KIB_4), puts)?.share("PUT"));
    Ok(())
}

pub(super) fn huge_bodies(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    huge_bodies_of(plan, &Rig::start(plan, 1)?, "s3s-fs", 80.0, report)
}

/// Alternating rounds of both sides. The CPU seconds of the generator include those of the provider.
#[derive(Default, serde::Serialize)]
struct Rounds {
    holdfast: Vec<Outcome>,
    direct: Vec<Outcome>,
    /// Of the three nodes together: on few cores, this beside the provider's decides the share.
    nodes_cpu_us_per_request: Vec<f64>,
}

impl Rounds {
    fn run(
        plan: &Plan,
        rig: &Rig<'_>,
        clients: usize,
        block: &[u8],
        heads: impl Fn(&Side, usize) -> Vec<Vec<u8>>,
    ) -> Result<Self, SuiteError> {
        let mut rounds = Self::default();
        for round in 0..plan.rounds {
            let timed = |side: Side| {
                let until = Until::Elapsed(Duration::from_secs(plan.seconds));
                checked(
                    "measure",
                    load(
                        vec![side.address],
                        clients,
                        until,
                        heads(&side, round),
                        block.to_vec(),
                    )
                    .run()?,
                )
            };
            let (ours, cpu) = rig.nodes.steadily(|_, _| {
                let cpu = CpuClock::of(rig.nodes.pids());
                Ok((timed(rig.leader()?)?, cpu.elapsed_seconds()))
            })?;
            rounds.nodes_cpu_us_per_request.push(cpu * 1e6 / ours.ok as f64);
            rounds.holdfast.push(ours);
            rounds.direct.push(timed(rig.direct(0))?);
        }
        Ok(rounds)
    }

    fn share(&self, method: &str) -> Figure {
        Figure {
            name: format!("s3s-fs: 4 KiB {method}, {CLIENTS} clients, of direct"),
            value: 100.0 * per_second(&self.holdfast) / per_second(&self.direct),
            unit: "%",
            goal: Goal::AtLeast(60.0),
            detail: json!(self),
        }
    }
}
