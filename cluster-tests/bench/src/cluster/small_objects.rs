//! Many 1 KiB objects on the cluster that `holdfast init` sets up: write rate, disk space, memory, and the repair of
//! a lost disk.

use std::net::SocketAddr;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

use cluster_tests_kit::process::Process;
use cluster_tests_provider::BUCKET;
use serde::Deserialize;
use serde_json::json;

use super::init_cluster::{InitCluster, Machine};
use super::{head, load};
use crate::load::{Outcome, Until};
use crate::report::{Figure, Goal, Report};
use crate::servers::output;
use crate::suite::{FOLDERS, Plan, SuiteError, checked, noise};

const SIZE: usize = 1 << 10;
const CLIENTS: usize = 32;
/// Requests that are signed at a time.
const BATCH: usize = 50_000;
/// Peak memory of a node, in MiB.
pub(super) const MEMORY: Goal = Goal::Under(512.0);
/// How long a repair may make no progress.
const STALL_LIMIT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(500);

/// A row of `holdfast admin backends list`.
#[derive(Deserialize)]
struct Backend {
    name: String,
    replicas: u64,
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let mut cluster = InitCluster::start(&plan.holdfast, &plan.disk)?;
    let written = write(&cluster, plan.objects)?;
    let write_rate = written.value;
    report.add(written);
    report.add(disk_space(plan, &cluster)?);
    report.add(cluster.peak_memory("writing 1 KiB objects", MEMORY));
    report.add(repair(plan, &mut cluster, write_rate)?);
    report.add(cluster.peak_memory("writing and repairing", MEMORY));
    Ok(cluster.remove()?)
}

pub(super) fn write(cluster: &InitCluster, objects: usize) -> Result<Figure, SuiteError> {
    let mut batches = Vec::new();
    for first in (0..objects).step_by(BATCH) {
        let end = objects.min(first + BATCH);
        let batch = write_batch(cluster, cluster.leader()?.address, first..end)?;
        eprintln!("{end} objects written, {:.0}/s", batch.per_second);
        batches.push(batch);
    }
    let seconds: f64 = batches.iter().map(|batch| batch.seconds).sum();
    Ok(Figure {
        name: format!("PUT of {objects} objects of 1 KiB, {CLIENTS} clients"),
        value: objects as f64 / seconds,
        unit: "per second",
        goal: Goal::None,
        detail: json!(batches),
    })
}

pub(super) fn write_batch(
    cluster: &InitCluster,
    node: SocketAddr,
    numbers: Range<usize>,
) -> Result<Outcome, SuiteError> {
    let paths = numbers.map(|n| format!("/{BUCKET}/{:04}/{n:035}", n % FOLDERS));
    let heads = paths.map(|path| head(&cluster.signer, "PUT", &path, SIZE));
    let requests = load(vec![node], CLIENTS, Until::AllSent, heads.collect(), noise(SIZE));
    checked("write objects", requests.run()?)
}

pub(super) fn disk_space(plan: &Plan, cluster: &InitCluster) -> Result<Figure, SuiteError> {
    let replicas = count_replicas(plan, &cluster.machines[0], |_| true)?;
    let mut backups = 0;
    let mut bytes = 0;
    for machine in &cluster.machines {
        let folder = machine.disk().join(".holdfast/backups");
        if folder.exists() {
            backups += allocated_bytes(&folder)?;
        }
        bytes += allocated_bytes(&machine.disk())?;
    }
    Ok(Figure {
        name: "disk space per replica of 1 KiB, without metadata backups".to_owned(),
        value: bytes.saturating_sub(backups) as f64 / replicas as f64,
        unit: "bytes",
        goal: Goal::Under(2.0 * SIZE as f64),
        detail: json!({ "allocated_bytes": bytes, "backup_bytes": backups, "replicas": replicas }),
    })
}

/// Empties a follower's disk, and measures from `disks replace` until the metadata lists no replica on it.
pub(super) fn repair(plan: &Plan, cluster: &mut InitCluster, write_rate: f64) -> Result<Figure, SuiteError> {
    let address = cluster.leader()?.address;
    let leader = cluster.nodes.iter().position(|node| node.address == address);
    let leader = leader.ok_or(SuiteError::NoLeader)?;
    let follower = (leader + 1) % cluster.nodes.len();
    let before = count_replicas(plan, &cluster.machines[leader], |_| true)?;
    cluster.restart_with_empty_disk(&plan.holdfast, follower)?;

    let machine = &cluster.machines[leader];
    // `init` names a disk after its node.
    let disk = cluster.machines[follower].name.as_str();
    let lost = count_replicas(plan, machine, |name| name == disk)?;
    let begun = Instant::now();
    replace_disk(plan, machine, disk)?;
    let seconds = begun.elapsed().as_secs_f64();
    let after = count_replicas(plan, machine, |_| true)?;
    if lost == 0 || after < before {
        return Err(SuiteError::Invalid(format!(
            "{lost} of {before} replicas were lost, and {after} exist after the repair"
        )));
    }
    Ok(Figure {
        name: format!("repair of a lost disk with {lost} replicas"),
        value: lost as f64 / seconds,
        unit: "per second",
        goal: Goal::AtLeast((2.0 * write_rate).round()),
        detail: json!({ "replicas": lost, "seconds": seconds }),
    })
}

/// Returns once `disk` has no replica. The command would also wait for the backend's removal.
fn replace_disk(plan: &Plan, machine: &Machine, disk: &str) -> Result<(), SuiteError> {
    let log = machine.folder.join("replace.log");
    let mut command = machine.admin_command(&plan.holdfast);
    command.args(["backends", "disks", "replace", disk, "--same-filesystem"]);
    let mut process = Process::spawn(command.args(["--timeout", "1h"]), &log)?;
    let mut fewest = u64::MAX;
    let begun = Instant::now();
    let mut progressed = begun;
    while fewest > 0 {
        std::thread::sleep(POLL);
        let left = count_replicas(plan, machine, |name| name == disk)?;
        if left / (BATCH as u64) < fewest / (BATCH as u64) {
            eprintln!("{left} replicas left to repair after {:.0?}", begun.elapsed());
        }
        if left < fewest {
            fewest = left;
            progressed = Instant::now();
        }
        let has_failed = process.0.try_wait()?.is_some_and(|status| !status.success());
        if has_failed || progressed.elapsed() > STALL_LIMIT {
            let printed = fs::read_to_string(&log)?;
            return Err(SuiteError::Stuck(format!("{left} replicas on {disk}: {printed}")));
        }
    }
    Ok(())
}

/// Replicas on the backends whose names match, according to the metadata.
pub(super) fn count_replicas(
    plan: &Plan,
    machine: &Machine,
    matches: impl Fn(&str) -> bool,
) -> Result<u64, SuiteError> {
    let printed = output(machine.admin_command(&plan.holdfast).args(["backends", "list"]))?;
    let backends: Vec<Backend> = serde_json::from_slice(&printed).map_err(io::Error::other)?;
    let matching = backends.iter().filter(|backend| matches(&backend.name));
    Ok(matching.map(|backend| backend.replicas).sum())
}

/// Like `du`, but skips files that a running node deletes meanwhile.
fn allocated_bytes(path: &Path) -> io::Result<u64> {
    let metadata = fs::symlink_metadata(path)?;
    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            match allocated_bytes(&entry?.path()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => bytes += result?,
            }
        }
    }
    Ok(bytes)
}
