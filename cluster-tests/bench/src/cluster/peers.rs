//! The cluster that `holdfast init` sets up, compared with MinIO and SeaweedFS on the same disk. Each sample gets a
//! new cluster, whose data is deleted afterwards.
//!
//! A copy of this program measures MinIO and SeaweedFS in a new network namespace, where their fixed ports are free.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use clap::{Args, ValueEnum};
use cluster_tests_kit::wait;
use cluster_tests_provider::BUCKET;

use super::init_cluster::{InitCluster, InitOptions};
use super::minio_cluster::{self, ADDRESS};
use super::store::request;
use super::workloads::{self, CONCURRENT_PUTS, Column, Sample, Workload};
use super::{head, seaweed_cluster, send_all, signer};
use crate::endpoint::Endpoint;
use crate::presign::Presigner;
use crate::report::{Goal, Report};
use crate::servers::output;
use crate::suite::{KIB_4, MIB, Plan, SuiteError};

/// Shorter rounds would not pay for compaction and garbage collection.
const MIN_SECONDS: u64 = 10;
/// Peak memory of a Holdfast node, in MiB.
const MEMORY: Goal = Goal::Under(256.0);
const SSE_S3: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

/// A column of the table.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Server {
    Holdfast,
    Minio,
    Seaweedfs,
}

impl Server {
    fn title(self) -> &'static str {
        match self {
            Self::Holdfast => "Holdfast",
            Self::Minio => "MinIO",
            Self::Seaweedfs => "SeaweedFS",
        }
    }
}

/// A row of the table.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Row {
    #[value(name = "get-4k")]
    SmallGets,
    #[value(name = "put-4k")]
    SmallPuts,
    #[value(name = "put-4k-serial")]
    SerialPuts,
    #[value(name = "put-1m")]
    LargePuts,
    #[value(name = "get-1m")]
    LargeGets,
    #[value(name = "get-1m-first")]
    FirstGets,
    #[value(name = "put-8m")]
    Puts8m,
    #[value(name = "put-16m")]
    Puts16m,
    #[value(name = "put-256m")]
    HugePuts,
    #[value(name = "get-256m")]
    HugeGets,
}

impl Row {
    pub(super) fn workload(self) -> Workload {
        match self {
            Self::SmallGets => Workload::new("GET", KIB_4, 32),
            Self::SmallPuts => CONCURRENT_PUTS,
            Self::SerialPuts => Workload::new("PUT", KIB_4, 1),
            Self::LargePuts => Workload::new("PUT", MIB, 8),
            Self::LargeGets => Workload::new("GET", MIB, 8),
            Self::FirstGets => Workload::first_reads(MIB, 8),
            Self::Puts8m => Workload::new("PUT", 8 * MIB, 8),
            Self::Puts16m => Workload::new("PUT", 16 * MIB, 8),
            Self::HugePuts => Workload::new("PUT", 256 * MIB, 1),
            Self::HugeGets => Workload::new("GET", 256 * MIB, 1),
        }
    }

    /// Holdfast's rate, in percent of the peer's.
    fn goal(self, peer: Server) -> Goal {
        match (self, peer) {
            (Self::SmallPuts, Server::Minio) => Goal::AtLeast(400.0),
            (Self::SerialPuts, Server::Minio) => Goal::AtLeast(200.0),
            (Self::SmallPuts, Server::Seaweedfs) | (Self::LargePuts, Server::Minio) => Goal::AtLeast(150.0),
            (Self::HugePuts | Self::HugeGets, Server::Minio) => Goal::AtLeast(130.0),
            (Self::LargeGets, _) | (Self::SmallGets, Server::Minio) => Goal::AtLeast(100.0),
            _ => Goal::None,
        }
    }
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    fs::create_dir_all(&plan.disk)?;
    let rows: Vec<_> = plan.rows.iter().map(|row| row.workload()).collect();
    let mut sides = Vec::new();
    let mut columns = Vec::new();
    for server in &plan.servers {
        sides.push((*server, &plan.holdfast));
        columns.push(Column::new(server.title(), &rows));
    }
    if let Some(binary) = &plan.baseline {
        sides.push((Server::Holdfast, binary));
        columns.push(Column::new("Baseline", &rows));
    }
    for round in 0..plan.rounds {
        for column in &mut columns {
            column.rounds.push(Vec::new());
        }
        for row in &plan.rows {
            for ((server, binary), column) in sides.iter().zip(&mut columns) {
                let sample =
                    take_sample(plan, *server, binary, *row).map_err(|error| error.of(column.title))?;
                eprintln!(
                    "{}: {}: {:.2}/s",
                    column.title,
                    row.workload(),
                    sample.outcome.per_second
                );
                column.rounds[round].push(sample);
            }
        }
    }
    report_goals(plan, &columns, report);
    report.tables.push(workloads::table(&rows, &columns));
    Ok(())
}

