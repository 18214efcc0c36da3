//! Benchmarks of three nodes over two `s3s-fs` buckets, compared with sending the same requests directly.

mod background;
mod gate;
mod moves;
mod near;
mod rig;

use crate::report::Report;
use crate::suite::{Part, Plan, SuiteError};

/// Measures what is wanted of these parts, each on a cluster of its own.
pub(super) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    for part in &plan.parts {
        match part {
            Part::ProviderSmall => near::small_objects(plan, report)?,
            Part::ProviderHuge => near::huge_bodies(plan, report)?,
            Part::Moves => moves::measure(plan, report)?,
            Part::Background => background::measure(plan, report)?,
            _ => {}
        }
    }
    Ok(())
}
