//! Benchmarks of three nodes over two `s3s-fs` buckets, compared with sending the same requests directly.

mod background;
mod distant;
mod hedging;
mod moves;
mod near;
mod rig;
mod way;

use crate::report::Report;
use crate::suite::{Part, Plan, SuiteError};
use way::Distance;

/// Measures what is wanted of these parts, each on a cluster of its own.
pub(super) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    for part in &plan.parts {
        match part {
            Part::ProviderSmall => near::small_objects(plan, report)?,
            Part::ProviderHuge => near::huge_bodies(plan, report)?,
            Part::ProviderDistant => distant::measure(plan, report)?,
            Part::Hedging => hedging::measure(plan, report)?,
            Part::Moves => moves::measure(plan, Distance::Near, report)?,
            Part::DistantMoves => moves::measure(plan, Distance::Far, report)?,
            Part::Background => background::measure(plan, report)?,
            _ => {}
        }
    }
    Ok(())
}
