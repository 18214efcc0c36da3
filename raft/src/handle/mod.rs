//! The process's interface to the replicated state: propose, read, watch.

mod barrier;
mod forward;
mod leadership;
mod overview;
mod propose;
mod reads;
mod reports;
mod sole_leader;
mod stall;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use raft_machine::census::Census;
use raft_machine::{Effect, Fault};
use raft_types::{
    BootNonce, ClusterId, DiskId, Envelope, MillisUtc, NodeId, NodeName, Proposal, Record, SessionId, TokenId,
};
use tokio::sync::{broadcast, watch};

pub use barrier::{BarrierError, ReadIndex};
pub use leadership::{Leadership, Role};
pub use overview::{Member, MemberRole, Overview, OverviewError};
pub use propose::{Applied, ProposeError};
pub use reports::{Report, ReportError};
pub use transfer::TransferError;

pub(crate) use barrier::{Barrier, OwnState};
pub(crate) use forward::Forwarder;
pub(crate) use leadership::{alone_in, watch_leadership};
pub(crate) use propose::Proposer;
pub(crate) use reads::RoutedReads;
pub(crate) use reports::Reports;
pub(crate) use sole_leader::SoleLeader;

use crate::clock::{ClockVerdict, ComparedClock};
use crate::directory::Identity;
use crate::error::Error;
use crate::network::{PeerResolver, wire, within};
use crate::opaque::Opaque;
use crate::snapshot::SnapshotStore;
use crate::state::{RowWatch, StateStore, View};
use crate::state_machine::RaftCore;

/// Timeout for applying an index that the leader has returned. After that, replication to this node is assumed broken.
const APPLY_LIMIT: Duration = Duration::from_secs(5);
/// Timeout for sending a status report to the leader.
const REPORT_LIMIT: Duration = Duration::from_secs(2);

/// The identity of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeIdentity {
    /// Its id in the cluster.
    pub node: NodeId,
    /// Its configured name.
    pub name: NodeName,
    /// The cluster that it belongs to.
    pub cluster: ClusterId,
    /// Its data directory.
    pub disk: DiskId,
}

/// Identifies the boot that opens a session. The number is unique within a data directory; the nonce also
/// distinguishes copies of that directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Boot {
    /// Counted in the data directory, from 1.
    pub number: u64,
    /// Random, generated at each boot.
    pub nonce: BootNonce,
}

/// The node's access to the replicated state. Cheap to clone; all clones are the same node.
///
/// Futures returned here may be awaited on any runtime.
#[derive(Clone)]
pub struct MetadataHandle {
    shared: Arc<Opaque<Shared>>,
}

pub(crate) struct Shared {
    pub(crate) identity: NodeIdentity,
    pub(crate) raft: RaftCore,
    pub(crate) health: Arc<crate::health::Health>,
    pub(crate) state: Arc<StateStore>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) log: crate::log::LogStore,
    pub(crate) proposer: Proposer,
    /// `None` in a cluster of one.
    pub(crate) forwarder: Option<Forwarder>,
    /// Resolves node ids to connections. `None` in a cluster of one.
    pub(crate) reach: Option<Arc<PeerResolver>>,
    pub(crate) reports: Reports,
    /// See [`MetadataHandle::set_serving`].
    pub(crate) serving: Mutex<Option<BTreeSet<SessionId>>>,
    /// See [`MetadataHandle::restrict_to_gateways`].
    pub(crate) gateway_token: Mutex<Option<(TokenId, String)>>,
    /// See [`MetadataHandle::refuse_peers`].
    pub(crate) refused_peers: Mutex<BTreeMap<NodeId, String>>,
    pub(crate) clock: ComparedClock,
    pub(crate) time_at_start: MillisUtc,
    pub(crate) barrier: Barrier,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) boots: Mutex<Boots>,
    pub(crate) had_session: AtomicBool,
    pub(crate) runtime: tokio::runtime::Handle,
}

/// The boot counter of the data directory.
pub(crate) struct Boots {
    pub(crate) path: PathBuf,
    pub(crate) identity: Identity,
    /// Counted when the directory was opened, and not used yet.
    pub(crate) unused: Option<Boot>,
}

impl MetadataHandle {
    pub(crate) fn new(shared: Shared) -> Self {
        Self {
            shared: Arc::new(Opaque::new(shared)),
        }
    }

