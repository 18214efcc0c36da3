//! One node's part in replacing the cluster's keys (ADR 69).

mod exchange;
mod exposed;
mod follower;
mod held;
#[cfg(test)]
mod tests;

pub use exchange::{probe, serve};
pub use exposed::exposed_in;
pub use follower::Follower;
pub use held::{Held, caught_up, dropped, marks};
