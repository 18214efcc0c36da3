//! Replication and notification rules on the cluster that `holdfast init` sets up: their cost, lag and drain rate.

mod rule;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde_json::{Value, json};

use super::init_cluster::InitCluster;
use super::store::Store;
use super::webhook::{NOTIFICATION_RULE, Webhook};
use crate::report::{Figure, Goal, Report};
use crate::servers::output;
use crate::suite::{Plan, SuiteError};
use rule::Rule;

/// Each bucket with a rule is named after it.
const REPLICATION: &str = "replication";
const NOTIFICATION: &str = "notification";
/// Objects that rclone copies at a time: as many as the replication job.
const TRANSFERS: &str = "32";

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let cluster = InitCluster::start(&plan.holdfast, &plan.disk)?;
    let source = Store {
        binary: &plan.holdfast,
        cluster: &cluster,
    };
    replication(plan, &source, report)?;
    notification(plan, &source, report)?;
    Ok(cluster.remove()?)
}

fn replication(plan: &Plan, source: &Store<'_>, report: &mut Report) -> Result<(), SuiteError> {
    let cluster = InitCluster::start(&plan.holdfast, &plan.disk.join("standby"))?;
    let standby = Store {
        binary: &plan.holdfast,
        cluster: &cluster,
    };
    let first_missing = |from: usize| standby.first_missing(REPLICATION, from);
    let mut rule = Rule::create_buckets(plan, source, REPLICATION, "replicate-buckets", &first_missing)?;
    pair(source, &standby, &cluster.machines[0].folder.join("secret"))?;
    rule.cost_while_paused(report)?;

    let objects = rule.written;
    let before = rclone_rate(source, &standby, "rclone-before", objects)?;
    let ours = rule.drain_rate()?;
    let after = rclone_rate(source, &standby, "rclone-after", objects)?;
    standby.check_contents(REPLICATION, objects)?;
    report.add(Figure {
        name: "replication: drain rate, of rclone copy".to_owned(),
        value: 100.0 * ours / f64::midpoint(before, after),
        unit: "%",
        goal: Goal::AtLeast(80.0),
        detail: json!({ "objects": objects, "per_second": ours, "rclone_per_second": [before, after] }),
    });

    rule.cost_while_sending(report)?;
    rule.lag(report)?;
    source.admin(&["buckets", "replication", "remove", REPLICATION])?;
    Ok(cluster.remove()?)
}

fn notification(plan: &Plan, source: &Store<'_>, report: &mut Report) -> Result<(), SuiteError> {
    let webhook = Webhook::start()?;
    let first_missing = |from: usize| -> Result<usize, SuiteError> { Ok(webhook.first_missing(from)) };
    let mut rule = Rule::create_buckets(plan, source, NOTIFICATION, "notify", &first_missing)?;
    let endpoint = format!("--endpoint=http://{}/", webhook.address);
    source.admin(&[
        "settings",
        "targets",
        "add",
        "hook",
        "--type=webhook",
        &endpoint,
        "--bucket",
        NOTIFICATION,
    ])?;
    source.configure(NOTIFICATION, "notification", NOTIFICATION_RULE)?;
    rule.cost_while_paused(report)?;
    report.add(Figure {
        name: "notification: drain rate".to_owned(),
        value: rule.drain_rate()?,
        unit: "per second",
        goal: Goal::None,
        detail: Value::Null,
    });
    rule.cost_while_sending(report)?;
    rule.lag(report)
}

fn pair(source: &Store<'_>, standby: &Store<'_>, secret_file: &Path) -> Result<(), SuiteError> {
    let setup = |store: &Store<'_>| {
        let mut command = store.cluster.machines[0].admin_command(store.binary);
        command.args(["buckets", "replication", "setup", REPLICATION]);
        command
    };
    standby.create_empty(REPLICATION)?;
    let printed = output(setup(standby).args(["--standby", "--force"]))?;
    let result: Value = serde_json::from_slice(&printed).unwrap_or_default();
    let field = |name: &str| {
        let value = result["key"][name].as_str().map(str::to_owned);
        value.ok_or_else(|| SuiteError::Invalid(format!("the standby printed no {name}")))
    };
    fs::write(secret_file, field("secret_access_key")?)?;
    let mut command = setup(source);
    command.arg(format!("--endpoint=http://{}", standby.cluster.nodes[0].address));
    command.arg("--access-key-id").arg(field("access_key_id")?);
    output(command.arg("--secret-file").arg(secret_file))?;
    Ok(())
}

/// Objects per second into a new bucket, between the same two nodes as the replication job.
fn rclone_rate(
    source: &Store<'_>,
    standby: &Store<'_>,
    bucket: &str,
    objects: usize,
) -> Result<f64, SuiteError> {
    standby.create_versioned(bucket)?;
    let from = source
        .cluster
        .signer
        .rclone_remote(source.cluster.leader()?.address);
    let to = standby
        .cluster
        .signer
        .rclone_remote(standby.cluster.nodes[0].address);
    let mut command = Command::new("rclone");
    command
        .env_clear()
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .args([
            "copy",
            "--config=/dev/null",
            "--max-duration=2m",
            "--transfers",
            TRANSFERS,
        ])
        .args([from + REPLICATION, to + bucket]);
    let begun = Instant::now();
    output(&mut command)?;
    let seconds = begun.elapsed().as_secs_f64();
    standby.check_listing(bucket, objects)?;
    Ok(objects as f64 / seconds)
}
