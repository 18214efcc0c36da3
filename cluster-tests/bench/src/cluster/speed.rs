//! The speed targets: the cluster that `holdfast init` sets up, beside MinIO with SSE-S3 and the raw disk.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests_kit::wait;
use cluster_tests_provider::BUCKET;
use serde::Serialize;
use serde_json::json;

use super::init_cluster::{InitCluster, InitOptions};
use super::peers::{PeerRun, Row, Server, sample_holdfast, sync};
use super::raw_disk::{self, Mode};
use super::small_objects::count_replicas;
use super::workloads::Sample;
use super::{head, load_at, send_all};
use crate::load::Until;
use crate::report::{Figure, Goal, Report, Table, median};
use crate::suite::{Plan, SuiteError, noise};

/// The rows in the order of a round, each with Holdfast's rate as a multiple of MinIO's. Large writes come last, so
/// that their aftermath slows no other row.
const TARGETS: [(Row, Goal); 9] = [
    (Row::SmallGets, Goal::AtLeast(5.0)),
    (Row::LargeGets, Goal::AtLeast(2.0)),
    (Row::SmallPuts, Goal::AtLeast(3.0)),
    (Row::FirstGets, Goal::None),
    (Row::HugeGets, Goal::AtLeast(1.4)),
    (Row::LargePuts, Goal::AtLeast(1.5)),
    (Row::Puts8m, Goal::AtLeast(1.2)),
    (Row::Puts16m, Goal::AtLeast(1.2)),
    (Row::HugePuts, Goal::None),
];
const HUGE_PUT_OF_DISK: Goal = Goal::AtLeast(0.9);
const HUGE_PUT_CPU_OF_MINIO: Goal = Goal::Under(1.5);
/// The nodes that serve a large GET, with their number of its replicas.
const SERVING_NODES: [(&str, u64); 2] = [("node with a replica", 1), ("node without a replica", 0)];

#[derive(Clone, Copy)]
enum Side<'a> {
    Minio,
    Holdfast,
    ServingNodes,
    Disk,
    Baseline(&'a Path),
}

impl Side<'_> {
    fn title(self) -> &'static str {
        match self {
            Self::Minio => "MinIO with SSE-S3",
            Self::Holdfast | Self::ServingNodes => "Holdfast",
            Self::Disk => "Raw disk",
            Self::Baseline(_) => "Baseline",
        }
    }
}

/// One value per round. Empty if the side was not measured.
#[derive(Default, Serialize)]
struct Series(Vec<f64>);

impl Series {
    fn median(&self) -> f64 {
        median(self.0.clone())
    }

    /// The median, followed by the lowest and the highest value.
    fn summary(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        let median = self.median();
        let lowest = self.0.iter().copied().fold(median, f64::min);
        let highest = self.0.iter().copied().fold(median, f64::max);
        let decimals: usize = if median < 100.0 { 3 } else { 0 };
        format!("{median:.decimals$} ({lowest:.decimals$} to {highest:.decimals$})")
    }
}

/// One side's results for one workload.
#[derive(Default, Serialize)]
struct Measured {
    rate: Series,
    cpu_ms: Series,
}

impl Measured {
    fn of<'a>(samples: impl Iterator<Item = &'a Sample>) -> Self {
        let mut measured = Self::default();
        for sample in samples {
            measured.rate.0.push(sample.outcome.per_second);
            measured.cpu_ms.0.push(sample.cpu_us_per_request / 1e3);
        }
        measured
    }
}

/// Each round of a server has a sample per row.
#[derive(Default, Serialize)]
struct Rounds {
    /// Whether the clients used TLS.
    tls: bool,
    holdfast: Vec<Vec<Sample>>,
    minio: Vec<Vec<Sample>>,
    baseline: Vec<Vec<Sample>>,
    /// Each round has a sample for each of the [`SERVING_NODES`].
    serving_nodes: Vec<Vec<Sample>>,
    direct: Measured,
    buffered: Measured,
}

impl Rounds {
    fn run(&mut self, plan: &Plan, side: Side<'_>, rows: &[Row]) -> Result<(), SuiteError> {
        sync(&plan.disk)?;
        let sample =
            |binary: &Path| sample_holdfast(binary, &plan.disk, init_options(plan), rows, plan.seconds);
        match side {
            Side::Holdfast => self.holdfast.push(sample(&plan.holdfast)?),
            Side::ServingNodes => self.serving_nodes.push(sample_serving_nodes(plan)?),
            Side::Baseline(binary) => self.baseline.push(sample(binary)?),
            Side::Minio => {
                let run = PeerRun {
                    server: Server::Minio,
                    folder: plan.disk.join("peer"),
                    seconds: plan.seconds,
                    rows: rows.to_vec(),
                    sse_s3: true,
                    tls: plan.tls,
                };
                self.minio.push(run.in_namespace()?);
            }
            Side::Disk => {
                let rate = |mode| raw_disk::write_rate(&plan.disk, Row::HugePuts.workload().size, mode);
                self.direct.rate.0.push(rate(Mode::Direct)?);
                self.buffered.rate.0.push(rate(Mode::Buffered)?);
            }
        }
        Ok(())
    }

