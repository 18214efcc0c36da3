//! Access to the replicated metadata for request handlers and jobs: read barriers, views and commands.
//!
//! A thin layer over [`raft`]. It registers each view as a running read, so data that the view references is not
//! deleted during the request, and it converts failures to S3 errors.

mod agreed_time;
mod expiry_clock;
mod expiry_time;
pub(crate) mod lock_time;
mod reads;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_s3::port::{Error, Operation};
use arc_swap::ArcSwap;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raft::{
    BarrierError, ExecuteError, Leadership, MetadataHandle, OpenSessionError, ReadIndex, ReportError, Role,
    SessionOptions, StateCopy, View,
};
use raft_machine::Fault;
use raft_time::Age as _;
use raft_trace::timings::{Cause, wait_for};
use raft_trace::{Instrument, Span};
use raft_types::{Command, Outcome, SessionId};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::node_report::NodeReport;
use crate::unavailable::unavailable;

pub use agreed_time::AgreedTime;
pub use expiry_clock::ClockReading;
pub use expiry_time::ExpiryTime;
pub(crate) use reads::ReadGuard;
pub use reads::Reads;
pub(crate) use session::AnySession;
pub use session::SessionPort;

/// Timeout for a query that waits on the metadata disk, where a page normally takes milliseconds. A disk that hangs
/// for longer also blocks commits; readers get an error.
const LONGEST_QUERY: Duration = Duration::from_secs(30);

/// How long it may take until a leader is known, in a cluster that has one.
const LEADER_KNOWN: Duration = Duration::from_secs(5);

/// Metadata of this node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Metadata {
    handle: MetadataHandle,
    /// Replaced by a new session when it is fenced externally.
    session: Arc<ArcSwap<AnySession>>,
    applied: watch::Receiver<u64>,
    /// Counts the changes of this node's own configuration.
    reloads: Arc<watch::Sender<u64>>,
    reads: Reads,
    quorum: Arc<Mutex<Quorum>>,
    expiry_clock: Arc<Mutex<expiry_clock::ExpiryClock>>,
    /// For tests that backdate entries: agreed time and the expiry clock show the system time, and nothing is saved.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) follows_system_clock: bool,
}

/// What the periodic read probe has found.
#[derive(Debug, Default)]
struct Quorum {
    /// When the last probe that succeeded was started. The local state has every write acknowledged before then.
    confirmed: Option<Instant>,
    is_lost: bool,
}

/// A barrier on its way, and the registration of the read that waits for it.
pub struct Barrier {
    round: Round,
    guard: ReadGuard,
    /// How stale a view this operation accepts if there is no quorum.
    stale: Option<(Duration, Operation)>,
}

impl Barrier {
    pub(crate) fn or_stale(self, stale: Option<(Duration, Operation)>) -> Self {
        Self { stale, ..self }
    }
}

enum Round {
    Done(Result<ReadIndex, BarrierError>),
    Waiting(BoxFuture<'static, Result<ReadIndex, BarrierError>>),
}

/// The state after a barrier. Every decision of one request is taken on it.
#[derive(Debug, Clone)]
pub struct RequestView {
    tables: View,
    guard: Arc<ReadGuard>,
    /// Set if the view was taken without a quorum: writes of this last period may be missing.
    pub(crate) staleness: Option<Duration>,
}

pub(crate) fn commit_span(command: &Command) -> Span {
    raft_trace::span!("raft.commit", raft.command = command.variant_name())
}

impl Metadata {
    pub fn new(handle: MetadataHandle, session: impl SessionPort, reads: Reads) -> Self {
        let applied = handle.applied();
        let session: AnySession = Arc::new(session);
        Self {
            handle,
            session: Arc::new(ArcSwap::from_pointee(session)),
            applied,
            reloads: Arc::new(watch::Sender::new(0)),
            reads,
            quorum: Arc::default(),
            expiry_clock: Arc::default(),
            #[cfg(any(test, feature = "testing"))]
            follows_system_clock: false,
        }
    }

    /// The index that this node has applied.
    pub fn applied_index(&self) -> u64 {
        *self.applied.borrow()
    }

    /// The reads of this node: every request begins with one.
    pub fn reads(&self) -> &Reads {
        &self.reads
    }

    /// Starts a barrier. Registers the read first: its view is not older than what is applied now.
    pub fn barrier(&self) -> Barrier {
        let guard = self.reads.register(self.applied_index());
        if let Some(index) = self.handle.barrier_now() {
            let round = Round::Done(Ok(index));
            return Barrier {
                round,
                guard,
                stale: None,
            };
        }
        let handle = self.handle.clone();
        let mut waiting = async move { handle.barrier().await }.boxed();
        // The first poll asks for the round; what is left to do meanwhile runs beside it.
        let round = match (&mut waiting).now_or_never() {
            Some(answer) => Round::Done(answer),
            None => Round::Waiting(waiting),
        };
        Barrier {
            round,
            guard,
            stale: None,
        }
    }

