//! Gateway overhead with high-latency providers that sometimes fail, for clients that retry once.

use std::net::SocketAddr;
use std::time::Instant;

use futures_util::future::join_all;
use serde_json::json;

use super::rig::{Rig, Side};
use super::way::Distance;
use crate::cpu::CpuClock;
use crate::report::{Figure, Goal, Report, median};
use crate::suite::{KIB_4, MIB, Plan, SuiteError, md5_megabytes_per_second, noise};
use crate::wire::Connection;

/// Enough for many samples, and too few to wait for a core.
const CLIENTS: usize = 16;
/// About what they send in a second. The median of 3,750 such delays is good to a third of a millisecond.
const PER_SECOND: usize = 250;

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let count = plan.seconds as usize * plan.rounds * PER_SECOND;
    for (copies, title) in [(1, "distant, 1 copy"), (2, "distant, 2 copies")] {
        let rig = Rig::start(plan, copies)?;
        rig.set(Distance::Far);
        let providers: Vec<Side> = (0..copies).map(|number| rig.direct(number)).collect();
        let direct = Sample::take(&providers, "PUT", "small", count, KIB_4)?;
        let puts = Sample::take(&[rig.leader()?], "PUT", "small", count, KIB_4)?;
        let gets = Sample::take(&[rig.leader()?], "GET", "small", count, 0)?;
        report.add(Figure {
            name: format!("{title}: 4 KiB PUT, p50 over direct"),
            value: puts.p50_ms - direct.p50_ms,
            unit: "ms",
            goal: Goal::Under(3.0),
            detail: json!({ "holdfast": puts, "slowest_of_direct": direct }),
        });
        report.add(Figure {
            name: format!("{title}: errors left after one retry"),
            value: (puts.failed_twice + gets.failed_twice) as f64,
            unit: "requests",
            goal: Goal::Under(1.0),
            detail: json!({ "each": count, "puts": puts, "gets": gets }),
        });
        if copies == 1 {
            huge_bodies_of(plan, &rig, title, 95.0, report)?;
        }
    }
    Ok(())
}

/// One long body at a time, in and out.
pub(super) fn huge_bodies_of(
    plan: &Plan,
    rig: &Rig<'_>,
    title: &str,
    goal: f64,
    report: &mut Report,
) -> Result<(), SuiteError> {
    let size = plan.mebibytes * MIB;
    for (method, length) in [("PUT", size), ("GET", 0)] {
        let rate = |side| {
            Sample::take(&[side], method, "huge", 1, length).map(|sample| size as f64 / 1e3 / sample.p50_ms)
        };
        let (mut ours, mut direct) = (Vec::new(), Vec::new());
        let (nodes, provider) = (CpuClock::of(rig.nodes.pids()), CpuClock::of_this_process());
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
            name: format!("{title}: {} MiB {method}, of direct", plan.mebibytes),
            value: 100.0 * median(ours) / median(direct),
            unit: "%",
            goal: Goal::AtLeast(goal),
            detail,
        });
    }
    Ok(())
}

/// Requests of which each goes to all sides at once, and lasts as long as the slowest takes, its retry included.
#[derive(serde::Serialize)]
struct Sample {
    p50_ms: f64,
    retried: usize,
    failed_twice: usize,
}

impl Sample {
    fn take(
        sides: &[Side],
        method: &str,
        folder: &str,
        count: usize,
        length: usize,
    ) -> Result<Self, SuiteError> {
        let heads: Vec<_> = sides
            .iter()
            .map(|side| side.heads(method, folder, count, length))
            .collect();
        let block = noise(length.min(MIB));
        let (heads, block, repeat) = (&heads, &block, length.div_ceil(MIB));
        let client = |first: usize| async move {
            let mut lines: Vec<_> = sides
                .iter()
                .map(|side| Line {
                    address: side.address,
                    connection: None,
                })
                .collect();
            let mut taken = Vec::new();
            for turn in (first..count).step_by(CLIENTS) {
                let begun = Instant::now();
                let sent = lines
                    .iter_mut()
                    .zip(heads)
                    .map(|(line, heads)| line.failures(&heads[turn], block, repeat));
                let failures = join_all(sent).await.into_iter().max().unwrap_or(0);
                taken.push((failures, begun.elapsed().as_secs_f64() * 1e3));
            }
            taken
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let taken = runtime.block_on(join_all((0..CLIENTS).map(client))).concat();
        let succeeded: Vec<f64> = taken
            .iter()
            .filter(|(failures, _)| *failures < TRIES)
            .map(|(_, ms)| *ms)
            .collect();
        Ok(Self {
            retried: taken.iter().filter(|(failures, _)| *failures > 0).count(),
            failed_twice: count - succeeded.len(),
            p50_ms: median(succeeded),
        })
    }
}

const TRIES: usize = 2;

/// A connection that is made anew after each failure.
struct Line {
    address: SocketAddr,
    connection: Option<Connection>,
}

impl Line {
    /// Sends a request, and again if it fails; how often it has.
    async fn failures(&mut self, head: &[u8], block: &[u8], repeat: usize) -> usize {
        for failures in 0..TRIES {
            if self.connection.is_none() {
                self.connection = Connection::open(self.address).await.ok();
            }
            if let Some(connection) = &mut self.connection
                && connection
                    .exchange(head, block, repeat)
                    .await
                    .is_ok_and(|answer| answer.status < 300)
            {
                return failures;
            }
            self.connection = None;
        }
        TRIES
    }
}
