//! Pure decisions: where a body goes, in which order replicas are read, what may be collected and
//! swept now, and what is held back and why.
//!
//! Every function looks at an immutable view and at numbers that are handed in, and returns a bounded
//! plan that leaves its executor no choice. May not: IO, a clock, randomness, a configuration.

mod collect;
mod health;
mod placement;
mod read_order;
mod readers;
mod removal;
pub mod repair;
mod sweep;
#[cfg(test)]
mod testing;

pub use collect::{
    CollectPlan, Held, Horizon, ReleaseStep, Sighting, held_releases, plan_garbage, plan_release,
};
pub use health::{Availability, Health};
pub use placement::{Candidate, Domain, Placement, Precedence, RoutingStrategy, place};
pub use read_order::read_order;
pub use readers::reads_horizon;
pub use removal::{Obstacle, obstacles, remaining_time};
pub use sweep::{SealedEpochs, SecondSweeps, SweepReach, SweepTask};
