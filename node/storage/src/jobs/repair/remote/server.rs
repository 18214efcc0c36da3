//! The worker's side: copies, verifies and encodes replicas in this node's own epoch and session. It removes nothing.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use node_backend::meter::housekeeping;
use node_common::chain;
use raft::PeerStream;
use raft_types::records::{BlobContent, Shard};
use raft_types::{AttemptAddress, BackendId, BlobId, Outcome, Record};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;

use super::coding::execute_coding;
use super::wire::{Connection, Report, Request, Status};
use crate::jobs::repair::pacer::Pacer;
use crate::jobs::repair::transfer::{BlobTransfer, CopyError};
use crate::jobs::{JobError, Shared};

/// How long a worker waits for the leader's next message. The smallest `background.share` pauses for up to 99 seconds.
const LEADER_TIMEOUT: Duration = Duration::from_secs(120);
/// A worker asks for permission to continue after this many bytes.
const REPORT_BYTES: u64 = 1 << 20;

/// Serves connections until the node stops, then aborts their work.
pub(crate) async fn serve_leaders(
    shared: Shared,
    mut incoming: mpsc::Receiver<PeerStream>,
    mut stopped: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    loop {
        let stream = tokio::select! {
            _ = stopped.wait_for(|stopped| *stopped) => None,
            stream = incoming.recv() => stream,
        };
        let Some(stream) = stream else { break };
        while connections.try_join_next().is_some() {}
        connections.spawn(serve_connection(shared.clone(), stream));
    }
    connections.shutdown().await;
}

async fn serve_connection(shared: Shared, stream: PeerStream) {
    let leader = LeaderLink {
        connection: Mutex::new(Connection {
            stream,
            timeout: LEADER_TIMEOUT,
        }),
        unreported: AtomicU64::new(0),
    };
    while let Ok(request) = leader.next_request().await {
        let result = housekeeping(Box::pin(execute(&shared, &leader, request))).await;
        let report = match &result {
            Ok(report) => report.clone(),
            Err(error) => Report {
                cause: chain(error),
                ..Report::new(Status::Failed)
            },
        };
        if leader.send(report).await.is_err() || result.is_err() {
            break;
        }
    }
}

/// Returns the final report.
async fn execute(shared: &Shared, leader: &LeaderLink, request: Request) -> Result<Report, JobError> {
    if request.incarnation != shared.incarnation.counter.0 {
        return Err(io::Error::other("the nodes are in different incarnations of the cluster").into());
    }
    let content = BlobContent::decode(request.content.clone()).map_err(io::Error::other)?;
    if let Some(coding) = request.coding {
        return Box::pin(execute_coding(shared, leader, &content, coding)).await;
    }
    Ok(
        match Box::pin(copy_or_verify(shared, leader, &content, request)).await? {
            Some(replica) => Report {
                replica: replica.encode(),
                ..Report::new(Status::Done)
            },
            None => Report::new(Status::Declined),
        },
    )
}

/// Returns the verified or added replica, or `None` for [`Status::Declined`].
async fn copy_or_verify(
    shared: &Shared,
    leader: &LeaderLink,
    content: &BlobContent,
    request: Request,
) -> Result<Option<AttemptAddress>, JobError> {
    let source = AttemptAddress::decode(request.source).map_err(io::Error::other)?;
    let shard = request.shard.map(Shard::decode).transpose();
    let transfer = BlobTransfer {
        shared,
        blob: request.blob.parse::<BlobId>().map_err(io::Error::other)?,
        content,
        shard: shard.map_err(io::Error::other)?,
        pacer: Pacer::Remote(leader),
    };
    let Some(target) = request.target else {
        return match transfer.verify(source).await {
            Ok(()) => Ok(Some(source)),
            Err(error) if error.suggests_damage() => Ok(None),
            Err(error) => Err(error),
        };
    };
    let copy = match transfer.copy(source, BackendId(target)).await {
        Ok(copy) => copy,
        Err(CopyError::Source(error)) if error.suggests_damage() => return Ok(None),
        Err(CopyError::Source(error) | CopyError::Target(error)) => return Err(error),
        // A full quota or a drain is no reason to back off from this node.
        Err(CopyError::Begin(error)) if error.is_of_the_backend() => return Ok(None),
        Err(CopyError::Begin(error)) => return Err(error.into()),
    };
    // If the leader has timed out, this fails and the attempt is discarded.
    leader.ask(Status::Written).await?;
    let address = copy.replica.address();
    match transfer.add(copy).await? {
        Outcome::Done => Ok(Some(address)),
        Outcome::Rejected(_) => Ok(None),
        outcome => Err(JobError::Unexpected {
            command: "AddReplica",
            outcome,
        }),
    }
}

/// A worker's connection to the leader.
pub(crate) struct LeaderLink {
    connection: Mutex<Connection>,
    /// Bytes read since the last report.
    unreported: AtomicU64,
}

impl LeaderLink {
    /// Waits until the leader's pace allows `bytes` more.
    pub(crate) async fn admit(&self, bytes: u64) -> io::Result<()> {
        let earlier = self.unreported.fetch_add(bytes, Ordering::Relaxed);
        if earlier + bytes < REPORT_BYTES {
            return Ok(());
        }
        self.ask(Status::Progress).await
    }

    /// Sends a report and waits for permission to continue.
    pub(super) async fn ask(&self, status: Status) -> io::Result<()> {
        self.send(Report::new(status)).await?;
        self.connection.lock().await.receive::<()>().await
    }

    async fn send(&self, mut report: Report) -> io::Result<()> {
        report.bytes = self.unreported.swap(0, Ordering::Relaxed);
        self.connection.lock().await.send(&report).await
    }

    async fn next_request(&self) -> io::Result<Request> {
        self.connection.lock().await.receive().await
    }
}
