//! The benchmark suite. Holdfast and its baseline are measured in the same run, in alternating rounds, so that a
//! temporary slowdown of the machine affects both.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use md5::{Digest, Md5};

use crate::cluster::{DistantRow, Profile, Row, Server};
use crate::load::Outcome;
use crate::report::Report;
use crate::servers::ServerError;
use crate::wire::WireError;

pub(crate) const ACCESS_KEY: &str = "BENCHBENCHBENCHBENCH";
pub(crate) const SECRET_KEY: &str = "bench-secret-that-guards-nothing-but-random-bytes";
pub(crate) const BUCKET: &str = "bench";
/// Distinct objects that the small GETs choose from.
pub(crate) const SMALL_OBJECTS: usize = 10_000;
pub(crate) const KIB_4: usize = 4 << 10;
pub(crate) const MIB: usize = 1 << 20;
/// Concurrent clients for small requests; the performance targets assume this number.
pub(crate) const CLIENTS: usize = 64;
/// Folders of the large bucket.
pub(crate) const FOLDERS: usize = 1_000;

/// A group of figures that are measured together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// 4 KiB GETs, compared with nginx.
    SmallGets,
    /// 1 MiB GETs, compared with nginx.
    LargeGets,
    /// 4 KiB PUTs.
    SmallPuts,
    /// 1 GiB bodies, compared with plain MD5 hashing.
    HugeBody,
    /// Bytes of compacted metadata per object.
    StateSize,
    /// A large bucket: startup time, size, memory and listings.
    Million,
    /// CPU cost of tracing per 4 KiB GET.
    Tracing,
    /// CPU cost of 5,000 users, and of ten policies on the caller, per 4 KiB GET.
    Teams,
    /// Latency, connections and memory of pass-through buckets.
    PassThrough,
    /// One and three nodes over MinIO: throughput and CPU per request, compared with direct access.
    Minio,
    /// The speed targets: three nodes beside MinIO with SSE-S3 and the raw disk. Needs user namespaces.
    Speed,
    /// Each feature through S3, the CLI and the console, on disks and at distant providers, beside one MinIO.
    #[value(aliases = ["console", "keys"])]
    Features,
    /// 1,000 uploads and 2,000 downloads at 16 KiB/s on one of three nodes: failures, memory and a small GET's p99.
    SlowClients,
    /// The cluster that `holdfast init` sets up, compared with MinIO and SeaweedFS. Needs user namespaces.
    Peers,
    /// The same cluster with --objects of 1 KiB: write rate, disk space, memory, and the repair of a lost disk.
    SmallObjects,
    /// The same cluster: latency of creating the first 500 and the last 500 of --buckets.
    Buckets,
    /// The same cluster: the cost of history, and snapshot listings and undelete with a tenth of --objects.
    History,
    /// Two such clusters and a webhook: the cost of replication and notification rules, their lag and drain rate.
    Sites,
    /// One such cluster: SSE-KMS, compared with the default encryption.
    Kms,
    /// The same cluster: instructions, allocations, system calls and other counts per request.
    Counts,
    /// Migrations from MinIO compared with rclone, an unchanged repeat, and a folder with a fifth of --objects.
    Migration,
    /// Only the migration of 8 MiB objects, compared with rclone.
    MigrationLarge,
    /// CPU of idle nodes with every job enabled, and CPU, memory and syncs of an idle cluster from `holdfast init`.
    Idle,
    /// Latency and memory with a tenth of --objects and with all of them.
    Scale,
    /// At the same two sizes: Raft snapshots, log backups during a full backup, a new disk, repair, idle nodes,
    /// status after a restart, and scrub.
    Growth,
    /// Memory, time and backend requests of `restore --dry-run` with a large bucket.
    RestoreDrill,
    /// Erasure coding at 3+2: stored bytes, healthy and degraded reads, and memory for encoding.
    Erasure,
    /// Compression: JSON logs compared with zstd, and CPU for data that does not compress.
    Compression,
    /// Three nodes: commits per sync on a slow disk.
    SlowDisk,
    /// Three nodes: 4 KiB GETs, compared with nginx.
    ClusterGets,
    /// Three nodes: 4 KiB PUTs.
    ClusterPuts,
    /// Three nodes: latency for a single client.
    ClusterLatency,
    /// Three nodes: memory usage with many connections.
    Connections,
    /// Three nodes: time until a new leader accepts writes.
    Failover,
    /// Three nodes: catch-up time of a node after a long outage, with a large bucket.
    CatchUp,
    /// Three nodes over s3s-fs: 4 KiB requests, compared with direct access.
    ProviderSmall,
    /// Three nodes over s3s-fs: large bodies, compared with direct access.
    ProviderHuge,
    /// Three nodes over distant providers, compared with direct access and rclone, and their background copies.
    #[value(aliases = ["provider-distant", "hedging", "distant-moves"])]
    Distant,
    /// Repair and drain, compared with rclone.
    Moves,
    /// A drain and a migration of 4 KiB objects: their rates beside clients, and the clients' latency.
    Background,
    /// The costliest bucket policies that are accepted, evaluated in this process.
    Policy,
}

