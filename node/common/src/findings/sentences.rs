//! Sentences that follow from the figures of a status. The CLI builds them too, to print them beside those figures.

use super::{Code, Finding};
use crate::human::{counted, day, moment, span};

/// The first line of a status, from the failures of each kind that the cluster can survive.
pub fn survival(
    nodes: Option<u32>,
    backends: Option<u32>,
    zones: Option<u32>,
    has_unreadable_objects: bool,
) -> String {
    let Some((nodes, backends)) = nodes.zip(backends) else {
        return "survivable failures are unknown".to_owned();
    };
    if has_unreadable_objects {
        return "some objects cannot be read now".to_owned();
    }
    let mut line = format!(
        "can survive {} or {} now",
        counted(nodes.into(), "node failure"),
        counted(backends.into(), "backend failure")
    );
    if let Some(zones) = zones {
        line += &format!(", or {}", counted(zones.into(), "zone failure"));
    }
    line
}

/// Rounded up to a second, so that a restore to the start of the restorable span as printed is inside the span.
pub fn restore_time(millis: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_second(millis.div_ceil(1000).cast_signed()).unwrap_or_default()
}

/// Reports that objects have no redundancy.
pub fn single_replica() -> Finding {
    let what = "each object has one replica; with a second backend, set replication.factor to 2";
    Finding::new(Code::SingleReplica, what)
}

/// Reports that the quorum depends on one zone.
pub fn quorum_in_one_zone(zone: &str) -> Finding {
    let what = format!("without zone {zone} there is no quorum; spread the voters over three zones");
    Finding::new(Code::QuorumInOneZone, what).about(zone)
}

/// Reports that no recovery kit has been written.
pub fn kit_missing() -> Finding {
    let what = "no recovery kit yet; write one with `holdfast admin backups recovery-kit FILE`";
    Finding::new(Code::KitMissing, what)
}

/// The command that sets a budget to `limit`, in backticks. Without a limit it has a placeholder.
pub fn raise_budget(backend: &str, budget: &str, limit: Option<&str>) -> String {
    let option = match budget {
        "egress" | "ingress" => format!("--{budget}-limit {}", limit.unwrap_or("SIZE")),
        "requests" => format!("--request-limit {}", limit.unwrap_or("N")),
        class => format!("--request-limit {class}={}", limit.unwrap_or("N")),
    };
    format!("`holdfast admin backends set {backend} {option}`")
}

/// Reports that a budget will run out before it resets.
pub fn budget_forecast(backend: &str, budget: &str, exhausted_ms: u64, reset_ms: u64) -> Finding {
    let what = format!(
        "at this month's rate, the {budget} budget of backend {backend} runs out on {}, and resets on {}; see \
         `holdfast admin backends usage`, or raise it with {}",
        day(exhausted_ms),
        day(reset_ms),
        raise_budget(backend, budget, None)
    );
    Finding::new(Code::BudgetForecast, what).about(backend)
}

/// Reports that a named key is scheduled for destruction.
pub fn key_destruction(key: &str, due_ms: u64) -> Finding {
    let what = format!(
        "named key {key} will be destroyed at {}; `holdfast admin keys named cancel {key}` keeps it",
        moment(due_ms)
    );
    Finding::new(Code::KeyDestructionPending, what).about(key)
}

/// Reports how far the expiry clock is behind.
pub fn expiry_lag(lag_ms: u64) -> Finding {
    let what = format!(
        "the expiry clock is {} behind, so data and keys expire late until it has caught up; if the nodes' \
         clocks are right, `holdfast admin cluster confirm-time` ends the wait",
        span(lag_ms)
    );
    Finding::new(Code::ExpiryClockLagging, what)
}

/// Reports how many buckets have lost history for lack of space.
pub fn history_shortened(buckets: u64) -> Finding {
    let what = format!(
        "buckets whose history was shortened for lack of space: {buckets}; see `holdfast admin buckets history show`"
    );
    Finding::new(Code::HistoryShortened, what)
}

/// Reports that a request budget delays the next backup.
pub fn backup_delayed(until_ms: u64) -> Finding {
    let what = format!(
        "a request budget delays its backend's next backup until {}",
        restore_time(until_ms)
    );
    Finding::new(Code::BackupDelayed, what)
}
