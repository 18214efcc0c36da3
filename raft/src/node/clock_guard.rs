//! The task that keeps agreed time's floor up to date, and reports the state of the node's clock.

use std::time::Duration;

use raft_machine::{Fault, ReadTables, queries};
use raft_types::MillisUtc;
use tokio::sync::watch;

use crate::clock::{ClockVerdict, ComparedClock};
use crate::handle::MetadataHandle;
use crate::telemetry::ClockMetrics;
use crate::tick::next_tick;

/// Interval between clock checks. Stamping an entry also checks the clock.
const INTERVAL: Duration = Duration::from_millis(500);

/// Watches the clock of a node.
pub(super) struct ClockGuard {
    pub(super) handle: MetadataHandle,
    pub(super) clock: ComparedClock,
}

impl ClockGuard {
    /// Runs until the node stops.
    pub(super) async fn run(self, mut stopping: watch::Receiver<bool>) {
        let metrics = ClockMetrics::register();
        // A node without peers always starts with too few clocks, so do not log that.
        let mut said = if self.handle.shared().reach.is_some() {
            ClockVerdict::NotYet
        } else {
            ClockVerdict::TooFew
        };
        loop {
            update_floor(&self.clock, &self.handle.local_view());
            // An idle node must also remember the last agreement.
            self.clock.agreement();
            let verdict = self.clock.verdict();
            let now = self.clock.clock.now();
            let ahead = self.clock.others.median_ahead(now, raft_time::monotonic());
            metrics.offset.set(ahead.unwrap_or(0) as f64 / -1000.0);
            metrics.trusted.set(if verdict.is_trusted() { 1.0 } else { 0.0 });
            if verdict != said {
                say(verdict, ahead);
                said = verdict;
            }
            let stopped = stopping.wait_for(|&stopping| stopping);
            let deadline = next_tick(INTERVAL).deadline();
            if tokio::time::timeout_at(deadline, stopped).await.is_ok() {
                return;
            }
        }
    }
}

/// Passes the stored expiry clock to `clock`, which must not read the store itself.
pub(super) fn update_floor(clock: &ComparedClock, tables: &impl ReadTables) {
    match stored_floor(tables, clock.clock.now()) {
        // A new node knows no time but its own.
        Ok(MillisUtc(0)) => {}
        Ok(floor) => clock.others.set_floor(floor, raft_time::monotonic()),
        Err(error) => tracing::debug!(%error, "cannot read the expiry clock; keeping its last value"),
    }
}

fn stored_floor(tables: &impl ReadTables, own: MillisUtc) -> Result<MillisUtc, Fault> {
    match queries::expiry_clock(tables)? {
        Some(stored) => Ok(stored),
        None => Ok(queries::clock(tables)?.min(own)),
    }
}

fn say(verdict: ClockVerdict, ahead: Option<i64>) {
    let others_ahead_ms = ahead.unwrap_or(0);
    match verdict {
        ClockVerdict::NotYet => {}
        ClockVerdict::Agrees => tracing::info!("local clock agrees with the other clocks"),
        ClockVerdict::TooFew => {
            tracing::warn!("fewer than three clocks to compare; a wrong one cannot be outvoted");
        }
        ClockVerdict::Off => tracing::error!(
            others_ahead_ms,
            "local clock is skewed; this node uses the time of the other clocks until you correct it"
        ),
        ClockVerdict::NoMajority => tracing::error!(
            others_ahead_ms,
            "no majority of clocks agrees; cluster time is an estimate until you synchronize them"
        ),
    }
}
