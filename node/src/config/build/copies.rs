//! Replication, routing and circuit breaker settings.

use super::Diagnostics;
use crate::config::tree::Section;
use crate::config::{BreakerSettings, ReplicationSettings, RoutingStrategy, Shortage};

pub(super) fn routing(root: &Section) -> RoutingStrategy {
    match root.choice("routing_strategy") {
        Some("spread") => RoutingStrategy::Spread,
        _ => RoutingStrategy::Pack,
    }
}

pub(super) fn replication(root: &Section, findings: &mut Diagnostics) -> ReplicationSettings {
    let section = root.section("replication");
    let factor: u32 = count(&section, "factor").unwrap_or(1);
    let write_copies = count(&section, "write_copies").unwrap_or(factor.min(2));
    let shortage = match section.flag("write_copies_strict") {
        Some(true) => Shortage::Refused,
        _ => Shortage::Recorded,
    };
    // A file without any is told so already.
    let backends = root.sections("backends").len().max(1);
    if write_copies > factor {
        findings.problem(
            section.path_of("write_copies"),
            "must not exceed replication.factor",
        );
    } else if shortage == Shortage::Refused && write_copies as usize > backends {
        findings.problem(
            section.path_of("write_copies_strict"),
            "would reject every write: there are fewer backends than write_copies",
        );
    } else if factor as usize > backends {
        findings.warning(
            section.path_of("factor"),
            "exceeds the number of backends: objects stay under-replicated until more are added",
        );
    }
    ReplicationSettings {
        factor,
        write_copies,
        shortage,
        worker_interval: section.time("worker_interval").unwrap_or_default(),
        batch_size: count(&section, "batch_size").unwrap_or_default(),
        concurrency: count(&section, "concurrency").unwrap_or_default(),
        unhealthy_threshold: section.time("unhealthy_threshold").unwrap_or_default(),
    }
}

pub(super) fn breaker(root: &Section) -> BreakerSettings {
    let section = root.section("backend_circuit_breaker");
    BreakerSettings {
        enabled: section.flag("enabled").unwrap_or_default(),
        failure_threshold: count(&section, "failure_threshold").unwrap_or_default(),
        open_timeout: section.time("open_timeout").unwrap_or_default(),
    }
}

fn count<T: TryFrom<u64>>(section: &Section, key: &str) -> Option<T> {
    section.count(key)?.try_into().ok()
}
