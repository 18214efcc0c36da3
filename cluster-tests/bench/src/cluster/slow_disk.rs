//! Measures group commit: how many commits share one log sync on a slow disk.
//!
//! The disk is a test file system that delays syncs. A fast real disk would not show the effect, and results from
//! slow real disks would not be comparable between machines.

use std::fs;
use std::time::Duration;

use cluster_tests_powercut::{Effect, Fault, MountOptions, OpClass, PowerCutFs};
use serde_json::json;

use super::nodes::{self, Nodes};
use super::{load, new_objects, send_all};
use crate::load::Until;
use crate::report::{Figure, Goal, Report};
use crate::suite::{BUCKET, CLIENTS, KIB_4, Plan, SuiteError, checked, noise};

/// What a sync takes at least.
const SYNC_MILLIS: u64 = 2;

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let folder = nodes::folder(plan).join("slow");
    let options = MountOptions::with_binary(plan.holdfast.with_file_name("holdfast-powercut"));
    let mut disks = Vec::new();
    for number in 0..3 {
        let (backing, mountpoint) = (
            folder.join(format!("backing-{number}")),
            folder.join(format!("disk-{number}")),
        );
        fs::create_dir_all(&backing)?;
        fs::create_dir_all(&mountpoint)?;
        disks.push(PowerCutFs::mount(&backing, &mountpoint, &options).map_err(slow_disk)?);
    }
    let data = [0, 1, 2].map(|number: usize| disks[number].mountpoint().join("data"));
    let nodes = Nodes::start(plan, "slow", data)?;
    let signer = super::signer();
    let leader = nodes.leadership()?.leader;
    let bucket = vec![super::head(&signer, "PUT", &format!("/{BUCKET}"), 0)];
    send_all("create the bucket", nodes.address(leader), bucket, Vec::new())?;
    for disk in &disks {
        let slow = Fault {
            on: vec![OpClass::SyncFile],
            path: "**".to_owned(),
            effect: Effect::DelayMillis(SYNC_MILLIS),
            skip: 0,
            times: None,
        };
        disk.control().inject(slow).map_err(slow_disk)?;
    }
    let (commands, syncs, outcome) = nodes.steadily(|leadership, earlier| {
        let leader = leadership.leader;
        let counters = || -> Result<[f64; 2], SuiteError> {
            Ok([
                nodes.metric(leader, "holdfast_raft_applied_commands_total")?,
                nodes.metric(leader, "holdfast_raft_log_syncs_total")?,
            ])
        };
        let heads = new_objects(&signer, &format!("slow-{earlier}"), plan.seconds);
        let until = Until::Elapsed(Duration::from_secs(plan.seconds));
        let before = counters()?;
        let load = load(vec![nodes.address(leader)], CLIENTS, until, heads, noise(KIB_4));
        let outcome = checked("write to slow disks", load.run()?)?;
        let after = counters()?;
        Ok((after[0] - before[0], after[1] - before[1], outcome))
    })?;
    report.add(Figure {
        name: format!("3 nodes: commits per sync, each {SYNC_MILLIS} ms or more"),
        value: commands / syncs,
        unit: "",
        goal: Goal::AtLeast(8.0),
        detail: json!({ "commands": commands, "syncs": syncs, "load": outcome }),
    });
    drop(nodes);
    drop(disks);
    Ok(())
}

fn slow_disk(error: impl std::fmt::Display) -> SuiteError {
    SuiteError::SlowDisk(error.to_string())
}