    /// The identity of this node.
    #[must_use]
    pub fn identity(&self) -> &NodeIdentity {
        &self.shared.identity
    }

    /// Proposes an encoded `raft_types::Envelope`, through whichever node leads, and waits until it is
    /// applied on this node.
    ///
    /// Most callers want [`Session::submit`](crate::Session::submit), which numbers commands and
    /// repeats them safely.
    ///
    /// # Errors
    /// The outcome is unknown only after [`ProposeError::Unknown`], or if the future is dropped. An envelope that this
    /// release cannot decode is rejected, because in the log it would halt every node.
    pub async fn submit(&self, envelope: Bytes) -> Result<Applied, ProposeError> {
        self.shared.proposer.check(&envelope)?;
        check_readable(&envelope)?;
        self.propose_known(envelope).await
    }

    /// Proposes an envelope that was encoded by this process.
    pub(crate) async fn propose_known(&self, envelope: Bytes) -> Result<Applied, ProposeError> {
        let shared = &self.shared;
        let Some(forwarder) = &shared.forwarder else {
            return shared.proposer.propose(envelope).await;
        };
        let leadership = *shared.leadership.borrow();
        match leadership.leader {
            Some(leader) if shared.health.differs_from(leader.0) => {
                Err(ProposeError::NotLeader { leader: None })
            }
            Some(leader) if leader != shared.identity.node => {
                let share = shared.proposer.admit(&envelope)?;
                // A deposed leader may never respond, and the caller can retry with its successor.
                let mut changes = self.leadership();
                let deposed = async {
                    drop(
                        changes
                            .wait_for(|now| now.leader.is_some_and(|next| next != leader))
                            .await,
                    );
                };
                let applied = tokio::select! {
                    biased;
                    applied = forwarder.propose(leader, envelope, share) => applied?,
                    () = deposed => return Err(ProposeError::Unknown),
                };
                self.wait_for(applied.index).await?;
                Ok(applied)
            }
            _ => shared.proposer.propose(envelope).await,
        }
    }

    /// Proposes a peer's envelope on this node, without forwarding it again.
    pub(crate) async fn propose_here(self, envelope: Bytes) -> Result<Applied, ProposeError> {
        self.shared.proposer.check(&envelope)?;
        check_readable(&envelope)?;
        self.shared.proposer.propose(envelope).await
    }

    /// Waits until the entries up to `index` are applied locally, so that later reads see them without a barrier.
    ///
    /// # Errors
    /// [`ProposeError::Unknown`] on a timeout or shutdown. The command may be retried with the same sequence number.
    async fn wait_for(&self, index: u64) -> Result<(), ProposeError> {
        let mut applied = self.shared.state.applied();
        let reached = applied.wait_for(|&applied| applied >= index);
        match tokio::time::timeout(APPLY_LIMIT, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// Finds an index such that everything acknowledged before this call, by any node, is applied in
    /// a view at it. Concurrent calls share one confirmation by the leader, but only one that begins
    /// after them. Waits for a leader up to the configured bound.
    ///
    /// # Errors
    /// If no leader responds in time, too many reads are waiting, or the node is shutting down.
    pub async fn barrier(&self) -> Result<ReadIndex, BarrierError> {
        self.shared.barrier.wait().await
    }

    /// Like [`barrier`](Self::barrier), if no round trip is needed: on a leader that is the only voter.
    #[must_use]
    pub fn barrier_now(&self) -> Option<ReadIndex> {
        self.shared.barrier.now()
    }

    /// Waits until the entries up to `index` are applied, and returns a view that includes them.
    ///
    /// # Errors
    /// On a timeout, for example while the node is catching up, or on shutdown.
    pub async fn view_at(&self, index: ReadIndex) -> Result<View, BarrierError> {
        if self.shared.state.applied_index() < index.get() {
            let mut applied = self.shared.state.applied();
            let reached = applied.wait_for(|&applied| applied >= index.get());
            match tokio::time::timeout(APPLY_LIMIT, reached).await {
                Ok(reached) => drop(reached.map_err(|_| BarrierError::Shutdown)?),
                Err(_) => return Err(BarrierError::Behind { waited: APPLY_LIMIT }),
            }
        }
        Ok(self.shared.state.view())
    }

    /// [`barrier`](Self::barrier), then [`view_at`](Self::view_at): a linearizable view.
    ///
    /// # Errors
    /// If either step fails.
    pub async fn read(&self) -> Result<View, BarrierError> {
        let index = self.barrier().await?;
        self.view_at(index).await
    }

    /// A view of what is applied on this node, which may be behind the cluster.
    #[must_use]
    pub fn local_view(&self) -> View {
        self.shared.state.view()
    }

    /// Index of the last entry applied on this node. Changes after the entry can be read.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.shared.state.applied()
    }

    /// The current leader as known to this node. Advisory: a deposed leader may still report itself.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        let mut leadership = self.shared.leadership.clone();
        // A clone inherits the original receiver's version, which is never marked as seen.
        leadership.mark_unchanged();
        leadership
    }