    /// Waits for the barrier and takes the view after it.
    pub async fn view(&self, barrier: Barrier) -> Result<RequestView, Error> {
        let Barrier { round, guard, stale } = barrier;
        let guard = Arc::new(guard);
        let _span = raft_trace::span!("raft.read_barrier");
        let _timer = wait_for(Cause::Raft);
        // Without this shortcut every degraded read would first wait for its barrier to time out.
        if stale.is_some()
            && self.quorum.lock().is_lost
            && let Some(view) = self.stale_view(&guard, stale)
        {
            return Ok(view);
        }
        let confirmed = match round {
            Round::Done(answer) => answer,
            Round::Waiting(waiting) => waiting.await,
        };
        let view = match confirmed {
            Ok(index) => self.handle.view_at(index).await,
            Err(error) => Err(error),
        };
        match view {
            Ok(tables) => Ok(RequestView {
                tables,
                guard,
                staleness: None,
            }),
            Err(error) => self.stale_view(&guard, stale).ok_or_else(|| {
                tracing::warn!(error = &error as &dyn std::error::Error, "read barrier failed");
                unavailable()
            }),
        }
    }

    fn stale_view(
        &self,
        guard: &Arc<ReadGuard>,
        stale: Option<(Duration, Operation)>,
    ) -> Option<RequestView> {
        let (max, operation) = stale?;
        let staleness = Some(self.quorum.lock().confirmed?.age()).filter(|age| *age <= max)?;
        metrics::counter!(node_common::names::DEGRADED_READS, "operation" => operation.name()).increment(1);
        Some(RequestView {
            staleness: Some(staleness),
            ..self.view_now(Arc::clone(guard))
        })
    }

    /// A view with every write acknowledged more than `max_age` ago. Takes a barrier only if the read probe has not
    /// succeeded since then.
    pub async fn recent_view(&self, max_age: Duration) -> Result<RequestView, Error> {
        let confirmed = self.quorum.lock().confirmed;
        if confirmed.is_some_and(|confirmed| confirmed.age() <= max_age) {
            return Ok(self.unconfirmed_view());
        }
        self.view(self.barrier()).await
    }

    /// Whether a linearizable read is answered within `limit`.
    pub async fn can_serve_reads(&self, limit: Duration) -> bool {
        let started = raft_time::monotonic();
        let is_answered = matches!(timeout(limit, self.handle.read()).await, Ok(Ok(_)));
        let mut quorum = self.quorum.lock();
        quorum.is_lost = !is_answered;
        quorum.confirmed = quorum.confirmed.max(is_answered.then_some(started));
        is_answered
    }

    /// This node's state as it is now, without a barrier: for jobs, and for rows that never change.
    pub fn local(&self) -> View {
        self.handle.local_view()
    }

    /// Like [`local`](Self::local), as the view of a request that accepts a stale state.
    pub fn unconfirmed_view(&self) -> RequestView {
        self.view_now(Arc::new(self.reads.register(self.applied_index())))
    }

    /// A copy of the whole state, for a backup.
    pub async fn copy_state(&self) -> Result<StateCopy, raft::Error> {
        self.handle.copy_state().await
    }

    /// This node's state as it is now, without a barrier, under the registration of a read that is
    /// running.
    pub(crate) fn view_now(&self, guard: Arc<ReadGuard>) -> RequestView {
        RequestView {
            tables: self.handle.local_view(),
            guard,
            staleness: None,
        }
    }

    /// Executes a command exactly once.
    pub async fn execute(&self, command: Command) -> Result<Outcome, ExecuteError> {
        let _timer = wait_for(Cause::Raft);
        let span = commit_span(&command);
        self.session().submit(command).instrument(span).await
    }

    /// No read on this node needs data that became unreferenced at or before this index.
    pub(crate) fn horizon(&self) -> u64 {
        self.reads.horizon(self.applied_index())
    }

    /// No read of any open session needs data that became unreferenced at or before this index, according to the
    /// reports that this node has received.
    ///
    /// # Errors
    /// The state could not be read.
    pub(crate) fn cluster_horizon(&self) -> Result<u64, Fault> {
        let mut reached: BTreeMap<_, _> = self
            .reports()
            .into_iter()
            .map(|(session, report)| (session, report.horizon))
            .collect();
        reached.insert(self.session().id(), self.horizon());
        node_planner::reads_horizon(&self.local(), &reached)
    }

    /// Whether this node believes it is the leader. Advisory only: a job's actions are either commands that validate
    /// their own preconditions or safe to run on two nodes.
    pub fn leads(&self) -> bool {
        self.handle.leadership().borrow().role == Role::Leader
    }

    /// Like [`leads`](Self::leads), but first waits until a leader is known or a timeout expires.
    pub(crate) async fn leads_once_known(&self) -> bool {
        let mut leadership = self.handle.leadership();
        let known = leadership.wait_for(|now| now.leader.is_some() || now.role == Role::Stopped);
        // Who leads after all this time is of no use to whoever waits.
        let _ = timeout(LEADER_KNOWN, known).await;
        self.leads()
    }

    /// Who leads, as far as this node knows.
    pub fn leadership(&self) -> Leadership {
        *self.handle.leadership().borrow()
    }

