//! When jobs run: the runner, pauses, progress and retries.

pub(super) mod allowance;
pub(super) mod control;
pub(super) mod per_backend;
pub(super) mod progress;
pub(super) mod recovery_hold;
pub(super) mod retry_limits;
pub(super) mod runner;
pub(super) mod schedule;
pub(super) mod state_poll;
#[cfg(any(test, feature = "testing"))]
pub(super) mod steps;
pub(super) mod stuck;
