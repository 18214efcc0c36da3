//! Counts the finished replicas without a row that a sweep would delete, for the commands that start one.

use std::time::Duration;

use api_admin::proto::{KeptReplicaCount, KeptReplicaCounts, SweepScope};
use futures_util::future::join_all;
use node_storage::jobs::DeletingSweep;
use node_storage::replicas::{KeptReplicas, ReplicaCount};
use raft_machine::queries;
use raft_types::records::BackendRecord;
use raft_types::{BackendId, IncarnationCounter};

use crate::base::error::Error;
use crate::base::service::AdminService;

/// How long the backends are listed. The command waits meanwhile.
const LISTING_LIMIT: Duration = Duration::from_secs(10);

impl AdminService {
    pub(super) async fn count_kept(&self, scope: &SweepScope) -> Result<KeptReplicaCounts, Error> {
        let mut backends = self.query(|tables| Ok(queries::backends(tables)?)).await?;
        backends.retain(|(_, row)| self.is_swept_in(scope, row));
        let counting: Vec<_> = backends
            .iter()
            .map(|(id, row)| Box::pin(self.count_kept_on(*id, row, scope)))
            .collect();
        let mut counts = KeptReplicaCounts::default();
        for count in join_all(counting).await {
            counts.backends.push(count?);
        }
        Ok(counts)
    }

    fn is_swept_in(&self, scope: &SweepScope, row: &BackendRecord) -> bool {
        let policy = self.backends.policy();
        let listed = policy.backends.iter().find(|listed| listed.name == row.name);
        let owner = listed.and_then(|listed| listed.node.as_ref());
        let is_named = scope
            .backend
            .as_deref()
            .is_none_or(|name| name == row.name.as_str());
        let is_on_node = scope
            .node
            .as_deref()
            .is_none_or(|name| owner.is_some_and(|owner| owner.as_str() == name));
        is_named && is_on_node && row.state.takes_replicas() && !row.is_abandoned()
    }

    async fn count_kept_on(
        &self,
        backend: BackendId,
        row: &BackendRecord,
        scope: &SweepScope,
    ) -> Result<KeptReplicaCount, Error> {
        let sweep = match scope.incarnation {
            Some(incarnation) => DeletingSweep::Quarantine(IncarnationCounter(incarnation)),
            None if scope.backend.is_some() || scope.node.is_some() => DeletingSweep::Drain,
            None => DeletingSweep::Requested,
        };
        let attached = self
            .backends
            .get(backend)
            .filter(|_| self.backends.is_usable(backend));
        let (mut found, is_complete) = match attached {
            Some(attached) if !scope.skip_listing => {
                sweep.preview(&self.metadata, &attached, LISTING_LIMIT).await
            }
            _ => (ReplicaCount::default(), false),
        };
        // The stored count covers only the current incarnation, and only the epochs that a sweep has listed.
        if !is_complete && scope.incarnation.is_none() {
            let stored = KeptReplicas::read(&self.metadata.local(), backend)?;
            found = std::cmp::max_by_key(found, stored.total(), |count| count.bytes);
        }
        let mut count = KeptReplicaCount {
            backend: row.name.to_string(),
            replicas: found.replicas,
            bytes: found.bytes,
            partial: !is_complete,
            ..KeptReplicaCount::default()
        };
        let wait = self.backends.deletion_wait(&self.metadata.local());
        count.waits = wait?.contains(backend);
        Ok(count)
    }
}