    /// The term in which this node leads, as far as it knows.
    pub fn leading_term(&self) -> Option<u64> {
        let now = *self.handle.leadership().borrow();
        (now.role == Role::Leader).then_some(now.term)
    }

    /// How long ago each session has said something to this node while it led.
    pub(crate) fn silences(&self) -> BTreeMap<SessionId, Duration> {
        let reports = self.handle.reports().into_iter();
        reports.map(|report| (report.session, report.age)).collect()
    }

    /// The replicated state itself.
    pub fn handle(&self) -> &MetadataHandle {
        &self.handle
    }

    /// Lets another node lead. False if this one still does.
    pub async fn hand_over(&self, limit: Duration) -> bool {
        self.handle.hand_over(limit).await
    }

    /// Index of the last entry applied on this node.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.handle.applied()
    }

    /// Wakes the tasks that wait in a [`StatePoll`](crate::jobs::StatePoll). Call it after this node's configuration has
    /// changed.
    pub fn note_reload(&self) {
        self.reloads.send_modify(|count| *count += 1);
    }

    pub(crate) fn reloads(&self) -> watch::Receiver<u64> {
        self.reloads.subscribe()
    }

    /// Tells whoever leads what this node says of itself.
    ///
    /// # Errors
    /// It was not taken; the next one may be.
    pub async fn report(&self, report: &NodeReport) -> Result<(), ReportError> {
        self.handle.report(self.session().id(), report.encode()).await
    }

    /// What the nodes have said of themselves to this one while it led.
    pub fn reports(&self) -> Vec<(SessionId, NodeReport)> {
        let reports = self.handle.reports().into_iter();
        reports
            .map(|report| (report.session, NodeReport::decode(report.content)))
            .collect()
    }

    /// Sessions that have reported to this node within `limit`, its own included.
    pub(crate) fn reported_within(&self, limit: Duration) -> BTreeSet<SessionId> {
        let reports = self.handle.reports().into_iter();
        let heard = reports.filter(|report| report.age < limit);
        let mut heard: BTreeSet<_> = heard.map(|report| report.session).collect();
        heard.insert(self.session().id());
        heard
    }

    /// The session in use. What is begun under it ends with it.
    pub fn session(&self) -> AnySession {
        Arc::clone(&self.session.load())
    }

    /// Opens a session in the place of one that was sealed.
    ///
    /// # Errors
    /// None was opened; the sealed one stays.
    pub(crate) async fn open_another_session(&self) -> Result<(), OpenSessionError> {
        let session = raft::Session::open(&self.handle, SessionOptions::of(&self.handle)).await?;
        let session: AnySession = Arc::new(session);
        self.session.store(Arc::new(session));
        Ok(())
    }
}

impl std::fmt::Debug for Barrier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Barrier")
            .field("guard", &self.guard)
            .finish_non_exhaustive()
    }
}

impl RequestView {
    /// Answers `query` from this view: at once if all that it reads is in memory, which is the rule,
    /// otherwise on a thread that may wait for the disk. It may run twice; `context`, what it needs
    /// beside the view, is handed back.
    pub(crate) async fn query<C, R>(
        &self,
        context: C,
        query: impl FnOnce(&RequestView, &C) -> Result<R, Error> + Copy + Send + 'static,
    ) -> Result<(C, R), Error>
    where
        C: Send + 'static,
        R: Send + 'static,
    {
        let in_memory = self.tables.try_in_memory(|tables| {
            let view = Self {
                tables: tables.clone(),
                guard: Arc::clone(&self.guard),
                staleness: self.staleness,
            };
            query(&view, &context)
        });
        match in_memory {
            Some(answer) => answer.map(|answer| (context, answer)),
            None => self.query_on_disk(context, query).await,
        }
    }

    /// Answers `query` on a thread that may wait for the disk: for what reads many rows.
    pub(crate) async fn query_on_disk<C, R>(
        &self,
        context: C,
        query: impl FnOnce(&RequestView, &C) -> Result<R, Error> + Send + 'static,
    ) -> Result<(C, R), Error>
    where
        C: Send + 'static,
        R: Send + 'static,
    {
        let view = self.clone();
        let answered = raft_time::spawn_blocking(move || {
            let answer = query(&view, &context);
            answer.map(|answer| (context, answer))
        });
        let _timer = wait_for(Cause::Metadata);
        match timeout(LONGEST_QUERY, answered).await {
            Ok(Ok(answer)) => answer,
            // The thread panicked, or the process is going down.
            Ok(Err(_)) => Err(Error::Internal),
            Err(_) => {
                tracing::error!("metadata query timed out after {LONGEST_QUERY:?}");
                Err(unavailable())
            }
        }
    }

    /// The tables.
    pub fn tables(&self) -> &View {
        &self.tables
    }

    /// Everything up to this index is in the view.
    pub(crate) fn read_index(&self) -> u64 {
        self.tables.applied_index()
    }

    /// Keeps what the view refers to from being deleted.
    pub(crate) fn guard(&self) -> Arc<ReadGuard> {
        Arc::clone(&self.guard)
    }
}
