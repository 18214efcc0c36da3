//! Findings about providers that have had no request for a while.

use std::time::Duration;

use futures_util::future::join_all;
use node_common::findings::{Code, Finding};
use node_common::human::span;
use node_storage::replicas::Liveness;
use raft_machine::queries;

use crate::base::census::Caller;
use crate::base::service::AdminService;

/// A provider counts as idle this long after its last successful request.
pub(super) const IDLE_AFTER: Duration = Duration::from_mins(3);

impl AdminService {
    /// The problems of failed checks, and the notes of checks that a budget prevents. An operator starts a check.
    /// The monitor does so only on the leader and for alerts, because providers bill for requests.
    pub(crate) async fn check_providers(&self, caller: Caller, idle_after: Duration) -> Vec<Finding> {
        let policy = self.backends.policy();
        let mut providers = self.backends.all();
        providers.retain(|attached| {
            let mut listed = policy.backends.iter();
            listed.any(|listed| listed.is_provider && listed.name == **attached.backend.name())
        });
        let is_watching = policy.alerts.is_some() && self.metadata.leads();
        if (caller == Caller::Operator || is_watching) && !providers.is_empty() {
            // The check of the nodes reports a table that cannot be read.
            let nodes = queries::nodes(&self.metadata.local()).map_or(usize::MAX, |nodes| nodes.len());
            let checks: Vec<_> = providers
                .iter()
                .map(|provider| self.backends.check_if_idle(provider.id, idle_after, nodes))
                .collect();
            join_all(checks).await;
        }
        let mut found = Vec::new();
        for provider in providers {
            let name = provider.backend.name().as_str();
            let finding = match self.backends.liveness(provider.id, idle_after) {
                Liveness::Failed(why) => {
                    let what =
                        format!("provider {name} failed a check ({why}): check the provider and the network");
                    Finding::new(Code::ProviderFailing, what)
                }
                Liveness::Unchecked(age) if caller == Caller::Operator => {
                    let what = format!(
                        "provider {name} last responded to this node {} ago, and its budget allows no check now; \
                         `holdfast admin backends probe {name}` tests it",
                        span(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
                    );
                    Finding::new(Code::ProviderUnchecked, what)
                }
                Liveness::Unchecked(_) | Liveness::Known => continue,
            };
            found.push(finding.on_node(self.access.own.as_str()).about(name));
        }
        found
    }
}
