//! The cluster that `holdfast init` sets up, compared with three distributed MinIO nodes on the same disk.
//!
//! In a container, distributed MinIO refuses loopback addresses. So this program runs MinIO's rounds in a copy of
//! itself, in a new network namespace whose loopback interface gets another address.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;
use cluster_tests_provider::{BUCKET, programs};

use super::init_cluster::InitCluster;
use super::workloads::{self, CONCURRENT_PUTS, Column, Sample, WORKLOADS};
use super::{head, send_all, signer};
use crate::report::{Goal, Report};
use crate::servers::{output, status_of};
use crate::suite::{ACCESS_KEY, Plan, SECRET_KEY, SuiteError};

/// Reserved for documentation by RFC 5737.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const PORTS: [u16; 3] = [9001, 9002, 9003];
/// Succeeds once the other two nodes form a write quorum, so no round starts with a drive offline.
const HEALTH: &str = "/minio/health/cluster?maintenance=true";
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let mut minio = Column::new("MinIO, 3 nodes");
    let mut current = Column::new("init cluster");
    let mut baseline = Column::new("Baseline, init cluster");
    for _ in 0..plan.rounds {
        minio.rounds.push(round_in_namespace(plan)?);
        current.rounds.push(holdfast_round(plan, &plan.holdfast)?);
        if let Some(binary) = &plan.baseline {
            baseline.rounds.push(holdfast_round(plan, binary)?);
        }
    }
    for (row, workload) in WORKLOADS.into_iter().enumerate() {
        let least = if workload == CONCURRENT_PUTS { 200.0 } else { 100.0 };
        report.add(current.relative_rate(row, &minio, "MinIO", Goal::AtLeast(least)));
    }
    let mut columns = vec![minio, current];
    if plan.baseline.is_some() {
        columns[1].compare_with_baseline(&baseline, report);
        columns.push(baseline);
    }
    report.tables.push(workloads::table(&columns));
    Ok(())
}

fn holdfast_round(plan: &Plan, binary: &Path) -> Result<Vec<Sample>, SuiteError> {
    let cluster = InitCluster::start(binary, &plan.disk)?;
    workloads::run(
        plan.seconds,
        cluster.leader()?.address,
        &cluster.signer,
        &cluster.pids(),
    )
}

fn round_in_namespace(plan: &Plan) -> Result<Vec<Sample>, SuiteError> {
    let folder = std::path::absolute(plan.disk.join("minio-cluster"))?;
    let script = format!("ip link set lo up && ip address add {ADDRESS}/32 dev lo && exec \"$@\"");
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-c", &script, "sh"]);
    command.arg(std::env::current_exe()?).arg("minio-round");
    command.arg(&folder).arg(plan.seconds.to_string());
    let printed = output(&mut command)?;
    fs::remove_dir_all(&folder)?;
    Ok(serde_json::from_slice(&printed).map_err(std::io::Error::other)?)
}

/// The part that runs inside the namespace. Prints its samples as JSON.
pub(crate) fn minio_round(folder: &Path, seconds: u64) -> Result<(), SuiteError> {
    // Fails outside the namespace, before any connection is made.
    drop(std::net::TcpListener::bind((ADDRESS, 0))?);
    let program = programs::find("minio").ok_or(SuiteError::NoMinio)?;
    fs::create_dir_all(folder)?;
    let log = folder.join("minio.log");
    let addresses = PORTS.map(|port| SocketAddr::from((ADDRESS, port)));
    let drives = PORTS.map(|port| format!("http://{ADDRESS}:{port}{}/{port}", folder.display()));
    let mut servers = Vec::new();
    for address in addresses {
        let mut command = Command::new(&program);
        command.args(["server", "--quiet", "--address", &address.to_string()]);
        command.args(&drives).env_clear().env("HOME", folder).envs([
            ("MINIO_ROOT_USER", ACCESS_KEY),
            ("MINIO_ROOT_PASSWORD", SECRET_KEY),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            // Allows drives on the root file system.
            ("MINIO_CI_CD", "1"),
        ]);
        servers.push(Process::spawn(&mut command, &log)?);
    }
    let is_healthy = |address: SocketAddr| status_of(address, HEALTH) == Some(200);
    let all_healthy = || addresses.into_iter().all(is_healthy).then_some(());
    if wait::blocking(START_LIMIT, POLL, all_healthy).is_none() {
        return Err(SuiteError::MinioCluster(fs::read_to_string(&log)?));
    }
    let signer = signer();
    let create = head(&signer, "PUT", &format!("/{BUCKET}"), 0);
    send_all("create the bucket", addresses[0], vec![create], Vec::new())?;
    let pids: Vec<u32> = servers.iter().map(|server| server.0.id()).collect();
    let samples = workloads::run(seconds, addresses[0], &signer, &pids)?;
    Ok(serde_json::to_writer(std::io::stdout(), &samples).map_err(std::io::Error::other)?)
}