/// What a run is made with.
#[derive(Clone)]
pub(crate) struct Plan {
    /// What is measured, in the order of [`Part`]'s declaration.
    pub(crate) parts: Vec<Part>,
    /// The binary under test.
    pub(crate) holdfast: PathBuf,
    /// Another binary to compare it with.
    pub(crate) baseline: Option<PathBuf>,
    /// The binary that writes objects with two copies into a state of its own.
    pub(crate) state_size: PathBuf,
    /// Where logs and metadata lie: a real disk.
    pub(crate) disk: PathBuf,
    /// Where the bytes lie: a tmpfs.
    pub(crate) memory: PathBuf,
    /// Seconds of one round.
    pub(crate) seconds: u64,
    /// Rounds of each side.
    pub(crate) rounds: usize,
    /// Objects of the large bucket.
    pub(crate) objects: usize,
    /// Buckets that [`Part::Buckets`] creates.
    pub(crate) buckets: usize,
    /// The rows of [`Part::Peers`] and [`Part::Speed`].
    pub(crate) rows: Vec<Row>,
    /// The columns of [`Part::Peers`].
    pub(crate) servers: Vec<Server>,
    /// Whether the clients of [`Part::Speed`] use TLS.
    pub(crate) tls: bool,
    /// The rows of [`Part::Distant`].
    pub(crate) distant_rows: Vec<DistantRow>,
    /// The network of [`Part::Distant`] and [`Part::Features`].
    pub(crate) profile: Profile,
    /// MiB of a long body that goes to a provider, and of all that repair and drain move.
    pub(crate) mebibytes: usize,
}