    fn compare(&self, title: String, pick: impl Fn(&[Sample]) -> Option<&Sample>) -> Comparison {
        let measured =
            |rounds: &[Vec<Sample>]| Measured::of(rounds.iter().filter_map(|round| pick(round.as_slice())));
        Comparison {
            title,
            holdfast: measured(&self.holdfast),
            minio: measured(&self.minio),
            baseline: measured(&self.baseline),
        }
    }

    fn best_disk_rate(&self) -> &Series {
        if self.direct.rate.median() > self.buffered.rate.median() {
            &self.direct.rate
        } else {
            &self.buffered.rate
        }
    }
}

/// All servers' results for one workload.
struct Comparison {
    title: String,
    holdfast: Measured,
    minio: Measured,
    baseline: Measured,
}

impl Comparison {
    fn report(&self, report: &mut Report, table: &mut Table, rate_goal: Goal, cpu_goal: Goal) {
        let Measured { rate, cpu_ms } = &self.holdfast;
        self.add_ratio(report, "of MinIO", rate, &self.minio.rate, rate_goal);
        self.add_ratio(report, "CPU of MinIO", cpu_ms, &self.minio.cpu_ms, cpu_goal);
        self.add_ratio(report, "of baseline", rate, &self.baseline.rate, Goal::None);
        self.add_ratio(
            report,
            "CPU of baseline",
            cpu_ms,
            &self.baseline.cpu_ms,
            Goal::None,
        );
        self.add_row(table, "Holdfast", &self.holdfast);
        self.add_row(table, "MinIO with SSE-S3", &self.minio);
        self.add_row(table, "Baseline", &self.baseline);
    }

    fn add_ratio(&self, report: &mut Report, name: &str, ours: &Series, reference: &Series, goal: Goal) {
        if reference.0.is_empty() {
            return;
        }
        report.add(Figure {
            name: format!("{}, {name}", self.title),
            value: ours.median() / reference.median(),
            unit: "times",
            goal,
            detail: json!({ "holdfast": ours, "reference": reference }),
        });
    }

    fn add_row(&self, table: &mut Table, side: &str, measured: &Measured) {
        if !measured.rate.0.is_empty() {
            table.rows.push(vec![
                self.title.clone(),
                side.to_owned(),
                measured.rate.summary(),
                measured.cpu_ms.summary(),
            ]);
        }
    }
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let mut targets = TARGETS.to_vec();
    targets.retain(|(row, _)| plan.rows.contains(row));
    let rows: Vec<Row> = targets.iter().map(|(row, _)| *row).collect();
    if rows.is_empty() {
        return Ok(());
    }
    fs::create_dir_all(&plan.disk)?;
    let mut sides = Vec::new();
    sides.extend(plan.servers.contains(&Server::Minio).then_some(Side::Minio));
    sides.push(Side::Holdfast);
    sides.extend(rows.contains(&Row::HugeGets).then_some(Side::ServingNodes));
    sides.extend(rows.contains(&Row::HugePuts).then_some(Side::Disk));
    sides.extend(plan.baseline.as_deref().map(Side::Baseline));
    let mut rounds = Rounds {
        tls: plan.tls,
        ..Rounds::default()
    };
    for round in 1..=plan.rounds {
        eprintln!("speed: round {round} of {}", plan.rounds);
        for side in &sides {
            if let Err(error) = rounds.run(plan, *side, &rows) {
                // After the first round, every side has results.
                if round > 1 {
                    report_rounds(&rounds, &targets, report);
                }
                return Err(error.of(side.title()));
            }
        }
        sides.reverse();
    }
    report_rounds(&rounds, &targets, report);
    Ok(())
}

fn init_options(plan: &Plan) -> InitOptions {
    InitOptions {
        tls: plan.tls,
        ..InitOptions::default()
    }
}

