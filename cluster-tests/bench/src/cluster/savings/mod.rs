//! What erasure coding and compression save and cost. Each side of a comparison is a single node over directories.

mod compression;
mod erasure;
mod files;
mod store;

use crate::report::Report;
use crate::suite::{Part, Plan, SuiteError};

pub(super) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    if plan.parts.contains(&Part::Erasure) {
        erasure::measure(plan, report)?;
    }
    if plan.parts.contains(&Part::Compression) {
        compression::measure(plan, report)?;
    }
    Ok(())
}

/// Fails the benchmark unless a count that proves what was measured has the expected value.
fn require_count(what: &str, found: usize, expected: usize) -> Result<(), SuiteError> {
    if found == expected {
        return Ok(());
    }
    Err(SuiteError::Invalid(format!(
        "expected {expected} {what}, found {found}"
    )))
}

fn percent_above(value: f64, baseline: f64) -> f64 {
    100.0 * (value / baseline - 1.0)
}
