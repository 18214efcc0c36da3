//! The leader's side: selects a worker, sends it a request and paces it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{fmt, io};

use futures_util::future::BoxFuture;
use node_common::names;
use node_crypto::Crc64Nvme;
use parking_lot::Mutex;
use raft::PeerStream;
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::records::BlobContent;
use raft_types::{AttemptAddress, BackendId, BlobId, NodeName, Record};
use tokio::sync::OwnedSemaphorePermit;

use super::coding::{CodingWork, decode_all};
use super::wire::{Connection, Report, Request, Status};
use crate::jobs::Shared;
use crate::jobs::repair::pacer::Pacer;
use crate::jobs::repair::transfer::BlobTransfer;
use crate::replicas::{Backends, ListedBackend, StoragePolicy};

/// How long the leader waits for a worker's next report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a worker gets no requests after it has failed.
const BACKOFF: Duration = Duration::from_secs(60);
/// How long an idle connection stays reusable; shorter than the worker's timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A node counts as running for this long after its last node report.
const RUNNING_WITHIN: Duration = Duration::from_secs(5);

/// Opens a stream to a node's [work queue](crate::jobs::Jobs::work_queue), or times out.
pub type DialWorker = Box<dyn Fn(NodeName) -> BoxFuture<'static, io::Result<PeerStream>> + Send + Sync>;

/// Connection pool and backoff for the nodes that copy, verify and encode replicas for this one.
pub struct RemoteWorkers {
    dial: DialWorker,
    pub(crate) timeout: Duration,
    nodes: Mutex<BTreeMap<NodeName, WorkerState>>,
}

#[derive(Default)]
struct WorkerState {
    /// Each connection with the time of its last use. The jobs' concurrency limits their number.
    idle: Vec<(Connection, Instant)>,
    failed_at: Option<Instant>,
    /// Separate, because an older node fails erasure coding but still copies.
    coding_failed_at: Option<Instant>,
}

impl RemoteWorkers {
    pub fn new(dial: DialWorker) -> Self {
        Self {
            dial,
            timeout: REPORT_TIMEOUT,
            nodes: Mutex::default(),
        }
    }

    /// The owner of the first node disk among `involved`, or `None` if this node should do the work.
    pub(crate) fn select(&self, backends: &Backends, involved: &[BackendId]) -> Option<NodeName> {
        let policy = backends.policy();
        let mut owner = None;
        for backend in involved {
            let listed = without_budget(backends, &policy, *backend).filter(|listed| !listed.is_local)?;
            owner = owner.or(listed.node.as_ref());
        }
        let owner = owner?;
        let failed_at = self.nodes.lock().get(owner).and_then(|state| state.failed_at);
        failed_at
            .is_none_or(|at| at.age() >= BACKOFF)
            .then(|| owner.clone())
    }

    fn takes_coding(&self, node: &NodeName) -> bool {
        let nodes = self.nodes.lock();
        let failed_at = nodes
            .get(node)
            .and_then(|state| state.failed_at.max(state.coding_failed_at));
        failed_at.is_none_or(|at| at.age() >= BACKOFF)
    }

    async fn connect(&self, node: &NodeName) -> io::Result<Connection> {
        if let Some(connection) = self.take_idle(node) {
            return Ok(connection);
        }
        Ok(Connection {
            stream: (self.dial)(node.clone()).await?,
            timeout: self.timeout,
        })
    }

    fn take_idle(&self, node: &NodeName) -> Option<Connection> {
        let mut nodes = self.nodes.lock();
        let idle = &mut nodes.get_mut(node)?.idle;
        idle.retain(|(_, used)| used.age() < IDLE_TIMEOUT);
        idle.pop().map(|(connection, _)| connection)
    }

    fn keep_idle(&self, node: &NodeName, connection: Connection) {
        let mut nodes = self.nodes.lock();
        let state = nodes.entry(node.clone()).or_default();
        state.idle.push((connection, raft_time::monotonic()));
    }

    fn back_off(&self, node: &NodeName, request: &Request) {
        let mut nodes = self.nodes.lock();
        let state = nodes.entry(node.clone()).or_default();
        state.idle.clear();
        if request.coding.is_some() {
            state.coding_failed_at = Some(raft_time::monotonic());
        } else {
            state.failed_at = Some(raft_time::monotonic());
        }
    }
}

/// The backend's entry, unless it has a budget. The leader enforces `housekeeping.share`, and would see a worker's
/// usage only after its next flush.
fn without_budget<'a>(
    backends: &Backends,
    policy: &'a StoragePolicy,
    backend: BackendId,
) -> Option<&'a ListedBackend> {
    let attached = backends.get(backend)?;
    let name = &**attached.backend.name();
    let listed = policy.backends.iter().find(|listed| listed.name == *name)?;
    let is_free = policy.budgets.get(name).is_none_or(|own| own.budgets.is_empty());
    is_free.then_some(listed)
}

