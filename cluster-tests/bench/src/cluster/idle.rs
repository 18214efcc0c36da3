//! What the cluster that `holdfast init` sets up uses without clients.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use cluster_tests_kit::wait;
use serde_json::Value;

use super::init_cluster::InitCluster;
use crate::cpu::{self, CpuClock};
use crate::report::{Figure, Goal, Report};
use crate::suite::{MIB, Plan, SuiteError};

/// Enough for the backups, markers and probes that follow a first start.
const AFTER_START: Duration = Duration::from_mins(4);
const CPU_WINDOW: Duration = Duration::from_secs(20);
/// Nodes that use less of a core have finished their background work.
const SETTLED_PERCENT: f64 = 8.0;
/// A rebalance follows a change of disks, and takes about 20 minutes for a million objects.
const SETTLE_LIMIT: Duration = Duration::from_mins(60);
/// The exit code of `timeout` if its command has run for the whole time.
const TIMED_OUT: i32 = 124;

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let mut sides = vec![("empty cluster", &plan.holdfast, Goal::Under(1.0))];
    sides.extend(
        plan.baseline
            .as_ref()
            .map(|binary| ("empty baseline", binary, Goal::None)),
    );
    for (title, binary, sync_goal) in sides {
        let mut add = |mut figure: Figure| {
            figure.name = format!("{title}: {}", figure.name);
            report.add(figure);
        };
        let cluster = InitCluster::start(binary, &plan.disk)?;
        sleep(AFTER_START);
        add(settled_cpu(&cluster)?);
        add(memory(&cluster));
        syncs(&cluster, sync_goal)?.into_iter().for_each(add);
        cluster.remove()?;
    }
    Ok(())
}

fn figure(name: &str, value: f64, unit: &'static str) -> Figure {
    Figure {
        name: name.to_owned(),
        value,
        unit,
        goal: Goal::None,
        detail: Value::Null,
    }
}

fn cpu_percent(cluster: &InitCluster) -> f64 {
    let clock = CpuClock::of(cluster.pids());
    sleep(CPU_WINDOW);
    100.0 * clock.elapsed_seconds() / CPU_WINDOW.as_secs_f64() / cluster.nodes.len() as f64
}

/// Waits until rebalancing, cleanup and compaction have ended.
pub(super) fn settle(cluster: &InitCluster) -> Result<(), SuiteError> {
    let is_settled = || (cpu_percent(cluster) < SETTLED_PERCENT).then_some(());
    wait::blocking(SETTLE_LIMIT, Duration::ZERO, is_settled)
        .ok_or_else(|| SuiteError::Invalid("the nodes stay busy without clients".to_owned()))
}

pub(super) fn settled_cpu(cluster: &InitCluster) -> Result<Figure, SuiteError> {
    settle(cluster)?;
    Ok(figure("idle CPU per node", cpu_percent(cluster), "% of a core"))
}

pub(super) fn memory(cluster: &InitCluster) -> Figure {
    let nodes = cluster.pids().into_iter().filter_map(cpu::memory);
    let largest = nodes.map(|memory| memory.resident).max();
    let mebibytes = largest.map_or(f64::NAN, |bytes| bytes as f64 / MIB as f64);
    figure("idle memory of the largest node", mebibytes, "MiB")
}

/// Uses strace, because a probe writes a file without a name, which leaves no trace in the directory.
fn syncs(cluster: &InitCluster, goal: Goal) -> Result<[Figure; 2], SuiteError> {
    let mut command = Command::new("timeout");
    command.args(["60", "strace", "-f", "-y", "-e", "trace=fsync,fdatasync"]);
    command.args(cluster.pids().iter().map(|pid| format!("--attach={pid}")));
    let traced = command.output()?;
    let printed = String::from_utf8_lossy(&traced.stderr);
    if traced.status.code() != Some(TIMED_OUT) {
        return Err(SuiteError::Count(format!(
            "strace must be installed, and needs root or kernel.yama.ptrace_scope=0: {printed}"
        )));
    }
    let mut on_disks = 0.0;
    for machine in &cluster.machines {
        let disk = fs::canonicalize(machine.disk())?.display().to_string();
        on_disks += printed.matches(disk.as_str()).count() as f64;
    }
    let elsewhere = printed.matches("sync(").count() as f64 - on_disks;
    Ok([
        Figure {
            goal,
            ..figure("idle syncs of object disks", on_disks, "per minute")
        },
        figure("idle syncs of metadata", elsewhere, "per minute"),
    ])
}
