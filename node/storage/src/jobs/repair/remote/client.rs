//! The leader's side: selects a worker, sends it a request and paces it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{fmt, io};

use futures_util::future::BoxFuture;
use node_common::names;
use parking_lot::Mutex;
use raft::PeerStream;
use raft_types::records::BlobContent;
use raft_types::{AttemptAddress, BackendId, BlobId, NodeName, Record};
use tokio::sync::OwnedSemaphorePermit;

use super::wire::{Connection, Report, Request, Status};
use crate::jobs::Shared;
use crate::jobs::repair::pacer::Pacer;
use crate::jobs::repair::transfer::Transfer;
use crate::replicas::Backends;

/// How long the leader waits for a worker's next report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a worker gets no requests after it has failed.
const BACKOFF: Duration = Duration::from_secs(60);
/// How long an idle connection stays reusable; shorter than the worker's timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Opens a stream to a node's [work queue](crate::jobs::Jobs::work_queue), or times out.
pub type DialWorker = Box<dyn Fn(NodeName) -> BoxFuture<'static, io::Result<PeerStream>> + Send + Sync>;

/// Connection pool and backoff for the nodes that copy and verify replicas for this one.
pub struct RemoteWorkers {
    dial: DialWorker,
    pub(in crate::jobs) timeout: Duration,
    nodes: Mutex<BTreeMap<NodeName, WorkerState>>,
}

#[derive(Default)]
struct WorkerState {
    /// Each connection with the time of its last use. The jobs' concurrency limits their number.
    idle: Vec<(Connection, Instant)>,
    failed_at: Option<Instant>,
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
    pub(in crate::jobs) fn select(&self, backends: &Backends, involved: &[BackendId]) -> Option<NodeName> {
        let policy = backends.policy();
        let mut owner = None;
        for backend in involved {
            let attached = backends.get(*backend)?;
            let name = &**attached.backend.name();
            let listed = policy.backends.iter().find(|listed| listed.name == *name)?;
            // The leader enforces `housekeeping.share`, and would see a worker's usage only after its next flush.
            let has_budget = policy
                .budgets
                .get(name)
                .is_some_and(|own| !own.budgets.is_empty());
            if listed.is_local || has_budget {
                return None;
            }
            owner = owner.or(listed.node.as_ref());
        }
        let owner = owner?;
        let failed_at = self.nodes.lock().get(owner).and_then(|state| state.failed_at);
        failed_at
            .is_none_or(|at| at.elapsed() >= BACKOFF)
            .then(|| owner.clone())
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
        idle.retain(|(_, used)| used.elapsed() < IDLE_TIMEOUT);
        idle.pop().map(|(connection, _)| connection)
    }

    fn keep_idle(&self, node: &NodeName, connection: Connection) {
        let mut nodes = self.nodes.lock();
        let state = nodes.entry(node.clone()).or_default();
        state.idle.push((connection, Instant::now()));
    }

    fn back_off(&self, node: &NodeName) {
        let state = WorkerState {
            idle: Vec::new(),
            failed_at: Some(Instant::now()),
        };
        self.nodes.lock().insert(node.clone(), state);
    }
}

impl fmt::Debug for RemoteWorkers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteWorkers").finish_non_exhaustive()
    }
}

/// Whether the node that owns the replica's disk has read it in full and found it sound. `false` proves nothing.
pub(in crate::jobs) async fn verify_on_owner(
    shared: &Shared,
    blob: BlobId,
    content: &BlobContent,
    address: AttemptAddress,
) -> bool {
    let transfer = Transfer {
        shared,
        blob,
        content,
        shard: None,
        pacer: Pacer::local(shared, None),
    };
    transfer.verify_on_owner(address).await
}

impl Transfer<'_> {
    /// See [`verify_on_owner`].
    pub(in crate::jobs::repair) async fn verify_on_owner(&self, address: AttemptAddress) -> bool {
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
    pub(in crate::jobs::repair) async fn delegate(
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
        };
        let result = Box::pin(self.exchange(node, &request, permit)).await;
        let replica = result.unwrap_or_else(|error| {
            tracing::info!(%node, %error, "cannot copy or verify on the disk's node; using the leader for {BACKOFF:?}");
            self.shared.workers.back_off(node);
            None
        });
        let outcome = if replica.is_some() { "done" } else { "fallback" };
        metrics::counter!(names::DELEGATED_WORK, "outcome" => outcome).increment(1);
        replica
    }

    async fn exchange(
        &self,
        node: &NodeName,
        request: &Request,
        permit: &mut Option<OwnedSemaphorePermit>,
    ) -> io::Result<Option<AttemptAddress>> {
        let mut connection = self.shared.workers.connect(node).await?;
        connection.send(request).await?;
        let replica = loop {
            let report: Report = connection.receive().await?;
            self.pacer.admit(report.bytes).await?;
            match Status::try_from(report.status).unwrap_or(Status::Failed) {
                Status::Progress => {}
                Status::Written => {
                    self.pacer.finish().await;
                    *permit = None;
                }
                Status::Done => {
                    break Some(AttemptAddress::decode(report.replica).map_err(io::Error::other)?);
                }
                Status::Declined => break None,
                Status::Failed => return Err(io::Error::other(report.cause)),
            }
            connection.send(&()).await?;
        };
        self.shared.workers.keep_idle(node, connection);
        Ok(replica)
    }
}
