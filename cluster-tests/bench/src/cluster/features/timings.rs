//! Repeats and records the operations of one column, and joins the columns into a table.

use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::json;

use crate::report::{Table, median};
use crate::suite::SuiteError;

const MAX_RUNS: usize = 5;
/// An operation is not repeated once its runs have taken this long.
const BUDGET: Duration = Duration::from_millis(700);

/// How long an operation took, without its preparation and checks.
pub(super) type Timed = Result<Duration, SuiteError>;

pub(super) fn stopwatch<T>(work: impl FnOnce() -> Result<T, SuiteError>) -> Timed {
    let begun = Instant::now();
    work()?;
    Ok(begun.elapsed())
}

#[derive(Serialize)]
pub(super) struct Timings {
    title: String,
    cells: Vec<Cell>,
    /// Why the column ended early.
    abort: Option<String>,
}

#[derive(Serialize)]
struct Cell {
    operation: String,
    size: String,
    milliseconds: Vec<f64>,
    failure: Option<String>,
}

impl Cell {
    fn median(&self) -> Option<f64> {
        self.failure.is_none().then(|| median(self.milliseconds.clone()))
    }

    fn text(&self) -> String {
        self.median().map_or_else(
            || "failed".to_owned(),
            |milliseconds| format!("{milliseconds:.1}"),
        )
    }
}

impl Timings {
    pub(super) fn collect(title: String, work: impl FnOnce(&mut Self) -> Result<(), SuiteError>) -> Self {
        let mut timings = Self {
            title,
            cells: Vec::new(),
            abort: None,
        };
        if let Err(error) = work(&mut timings) {
            eprintln!("{}: ended early: {error}", timings.title);
            timings.abort = Some(error.to_string());
        }
        timings
    }

    /// Runs `work` with the numbers from 0, up to `max_runs` times. Returns the number of successful runs.
    pub(super) fn repeat_at_most(
        &mut self,
        max_runs: usize,
        operation: &str,
        size: &str,
        mut work: impl FnMut(usize) -> Timed,
    ) -> usize {
        if max_runs == 0 {
            return 0;
        }
        let mut cell = Cell {
            operation: operation.to_owned(),
            size: size.to_owned(),
            milliseconds: Vec::new(),
            failure: None,
        };
        let mut spent = Duration::ZERO;
        for run in 0..max_runs {
            match work(run) {
                Ok(took) => {
                    cell.milliseconds.push(took.as_secs_f64() * 1e3);
                    spent += took;
                }
                Err(error) => cell.failure = Some(error.to_string()),
            }
            if spent >= BUDGET || cell.failure.is_some() {
                break;
            }
        }
        let outcome = cell.failure.clone().unwrap_or_else(|| cell.text() + " ms");
        eprintln!("{}: {operation} [{size}]: {outcome}", self.title);
        let runs = cell.milliseconds.len();
        self.cells.push(cell);
        runs
    }

    pub(super) fn repeat(&mut self, operation: &str, size: &str, work: impl FnMut(usize) -> Timed) -> usize {
        self.repeat_at_most(MAX_RUNS, operation, size, work)
    }

    pub(super) fn once(&mut self, operation: &str, size: &str, mut work: impl FnMut() -> Timed) {
        self.repeat_at_most(1, operation, size, |_| work());
    }

    pub(super) fn failures(&self) -> Vec<String> {
        let failed = self.cells.iter().filter(|cell| cell.failure.is_some());
        let operations = failed.map(|cell| format!("{} failed", cell.operation));
        operations
            .chain(self.abort.clone())
            .map(|failure| format!("{}: {failure}", self.title))
            .collect()
    }

    /// Among the operations that start with `prefix`.
    pub(super) fn slowest(&self, prefix: &str) -> Option<(&str, f64)> {
        let cells = self
            .cells
            .iter()
            .filter(|cell| cell.operation.starts_with(prefix));
        cells
            .filter_map(|cell| Some((cell.operation.as_str(), cell.median()?)))
            .max_by(|one, other| one.1.total_cmp(&other.1))
    }

    fn cell(&self, row: &Cell) -> Option<&Cell> {
        self.cells
            .iter()
            .find(|cell| cell.operation == row.operation && cell.size == row.size)
    }
}

/// `ours` starts with the disks. `baseline` is empty, or in the same order.
pub(super) fn table(ours: &[Timings], baseline: &[Timings], minio: Option<&Timings>) -> Table {
    let columns: Vec<&Timings> = ours.iter().chain(minio).chain(baseline).collect();
    let ratios: Vec<_> = ours.iter().zip(minio).chain(ours.iter().zip(baseline)).collect();

    let mut titles = vec!["Median, ms".to_owned(), "Size".to_owned()];
    titles.extend(columns.iter().map(|column| column.title.clone()));
    titles.extend(
        ratios
            .iter()
            .map(|(own, other)| format!("{} / {}", own.title, other.title)),
    );
    let mut rows = vec![titles];
    for row in distinct_rows(&columns) {
        let mut texts = vec![row.operation.clone(), row.size.clone()];
        texts.extend(
            columns
                .iter()
                .map(|column| column.cell(row).map(Cell::text).unwrap_or_default()),
        );
        texts.extend(
            ratios
                .iter()
                .map(|(own, other)| ratio(row, own, other).unwrap_or_default()),
        );
        rows.push(texts);
    }
    Table {
        rows,
        detail: json!(columns),
    }
}

fn ratio(row: &Cell, own: &Timings, other: &Timings) -> Option<String> {
    Some(format!(
        "{:.2}",
        own.cell(row)?.median()? / other.cell(row)?.median()?
    ))
}

/// One cell of each row, sorted by operation. The sizes of an operation stay in the order of their measurement.
fn distinct_rows<'a>(columns: &[&'a Timings]) -> Vec<&'a Cell> {
    let mut rows: Vec<&Cell> = Vec::new();
    for cell in columns.iter().copied().flat_map(|column| &column.cells) {
        if !rows
            .iter()
            .any(|row| row.operation == cell.operation && row.size == cell.size)
        {
            rows.push(cell);
        }
    }
    rows.sort_by(|one, other| one.operation.cmp(&other.operation));
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(title: &str, milliseconds: u64) -> Timings {
        Timings::collect(title.to_owned(), |timings| {
            timings.repeat("get", "small", |_| Ok(Duration::from_millis(milliseconds)));
            Ok(())
        })
    }

    #[test]
    fn long_operations_get_fewer_runs() {
        assert_eq!(column("fast", 1).cells[0].milliseconds.len(), MAX_RUNS);
        assert_eq!(column("slow", 400).cells[0].milliseconds.len(), 2);
    }

    #[test]
    fn a_failed_or_missing_cell_has_no_ratio() {
        let mut ours = column("ours", 30);
        ours.once("copy", "small", || Err(SuiteError::NoLeader));
        assert_eq!(ours.failures(), ["ours: copy failed"]);
        let table = table(&[ours], &[column("old", 60)], Some(&column("MinIO", 10)));
        assert_eq!(table.rows[1], ["copy", "small", "failed", "", "", "", ""]);
        assert_eq!(
            table.rows[2],
            ["get", "small", "30.0", "10.0", "60.0", "3.00", "0.50"]
        );
    }
}