/// Reads the only object of a new cluster through each of the [`SERVING_NODES`].
fn sample_serving_nodes(plan: &Plan) -> Result<Vec<Sample>, SuiteError> {
    let cluster = InitCluster::start_with_options(&plan.holdfast, &plan.disk, init_options(plan))?;
    let size = Row::HugeGets.workload().size;
    let request = |method: &str| vec![head(&cluster.signer, method, &format!("/{BUCKET}/large"), size)];
    send_all(
        "write the object",
        cluster.leader_endpoint()?,
        request("PUT"),
        noise(size),
    )?;
    // `init` names a disk after its node. The second replica can be recorded after the response.
    let placed = wait::blocking(Duration::from_mins(1), Duration::from_millis(200), || {
        let mut counts = Vec::new();
        for machine in &cluster.machines {
            counts.push(count_replicas(plan, machine, |disk| disk == machine.name).ok()?);
        }
        (counts.iter().sum::<u64>() == 2).then_some(counts)
    });
    let counts =
        placed.ok_or_else(|| SuiteError::Invalid("the object does not have two replicas".to_owned()))?;
    let mut samples = Vec::new();
    for (title, replicas) in SERVING_NODES {
        let number = counts.iter().position(|count| *count == replicas);
        let number = number.ok_or_else(|| SuiteError::Invalid(format!("there is no {title}")))?;
        let node = &cluster.nodes[number];
        send_all("warm the caches", node.endpoint(), request("GET"), Vec::new())?;
        let until = Until::Elapsed(Duration::from_secs(plan.seconds));
        let reads = load_at(&node.endpoint(), 1, until, request("GET"), Vec::new());
        samples.push(Sample::take("measure", reads, &cluster.pids())?);
    }
    cluster.remove()?;
    Ok(samples)
}

fn report_rounds(rounds: &Rounds, targets: &[(Row, Goal)], report: &mut Report) {
    let titles = [
        "Median (lowest to highest)",
        "",
        "Per second",
        "CPU per request, ms",
    ];
    let mut table = Table {
        rows: vec![titles.map(str::to_owned).to_vec()],
        detail: json!(rounds),
    };
    for (index, (row, goal)) in targets.iter().copied().enumerate() {
        let transport = if rounds.tls { ", TLS" } else { "" };
        let title = format!("{}{transport}", row.workload());
        let comparison = rounds.compare(title, |round| round.get(index));
        if row == Row::HugePuts {
            comparison.report(report, &mut table, goal, HUGE_PUT_CPU_OF_MINIO);
            let rate = &comparison.holdfast.rate;
            comparison.add_ratio(
                report,
                "of the raw disk",
                rate,
                rounds.best_disk_rate(),
                HUGE_PUT_OF_DISK,
            );
            comparison.add_row(&mut table, "Raw disk, direct", &rounds.direct);
            comparison.add_row(&mut table, "Raw disk, buffered", &rounds.buffered);
        } else {
            comparison.report(report, &mut table, goal, Goal::None);
        }
        if row == Row::HugeGets {
            let title = format!("{}, first read", comparison.title);
            let first = rounds.compare(title, |round| round[index].first_read.as_deref());
            first.report(report, &mut table, Goal::None, Goal::None);
            for (position, (node, _)) in SERVING_NODES.into_iter().enumerate() {
                let measured = Measured::of(rounds.serving_nodes.iter().map(|round| &round[position]));
                let name = format!("{node}, of MinIO");
                comparison.add_ratio(report, &name, &measured.rate, &comparison.minio.rate, Goal::None);
                comparison.add_row(&mut table, &format!("Holdfast, {node}"), &measured);
            }
        }
    }
    report.tables.push(table);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(rate: f64, cpu_us: f64) -> Vec<Sample> {
        let outcome = json!({
            "ok": 1, "failed": 0, "seconds": 1.0, "per_second": rate, "megabytes_per_second": 0.0,
            "p50_us": 0, "p99_us": 0, "max_us": 0, "generator_cpu_seconds": 0.0,
        });
        let sample = json!({ "outcome": outcome, "cpu_us_per_request": cpu_us, "peak_mebibytes": 0.0 });
        vec![serde_json::from_value(sample).unwrap()]
    }

    #[test]
    fn large_puts_are_judged_by_medians_and_the_faster_disk_mode() {
        let mut rounds = Rounds {
            holdfast: vec![round(0.5, 1e6), round(2.0, 9e6), round(0.8, 1.4e6)],
            minio: vec![round(1.0, 1e6)],
            ..Rounds::default()
        };
        rounds.direct.rate.0.push(1.0);
        rounds.buffered.rate.0.push(0.5);
        let mut report = Report::default();
        report_rounds(&rounds, &[(Row::HugePuts, Goal::None)], &mut report);
        let verdicts: Vec<_> = report.figures.iter().map(Figure::reached).collect();
        assert_eq!(verdicts, [None, Some(true), Some(false)]);
        assert_eq!(report.tables[0].rows[1][2], "0.800 (0.500 to 2.000)");
    }
}
