//! Repair and drain of 1 MiB objects compared with `rclone copy`.

use std::process::Command;
use std::time::Instant;

use cluster_tests_provider::{ACCESS_KEY, BUCKET, SECRET_KEY};
use serde_json::json;

use super::rig::{NAMES, Rig};
use crate::report::{Figure, Goal, Report};
use crate::servers::output;
use crate::suite::{MIB, Plan, SuiteError};

/// Copies that rclone makes at a time: the default of `replication.concurrency`.
const TRANSFERS: &str = "5";

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let repair = repair(plan)?;
    let rig = Rig::start(plan, 1)?;
    rig.leader()?.fill("large", plan.mebibytes, MIB)?;
    let rclone = rclone(&rig)?;
    for (job, seconds) in [("repair", repair), ("drain", drain(&rig, NAMES[0])?)] {
        report.add(Figure {
            name: format!("s3s-fs: {job}, of rclone copy"),
            value: 100.0 * rclone / seconds,
            unit: "%",
            goal: Goal::AtLeast(70.0),
            detail: json!({ "objects": plan.mebibytes, "seconds": seconds, "rclone_seconds": rclone }),
        });
    }
    Ok(())
}

/// Seconds until what was written during an outage has its second copy.
fn repair(plan: &Plan) -> Result<f64, SuiteError> {
    let rig = Rig::start(plan, 2)?;
    rig.nodes.admin(&["jobs", "pause", "repair"])?;
    rig.gates[1].set_down(true);
    rig.leader()?.fill("large", plan.mebibytes, MIB)?;
    rig.gates[1].set_down(false);
    rig.until(NAMES[1], |backend| backend["unusable_from"] == json!([]))?;
    let begun = Instant::now();
    rig.nodes.admin(&["jobs", "resume", "repair"])?;
    // One more is the first object of the rig.
    rig.until(NAMES[1], |backend| backend["replicas"] == plan.mebibytes + 1)?;
    Ok(begun.elapsed().as_secs_f64())
}

/// Seconds until a backend holds no copy.
fn drain(rig: &Rig<'_>, name: &str) -> Result<f64, SuiteError> {
    let begun = Instant::now();
    rig.nodes.admin(&["backends", "drain", name, "--detach"])?;
    rig.until(name, |backend| backend["replicas"] == 0)?;
    Ok(begun.elapsed().as_secs_f64())
}

/// Seconds that rclone takes for the same blobs.
fn rclone(rig: &Rig<'_>) -> Result<f64, SuiteError> {
    // Without the last slash rclone asks for the folder as an object, which s3s-fs answers with 500.
    let remote = |provider: usize, folder| {
        format!(
            ":s3,provider=Other,no_check_bucket,access_key_id={ACCESS_KEY},secret_access_key={SECRET_KEY},\
             endpoint='http://{}':{BUCKET}/{folder}/",
            rig.providers[provider].address()
        )
    };
    let mut command = Command::new("rclone");
    command
        .env_clear()
        .args(["copy", "--config", "/dev/null", "--transfers", TRANSFERS]);
    let begun = Instant::now();
    output(command.args([remote(0, ".holdfast"), remote(1, "rclone")]))?;
    let seconds = begun.elapsed().as_secs_f64();
    std::fs::remove_dir_all(rig.providers[1].folder().join("rclone"))?;
    Ok(seconds)
}