fn running_nodes(shared: &Shared) -> Result<BTreeSet<NodeName>, Fault> {
    let sessions = shared.metadata.reported_within(RUNNING_WITHIN);
    let mut nodes = queries::nodes(&shared.metadata.local())?;
    nodes
        .retain(|(_, node)| !node.leaving && node.session.is_some_and(|session| sessions.contains(&session)));
    Ok(nodes.into_iter().map(|(_, node)| node.name).collect())
}

impl fmt::Debug for RemoteWorkers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteWorkers").finish_non_exhaustive()
    }
}

/// Whether the node that owns the replica's disk has read it in full and found it sound. `false` proves nothing.
pub(crate) async fn verify_on_owner(
    shared: &Shared,
    blob: BlobId,
    content: &BlobContent,
    address: AttemptAddress,
) -> bool {
    let transfer = BlobTransfer {
        shared,
        blob,
        content,
        shard: None,
        pacer: Pacer::local(shared, None),
    };
    transfer.verify_on_owner(address).await
}

impl BlobTransfer<'_> {
    /// See [`verify_on_owner`].
    pub(crate) async fn verify_on_owner(&self, address: AttemptAddress) -> bool {
        let shared = self.shared;
        let Some(node) = shared.workers.select(&shared.backends, &[address.backend]) else {
            return false;
        };
        let verified = self.delegate(&node, address, None, &mut None).await;
        self.pacer.finish().await;
        verified == Some(address)
    }

    /// Has `node` copy `source` to `target`, or verify it if there is no target. Releases `permit` before the commit.
    ///
    /// Returns the added or verified replica. After `None`, a replica may still have been added, or be added later.
    pub(crate) async fn delegate(
        &self,
        node: &NodeName,
        source: AttemptAddress,
        target: Option<BackendId>,
        permit: &mut Option<OwnedSemaphorePermit>,
    ) -> Option<AttemptAddress> {
        let request = Request {
            incarnation: self.shared.incarnation.counter.0,
            blob: self.blob.to_string(),
            content: self.content.encode(),
            source: source.encode(),
            target: target.map(|target| target.0),
            shard: self.shard.map(|shard| shard.encode()),
            coding: None,
        };
        let report = self.send(node, &request, permit).await?;
        AttemptAddress::decode(report.replica).ok()
    }

    /// Spreads blobs over the owners of the disks involved, or over all running nodes if there is no such disk.
    /// `None` if this node should do the work.
    pub(crate) fn select_coder(&self, work: &CodingWork) -> Result<Option<NodeName>, Fault> {
        let shared = self.shared;
        let policy = shared.backends.policy();
        let mut nodes = BTreeSet::new();
        for backend in work.backends() {
            let Some(listed) = without_budget(&shared.backends, &policy, backend) else {
                return Ok(None);
            };
            nodes.extend(listed.node.clone());
        }
        if nodes.is_empty() {
            nodes = running_nodes(shared)?;
        }
        nodes.retain(|node| shared.workers.takes_coding(node));
        let position = Crc64Nvme::of(&self.blob.0) as usize % nodes.len().max(1);
        let own = &shared.metadata.handle().identity().name;
        Ok(nodes.into_iter().nth(position).filter(|node| node != own))
    }

    /// Like [`delegate`](Self::delegate), for erasure coding. Returns the added shards.
    pub(crate) async fn delegate_coding(
        &self,
        node: &NodeName,
        work: &CodingWork,
        permit: &mut Option<OwnedSemaphorePermit>,
    ) -> Option<Vec<AttemptAddress>> {
        let request = Request {
            incarnation: self.shared.incarnation.counter.0,
            content: self.content.encode(),
            coding: Some(work.to_request(self.blob)),
            ..Request::default()
        };
        let report = self.send(node, &request, permit).await?;
        decode_all(report.shards).ok()
    }

    /// Returns the final report if it is `Done`.
    async fn send(
        &self,
        node: &NodeName,
        request: &Request,
        permit: &mut Option<OwnedSemaphorePermit>,
    ) -> Option<Report> {
        let result = Box::pin(self.exchange(node, request, permit)).await;
        let done = result.unwrap_or_else(|error| {
            tracing::info!(%node, %error, "cannot copy, verify or encode on the node; avoiding it for {BACKOFF:?}");
self.shared.workers.back_off(node, request);
None
});
        let outcome = if done.is_some() { "done" } else { "fallback" };
        metrics::counter!(names::DELEGATED_WORK, "outcome" => outcome).increment(1);
        done
    }

    async fn exchange(
        &self,
        node: &NodeName,
        request: &Request,
        permit: &mut Option<OwnedSemaphorePermit>,
    ) -> io::Result<Option<Report>> {
        let mut connection = self.shared.workers.connect(node).await?;
        connection.send(request).await?;
        let done = loop {
            let report: Report = connection.receive().await?;
            self.pacer.admit(report.bytes).await?;
            match Status::try_from(report.status).unwrap_or(Status::Failed) {
                Status::Progress => {}
                Status::Written => {
                    self.pacer.finish().await;
                    *permit = None;
                }
                Status::Done => break Some(report),
                Status::Declined => break None,
                Status::Failed => return Err(io::Error::other(report.cause)),
            }
            connection.send(&()).await?;
        };
        self.shared.workers.keep_idle(node, connection);
        Ok(done)
    }
}