    /// Records each backend's clock reading and when it was taken. A backend's clock has the same weight as a peer's.
    pub fn set_backend_clocks(&self, readings: &[(MillisUtc, Instant)]) {
        self.shared.clock.others.set_backends(readings);
    }

    /// The result of comparing this node's clock with those of its peers and backends.
    #[must_use]
    pub fn clock_verdict(&self) -> ClockVerdict {
        self.shared.clock.verdict()
    }

    /// The time of the majority of clocks, or an estimate while there is none. Neither waits nor reads the store.
    #[must_use]
    pub fn agreed_time(&self) -> MillisUtc {
        self.shared.clock.agreement().time
    }

    /// Cluster time as this node had stored it when it started; 0 on a new node.
    #[must_use]
    pub fn time_at_start(&self) -> MillisUtc {
        self.shared.time_at_start
    }

    /// Whether agreed time is more than an estimate. Also true on a node that is outvoted.
    #[must_use]
    pub fn clocks_agree(&self) -> bool {
        self.shared.clock.agreement().clocks_agree
    }

    /// How long a read waits on this node while there is no leader.
    pub(crate) fn leader_wait(&self) -> Duration {
        self.shared.barrier.leader_wait()
    }

    /// Sends this node's status report to the leader. Has a timeout; the caller repeats it periodically.
    ///
    /// # Errors
    /// [`ReportError`] if the leader did not accept it.
    pub async fn report(&self, session: SessionId, content: Bytes) -> Result<(), ReportError> {
        let shared = &self.shared;
        let leader = shared.leadership.borrow().leader.ok_or(ReportError::NoLeader)?;
        if leader == shared.identity.node {
            self.take_report(session, content);
            return Ok(());
        }
        let reach = shared.reach.clone().ok_or(ReportError::NoLeader)?;
        // A connection is driven by the runtime that opens it. Use the Raft runtime, so that requests cannot starve
        // it.
        let told = shared.runtime.spawn(async move {
            let (mut link, header) = reach.to(leader).ok_or(ReportError::NoLeader)?;
            let report = wire::ReportRequest {
                header: Some(header),
                session: session.0,
                content,
            };
            let told = within(REPORT_LIMIT, link.report(report)).await;
            if let Err(failed) = &told {
                reach.heard(failed);
            }
            match told
                .map_err(|error| ReportError::NotTaken(error.to_string()))?
                .result
            {
                Some(wire::report_reply::Result::Taken(_)) => Ok(()),
                Some(wire::report_reply::Result::NotLeader(_)) | None => Err(ReportError::NoLeader),
            }
        });
        stall::join(REPORT_LIMIT, told)
            .await
            .map_err(ReportError::NotTaken)?
    }

    /// The latest report of each session that this node received as the leader.
    #[must_use]
    pub fn reports(&self) -> Vec<Report> {
        self.shared.reports.all(raft_time::monotonic())
    }

    /// Sets the sessions that are known to be able to serve requests. After the first call, this node promotes only
    /// their learners to voters.
    pub fn set_serving(&self, sessions: BTreeSet<SessionId>) {
        *self.shared().serving.lock() = Some(sessions);
    }

    /// Lets `token` admit only names that start with `prefix`, through this node.
    pub fn restrict_to_gateways(&self, token: TokenId, prefix: String) {
        *self.shared().gateway_token.lock() = Some((token, prefix));
    }

