//! Removes the nodes of `cluster.gateway_prefix` that have stopped, because a dead member blocks upgrades.

use std::collections::BTreeMap;
use std::time::Duration;

use node_storage::jobs::{BackgroundTask, StepError, next_tick};
use raft_machine::queries;
use raft_types::commands::RetireNode;
use raft_types::records::{SealCause, VoteWish};
use raft_types::{Command, NodeId, Outcome};
use tokio::time::Instant;

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, is_recent};

const INTERVAL: Duration = Duration::from_secs(1);
/// For a gateway that has not shut down cleanly. It covers the time until a new pod's name resolves.
const MAX_SILENCE: Duration = Duration::from_secs(60);

/// Since when this leader has found each gateway unresponsive.
type SilentSince = BTreeMap<NodeId, Instant>;

impl Administrator {
    /// On the leader, removes each stopped gateway whose name starts with `prefix`.
    pub fn remove_stopped_gateways(self, prefix: String) -> impl BackgroundTask {
        RemoveGateways {
            administrator: self,
            prefix,
            silent: SilentSince::new(),
        }
    }
}

struct RemoveGateways {
    administrator: Administrator,
    prefix: String,
    silent: SilentSince,
}

impl BackgroundTask for RemoveGateways {
    const NAME: &'static str = "remove-gateways";

    async fn wait(&mut self) {
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let service = self.administrator.service()?;
        let earlier = std::mem::take(&mut self.silent);
        if service.metadata.leads() {
            self.silent = Box::pin(service.check_gateways(&self.prefix, &earlier)).await?;
        }
        Ok(())
    }
}

impl AdminService {
    async fn check_gateways(&self, prefix: &str, earlier: &SilentSince) -> Result<SilentSince, Error> {
        let mut silent = SilentSince::new();
        let overview = self.overview().await?;
        for member in overview.members {
            if !member.name.starts_with(prefix) || member.role.votes() || member.heard.is_some_and(is_recent)
            {
                continue;
            }
            let node = member.node;
            let since = earlier.get(&node).copied().unwrap_or_else(Instant::now);
            silent.insert(node, since);
            if self.is_stopped_gateway(node, since.elapsed())? {
                let retire = Command::RetireNode(RetireNode { node });
                let outcome = self.metadata.execute(retire).await;
                if matches!(outcome?, Outcome::Done) {
                    tracing::info!(gateway = member.name.as_str(), "removing a stopped gateway");
                }
            }
        }
        Ok(silent)
    }

    /// A node that may get a vote, or may hold the only copy of something, is left to the operator.
    fn is_stopped_gateway(&self, node: NodeId, silence: Duration) -> Result<bool, Error> {
        let view = self.metadata.local();
        let Some(record) = queries::node(&view, node)? else {
            return Ok(false);
        };
        let (_, disks) = self.machine(&record.name)?;
        let may_vote = record.vote != VoteWish::Learner && record.seen.is_some();
        if record.leaving || may_vote || !disks.is_empty() || self.metadata.handle().is_diverged(node) {
            return Ok(false);
        }
        let has_ended = match record.session {
            Some(session) => match queries::session(&view, session)? {
                Some(row) => row.seal.is_some_and(|seal| seal.cause == SealCause::Ended),
                // The row of a fenced session can be reclaimed before its node counts as unresponsive.
                None => true,
            },
            None => false,
        };
        Ok(has_ended || silence >= MAX_SILENCE)
    }
}
