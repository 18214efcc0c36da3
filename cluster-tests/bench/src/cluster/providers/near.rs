//! Gateway overhead with a provider that has no added latency.

use std::time::Duration;

use serde_json::json;

use super::rig::{Rig, Side};
use crate::cluster::{load, per_second};
use crate::cpu::CpuClock;
use crate::load::{Load, Outcome, Requests, Until};
use crate::report::{Figure, Goal, Report, median};
use crate::suite::{
    CLIENTS, KIB_4, MIB, Plan, SMALL_OBJECTS, SuiteError, checked, md5_megabytes_per_second, noise,
};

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

/// One long body at a time, in and out.
pub(super) fn huge_bodies(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let rig = Rig::start(plan, 1)?;
    for (method, repeat) in [("PUT", plan.mebibytes), ("GET", 0)] {
        let rate = |side: Side| -> Result<f64, SuiteError> {
            let transfer = Load {
                addresses: vec![side.address],
                clients: 1,
                until: Until::AllSent,
                pace: None,
                tls: None,
                requests: Requests {
                    heads: side.heads(method, "huge", 1, repeat * MIB),
                    block: noise(MIB),
                    repeat,
                },
            };
            Ok(checked("transfer a long body", transfer.run()?)?.megabytes_per_second)
        };
        let mut ours = Vec::new();
        let mut direct = Vec::new();
        let nodes = CpuClock::of(rig.nodes.pids());
        let provider = CpuClock::of_this_process();
        for _ in 0..plan.rounds {
            ours.push(rate(rig.leader()?)?);
            direct.push(rate(rig.direct(0))?);
        }
        let detail = json!({
            "nodes_cpu_seconds_per_body": nodes.elapsed_seconds() / plan.rounds as f64,
            "provider_and_generator_cpu_seconds_per_body": provider.elapsed_seconds() / (2 * plan.rounds) as f64,
            "megabytes_per_second": { "holdfast": ours, "direct": direct, "md5": md5_megabytes_per_second(&noise(MIB), 64) },
        });
        report.add(Figure {
            name: format!("s3s-fs: {} MiB {method}, of direct", plan.mebibytes),
            value: 100.0 * median(ours) / median(direct),
            unit: "%",
            goal: Goal::AtLeast(80.0),
            detail,
        });
    }
    Ok(())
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
