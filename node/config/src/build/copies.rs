//! Replication and circuit breaker settings.

use node_backend::breaker::BreakerSettings;
use node_common::{ReplicationSettings, Shortage};

use super::Diagnostics;
use crate::schema::RootKeys;
use crate::schema::storage::BreakerKeys;

pub(super) fn replication(root: &RootKeys, findings: &mut Diagnostics) -> ReplicationSettings {
    let section = &root.replication;
    let factor = section.factor.checked().copied().unwrap_or(1);
    let write_copies = section.write_copies.unwrap_or(factor.min(2));
    let shortage = section.shortage.unwrap_or(Shortage::Unset);
    // A file without any is told so already.
    let backends = root.backends.len().max(1);
    if write_copies > factor {
        findings.problem(section.write_copies.path(), "must not exceed replication.factor");
    } else if shortage == Shortage::Refused && write_copies as usize > backends {
        findings.problem(
            section.shortage.path(),
            "would reject every write: there are fewer backends than write_copies",
        );
    } else if factor as usize > backends {
        findings.warning(
            section.factor.path(),
            "exceeds the number of backends: objects stay under-replicated until more are added",
        );
    }
    ReplicationSettings {
        factor: *section.factor,
        write_copies,
        shortage,
        worker_interval: *section.worker_interval,
        batch_size: *section.batch_size,
        concurrency: *section.concurrency,
        unhealthy_threshold: *section.unhealthy_threshold,
    }
}

pub(super) fn breaker(section: &BreakerKeys) -> BreakerSettings {
    BreakerSettings {
        enabled: *section.enabled,
        failure_threshold: *section.failure_threshold,
        open_timeout: *section.open_timeout,
    }
}
