//! State and helpers shared by the admin request handlers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node_cluster::backup::Backup;
use node_cluster::settings::agreement::Agreement;
use node_common::findings::Finding;
use node_storage::jobs::LocalNodeStatus;
use node_storage::keys::BucketKeys;
use node_storage::metadata::Metadata;
use node_storage::node_report::{NodeReport, read_refusals};
use node_storage::replicas::{Backends, BlobReader};
use raft::{Member, Overview, Report, View};
use raft_machine::{ReadTables, queries};
use raft_types::records::{BackendRecord, Identity, NodeRecord};
use raft_types::{BackendId, BackendName, Feature, NodeId};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::base::census::CensusReader;
use crate::base::error::Error;

/// Timeout for one query of the metadata disk.
const LONGEST_QUERY: Duration = Duration::from_secs(30);
/// A node counts as unreachable once its last report is this old (six missed reports).
pub(crate) const RECENT: Duration = Duration::from_secs(3);
/// How long to wait for the first reports after an election or a join. Unit tests send reports by hand, so none
/// arrives during the wait.
const FIRST_REPORT_WAIT: Duration = Duration::from_millis(if cfg!(test) { 100 } else { 3000 });

/// The cached result of the check for s3-orchestrator objects, and its expiry. A complete, empty result never expires.
pub type LegacyObjects = Mutex<Option<(Vec<Finding>, Option<Instant>)>>;

/// The result of comparing the catalogs of a site pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogSync {
    /// Of the pair and of both catalogs.
    pub(crate) revisions: [u64; 3],
    /// When these revisions were first compared.
    pub(crate) since: Instant,
    pub(crate) expires: Instant,
    pub(crate) problems: Vec<String>,
}

/// The parts of a started node that admin requests use.
#[derive(Debug)]
pub struct AdminService {
    /// The replicated metadata.
    pub metadata: Metadata,
    /// The cluster's id and incarnation.
    pub identity: Identity,
    /// The credentials and peer connections that reach the backends.
    pub access: node_cluster::attachment::access::BackendAccess,
    /// This node's configuration, as it was last loaded.
    pub config: node_cluster::settings::managed::LoadedConfig,
    /// Counts the blobs by placement.
    pub census: CensusReader,
    /// The last synchronization of the catalog with the paired site.
    pub last_catalog_sync: parking_lot::Mutex<Option<CatalogSync>>,
    /// Reads and changes the cluster settings.
    pub agreement: Arc<Agreement>,
    /// The bucket keys.
    pub keys: Arc<BucketKeys>,
    /// The backends that this node has attached.
    pub backends: Arc<Backends>,
    /// This node's problems.
    pub local_status: Arc<LocalNodeStatus>,
    /// Takes backups of the metadata.
    pub backup: Backup,
    /// Reads blobs from the backends.
    pub reader: Arc<BlobReader>,
    /// Performs S3 operations.
    pub gateway: node_storage::objects::Gateway,
    /// The configured identity providers.
    pub oidc: Arc<node_identity::oidc::Providers>,
    /// Opens the sources and destinations of transfers.
    pub stores: Arc<dyn node_storage::objects::Stores>,
    /// `None` unless the configuration file comes from s3-orchestrator.
    pub legacy_objects: Option<LegacyObjects>,
}

/// A node's latest report to the leader, and its age.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceivedReport {
    pub(crate) age: Duration,
    pub(crate) report: NodeReport,
    /// The providers that refuse its reads.
    pub(crate) read_refusals: Vec<raft_types::BackendId>,
    /// The leader's applied index when it received the report.
    pub(crate) leader_applied: u64,
}

fn query_panicked() -> Error {
    Error::Internal("the metadata query panicked".to_owned())
}