    /// Sets the peers whose commands, reads and candidacies this node refuses, each with the reason. They still receive
    /// the log and send their reports, so the quorum does not shrink.
    pub fn refuse_peers(&self, peers: BTreeMap<NodeId, String>) {
        *self.shared().refused_peers.lock() = peers;
    }

    pub(crate) fn take_report(&self, session: SessionId, content: Bytes) {
        let applied = self.shared.state.applied_index();
        self.shared
            .reports
            .take(session, content, raft_time::monotonic(), applied);
    }

    /// Subscribes to hints about commands applied on this node. A slow subscriber loses the oldest, and installing a
    /// snapshot emits none, so correctness must depend on the state alone.
    #[must_use]
    pub fn effects(&self) -> broadcast::Receiver<Effect> {
        self.shared.state.effects()
    }

    /// Like [`effects`](Self::effects) for one effect, so that the others do not wake the subscriber.
    #[must_use]
    pub fn watch_effect(&self, effect: Effect) -> watch::Receiver<()> {
        self.shared.state.watch_effect(effect)
    }

    /// A watch on the rows that this node applies. It starts without prefixes.
    #[must_use]
    pub fn watch_rows(&self) -> RowWatch {
        self.shared.state.watches.add()
    }

    /// This node's counts of blobs, and the view that they describe. No deletion may depend on them.
    ///
    /// Blocks. After a crash or a snapshot install it scans all blobs, and returns `None` if `goes_on` or a stop ends that.
    pub fn census(&self, goes_on: impl Fn() -> bool) -> Result<Option<(Arc<Census>, View)>, Fault> {
        self.shared.state.census(goes_on)
    }

    /// Returns an unused boot: first the one from opening the directory, then new ones, each persisted before use.
    pub(crate) async fn next_boot(&self) -> Result<Boot, Error> {
        let shared = Arc::clone(&self.shared);
        let counted = raft_time::host::spawn_blocking_on(&self.shared.runtime, move || {
            let mut boots = shared.boots.lock();
            let boot = boots.unused.take().map_or_else(|| boots.count(), Ok)?;
            match shared.registered_boot() {
                Some(registered) if registered >= boot.number && shared.may_be_rolled_back() => {
                    shared.health.note_rollback();
                    shared.health.save()?;
                    boots.identity.boot = registered;
                    boots.count()
                }
                _ => Ok(boot),
            }
        });
        counted.await.map_err(|error| Error::Start {
            what: "the thread that increments the boot counter",
            source: std::io::Error::other(error),
        })?
    }

    pub(crate) fn runtime(&self) -> &tokio::runtime::Handle {
        &self.shared.runtime
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }
}

/// Rejects an envelope that this release cannot decode or must not replicate.
fn check_readable(envelope: &Bytes) -> Result<(), ProposeError> {
    match Envelope::decode(envelope.clone()) {
        // Only a stopped node applies these; in the log they would end the incarnation on every node.
        Ok(decoded) if matches!(decoded.proposal, Proposal::BeginLife(_) | Proposal::Adopt(_)) => {
            Err(ProposeError::Unreadable(
                "incarnation and rebuild commands can only be applied offline".to_owned(),
            ))
        }
        Ok(decoded) if decoded.version == Envelope::VERSION => Ok(()),
        Ok(decoded) => Err(ProposeError::Unreadable(format!(
            "unsupported envelope version {}",
            decoded.version
        ))),
        Err(error) => Err(ProposeError::Unreadable(error.to_string())),
    }
}

impl Shared {
    /// Whether a later boot in the state means a rollback. Once this process has had a session, it means a second process.
    pub(crate) fn may_be_rolled_back(&self) -> bool {
        self.has_peers() && !self.had_session.load(Ordering::Relaxed)
    }

    /// The last boot of this node that has opened a session.
    fn registered_boot(&self) -> Option<u64> {
        let own = raft_machine::queries::node(&self.state.view(), self.identity.node);
        Some(own.ok()??.boot)
    }
}

impl Boots {
    fn count(&mut self) -> Result<Boot, Error> {
        let nonce = BootNonce(crate::random::draw()?);
        self.identity.boot += 1;
        self.identity.write(&self.path)?;
        Ok(Boot {
            number: self.identity.boot,
            nonce,
        })
    }
}

impl fmt::Debug for MetadataHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetadataHandle")
            .field("node", &self.shared.identity)
            .finish_non_exhaustive()
    }
}