/// Why a run ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SuiteError {
    /// A server failed.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// A connection failed.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// A file could not be made.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A node that is needed is down.
    #[error("node {0} is down")]
    Down(usize),
    /// Nobody leads, or nobody writes.
    #[error("the cluster has no leader that writes")]
    NoLeader,
    /// A node does not tell a metric.
    #[error("a node does not tell {0}")]
    Metric(&'static str),
    /// What was waited for did not come.
    #[error("the backends stay as they are: {0}")]
    Stuck(String),
    /// MinIO is not installed.
    #[error("minio or curl is not on PATH; `make bench` installs MinIO if micromamba is available")]
    NoMinio,
    /// rclone is not installed, or too old.
    #[error("no rclone with `serve s3` is on PATH; `make bench` installs one if micromamba is available")]
    NoRclone,
    /// Distributed MinIO did not become healthy.
    #[error("the MinIO cluster did not start: {0}")]
    MinioCluster(String),
    /// SeaweedFS is not installed.
    #[error("weed is not on PATH; `make bench` installs SeaweedFS if micromamba is available")]
    NoSeaweed,
    /// SeaweedFS did not become healthy.
    #[error("the SeaweedFS cluster did not start: {0}")]
    SeaweedCluster(String),
    /// A cluster could not be set up.
    #[error("`holdfast init` or `holdfast join` failed: {0}")]
    Init(String),
    /// A probe gave no counts.
    #[error("cannot count: {0}")]
    Count(String),
    /// No certificates.
    #[error("no certificates were made: {0}")]
    Pki(String),
    /// The slow disk cannot be had.
    #[error("no slow disk: {0}")]
    SlowDisk(String),
    /// Leadership moved in every round.
    #[error("leadership moved during each of {0} rounds")]
    Restless(usize),
    /// The load ended by itself.
    #[error("the writes in the background ended early")]
    Generator,
    /// A node came back otherwise than the measurement is about.
    #[error("the node came back with {0} snapshots")]
    Snapshots(f64),
    /// The measurement of the state failed.
    #[error("the size of the state was not measured: {0}")]
    StateSize(String),
    /// A migration gave no valid measurement.
    #[error("the migration is incomplete: {0}")]
    Migration(String),
    /// The restore drill gave no valid measurement.
    #[error("the restore drill failed: {0}")]
    RestoreDrill(String),
    /// The feature being measured did not take effect, or returned wrong data.
    #[error("the measurement is invalid: {0}; see the node logs beside the report")]
    Invalid(String),
    /// Requests that must succeed did not.
    #[error("{step}: {failed} requests failed, the first with {first}")]
    Failed {
        /// What was being done.
        step: &'static str,
        /// How many.
        failed: u64,
        /// One of them.
        first: String,
    },
    /// One side of a comparison failed.
    #[error("{side}: {source}")]
    Side {
        /// Its name in the report.
        side: &'static str,
        /// Why it failed.
        source: Box<SuiteError>,
    },
}

impl SuiteError {
    /// Names the side of a comparison that failed.
    pub(crate) fn of(self, side: &'static str) -> Self {
        Self::Side {
            side,
            source: Box::new(self),
        }
    }
}

/// Runs every measurement. Figures measured before a failure are in the report all the same.
pub(crate) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    crate::single_node::run(plan, report)?;
    crate::operations::run(plan, report)?;
    crate::cluster::run(plan, report)
}

/// Files for nginx to serve.
pub(crate) fn write_files(folder: &Path, prefix: &str, files: usize, content: &[u8]) -> std::io::Result<()> {
    fs::create_dir_all(folder)?;
    (0..files).try_for_each(|n| fs::write(folder.join(format!("{prefix}{n}")), content))
}

pub(crate) fn checked(step: &'static str, outcome: Outcome) -> Result<Outcome, SuiteError> {
    if outcome.failed == 0 {
        return Ok(outcome);
    }
    Err(SuiteError::Failed {
        step,
        failed: outcome.failed,
        first: outcome.first_failure.unwrap_or_default(),
    })
}

pub(crate) fn object(prefix: &str, n: usize) -> String {
    format!("/{BUCKET}/{prefix}{n}")
}

/// A key of 40 bytes in one of the folders.
pub(crate) fn million_key(n: usize) -> String {
    format!("/{BUCKET}/m/{:04}/{:032}.", n % FOLDERS, n)
}

pub(crate) fn md5_megabytes_per_second(block: &[u8], repeat: usize) -> f64 {
    let begun = Instant::now();
    let mut md5 = Md5::new();
    for _ in 0..repeat {
        md5.update(block);
    }
    std::hint::black_box(md5.finalize());
    (block.len() * repeat) as f64 / 1e6 / begun.elapsed().as_secs_f64()
}

/// Bytes that do not compress, the same in every run.
pub(crate) fn noise(length: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_the_large_bucket_have_forty_bytes() {
        let key = million_key(123_456);
        assert_eq!(key.trim_start_matches(&format!("/{BUCKET}/")).len(), 40);
    }

    #[test]
    fn earlier_names_select_the_distant_benchmark() {
        for name in ["provider-distant", "hedging", "distant-moves"] {
            assert_eq!(clap::ValueEnum::from_str(name, false), Ok(Part::Distant));
        }
    }

    #[test]
    fn noise_has_the_length_asked_for() {
        assert_eq!(noise(13).len(), 13);
        assert_ne!(noise(16)[..8], noise(16)[8..]);
    }
}