/// `columns` are those of the plan's servers, followed by that of its baseline.
fn report_goals(plan: &Plan, columns: &[Column], report: &mut Report) {
    let servers = || plan.servers.iter().copied().zip(columns);
    let Some((_, holdfast)) = servers().find(|(server, _)| *server == Server::Holdfast) else {
        return;
    };
    for (index, row) in plan.rows.iter().enumerate() {
        for (peer, column) in servers().filter(|(server, _)| *server != Server::Holdfast) {
            report.add(holdfast.relative_rate(index, column, peer.title(), row.goal(peer)));
        }
    }
    report.add(holdfast.peak_memory(MEMORY));
    if let Some(baseline) = columns.get(plan.servers.len()) {
        holdfast.compare_with_baseline(baseline, report);
    }
}

fn take_sample(plan: &Plan, server: Server, binary: &Path, row: Row) -> Result<Sample, SuiteError> {
    sync(&plan.disk)?;
    let seconds = plan.seconds.max(MIN_SECONDS);
    let mut samples = if server == Server::Holdfast {
        sample_holdfast(binary, &plan.disk, InitOptions::default(), &[row], seconds)?
    } else {
        let run = PeerRun {
            server,
            folder: plan.disk.join("peer"),
            seconds,
            rows: vec![row],
            sse_s3: false,
            tls: false,
        };
        run.in_namespace()?
    };
    Ok(samples.remove(0))
}

/// Keeps the next sample's syncs from paying for deleting the previous one's data.
pub(super) fn sync(disk: &Path) -> Result<(), SuiteError> {
    output(Command::new("sync").arg("--file-system").arg(disk))?;
    Ok(())
}

/// One sample per row, all from one new cluster.
pub(super) fn sample_holdfast(
    binary: &Path,
    disk: &Path,
    options: InitOptions,
    rows: &[Row],
    seconds: u64,
) -> Result<Vec<Sample>, SuiteError> {
    let cluster = InitCluster::start_with_options(binary, disk, options)?;
    let pids = cluster.pids();
    let mut samples = Vec::new();
    for row in rows {
        let leader = cluster.leader_endpoint()?;
        samples.push(row.workload().run(seconds, &leader, &cluster.signer, &pids)?);
    }
    cluster.remove()?;
    Ok(samples)
}

/// One sample per row, all from one new cluster of MinIO or SeaweedFS.
#[derive(Args)]
pub(crate) struct PeerRun {
    /// The server to measure.
    pub(super) server: Server,
    /// The directory for its data.
    pub(super) folder: PathBuf,
    /// The duration of each sample.
    pub(super) seconds: u64,
    /// The workloads, in order.
    pub(super) rows: Vec<Row>,
    /// Make SSE-S3 the default of MinIO's bucket.
    #[arg(long = "sse-s3")]
    pub(super) sse_s3: bool,
    /// Give MinIO a certificate, and connect over TLS.
    #[arg(long)]
    pub(super) tls: bool,
}

