//! Migrations into one node: speed compared with `rclone copy`, requests of a repeat, and scaling with folder size.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use cluster_tests_provider::{BUCKET, Dialect, Double, Provider, REGION, RealServer};
use serde_json::{Value, json};

use super::{HOST, head, send_all};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, median};
use crate::servers::{Holdfast, HoldfastSetup, directory, output};
use crate::suite::{KIB_4, MIB, Plan, SuiteError, noise, write_files};

/// Objects that rclone copies at a time: as many as the transfer job.
const TRANSFERS: &str = "8";
const SMALL_OBJECTS: usize = 4_000;
/// More than one page of a listing.
const REPEATED_OBJECTS: usize = 1_500;
/// The limit for one migration.
const TIMEOUT: &str = "200s";
/// The node's subfolder of the plan's folders.
const NODE: &str = "migration";

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    report.add(beside_rclone(
        plan,
        "4 KiB",
        KIB_4,
        SMALL_OBJECTS.min(plan.objects),
    )?);
    report.add(large_objects(plan)?);
    report.add(unchanged_repeat(plan)?);
    report.add(large_folder(plan)?);
    Ok(())
}

pub(super) fn large_objects(plan: &Plan) -> Result<Figure, SuiteError> {
    beside_rclone(plan, "8 MiB", 8 * MIB, plan.mebibytes.div_ceil(8))
}

/// Both sides copy from one MinIO to another, which is the node's backend.
fn beside_rclone(plan: &Plan, title: &str, size: usize, objects: usize) -> Result<Figure, SuiteError> {
    let source = filled_minio(plan, size, objects)?;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..plan.rounds {
        theirs.push(rclone_seconds(&source, &minio(plan)?)?);
        let target = minio(plan)?;
        let backends = format!(
            "backends: [{{name: minio, unsigned_payload: true, {}}}]\n",
            minio_settings(target.address())
        );
        let node = Node::start(plan, &backends, &minio_settings(source.address()))?;
        ours.push(node.migrate(&[], objects)?);
        node.remove()?;
    }
    let detail = json!({ "objects": objects, "seconds": ours, "rclone_seconds": theirs });
    Ok(Figure {
        name: format!("migration: {title} objects, of rclone copy"),
        value: 100.0 * median(theirs) / median(ours),
        unit: "%",
        goal: Goal::AtLeast(80.0),
        detail,
    })
}

fn unchanged_repeat(plan: &Plan) -> Result<Figure, SuiteError> {
    let objects = REPEATED_OBJECTS.min(plan.objects);
    let source = filled_minio(plan, KIB_4, objects)?;
    let double = Arc::new(Double::new(Dialect::Plain));
    let proxy = Provider::forward(source.address(), (Ipv4Addr::LOCALHOST, 0).into(), double.clone())?;
    let node = Node::over_directory(plan, &minio_settings(proxy.address()))?;
    node.migrate(&[], objects)?;
    let earlier = double.requests().len();
    let seconds = node.migrate(&["--update"], objects)?;
    node.remove()?;
    let requests = double.requests().split_off(earlier);
    let others = requests
        .iter()
        .filter(|request| !request.starts_with("List"))
        .count();
    Ok(Figure {
        name: "migration: unchanged repeat, other than listings".to_owned(),
        value: others as f64,
        unit: "requests",
        goal: Goal::Under(1.0),
        detail: json!({ "objects": objects, "seconds": seconds, "requests": requests }),
    })
}

fn large_folder(plan: &Plan) -> Result<Figure, SuiteError> {
    let few = plan.objects.div_ceil(50);
    let many = 10 * few;
    let short = folder_seconds(plan, few)?;
    let long = folder_seconds(plan, many)?;
    Ok(Figure {
        name: format!("migration: folder of {many} files, of {few}"),
        value: long / short,
        unit: "times",
        goal: Goal::Under(12.0),
        detail: json!({ "seconds": [short, long] }),
    })
}

