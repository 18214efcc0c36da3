//! Background work at two sizes, a factor of ten apart, on the cluster that `holdfast init` sets up.

use std::io::{Read, Seek, SeekFrom};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

use cluster_tests_kit::wait;
use serde::Deserialize;
use serde_json::{Value, json};

use super::idle;
use super::init_cluster::{InitCluster, Machine};
use super::small_objects::{MEMORY, count_replicas, disk_space, repair, write, write_batch};
use crate::report::{Figure, Goal, Report};
use crate::servers::{Holdfast, output};
use crate::suite::{Plan, SuiteError};

/// How long a full backup, the attachment of a disk or the start of a scrub may take.
const LIMIT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(100);
/// Objects written between two polls.
const FEW: usize = 200;
/// Objects written to measure a new disk's share.
const SAMPLE: usize = 2_000;
const SCRUBBED: &str = r#"s3o_integrity_checks_total{operation="scrub"}"#;
const SCRUB_TIME: Duration = Duration::from_secs(10);

/// The output of `holdfast admin backends disks add`.
#[derive(Deserialize)]
struct AddedDisk {
    backend: String,
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    fs::create_dir_all(&plan.disk)?;
    let mut snapshot_goal = Goal::None;
    for objects in [plan.objects / 10, plan.objects] {
        let mut add = |mut figure: Figure| {
            figure.name = format!("{objects} objects: {}", figure.name);
            report.add(figure);
        };
        let snapshot = snapshot_ms(plan, objects)?;
        add(figure(
            "Raft snapshot after 1,000 writes",
            snapshot,
            "ms",
            snapshot_goal,
        ));
        snapshot_goal = Goal::Under((2.0 * snapshot).ceil());

        let mut cluster = start(plan)?;
        let written = write(&cluster, objects)?;
        let write_rate = written.value;
        add(written);
        // Filling the cluster takes long, so a failed step does not cancel the others.
        let mut errors = Vec::new();
        let mut record = |result: Result<Figure, SuiteError>| match result {
            Ok(figure) => add(figure),
            Err(error) => {
                eprintln!("{objects} objects: {error}");
                errors.push(error);
            }
        };
        record(disk_space(plan, &cluster));
        record(log_backups(plan, &cluster));
        record(new_disk(plan, &cluster));
        // The repair restarts a node, which resets its peak.
        record(Ok(cluster.peak_memory("writing", MEMORY)));
        record(repair(plan, &mut cluster, write_rate));
        record(Ok(cluster.peak_memory("writing and repairing", MEMORY)));
        record(idle::settled_cpu(&cluster));
        record(Ok(idle::memory(&cluster)));
        record(status_after_restart(plan, &mut cluster));
        record(scrub(plan, &cluster));
        record(scrub_warning(plan, &cluster));
        if let Some(error) = errors.into_iter().next() {
            return Err(error);
        }
        cluster.remove()?;
    }
    Ok(())
}

fn figure(name: &str, value: f64, unit: &'static str, goal: Goal) -> Figure {
    Figure {
        name: name.to_owned(),
        value,
        unit,
        goal,
        detail: Value::Null,
    }
}

fn snapshot_ms(plan: &Plan, objects: usize) -> Result<f64, SuiteError> {
    let mut command = Command::new(&plan.state_size);
    command.arg(objects.to_string()).arg(plan.disk.join("state-size"));
    let printed: Value = serde_json::from_slice(&output(&mut command)?).map_err(io::Error::other)?;
    printed["snapshot_ms"]
        .as_f64()
        .ok_or_else(|| SuiteError::StateSize(printed.to_string()))
}

/// Backs up the log every second, so that a full backup spans several intervals.
fn start(plan: &Plan) -> Result<InitCluster, SuiteError> {
    InitCluster::start_with(&plan.holdfast, &plan.disk, |folder| {
        let path = folder.join("config/config.yaml");
        let edited = fs::read_to_string(&path)
            .and_then(|text| fs::write(&path, text.replace("backup:\n", "backup:\n  log_interval: 1s\n")));
        if let Err(error) = edited {
            eprintln!("cannot set backup.log_interval: {error}");
        }
        Command::new(&plan.holdfast)
    })
}

fn leader(cluster: &InitCluster) -> Result<(&Machine, &Holdfast), SuiteError> {
    let address = cluster.leader()?.address;
    let mut members = cluster.machines.iter().zip(&cluster.nodes);
    members
        .find(|(_, node)| node.address == address)
        .ok_or(SuiteError::NoLeader)
}

/// Writes objects until `is_done`, and returns how long that took.
fn write_until(
    cluster: &InitCluster,
    node: &Holdfast,
    what: &str,
    mut is_done: impl FnMut() -> Result<bool, SuiteError>,
) -> Result<Duration, SuiteError> {
    let begun = Instant::now();
    while !is_done()? {
        if begun.elapsed() > LIMIT {
            return Err(SuiteError::Invalid(format!("timed out waiting for {what}")));
        }
        write_batch(cluster, node.address, 0..FEW)?;
    }
    Ok(begun.elapsed())
}

