//! Decides whether a failed request, a failed command or an exit has a cause, and counts those that do.

use std::time::Duration;

use super::super::cluster::NAMES;
use super::super::world::World;
use super::super::{runner, sim};
use super::MIB;
use super::promises::budgeted_egress;
use super::requests::{PATIENCE, fail};
use super::time::{after, timestamp};
use super::worlds::EGRESS_BUDGET;

/// Enough for an election, and for the next probe of a backend whose circuit breaker is open. Under a request budget
/// that probe may come later, which excuses nothing, because the backend remains a last resort.
pub(super) const RECOVERY: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Excuses {
    /// An event other than a fault, which excuses the requests that begin before `until`.
    event: &'static str,
    until: u64,
    /// Until when each node may exit.
    may_exit_until: [u64; NAMES.len()],
}

impl Excuses {
    pub(super) fn allow_failures(&mut self, event: &'static str, time: Duration) {
        let until = after(time);
        if until > self.until {
            self.event = event;
            self.until = until;
        }
    }

    /// A node restarts when it learns that its metadata was rolled back.
    pub(super) fn allow_exit(&mut self, node: usize) {
        self.may_exit_until[node] = after(PATIENCE);
    }
}

/// The fault or event that may affect a request that began at this time.
pub(super) fn disturbance(world: &World, began: u64) -> Option<&'static str> {
    let timed = &world.timed;
    if !timed.faults.is_empty() {
        Some("a fault")
    } else if began
        < timed
            .oracle
            .calm_since
            .saturating_add(RECOVERY.as_millis() as u64)
    {
        Some("a recent fault")
    } else {
        (began < timed.excuses.until).then_some(timed.excuses.event)
    }
}

fn shortage(world: &World, needs_space: bool) -> Option<&'static str> {
    let timed = &world.timed;
    // Reservations may hold the other half of a tight backend.
    if needs_space
        && timed
            .stores
            .iter()
            .any(|store| store.used(world) > store.capacity / 2)
    {
        return Some("a lack of space");
    }
    (budgeted_egress(world) > EGRESS_BUDGET - 2 * MIB).then_some("a spent budget")
}

#[track_caller]
pub(super) fn failed_request(world: &mut World, began: u64, is_write: bool, detail: &str) {
    let cause = disturbance(world, began).or_else(|| shortage(world, is_write));
    require_cause(world, 4, "request", cause, detail);
}

#[track_caller]
pub(super) fn failed_command(world: &mut World, began: u64, detail: &str) {
    let cause = disturbance(world, began).or_else(|| shortage(world, true));
    require_cause(world, 3, "command", cause, detail);
}

/// Such a command needs no cause, because it may wait for a job or for the other site.
pub(super) fn retried_command() {
    sim::excuse("a repeatable command fails and is retried");
}

pub(super) fn exited(world: &mut World, node: usize, detail: &str) {
    let cause = (sim::now() < world.timed.excuses.may_exit_until[node]).then_some("its rollback");
    require_cause(world, 5, "node", cause, detail);
    world.timed.excuses.allow_failures("an exit", RECOVERY);
}

#[track_caller]
fn require_cause(world: &mut World, promise: u8, kind: &str, cause: Option<&str>, detail: &str) {
    if let Some(cause) = cause {
        sim::excuse(&format!("a {kind} fails because of {cause}"));
        return;
    }
    let check = format!("a {kind} fails without a cause");
    if runner::tolerates(kind) {
        world.note(&format!("{check}: {detail}"));
        sim::excuse(&check);
        return;
    }
    let timed = &world.timed;
    let detail = format!(
        "{detail}\nfaults lasted until {}, and {} was an excuse until {}",
        timestamp(timed.oracle.calm_since.min(sim::now())),
        timed.excuses.event,
        timestamp(timed.excuses.until)
    );
    fail(world, promise, &check, &detail);
}