impl AdminService {
    /// Runs a query after a read barrier, so that it sees every acknowledged write.
    pub(crate) async fn query<R: Send + 'static>(
        &self,
        question: impl FnOnce(&View) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        let (reply, answer) = oneshot::channel();
        self.run_query(Box::new(move |view| drop(reply.send(question(view)))))
            .await?;
        answer.await.map_err(|_| query_panicked())?
    }

    /// Not generic, because each type of task makes the compiler instantiate hundreds of tokio's functions.
    async fn run_query(&self, question: Box<dyn FnOnce(&View) + Send>) -> Result<(), Error> {
        let view = self.metadata.view(self.metadata.barrier()).await;
        let view = view.map_err(|_| no_leader())?;
        let answered = raft_time::spawn_blocking(move || question(view.tables()));
        match timeout(LONGEST_QUERY, answered).await {
            Ok(result) => result.map_err(|_| query_panicked()),
            Err(_) => Err(Error::Unavailable(format!(
                "this node's metadata disk did not respond within {LONGEST_QUERY:?}"
            ))),
        }
    }

    /// The leader's view of the cluster.
    pub(crate) async fn overview(&self) -> Result<Overview, Error> {
        self.metadata.handle().overview().await.map_err(|_| no_leader())
    }

    /// The leader's overview, once every node that may be up has reported to it or the wait is over.
    pub(crate) async fn settled_overview(&self) -> Option<Overview> {
        let deadline = Instant::now() + FIRST_REPORT_WAIT;
        loop {
            let overview = self.overview().await.ok()?;
            let nodes = queries::nodes(&self.metadata.local()).unwrap_or_default();
            let reports = by_node(&nodes, &overview.reports);
            let is_awaited = |member: &Member| {
                let has_reported = reports
                    .get(&member.node)
                    .is_some_and(|report| is_recent(report.age));
                member.heard.is_none_or(|heard| is_recent(heard) && !has_reported)
            };
            if !overview.members.iter().any(is_awaited) || Instant::now() >= deadline {
                return Some(overview);
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// The latest report of each node; empty if no leader responds.
    pub(crate) async fn latest_reports(&self) -> Result<BTreeMap<NodeId, ReceivedReport>, Error> {
        let nodes = queries::nodes(&self.metadata.local())?;
        let overview = self.overview().await;
        Ok(overview.map_or_else(|_| BTreeMap::new(), |overview| by_node(&nodes, &overview.reports)))
    }
}

/// Whether a node last heard from `age` ago counts as reachable.
pub(crate) fn is_recent(age: Duration) -> bool {
    age < RECENT
}

/// The reports from each node's current session.
pub(crate) fn by_node(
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
                read_refusals: read_refusals(report.content.clone()),
                leader_applied: report.leader_applied,
            };
            Some((node_of(report.session)?.0, received))
        })
        .collect()
}

/// A transient error; the caller can retry.
pub fn no_leader() -> Error {
    Error::Unavailable("the cluster currently has no leader".to_owned())
}

/// Refuses what nodes of an earlier release could not apply.
pub fn require(tables: &impl ReadTables, feature: Feature) -> Result<(), Error> {
    if queries::has_feature(tables, feature)? {
        return Ok(());
    }
    Err(level_needed(feature.since()))
}

fn level_needed(level: raft_types::FeatureLevel) -> Error {
    Error::Refused(format!(
        "this requires feature level {level}: `holdfast admin cluster upgrade` shows whether the cluster can be raised to it"
    ))
}

/// Looks up the backend that currently has this name.
pub(crate) fn backend_named(
    tables: &impl ReadTables,
    name: &str,
) -> Result<(BackendId, BackendRecord), Error> {
    let name = BackendName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
    let found = queries::backend_by_name(tables, &name)?;
    found.ok_or_else(|| Error::NotFound(format!("there is no backend {name}, or it was removed")))
}

/// The name of a node, even a removed one.
pub(crate) fn name_of(tables: &impl ReadTables, node: NodeId) -> Result<String, Error> {
    let record = queries::node(tables, node)?;
    Ok(record.map_or_else(
        || format!("node {node}, which was removed"),
        |record| record.name.to_string(),
    ))
}

pub(crate) fn invalid(why: impl ToString) -> Error {
    Error::Invalid(why.to_string())
}

/// The revision of the setting that a console form was filled in from. It travels as an extension of the request,
/// because the messages have no field for it.
#[derive(Clone, Copy, Default)]
pub struct Seen(pub Option<raft_types::Digest>);

impl Seen {
    /// The error for a change that was based on an outdated page.
    pub const STALE: &str =
        "This was changed after you opened the page, so nothing was saved. Reload the page and try again.";

    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get().copied().unwrap_or_default()
    }

    /// Fails if the caller has seen another revision than that of `current`.
    pub fn check(self, current: impl AsRef<[u8]>) -> Result<(), Error> {
        match self.0 {
            Some(seen) if seen != queries::revision_of(current) => {
                Err(Error::Changed(Self::STALE.to_owned()))
            }
            _ => Ok(()),
        }
    }
}
