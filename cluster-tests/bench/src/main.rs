//! `holdfast-bench`: a lightweight load generator and the comparisons behind `make bench`.
//!
//! Contains pre-signed requests, the clients that send them, the servers being compared and the report. It must not
//! measure inside a test or import any Holdfast crate: it sees only what a client sees.

mod cluster;
mod cpu;
mod endpoint;
mod load;
mod operations;
mod pass_through;
mod policy;
mod presign;
mod report;
mod servers;
mod single_node;
mod suite;
mod wire;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::cluster::{DistantRow, PeerRun, Profile, Row, Server};
use crate::suite::{Part, Plan};

/// Benchmark Holdfast against its baselines.
#[derive(Parser)]
#[command(name = "holdfast-bench", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the single-node and three-node benchmarks, measuring nginx in the same run.
    Suite(Box<SuiteArguments>),
    /// One round of MinIO or SeaweedFS, which the suite runs in a network namespace.
    #[command(hide = true)]
    PeerSample(PeerRun),
}

#[derive(Args)]
struct SuiteArguments {
    /// The holdfast binary to test. The slow-disk benchmark needs holdfast-powercut in the same directory.
    #[arg(long)]
    holdfast: PathBuf,
    /// An earlier holdfast binary, which minio, speed, features, peers, counts and idle measure too.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// The binary that measures metadata size, from the same build.
    #[arg(long)]
    state_size: PathBuf,
    /// Output directory for the report.
    #[arg(long)]
    out: PathBuf,
    /// Directory on a real disk for logs and metadata. A subdirectory is created and removed afterwards.
    #[arg(long, default_value = "/var/tmp")]
    disk: PathBuf,
    /// Directory on a tmpfs for object data. A subdirectory is created and removed afterwards.
    #[arg(long, default_value = "/dev/shm")]
    memory: PathBuf,
    /// Duration of each round, in seconds. Rounds of peers take at least 10.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Number of rounds for each side of a comparison.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Number of objects in the large bucket.
    #[arg(long, default_value_t = 1_000_000)]
    objects: usize,
    /// Number of buckets that the buckets benchmark creates.
    #[arg(long, default_value_t = 50_000)]
    buckets: usize,
    /// Run only these rows of the peers and speed benchmarks (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Row::value_variants().to_vec())]
    rows: Vec<Row>,
    /// Run only these servers in the peers benchmark (comma-separated). Without minio, speed and features omit it too.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Server::value_variants().to_vec())]
    servers: Vec<Server>,
    /// Connect to Holdfast and MinIO over TLS in the speed benchmark.
    #[arg(long)]
    tls: bool,
    /// Run only these rows of the distant benchmark (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = DistantRow::value_variants().to_vec())]
    distant_rows: Vec<DistantRow>,
    /// The network of the distant and features benchmarks.
    #[arg(long, value_enum, default_value_t = Profile::Regional)]
    profile: Profile,
    /// Size in MiB of a large body sent to a provider or erasure-coded, and of the total data moved by repair, drain
    /// and migration.
    #[arg(long, default_value_t = 1_024)]
    mebibytes: usize,
    /// Run only these benchmarks (comma-separated).
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Part::value_variants().to_vec())]
    only: Vec<Part>,
}

fn main() -> ExitCode {
    match Arguments::parse().command {
        Command::Suite(arguments) => run_suite(*arguments),
        Command::PeerSample(run) => match run.print_samples() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        },
    }
}

fn run_suite(arguments: SuiteArguments) -> ExitCode {
    let SuiteArguments {
        holdfast,
        baseline,
        state_size,
        out,
        disk,
        memory,
        seconds,
        rounds,
        objects,
        buckets,
        rows,
        servers,
        tls,
        distant_rows,
        profile,
        mebibytes,
        only,
    } = arguments;
    let own = format!("holdfast-bench-{}", std::process::id());
    let plan = Plan {
        parts: only,
        holdfast,
        baseline,
        state_size,
        disk: disk.join(&own),
        memory: memory.join(&own),
        seconds,
        rounds,
        objects,
        buckets,
        rows,
        servers,
        tls,
        distant_rows,
        profile,
        mebibytes,
    };
    let mut report = report::Report::default();
    let result = suite::run(&plan, &mut report);
    if result.is_err() {
        keep_logs(&plan, &out);
    }
    for folder in [&plan.disk, &plan.memory] {
        let _ = std::fs::remove_dir_all(folder);
    }
    let written = finish(&report, &out);
    if let Err(error) = result {
        eprintln!("the benchmark failed, and what follows is not measured: {error}");
        return ExitCode::FAILURE;
    }
    written
}

/// Copies what the nodes have said before their folders are removed. What is not there had nothing to say.
fn keep_logs(plan: &Plan, out: &std::path::Path) {
    let _ = std::fs::create_dir_all(out);
    for (folder, name) in [
        (".", "holdfast.log"),
        ("cluster/node-1", "node-1.log"),
        ("cluster/node-2", "node-2.log"),
        ("cluster/node-3", "node-3.log"),
        ("init/node-1", "init-node-1.log"),
        ("init/node-2", "init-node-2.log"),
        ("init/node-3", "init-node-3.log"),
        ("standby/init/node-1", "standby-node-1.log"),
    ] {
        let _ = std::fs::copy(plan.disk.join(folder).join("holdfast.log"), out.join(name));
    }
    for (folder, prefix) in [
        ("savings", ""),
        ("features-disks/init", "features-disks-"),
        ("features-providers/init", "features-providers-"),
        ("distant/init", "distant-"),
        ("distant-copies/init", "distant-copies-"),
        ("distant-cache/init", "distant-cache-"),
        ("distant-uncached/init", "distant-uncached-"),
    ] {
        let nodes = std::fs::read_dir(plan.disk.join(folder)).into_iter().flatten();
        for node in nodes.flatten() {
            let target = out.join(format!("{prefix}{}.log", node.file_name().display()));
            let _ = std::fs::copy(node.path().join("holdfast.log"), target);
        }
    }
    let _ = std::fs::copy(plan.disk.join("rclone/rclone.log"), out.join("rclone.log"));
    let _ = std::fs::copy(plan.disk.join("peer/minio.log"), out.join("minio.log"));
}

fn finish(report: &report::Report, out: &std::path::Path) -> ExitCode {
    if let Err(error) = report.write(out) {
        eprintln!("the report could not be written to {}: {error}", out.display());
        return ExitCode::FAILURE;
    }
    eprintln!(
        "\n{}\nreport: {}",
        report.table(),
        out.join("report.json").display()
    );
    ExitCode::SUCCESS
}
