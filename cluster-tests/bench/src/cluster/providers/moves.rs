//! Repair and drain of 1 MiB objects compared with `rclone copy`, and the impact of a drain on clients.

use std::process::Command;
use std::time::{Duration, Instant};

use cluster_tests_provider::{ACCESS_KEY, BUCKET, SECRET_KEY};
use serde_json::json;

use super::rig::{NAMES, Rig};
use super::way::Distance;
use crate::cluster::load;
use crate::load::{Load, Until};
use crate::report::{Figure, Goal, Report};
use crate::servers::output;
use crate::suite::{KIB_4, MIB, Plan, SuiteError, checked};

/// Copies that rclone makes at a time: the default of `replication.concurrency`.
const TRANSFERS: &str = "5";
/// Small objects, and the clients that read them in the foreground.
const READERS: usize = 32;
/// Their GETs per second together.
const PACE: f64 = 400.0;

pub(super) fn measure(plan: &Plan, distance: Distance, report: &mut Report) -> Result<(), SuiteError> {
    let title = if distance == Distance::Near {
        "s3s-fs"
    } else {
        "distant"
    };
    let repair = repair(plan, distance)?;
    let rig = Rig::start(plan, 1)?;
    rig.leader()?.fill("large", plan.mebibytes, MIB)?;
    rig.set(distance);
    let rclone = rclone(&rig)?;
    for (job, seconds) in [("repair", repair), ("drain", drain(&rig, NAMES[0])?)] {
        report.add(Figure {
            name: format!("{title}: {job}, of rclone copy"),
            value: 100.0 * rclone / seconds,
            unit: "%",
            goal: Goal::AtLeast(70.0),
            detail: json!({ "objects": plan.mebibytes, "seconds": seconds, "rclone_seconds": rclone }),
        });
    }
    // Where one request in a hundred stalls, chance decides on which side of a stall the p99 lies.
    let distance = if distance == Distance::Far {
        Distance::Steady
    } else {
        distance
    };
    rig.set(distance);
    foreground(plan, &rig, title, report)
}

/// Seconds until what was written during an outage has its second copy.
fn repair(plan: &Plan, distance: Distance) -> Result<f64, SuiteError> {
    let rig = Rig::start(plan, 2)?;
    rig.nodes.admin(&["jobs", "pause", "repair"])?;
    rig.ways[1].set(Distance::Away);
    rig.leader()?.fill("large", plan.mebibytes, MIB)?;
    rig.set(distance);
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

/// All lies on the second backend, and is drained back to the first.
fn foreground(plan: &Plan, rig: &Rig<'_>, title: &str, report: &mut Report) -> Result<(), SuiteError> {
    let leader = rig.leader()?;
    leader.fill("small", READERS, KIB_4)?;
    rig.nodes.admin(&["backends", "cancel", NAMES[0]])?;
    let gets = || {
        let until = Until::Elapsed(Duration::from_secs(plan.seconds * plan.rounds as u64 * 2));
        let heads = leader.heads("GET", "small", READERS, 0);
        let paced = Load {
            pace: Some(PACE),
            ..load(vec![leader.address], READERS, until, heads, Vec::new())
        };
        checked("read in the foreground", paced.run()?)
    };
    let calm = gets()?;
    let before = rig.replicas(NAMES[1])?;
    // Nobody looks at it meanwhile: each look is a process, which clients would feel as they do the drain.
    rig.nodes.admin(&["backends", "drain", NAMES[1], "--detach"])?;
    let busy = gets()?;
    let left = rig.replicas(NAMES[1])?;
    if left == 0 || left == before {
        return Err(SuiteError::Stuck(format!(
            "{left} of {before} copies are left: the drain has not run throughout; try more --mebibytes"
        )));
    }
    report.add(Figure {
        name: format!("{title}: 4 KiB GET under a drain, p99 of calm"),
        value: busy.p99_us as f64 / calm.p99_us as f64,
        unit: "times",
        goal: Goal::Under(1.5),
        detail: json!({ "calm": calm, "under_a_drain": busy, "moved_per_second": (before - left) as f64 / busy.seconds }),
    });
    Ok(())
}
