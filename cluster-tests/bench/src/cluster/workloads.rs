//! The workloads and the table of the comparisons with MinIO.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use cluster_tests_provider::BUCKET;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{head, load, send_all};
use crate::cpu::CpuClock;
use crate::load::{Outcome, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, Table, median};
use crate::suite::{KIB_4, MIB, SuiteError, checked, noise};

/// Longer rounds would fill the tmpfs with 1 MiB objects.
const MAX_SECONDS: u64 = 2;
/// Bytes of the objects that a GET workload reads, and their maximum number.
const READ_SET: (usize, usize) = (64 * MIB, 1_000);

pub(super) const CONCURRENT_PUTS: Workload = Workload::new("PUT", KIB_4, 32);

/// The rows of the table.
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
}

impl Workload {
    pub(super) const fn new(method: &'static str, size: usize, clients: usize) -> Self {
        Self {
            method,
            size,
            clients,
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = if self.size == MIB { "1 MiB" } else { "4 KiB" };
        let plural = if self.clients == 1 { "" } else { "s" };
        write!(f, "{} {size}, {} client{plural}", self.method, self.clients)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Sample {
    outcome: Outcome,
    /// Summed over the nodes; zero if no process was measured.
    cpu_us_per_request: f64,
}

/// The measurements of one setup.
pub(super) struct Column {
    title: &'static str,
    /// Each round has a sample per row.
    pub(super) rounds: Vec<Vec<Sample>>,
}

impl Column {
    pub(super) fn new(title: &'static str) -> Self {
        Self {
            title,
            rounds: Vec::new(),
        }
    }

    /// This column's requests per second, in percent of those of `other`.
    pub(super) fn relative_rate(&self, row: usize, other: &Self, other_name: &str, goal: Goal) -> Figure {
        let name = format!("{}: {}, of {other_name}", self.title, WORKLOADS[row]);
        percentage(name, self.rate(row), other.rate(row), goal)
    }

    /// Reports the goals: no read is slower, and concurrent small PUTs take half the CPU time.
    pub(super) fn compare_with_baseline(&self, baseline: &Self, report: &mut Report) {
        for (row, workload) in WORKLOADS.into_iter().enumerate() {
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
        let speed = match WORKLOADS[row].clients {
            1 => format!(
                "{:.1} ms",
                self.median(row, |sample| sample.outcome.p50_us as f64 / 1e3)
            ),
            _ => format!("{:.0}/s", self.rate(row)),
        };
        let cpu = self.cpu(row);
        if cpu > 0.0 {
            format!("{speed}, {cpu:.0} µs")
        } else {
            speed
        }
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

pub(super) fn table(columns: &[Column]) -> Table {
    let mut titles = vec![String::new()];
    titles.extend(columns.iter().map(|column| column.title.to_owned()));
    let mut rows = vec![titles];
    for (row, workload) in WORKLOADS.into_iter().enumerate() {
        let suffix = if workload.clients == 1 { ", p50" } else { "" };
        let mut cells = vec![format!("{workload}{suffix}")];
        cells.extend(columns.iter().map(|column| column.cell(row)));
        rows.push(cells);
    }
    Table {
        rows,
        detail: columns.iter().map(|column| json!(column.rounds)).collect(),
    }
}

/// Runs each workload once, and measures the CPU time of the processes `pids`.
pub(super) fn run(
    seconds: u64,
    address: SocketAddr,
    signer: &Presigner,
    pids: &[u32],
) -> Result<Vec<Sample>, SuiteError> {
    let seconds = seconds.min(MAX_SECONDS);
    let run = |Workload {
                   method,
                   size,
                   clients,
               }: Workload| {
        let heads = |method, count| -> Vec<_> {
            (0..count)
                .map(|n| {
                    head(
                        signer,
                        method,
                        &format!("/{BUCKET}/{size}-{clients}-{count}/{n}"),
                        size,
                    )
                })
                .collect()
        };
        let (heads, block) = if method == "GET" {
            let count = (READ_SET.0 / size).min(READ_SET.1);
            send_all("write objects", address, heads("PUT", count), noise(size))?;
            send_all("warm the caches", address, heads("GET", count), Vec::new())?;
            (heads("GET", count), Vec::new())
        } else {
            // More keys than a round can write, so that every PUT creates an object.
            (heads("PUT", seconds as usize * 10_000), noise(size))
        };
        let until = Until::Elapsed(Duration::from_secs(seconds));
        let cpu = CpuClock::of(pids.to_vec());
        let outcome = checked(
            "measure",
            load(vec![address], clients, until, heads, block).run()?,
        )?;
        Ok(Sample {
            cpu_us_per_request: cpu.elapsed_seconds() * 1e6 / outcome.ok as f64,
            outcome,
        })
    };
    WORKLOADS.into_iter().map(run).collect()
}