impl PeerRun {
    pub(super) fn in_namespace(&self) -> Result<Vec<Sample>, SuiteError> {
        let folder = std::path::absolute(&self.folder)?;
        let script = format!("ip link set lo up && ip address add {ADDRESS}/32 dev lo && exec \"$@\"");
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "sh", "-c", &script, "sh"]);
        command.arg(std::env::current_exe()?).arg("peer-sample");
        command.args(argument(&self.server));
        command.arg(&folder).arg(self.seconds.to_string());
        command.args(self.rows.iter().filter_map(argument));
        command.args(self.sse_s3.then_some("--sse-s3"));
        command.args(self.tls.then_some("--tls"));
        let printed = output(&mut command)?;
        fs::remove_dir_all(&folder)?;
        Ok(serde_json::from_slice(&printed).map_err(io::Error::other)?)
    }

    /// The part that runs inside the namespace. Prints JSON.
    pub(crate) fn print_samples(&self) -> Result<(), SuiteError> {
        // Fails outside the namespace, before any connection is made.
        drop(TcpListener::bind((ADDRESS, 0))?);
        fs::create_dir_all(&self.folder)?;
        let (endpoint, processes) = match self.server {
            Server::Minio => minio_cluster::start(self)?,
            Server::Seaweedfs => {
                let (address, processes) = seaweed_cluster::start(&self.folder)?;
                (address.into(), processes)
            }
            Server::Holdfast => return Err(io::Error::other("expected minio or seaweedfs").into()),
        };
        let signer = signer();
        let create = head(&signer, "PUT", &format!("/{BUCKET}"), 0);
        send_all("create the bucket", endpoint.clone(), vec![create], Vec::new())?;
        // SeaweedFS creates no volume in its first 15 s, and writes fail or wait until then.
        let first_write = || {
            let put = head(&signer, "PUT", &format!("/{BUCKET}/first"), KIB_4);
            send_all(
                "write the first object",
                endpoint.clone(),
                vec![put],
                vec![0; KIB_4],
            )
        };
        if wait::blocking(Duration::from_secs(60), Duration::from_millis(200), || {
            first_write().ok()
        })
        .is_none()
        {
            first_write()?;
        }
        if self.server == Server::Minio {
            minio_cluster::wait_for_drives(&self.folder, &endpoint)?;
        }
        if self.sse_s3 {
            enable_sse_s3(&endpoint, &signer)?;
        }
        let pids: Vec<u32> = processes.iter().map(|process| process.0.id()).collect();
        let mut samples = Vec::new();
        for row in &self.rows {
            samples.push(row.workload().run(self.seconds, &endpoint, &signer, &pids)?);
        }
        Ok(serde_json::to_writer(io::stdout(), &samples).map_err(io::Error::other)?)
    }
}

fn argument(value: &impl ValueEnum) -> Option<String> {
    Some(value.to_possible_value()?.get_name().to_owned())
}

/// Sets the bucket's default, and checks that it applies. MinIO's automatic encryption would use SSE-KMS, which skips MD5.
fn enable_sse_s3(endpoint: &Endpoint, signer: &Presigner) -> Result<(), SuiteError> {
    let configuration = signer.target("PUT", &format!("/{BUCKET}"), &[("encryption", "")]);
    request(endpoint.clone(), "PUT", &configuration, SSE_S3)?;
    let object = signer.target("PUT", &format!("/{BUCKET}/encrypted"), &[]);
    let response = request(endpoint.clone(), "PUT", &object, "text")?.to_ascii_lowercase();
    if !String::from_utf8_lossy(&response).contains("x-amz-server-side-encryption: aes256") {
        return Err(SuiteError::Invalid("MinIO does not apply SSE-S3".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_names_select_their_workloads() {
        for (name, title) in [
            ("put-4k", "PUT 4 KiB, 32 clients"),
            ("put-4k-serial", "PUT 4 KiB, 1 client"),
            ("get-1m-first", "GET 1 MiB, 8 clients, first read"),
            ("put-16m", "PUT 16 MiB, 8 clients"),
            ("get-256m", "GET 256 MiB, 1 client"),
        ] {
            assert_eq!(Row::from_str(name, false).unwrap().workload().to_string(), title);
        }
    }
}
