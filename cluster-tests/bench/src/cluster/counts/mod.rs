//! Counts the work per request of the cluster that `holdfast init` sets up. Counts show gains that timings cannot.
//!
//! Each probe observes the nodes from outside, in a pass of its own, so that it does not distort the other probes.

mod callgrind;
mod passive;
mod strace;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster_tests_provider::BUCKET;
use serde_json::json;

use self::callgrind::{CONNECTION_INSTRUCTIONS, INSTRUCTIONS};
use super::init_cluster::InitCluster;
use super::workloads::{CONCURRENT_PUTS, Workload};
use super::{head, load, send_all};
use crate::load::{Load, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, Table};
use crate::suite::{KIB_4, MIB, Plan, SuiteError, checked, noise};

const SMALL_GET: Workload = Workload::new("GET", KIB_4, 1);
const COLUMNS: [Column; 7] = [
    Column::Key(SMALL_GET),
    Column::Key(Workload::new("GET", KIB_4, 32)),
    Column::Key(Workload::new("PUT", KIB_4, 1)),
    Column::Key(CONCURRENT_PUTS),
    Column::Key(Workload::new("PUT", MIB, 1)),
    Column::SessionGet,
    Column::AssumeRole,
];
/// The leading columns, which need no STS. A baseline may predate it.
const BASELINE_COLUMNS: usize = 5;
const READ_OBJECTS: usize = 32;
/// More than one window can write, so that every PUT creates an object.
const NEW_OBJECTS: usize = 10_000;
const WARM_UP: Duration = Duration::from_millis(300);
/// Limit of attempts at a warm-up, or at a window without an election.
const ATTEMPTS: usize = 5;

#[derive(Clone, Copy)]
enum Column {
    Key(Workload),
    /// [`SMALL_GET`] with a session token.
    SessionGet,
    AssumeRole,
}

impl Column {
    fn is_write(self) -> bool {
        matches!(self, Self::Key(workload) if workload.method == "PUT")
    }

    fn title(self) -> String {
        match self {
            Self::Key(workload) => workload.to_string(),
            Self::SessionGet => format!("{SMALL_GET}, session token"),
            Self::AssumeRole => "AssumeRole, 1 client".to_owned(),
        }
    }
}

/// Values by the title of their row.
type Counts = BTreeMap<&'static str, f64>;

/// A source of counts, summed over the nodes.
trait Probe {
    /// How long each window lasts.
    const WINDOW: Duration;
    /// The number of windows in a run.
    const WINDOWS: usize = 1;

    fn start(&mut self, cluster: &InitCluster) -> Result<(), SuiteError>;

    /// The counts since `start`.
    fn stop(&mut self, cluster: &InitCluster) -> Result<Counts, SuiteError>;
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let mut binaries = vec![("Per request", &plan.holdfast, &COLUMNS[..])];
    binaries.extend(
        plan.baseline
            .iter()
            .map(|binary| ("Baseline, per request", binary, &COLUMNS[..BASELINE_COLUMNS])),
    );
    for (title, binary, columns) in binaries {
        let mut runs = Runs::default();
        let result = runs.measure(binary, &plan.disk, columns);
        report.tables.push(runs.table(title));
        result?;
        if let Some(session) = columns
            .iter()
            .position(|column| matches!(column, Column::SessionGet))
        {
            report.add(runs.token_overhead(session)?);
        }
    }
    Ok(())
}

