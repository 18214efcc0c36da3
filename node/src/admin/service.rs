//! State and helpers shared by the admin request handlers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::port::admin::Error;
use raft::{ExecuteError, Overview, Report, View};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::current::Feature;
use raft_types::records::{BackendRecord, Identity, NodeRecord};
use raft_types::{BackendId, BackendName, NodeId};
use tokio::time::timeout;

use super::legacy_objects::LegacyObjects;
use crate::backup::Backup;
use crate::jobs::LocalNodeStatus;
use crate::keys::BucketKeys;
use crate::lifecycle::chain;
use crate::metadata::Metadata;
use crate::node_report::NodeReport;
use crate::replicas::{Backends, BlobReader};
use crate::settings::agreement::Agreement;

/// Timeout for one query of the metadata disk.
const LONGEST_QUERY: Duration = Duration::from_secs(30);

/// The parts of a started node that admin requests use.
#[derive(Debug)]
pub(crate) struct AdminService {
    pub(crate) metadata: Metadata,
    pub(crate) identity: Identity,
    pub(crate) access: crate::attachment::access::BackendAccess,
    pub(crate) config: crate::settings::managed::LoadedConfig,
    pub(crate) census: super::health::CensusCache,
    pub(crate) agreement: Arc<Agreement>,
    pub(crate) keys: Arc<BucketKeys>,
    pub(crate) backends: Arc<Backends>,
    pub(crate) local_status: Arc<LocalNodeStatus>,
    pub(crate) backup: Backup,
    pub(crate) reader: Arc<BlobReader>,
    pub(crate) gateway: crate::objects::Gateway,
    pub(crate) oidc: Arc<crate::oidc::Providers>,
    pub(crate) stores: Arc<dyn crate::objects::Stores>,
    /// `None` unless the configuration file comes from s3-orchestrator.
    pub(crate) legacy_objects: Option<LegacyObjects>,
}

/// A node's latest report to the leader, and its age.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReceivedReport {
    pub(super) age: Duration,
    pub(super) report: NodeReport,
    /// The leader's applied index when it received the report.
    pub(super) leader_applied: u64,
}

impl AdminService {
    /// Runs a query after a read barrier, so that it sees every acknowledged write.
    pub(super) async fn query<R: Send + 'static>(
        &self,
        question: impl FnOnce(&View) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        let view = self.metadata.view(self.metadata.barrier()).await;
        let view = view.map_err(|_| no_leader())?;
        let answered = tokio::task::spawn_blocking(move || question(view.tables()));
        match timeout(LONGEST_QUERY, answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(Error::Internal("the metadata query panicked".to_owned())),
            Err(_) => Err(Error::Unavailable(format!(
                "this node's metadata disk did not respond within {LONGEST_QUERY:?}"
            ))),
        }
    }

    /// The leader's view of the cluster.
    pub(super) async fn overview(&self) -> Result<Overview, Error> {
        self.metadata.handle().overview().await.map_err(|_| no_leader())
    }

    /// The latest report of each node; empty if no leader responds.
    pub(super) async fn latest_reports(&self) -> Result<BTreeMap<NodeId, ReceivedReport>, Error> {
        let nodes = queries::nodes(&self.metadata.local()).map_err(fault)?;
        let overview = self.overview().await;
        Ok(overview.map_or_else(|_| BTreeMap::new(), |overview| by_node(&nodes, &overview.reports)))
    }
}

/// The reports from each node's current session.
pub(super) fn by_node(
    nodes: &[(NodeId, NodeRecord)],
    reports: &[Report],
) -> BTreeMap<NodeId, ReceivedReport> {
    let node_of = |session| nodes.iter().find(|(_, record)| record.session == Some(session));
    reports
        .iter()
        .filter_map(|report| {
            let received = ReceivedReport {
                age: report.age,
                report: NodeReport::decode(report.content.clone()),
                leader_applied: report.leader_applied,
            };
            Some((node_of(report.session)?.0, received))
        })
        .collect()
}

/// A transient error; the caller can retry.
pub(super) fn no_leader() -> Error {
    Error::Unavailable("the cluster currently has no leader".to_owned())
}

/// Refuses what nodes of an earlier release could not apply.
pub(super) fn require(tables: &impl ReadTables, feature: Feature) -> Result<(), Error> {
    if queries::has_feature(tables, feature).map_err(fault)? {
        return Ok(());
    }
    Err(level_needed(feature.since()))
}

fn level_needed(level: raft_types::FeatureLevel) -> Error {
    Error::Refused(format!(
        "this requires feature level {level}: `holdfast admin upgrade` shows whether the cluster can be raised to it"
    ))
}

/// Looks up the backend that currently has this name.
pub(super) fn backend_named(
    tables: &impl ReadTables,
    name: &str,
) -> Result<(BackendId, BackendRecord), Error> {
    let name = BackendName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
    let found = queries::backend_by_name(tables, &name).map_err(fault)?;
    found.ok_or_else(|| Error::NotFound(format!("there is no backend {name}, or it was removed")))
}

/// The name of a node, even a removed one.
pub(super) fn name_of(tables: &impl ReadTables, node: NodeId) -> Result<String, Error> {
    let record = queries::node(tables, node).map_err(fault)?;
    Ok(record.map_or_else(
        || format!("node {node}, which was removed"),
        |record| record.name.to_string(),
    ))
}

/// Logs and converts a failure to read the state. Client requests are affected by it too.
pub(super) fn fault(fault: Fault) -> Error {
    tracing::error!(error = &fault as &dyn std::error::Error, "admin query failed");
    Error::Internal(chain(&fault))
}

/// Converts the error of a command whose outcome is unknown.
pub(super) fn no_outcome(error: &ExecuteError) -> Error {
    Error::Unavailable(format!("{}; check whether the change took effect", chain(error)))
}

/// The revision of the setting that a console form was filled in from. It travels as an extension of the request,
/// because the released messages have no field for it.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen(pub(super) Option<raft_types::Digest>);

impl Seen {
    pub(super) const STALE: &str =
        "This was changed after you opened the page, so nothing was saved. Reload the page and try again.";

    pub(super) fn of<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get().copied().unwrap_or_default()
    }

    pub(super) fn check(self, current: impl AsRef<[u8]>) -> Result<(), Error> {
        match self.0 {
            Some(seen) if seen != queries::revision_of(current) => {
                Err(Error::Changed(Self::STALE.to_owned()))
            }
            _ => Ok(()),
        }
    }
}
