//! Counts the work of all simulated nodes, from their metrics and the simulator's hooks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use raft_time::host::Cost;

use super::super::sim;

pub(super) const LOOKUPS: &str = "RocksDB lookups";
pub(super) const CURSOR_STEPS: &str = "RocksDB cursor steps";
pub(super) const COMMANDS: &str = "commands";
pub(super) const BACKEND_CALLS: &str = "backend calls";
pub(super) const LOG_SYNCS: &str = "log syncs";
pub(super) const DISK_SYNCS: &str = "disk syncs";
pub(super) const DISK_PROBES: &str = "disk probes";

/// By the names above.
pub(super) type Counts = BTreeMap<String, u64>;

/// Must be the thread's recorder before the nodes start.
#[derive(Default)]
pub(super) struct Meter {
    commands: Arc<AtomicU64>,
    backend_calls: Arc<AtomicU64>,
    log_syncs: Arc<AtomicU64>,
}

impl Meter {
    pub(super) fn during(&self, work: impl FnOnce()) -> Counts {
        let before = self.totals();
        work();
        let pairs = before.into_iter().zip(self.totals());
        pairs
            .map(|((name, before), (_, after))| (name.to_owned(), after - before))
            .collect()
    }

    fn totals(&self) -> [(&'static str, u64); 7] {
        [
            (LOOKUPS, sim::total(Cost::Lookup)),
            (CURSOR_STEPS, sim::total(Cost::CursorStep)),
            (COMMANDS, self.commands.load(Ordering::Relaxed)),
            (BACKEND_CALLS, self.backend_calls.load(Ordering::Relaxed)),
            (LOG_SYNCS, self.log_syncs.load(Ordering::Relaxed)),
            (DISK_SYNCS, sim::total(Cost::DiskSync)),
            (DISK_PROBES, sim::total(Cost::DiskProbe)),
        ]
    }
}

impl Recorder for Meter {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let total = match key.name() {
            "holdfast_raft_proposed_commands_total" => &self.commands,
            "s3o_backend_requests_total" => &self.backend_calls,
            "holdfast_raft_log_syncs_total" => &self.log_syncs,
            _ => return Counter::noop(),
        };
        Counter::from_arc(total.clone())
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
