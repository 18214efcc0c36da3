//! The workloads and the table of the comparisons with MinIO and SeaweedFS.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use cluster_tests_provider::BUCKET;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{head, load_at};
use crate::cpu::{self, CpuClock};
use crate::endpoint::Endpoint;
use crate::load::{Load, Outcome, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, Table, median};
use crate::suite::{KIB_4, MIB, SuiteError, checked, noise};

/// Longer rounds would fill the tmpfs with 1 MiB objects.
const MAX_SECONDS: u64 = 2;
/// Bytes of the objects that a GET workload reads, unless their number would be out of bounds.
const READ_BYTES: usize = 64 * MIB;
/// Bytes of the objects that are read only once: enough for a round of about a second.
const FIRST_READ_BYTES: usize = 512 * MIB;
/// One per node, so that not every object has a replica on the node that serves it.
const MIN_READ_OBJECTS: usize = 3;
const MAX_READ_OBJECTS: usize = 1_000;
/// More than a server can write, so that every PUT creates an object.
const KEYS_PER_SECOND: usize = 20_000;

pub(super) const CONCURRENT_PUTS: Workload = Workload::new("PUT", KIB_4, 32);

/// The rows of the table of nodes in front of MinIO.
pub(super) const WORKLOADS: [Workload; 5] = [
    Workload::new("GET", KIB_4, 32),
    CONCURRENT_PUTS,
    Workload::new("PUT", KIB_4, 1),
    Workload::new("GET", MIB, 8),
    Workload::new("PUT", MIB, 8),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Workload {
    pub(super) method: &'static str,
    pub(super) size: usize,
    pub(super) clients: usize,
    /// Each object is read once, right after the PUTs of all of them.
    is_first_read: bool,
}

impl Workload {
    pub(super) const fn new(method: &'static str, size: usize, clients: usize) -> Self {
        Self {
            method,
            size,
            clients,
            is_first_read: false,
        }
    }

    pub(super) const fn first_reads(size: usize, clients: usize) -> Self {
        Self {
            is_first_read: true,
            ..Self::new("GET", size, clients)
        }
    }

    /// Runs one round, and measures the CPU time and memory of the processes `pids`.
    pub(super) fn run(
        self,
        seconds: u64,
        endpoint: &Endpoint,
        signer: &Presigner,
        pids: &[u32],
    ) -> Result<Sample, SuiteError> {
        let Self {
            method,
            size,
            clients,
            is_first_read,
        } = self;
        let requests = |method: &str, count: usize, until: Until| {
            let paths = (0..count).map(|n| format!("/{BUCKET}/{size}-{clients}-{count}/{n}"));
            let heads = paths.map(|path| head(signer, method, &path, size));
            let body = if method == "PUT" { noise(size) } else { Vec::new() };
            load_at(endpoint, clients, until, heads.collect(), body)
        };
        pids.iter().copied().try_for_each(cpu::reset_peak)?;
        // A new SeaweedFS delays its first write by seconds, until it has created volumes.
        checked(
            "write the first object",
            requests("PUT", 1, Until::AllSent).run()?,
        )?;
        let mut first_read = None;
        let keys = if method == "GET" {
            let bytes = if is_first_read {
                FIRST_READ_BYTES
            } else {
                READ_BYTES
            };
            let count = (bytes / size).clamp(MIN_READ_OBJECTS, MAX_READ_OBJECTS);
            checked("write objects", requests("PUT", count, Until::AllSent).run()?)?;
            let reads = requests("GET", count, Until::AllSent);
            let sample = Sample::take("read each object", reads, pids)?;
            if is_first_read {
                return Ok(sample);
            }
            first_read = Some(Box::new(sample));
            count
        } else {
            seconds as usize * KEYS_PER_SECOND / size.div_ceil(MIB)
        };
        let round = requests(method, keys, Until::Elapsed(Duration::from_secs(seconds)));
        let sample = Sample::take("measure", round, pids)?;
        if method == "PUT" && sample.outcome.ok > keys as u64 {
            return Err(SuiteError::Invalid(format!("{self} used up its {keys} keys")));
        }
        Ok(Sample { first_read, ..sample })
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = if self.size >= MIB {
            format!("{} MiB", self.size / MIB)
        } else {
            format!("{} KiB", self.size >> 10)
        };
        let plural = if self.clients == 1 { "" } else { "s" };
        let suffix = if self.is_first_read { ", first read" } else { "" };
        write!(
            f,
            "{} {size}, {} client{plural}{suffix}",
            self.method, self.clients
        )
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Sample {
    pub(super) outcome: Outcome,
    /// Summed over the nodes; zero if no process was measured.
    pub(super) cpu_us_per_request: f64,
    /// Of the largest process, including the preparation of the round.
    peak_mebibytes: f64,
    /// The first GET of each object after its PUT, which precedes the round.
    pub(super) first_read: Option<Box<Sample>>,
}

impl Sample {
    pub(super) fn take(step: &'static str, requests: Load, pids: &[u32]) -> Result<Self, SuiteError> {
        let clock = CpuClock::of(pids.to_vec());
        let outcome = checked(step, requests.run()?)?;
        Ok(Self {
            cpu_us_per_request: clock.elapsed_seconds() * 1e6 / outcome.ok as f64,
            peak_mebibytes: cpu::peak_mebibytes(pids),
            first_read: None,
            outcome,
        })
    }
}

/// The measurements of one setup.
pub(super) struct Column {
    pub(super) title: &'static str,
    rows: Vec<Workload>,
    /// Each round has a sample per row.
    pub(super) rounds: Vec<Vec<Sample>>,
}

impl Column {
    pub(super) fn new(title: &'static str, rows: &[Workload]) -> Self {
        Self {
            title,
            rows: rows.to_vec(),
            rounds: Vec::new(),
        }
    }

    /// This column's requests per second, in percent of those of `other`.
    pub(super) fn relative_rate(&self, row: usize, other: &Self, other_name: &str, goal: Goal) -> Figure {
        let name = format!("{}: {}, of {other_name}", self.title, self.rows[row]);
        percentage(name, self.rate(row), other.rate(row), goal)
    }

    /// Reports the goals: no read is slower, and concurrent small PUTs take half the CPU time.
    pub(super) fn compare_with_baseline(&self, baseline: &Self, report: &mut Report) {
        for (row, workload) in self.rows.iter().copied().enumerate() {
            if workload.method == "GET" {
                report.add(self.relative_rate(row, baseline, "baseline", Goal::AtLeast(100.0)));
            } else if workload == CONCURRENT_PUTS {
                let name = format!("{}: {workload}, CPU of baseline", self.title);
                report.add(percentage(
                    name,
                    self.cpu(row),
                    baseline.cpu(row),
                    Goal::Under(50.0),
                ));
            }
        }
    }

    /// The highest peak of any node, row and round.
    pub(super) fn peak_memory(&self, goal: Goal) -> Figure {
        let peaks = (0..self.rows.len()).map(|row| self.peak(row));
        Figure {
            name: format!("{}: peak memory of a node", self.title),
            value: peaks.fold(0.0, f64::max),
            unit: "MiB",
            goal,
            detail: json!(null),
        }
    }

    fn peak(&self, row: usize) -> f64 {
        let peaks = self.rounds.iter().map(|round| round[row].peak_mebibytes);
        peaks.fold(0.0, f64::max)
    }

    fn rate(&self, row: usize) -> f64 {
        self.median(row, |sample| sample.outcome.per_second)
    }

    fn cpu(&self, row: usize) -> f64 {
        self.median(row, |sample| sample.cpu_us_per_request)
    }

    fn median(&self, row: usize, value: fn(&Sample) -> f64) -> f64 {
        median(self.rounds.iter().map(|round| value(&round[row])).collect())
    }

    fn cell(&self, row: usize) -> String {
        let rate = self.rate(row);
        let decimals: usize = if rate < 10.0 { 2 } else { 0 };
        let mut parts = vec![format!("{rate:.decimals$}/s")];
        if self.rows[row].clients == 1 {
            let p50 = self.median(row, |sample| sample.outcome.p50_us as f64 / 1e3);
            parts.push(format!("p50 {p50:.1} ms"));
        }
        let cpu = self.cpu(row);
        if cpu > 0.0 {
            parts.push(format!("{cpu:.0} µs, {:.0} MiB", self.peak(row)));
        }
        parts.join(", ")
    }
}

fn percentage(name: String, value: f64, reference: f64, goal: Goal) -> Figure {
    Figure {
        name,
        value: 100.0 * value / reference,
        unit: "%",
        goal,
        detail: json!({ "value": value, "reference": reference }),
    }
}

pub(super) fn table(workloads: &[Workload], columns: &[Column]) -> Table {
    let mut titles = vec![String::new()];
    titles.extend(columns.iter().map(|column| column.title.to_owned()));
    let mut rows = vec![titles];
    for (row, workload) in workloads.iter().enumerate() {
        let mut cells = vec![workload.to_string()];
        cells.extend(columns.iter().map(|column| column.cell(row)));
        rows.push(cells);
    }
    Table {
        rows,
        detail: columns.iter().map(|column| json!(column.rounds)).collect(),
    }
}

/// Runs a short round of each of the [`WORKLOADS`].
pub(super) fn run(
    seconds: u64,
    address: SocketAddr,
    signer: &Presigner,
    pids: &[u32],
) -> Result<Vec<Sample>, SuiteError> {
    let seconds = seconds.min(MAX_SECONDS);
    let run = |workload: Workload| workload.run(seconds, &address.into(), signer, pids);
    WORKLOADS.into_iter().map(run).collect()
}