fn log_backups(plan: &Plan, cluster: &InitCluster) -> Result<Figure, SuiteError> {
    const WRITTEN: &str = "s3o_backup_last_write_timestamp_seconds";
    let (machine, node) = leader(cluster)?;
    // The log has a line per request. Reading all of it would delay the polls.
    let mut log = fs::File::open(machine.folder.join("holdfast.log"))?;
    log.seek(SeekFrom::End(0))?;
    let mut appended = Vec::new();
    output(
        machine
            .admin_command(&plan.holdfast)
            .args(["jobs", "run", "backup"]),
    )?;
    let mut newest = 0.0;
    let mut changed = Instant::now();
    let mut longest = Duration::ZERO;
    let took = write_until(cluster, node, "the full backup", || {
        let written = node.metric(WRITTEN).ok_or(SuiteError::Metric(WRITTEN))?;
        longest = longest.max(changed.elapsed());
        if written > newest {
            newest = written;
            changed = Instant::now();
        }
        log.read_to_end(&mut appended)?;
        Ok(String::from_utf8_lossy(&appended).contains("wrote a metadata snapshot"))
    })?;
    let name =
        format!("longest time between log backups during a full backup of {took:.1?}, at an interval of 1 s");
    Ok(Figure {
        detail: json!({ "full_backup_seconds": took.as_secs_f64() }),
        ..figure(&name, longest.as_secs_f64(), "s", Goal::Under(3.0))
    })
}

fn new_disk(plan: &Plan, cluster: &InitCluster) -> Result<Figure, SuiteError> {
    let (machine, node) = leader(cluster)?;
    let path = machine.folder.join("state/added");
    fs::create_dir(&path)?;
    let mut command = machine.admin_command(&plan.holdfast);
    command.args(["backends", "disks", "add", "--same-filesystem"]);
    let printed = output(command.arg(&machine.name).arg(&path))?;
    let added: AddedDisk = serde_json::from_slice(&printed).map_err(io::Error::other)?;
    let replicas = || count_replicas(plan, machine, |name| name == added.backend);
    write_until(cluster, node, "the new disk", || Ok(replicas()? > 0))?;
    let before = replicas()?;
    write_batch(cluster, node.address, 0..SAMPLE)?;
    let share = replicas()?.saturating_sub(before) as f64 / SAMPLE as f64;
    Ok(figure(
        "writes that reach a new disk",
        100.0 * share,
        "%",
        Goal::Under(90.0),
    ))
}

/// From the start of a follower's process until its status has counted all replicas.
fn status_after_restart(plan: &Plan, cluster: &mut InitCluster) -> Result<Figure, SuiteError> {
    let address = cluster.leader()?.address;
    let follower = cluster.nodes.iter().position(|node| node.address != address);
    let follower = follower.ok_or(SuiteError::NoLeader)?;
    await_redundancy(plan, &cluster.machines[follower])?;
    cluster.restart(&plan.holdfast, follower)?;
    let ready = Instant::now();
    await_redundancy(plan, &cluster.machines[follower])?;
    let took = cluster.nodes[follower].ready_after + ready.elapsed();
    let name = "status is right after a clean restart";
    Ok(figure(name, took.as_secs_f64(), "s", Goal::Under(10.0)))
}

/// Waits until the node's status says that the cluster can survive a node failure.
fn await_redundancy(plan: &Plan, machine: &Machine) -> Result<(), SuiteError> {
    let mut status = Value::Null;
    let reported = wait::blocking(LIMIT, POLL, || {
        // A problem may change the exit code.
        let printed = machine
            .admin_command(&plan.holdfast)
            .arg("status")
            .output()
            .ok()?;
        status = serde_json::from_slice(&printed.stdout).ok()?;
        (status["health"]["survivable_node_failures"].as_u64()? > 0).then_some(())
    });
    reported.ok_or_else(|| SuiteError::Invalid(format!("status reports no survivable failure: {status}")))
}

/// Sets a period that cannot be met, so that scrub runs at its full speed.
fn scrub(plan: &Plan, cluster: &InitCluster) -> Result<Figure, SuiteError> {
    idle::settle(cluster)?;
    let (machine, node) = leader(cluster)?;
    let shown = output(machine.admin_command(&plan.holdfast).args(["settings", "show"]))?;
    let mut shown: Value = serde_json::from_slice(&shown).map_err(io::Error::other)?;
    let settings = &mut shown["settings"];
    settings["integrity"] = json!({ "enabled": true, "scrubber_period": "1s", "scrubber_interval": "1s" });
    let path = machine.folder.join("scrub.yaml");
    fs::write(&path, settings.to_string())?;
    output(
        machine
            .admin_command(&plan.holdfast)
            .args(["settings", "apply"])
            .arg(&path),
    )?;
    let checks = || node.metric(SCRUBBED).unwrap_or(0.0);
    let idle = checks();
    let before = wait::blocking(LIMIT, POLL, || Some(checks()).filter(|count| *count > idle));
    let before = before.ok_or_else(|| SuiteError::Invalid("timed out waiting for the scrub".to_owned()))?;
    std::thread::sleep(SCRUB_TIME);
    let rate = (checks() - before) / SCRUB_TIME.as_secs_f64();
    Ok(figure(
        "replicas scrubbed, once settled",
        rate,
        "per second",
        Goal::None,
    ))
}

fn scrub_warning(plan: &Plan, cluster: &InitCluster) -> Result<Figure, SuiteError> {
    // A problem may change the exit code.
    let status = cluster.machines[0]
        .admin_command(&plan.holdfast)
        .arg("status")
        .output()?;
    let warns = String::from_utf8_lossy(&status.stdout).contains("scrub will miss its period");
    let name = "status reports that scrub misses a period of 1 s";
    Ok(figure(name, f64::from(warns), "times", Goal::AtLeast(1.0)))
}
