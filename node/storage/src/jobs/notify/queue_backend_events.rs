//! The `queue-backend-events` job: turns the nodes' reports and the backends' quotas into events.

use std::time::Instant;

use node_common::{BACKEND_EVENTS, Webhook, names};
use raft::View;
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::records::BackendState;
use raft_types::{BackendId, Command, Feature};

use super::backend_events::{Circuits, Opened, Outbox, endpoint_id};
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, next_tick};
use crate::node_report::{LIVE_WITHIN, NodeReport};

#[derive(Default)]
pub(crate) struct QueueBackendEvents {
    leads_since: Option<Instant>,
    /// Whether there is no endpoint, and every outbox is empty.
    is_idle: bool,
}

impl Job for QueueBackendEvents {
    const SCOPE: Scope = Scope::Leader("queue-backend-events");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let led_for = self.leads_since.get_or_insert_with(raft_time::monotonic).age();
        if self.is_idle && shared.backends.policy().automation.webhooks.is_empty() {
            return Ok(());
        }
        let changes = find_changes(shared, led_for < LIVE_WITHIN)?;
        self.is_idle = changes.is_empty() && shared.backends.policy().automation.webhooks.is_empty();
        for (command, dropped) in changes {
            // If a delivery has changed the row meanwhile, the next step finds the events again.
            if shared.compare_and_set(command).await? {
                metrics::counter!(names::NOTIFICATIONS_DROPPED).increment(dropped);
            }
        }
        Ok(())
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        *self = Self::default();
        Ok(())
    }
}

/// The commands that update outboxes, each with the number of events that it drops.
fn find_changes(shared: &Shared, is_new_leader: bool) -> Result<Vec<(Command, u64)>, Fault> {
    let view = shared.metadata.local();
    if !queries::has_feature(&view, Feature::BackendEvents)? {
        return Ok(Vec::new());
    }
    let policy = shared.backends.policy();
    let reports = Reports::collect(shared, &view, is_new_leader)?;
    let now_ms = shared.metadata.agreed_now().0;
    let mut changes = Vec::new();
    for backend in shared.backends.survey(&view)? {
        let name = backend.row.name.as_str();
        let webhooks = policy.automation.webhooks.iter();
        let subscribers: Vec<&Webhook> = webhooks
            .filter(|webhook| BACKEND_EVENTS.iter().any(|event| webhook.wants(event, name)))
            .collect();
        let stored = Outbox::read(&view, backend.id)?;
        let mut outbox = Outbox::default();
        let mut dropped = 0;
        if !subscribers.is_empty() {
            outbox.clone_from(&stored);
            let circuits = reports.circuits(backend.id, policy.breaker.failure_threshold);
            let is_active = backend.row.state == BackendState::Active;
            let quota = shared.backends.quota_use(&backend).filter(|_| is_active);
            for event in outbox.observe(circuits, quota, now_ms) {
                let wanting = subscribers
                    .iter()
                    .copied()
                    .filter(|webhook| webhook.wants(event.name(), name));
                outbox.push(event, now_ms, wanting.map(endpoint_id).collect());
            }
            dropped = outbox.trim(&Vec::from_iter(subscribers.into_iter().map(endpoint_id)));
        }
        if outbox != stored {
            changes.push((outbox.store(&view, backend.id)?, dropped));
        }
    }
    Ok(changes)
}

/// The reports of the running nodes.
struct Reports {
    recent: Vec<NodeReport>,
    /// False while a new leader may still lack the report of a running node.
    is_complete: bool,
}

impl Reports {
    fn collect(shared: &Shared, view: &View, is_new_leader: bool) -> Result<Self, Fault> {
        let own = shared.metadata.session().id();
        let mut others = shared.metadata.handle().reports();
        others.retain(|report| report.session != own && report.age < LIVE_WITHIN);
        let nodes = queries::nodes(view)?;
        let mut sessions = nodes.iter().filter_map(|(_, node)| node.session);
        let is_complete = !is_new_leader
            || sessions
                .all(|session| session == own || others.iter().any(|report| report.session == session));
        let mut recent = vec![shared.own_report()];
        recent.extend(
            others
                .into_iter()
                .map(|report| NodeReport::decode(report.content)),
        );
        Ok(Self { recent, is_complete })
    }

    fn circuits(&self, backend: BackendId, threshold: u32) -> Circuits {
        let reports = self.recent.iter();
        let open = reports.filter_map(|report| report.about.open_circuits.get(&backend.0));
        match open.max() {
            Some(&failures) => Circuits::Open(Opened { failures, threshold }),
            None if self.is_complete && self.recent.iter().any(|report| report.can_use(backend)) => {
                Circuits::Closed
            }
            None => Circuits::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_node_opens_and_last_node_closes() {
        let backend = BackendId(1);
        let closed = NodeReport {
            identified: vec![backend],
            ..NodeReport::default()
        };
        let mut open = closed.clone();
        open.about.open_circuits.insert(backend.0, 7);
        let circuits = |recent, is_complete| Reports { recent, is_complete }.circuits(backend, 5);

        let one_open = circuits(vec![closed.clone(), open], false);
        assert!(matches!(
            one_open,
            Circuits::Open(Opened {
                failures: 7,
                threshold: 5
            })
        ));
        assert!(matches!(circuits(vec![closed.clone()], false), Circuits::Unknown));
        assert!(matches!(circuits(vec![closed], true), Circuits::Closed));
        assert!(matches!(
            circuits(vec![NodeReport::default()], true),
            Circuits::Unknown
        ));
    }
}