fn folder_seconds(plan: &Plan, files: usize) -> Result<f64, SuiteError> {
    let source = plan.memory.join("migration-source");
    write_files(&source, "file", files, &noise(100))?;
    let node = Node::over_directory(plan, &format!("path: {}", source.display()))?;
    let seconds = node.migrate(&[], files)?;
    node.remove()?;
    fs::remove_dir_all(source)?;
    Ok(seconds)
}

fn rclone_seconds(source: &RealServer, target: &RealServer) -> Result<f64, SuiteError> {
    let mut command = Command::new("rclone");
    command
        .env_clear()
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .args(["copy", "--config", "/dev/null", "--transfers", TRANSFERS])
        .args([source, target].map(|server| server.rclone_remote() + BUCKET));
    let begun = Instant::now();
    output(&mut command)?;
    Ok(begun.elapsed().as_secs_f64())
}

fn minio(plan: &Plan) -> Result<RealServer, SuiteError> {
    fs::create_dir_all(&plan.memory)?;
    RealServer::minio_in(&plan.memory).ok_or(SuiteError::NoMinio)
}

fn filled_minio(plan: &Plan, size: usize, objects: usize) -> Result<RealServer, SuiteError> {
    let server = minio(plan)?;
    let signer = Presigner::new(RealServer::ACCESS_KEY, RealServer::SECRET_KEY, HOST);
    let heads = (0..objects).map(|n| head(&signer, "PUT", &format!("/{BUCKET}/{n}"), size));
    send_all("fill the source", server.address(), heads.collect(), noise(size))?;
    Ok(server)
}

fn minio_settings(address: SocketAddr) -> String {
    format!(
        "endpoint: 'http://{address}', region: {REGION}, bucket: {BUCKET}, access_key_id: {}, secret_access_key: {}",
        RealServer::ACCESS_KEY,
        RealServer::SECRET_KEY
    )
}

/// A new node with one bucket and one remote.
struct Node<'a> {
    plan: &'a Plan,
    process: Holdfast,
}

impl<'a> Node<'a> {
    fn start(plan: &'a Plan, backends: &str, remote: &str) -> Result<Self, SuiteError> {
        let storage =
            format!("{backends}remotes: [{{name: old, {remote}}}]\nbuckets: [{{name: {BUCKET}}}]\n");
        let folder = plan.disk.join(NODE);
        let process = Holdfast::start(&HoldfastSetup::new(&plan.holdfast, &folder, &storage))?;
        Ok(Self { plan, process })
    }

    fn over_directory(plan: &'a Plan, remote: &str) -> Result<Self, SuiteError> {
        Self::start(plan, &directory(&plan.memory.join(NODE))?, remote)
    }

    /// Seconds until the bucket holds all `objects` of the remote.
    fn migrate(&self, flags: &[&str], objects: usize) -> Result<f64, SuiteError> {
        let mut arguments = vec!["migrate", "old", "--bucket", BUCKET];
        arguments.extend_from_slice(flags);
        let begun = Instant::now();
        let transfer = self.admin(&arguments)?;
        let is_complete = transfer["state"] == "done"
            && transfer["listed_objects"] == objects
            && transfer["left_objects"] == 0
            && transfer["skipped"] == 0;
        if !is_complete {
            return Err(SuiteError::Migration(transfer.to_string()));
        }
        Ok(begun.elapsed().as_secs_f64())
    }

    fn admin(&self, arguments: &[&str]) -> Result<Value, SuiteError> {
        let mut command = Command::new("timeout");
        command
            .args(["--verbose", TIMEOUT])
            .arg(&self.plan.holdfast)
            .args(["admin", "--json", "--data-dir"])
            .arg(self.plan.disk.join(NODE).join("data"))
            .args(arguments);
        serde_json::from_slice(&output(&mut command)?)
            .map_err(|error| SuiteError::Migration(error.to_string()))
    }

    /// Ends the node and deletes its data.
    fn remove(self) -> std::io::Result<()> {
        self.process.kill();
        let backend = self.plan.memory.join(NODE);
        if backend.exists() {
            fs::remove_dir_all(backend)?;
        }
        fs::remove_dir_all(self.plan.disk.join(NODE))
    }
}