/// For each row and workload, the count per request of each run.
#[derive(Default)]
struct Runs(BTreeMap<&'static str, [Vec<f64>; COLUMNS.len()]>);

impl Runs {
    fn measure(&mut self, binary: &Path, disk: &Path, columns: &[Column]) -> Result<(), SuiteError> {
        let mut client = Client::new(InitCluster::start(binary, disk)?)?;
        self.pass(&mut client, &mut passive::Passive::default(), columns)?;
        self.pass(&mut client, &mut strace::Strace::default(), columns)?;
        drop(client);
        let cluster = InitCluster::start_with(binary, disk, |folder| callgrind::launcher(binary, folder))?;
        let mut client = Client::new(cluster)?;
        let mut probe = callgrind::Callgrind::enable(&client.cluster)?;
        self.pass(&mut client, &mut probe, columns)
    }

    /// Runs each workload twice.
    fn pass<P: Probe>(
        &mut self,
        client: &mut Client,
        probe: &mut P,
        columns: &[Column],
    ) -> Result<(), SuiteError> {
        client.warm_up(columns[0])?;
        let idle = median_of(P::WINDOWS, || client.observe_idle(probe))?;
        // Reads come first, because writes leave background work behind.
        let mut ordered: Vec<_> = columns.iter().copied().enumerate().collect();
        ordered.sort_by_key(|(_, column)| column.is_write());
        for (index, column) in ordered {
            client.warm_up(column)?;
            for _ in 0..2 {
                let run = median_of(P::WINDOWS, || {
                    Ok(client.observe(column, probe)?.per_request(&idle))
                })?;
                for (row, count) in run {
                    self.0.entry(row).or_default()[index].push(count);
                }
            }
        }
        Ok(())
    }

    /// The instructions that the column `session` adds to the first column, in percent of the latter's total.
    ///
    /// The token is handled in the connection task, whose count varies far less than the total.
    fn token_overhead(&self, session: usize) -> Result<Figure, SuiteError> {
        let with_key = self.positive_mean(CONNECTION_INSTRUCTIONS, 0)?;
        let with_token = self.positive_mean(CONNECTION_INSTRUCTIONS, session)?;
        let total = self.positive_mean(INSTRUCTIONS, 0)?;
        Ok(Figure {
            name: "GET 4 KiB, instructions added by a session token".to_owned(),
            value: 100.0 * (with_token - with_key) / total,
            unit: "%",
            goal: Goal::Under(5.0),
            detail: json!({ "with_key": with_key, "with_token": with_token, "total": total }),
        })
    }

    /// Fails on zero, so that a renamed task cannot make a goal pass.
    fn positive_mean(&self, row: &str, column: usize) -> Result<f64, SuiteError> {
        match self.0.get(row).map(|columns| columns[column].as_slice()) {
            Some(&[first, second]) if first > 0.0 && second > 0.0 => Ok(first.midpoint(second)),
            _ => Err(SuiteError::Count(format!(
                "the row `{row}` has no count; compare the task names in callgrind.rs with the binary's symbols"
            ))),
        }
    }

    fn table(&self, title: &str) -> Table {
        let mut titles = vec![title.to_owned()];
        titles.extend(COLUMNS.map(Column::title));
        let mut rows = vec![titles];
        for (&row, columns) in &self.0 {
            let mut cells = vec![row.to_owned()];
            cells.extend(columns.iter().map(|runs| cell(runs)));
            rows.push(cells);
        }
        Table {
            rows,
            detail: json!(self.0),
        }
    }
}

/// The mean of two runs, and their difference in percent of it.
fn cell(runs: &[f64]) -> String {
    let &[first, second] = runs else {
        return "not measured".to_owned();
    };
    let mean = first.midpoint(second);
    if mean.abs() < 0.005 {
        return "0".to_owned();
    }
    let decimals: usize = if mean < 100.0 { 2 } else { 0 };
    let difference = 100.0 * ((first - second) / mean).abs();
    format!("{mean:.decimals$} ({difference:.0} %)")
}

/// The median of each row, which leaves out a window that a periodic job falls into.
fn median_of(
    windows: usize,
    mut measure: impl FnMut() -> Result<Counts, SuiteError>,
) -> Result<Counts, SuiteError> {
    let mut rows: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
    for _ in 0..windows {
        for (row, count) in measure()? {
            rows.entry(row).or_default().push(count);
        }
    }
    let mut medians = Counts::new();
    for (row, mut counts) in rows {
        counts.sort_by(f64::total_cmp);
        medians.insert(row, counts[counts.len() / 2]);
    }
    Ok(medians)
}

/// The counts of one period under load.
struct Window {
    seconds: f64,
    requests: u64,
    counts: Counts,
}

impl Window {
    /// Subtracts what idle nodes would have counted in the same time.
    fn per_request(mut self, idle_per_second: &Counts) -> Counts {
        for (row, count) in &mut self.counts {
            let idle = self.seconds * idle_per_second.get(row).copied().unwrap_or_default();
            *count = (*count - idle) / self.requests as f64;
        }
        self.counts
    }
}

/// Sends the workloads to a cluster's leader.
struct Client {
    cluster: InitCluster,
    /// The last key prefix that was written. GETs read prefix 0.
    prefix: usize,
}

impl Client {
    fn new(cluster: InitCluster) -> Result<Self, SuiteError> {
        let client = Self { cluster, prefix: 0 };
        let heads = heads(&client.cluster.signer, CONCURRENT_PUTS, 0, READ_OBJECTS);
        send_all(
            "write objects",
            client.cluster.leader()?.address,
            heads,
            noise(KIB_4),
        )?;
        Ok(client)
    }

    /// Valgrind translates code on first use, which can stall a node for longer than the election timeout.
    fn warm_up(&mut self, column: Column) -> Result<(), SuiteError> {
        for _ in 1..ATTEMPTS {
            if self.prepare(column, WARM_UP)?.run()?.failed == 0 {
                return Ok(());
            }
        }
        checked("warm up", self.prepare(column, WARM_UP)?.run()?).map(drop)
    }

    /// The counts per second without requests.
    fn observe_idle<P: Probe>(&self, probe: &mut P) -> Result<Counts, SuiteError> {
        probe.start(&self.cluster)?;
        let begun = Instant::now();
        std::thread::sleep(P::WINDOW);
        let seconds = begun.elapsed().as_secs_f64();
        let counts = probe.stop(&self.cluster)?;
        Ok(counts
            .into_iter()
            .map(|(row, count)| (row, count / seconds))
            .collect())
    }

    /// Returns a window without an election.
    fn observe<P: Probe>(&mut self, column: Column, probe: &mut P) -> Result<Window, SuiteError> {
        for _ in 0..ATTEMPTS {
            let leader = self.cluster.leader()?;
            let load = self.prepare(column, P::WINDOW)?;
            probe.start(&self.cluster)?;
            let outcome = load.run()?;
            let counts = probe.stop(&self.cluster)?;
            if self.cluster.leader()? == leader {
                let outcome = checked("count", outcome)?;
                return Ok(Window {
                    seconds: outcome.seconds,
                    requests: outcome.ok,
                    counts,
                });
            }
        }
        Err(SuiteError::Restless(ATTEMPTS))
    }

    fn prepare(&mut self, column: Column, duration: Duration) -> Result<Load, SuiteError> {
        let leader = self.cluster.leader()?.address;
        let signer = &self.cluster.signer;
        let mut body = Vec::new();
        let heads = match column {
            Column::Key(workload) if workload.method == "GET" => heads(signer, workload, 0, READ_OBJECTS),
            Column::Key(workload) => {
                self.prefix += 1;
                body = noise(workload.size);
                heads(signer, workload, self.prefix, NEW_OBJECTS)
            }
            Column::SessionGet => heads(&signer.assume_role(leader)?, SMALL_GET, 0, READ_OBJECTS),
            Column::AssumeRole => vec![signer.assume_role_request("keep-alive")],
        };
        let clients = match column {
            Column::Key(workload) => workload.clients,
            Column::SessionGet | Column::AssumeRole => 1,
        };
        Ok(load(vec![leader], clients, Until::Elapsed(duration), heads, body))
    }
}

fn heads(signer: &Presigner, workload: Workload, prefix: usize, objects: usize) -> Vec<Vec<u8>> {
    (0..objects)
        .map(|number| format!("/{BUCKET}/{prefix:03}/{number:05}"))
        .map(|path| head(signer, workload.method, &path, workload.size))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_cost_is_scaled_to_the_window() {
        let window = Window {
            seconds: 3.0,
            requests: 5,
            counts: Counts::from([("calls", 100.0)]),
        };
        assert_eq!(window.per_request(&Counts::from([("calls", 5.0)]))["calls"], 17.0);
    }

    #[test]
    fn a_burst_does_not_count() {
        let mut calls = vec![11.0, 900.0, 10.0];
        let median = median_of(3, || Ok(Counts::from([("calls", calls.remove(0))])));
        assert_eq!(median.unwrap()["calls"], 11.0);
    }

    fn runs_with(connection: [f64; 2], total: [f64; 2]) -> Runs {
        let mut runs = Runs::default();
        for (row, counts) in [(CONNECTION_INSTRUCTIONS, connection), (INSTRUCTIONS, total)] {
            for (column, count) in counts.into_iter().enumerate() {
                runs.0.entry(row).or_default()[column] = vec![count; 2];
            }
        }
        runs
    }

    #[test]
    fn token_overhead_comes_from_the_connection() {
        let runs = runs_with([170.0, 184.0], [400.0, 450.0]);
        let figure = runs.token_overhead(1).unwrap();
        assert_eq!(figure.value, 3.5);
        assert_eq!(figure.reached(), Some(true));
    }

    #[test]
    fn a_missing_connection_task_is_an_error() {
        let runs = runs_with([0.0, 0.0], [400.0, 450.0]);
        assert!(matches!(runs.token_overhead(1), Err(SuiteError::Count(_))));
    }

    #[test]
    fn a_cell_shows_mean_and_disagreement() {
        assert_eq!(cell(&[196.0, 204.0]), "200 (4 %)");
        assert_eq!(cell(&[0.5, 0.5]), "0.50 (0 %)");
        assert_eq!(cell(&[0.001, -0.001]), "0");
        assert_eq!(cell(&[1.0]), "not measured");
    }
}
