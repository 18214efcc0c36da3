//! The runner of background work outside Raft. `docs/dev/ARCHITECTURE.md#background-work` lists the exceptions.
//!
//! It repeats the steps of a [`BackgroundTask`], and reports failures and panics. A [`Job`] runs as such a task, and the
//! runner also applies leadership, pauses, run requests, recovery holds and per-backend backoff to it.

use std::error::Error;
use std::future::pending;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node_common::findings::Code;
use raft_machine::Effect;
use raft_trace::{Instrument, Span};
use raft_types::BackendId;
use raft_types::keys::Table;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::per_backend::PerBackend;
use crate::jobs::AfterRecovery;
use crate::jobs::next_tick;
use crate::jobs::{JobError, JobId, LocalNodeStatus, Shared};

/// How often a waiting job checks for a run request while the state changes: one lookup each time. This finds a request
/// in an installed snapshot, which emits no effect.
const REQUEST_POLL: Duration = Duration::from_millis(250);

pub type StepError = Box<dyn Error + Send + Sync>;

/// Work in repeated steps, with a context of its own. It runs on every node, also without a leader and during a recovery
/// hold, and cannot be paused: each step checks what it may do.
pub trait BackgroundTask: Send + Sized + 'static {
    /// The job's name in status, logs and metrics.
    const NAME: &'static str;
    /// Whether the first step precedes the first wait.
    const STARTS_AT_ONCE: bool = false;

    /// Completes when the next step is due.
    fn wait(&mut self) -> impl Future<Output = ()> + Send;

    /// Does the work that is due. After a failure, the next step is the retry.
    fn step(&mut self) -> impl Future<Output = Result<(), StepError>> + Send;

    /// Updates status after each failed step, and with `None` after the next successful one.
    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let name = Self::NAME;
        let problem = why.map(|why| format!("job {name} keeps failing: {why}"));
        status.set_problem_of(Code::JobFailing, name, problem);
    }
}

/// Running [`BackgroundTask`]s, each in a tokio task of its own. Dropping it ends them.
#[derive(Debug)]
pub struct BackgroundTasks {
    status: Arc<LocalNodeStatus>,
    tasks: JoinSet<()>,
}

impl BackgroundTasks {
    pub fn new(status: Arc<LocalNodeStatus>) -> Self {
        Self {
            status,
            tasks: JoinSet::new(),
        }
    }

    pub fn spawn<T: BackgroundTask>(&mut self, mut task: T) {
        let status = Arc::clone(&self.status);
        let work = async move { run_steps(&mut task, &status, pending()).await };
        self.tasks
            .spawn(supervise(T::NAME, Arc::clone(&self.status), work.boxed()));
    }

    /// Cancels the running steps, which may be waiting for a majority, a backend or another site.
    pub async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
    }
}

/// Names the job in status if `work` panics. It is not restarted, because its state may be half changed.
pub(crate) async fn supervise(
    name: &'static str,
    status: Arc<LocalNodeStatus>,
    work: BoxFuture<'static, ()>,
) {
    if let Err(panic) = AssertUnwindSafe(work).catch_unwind().await {
        let problem = format!(
            "job {name} has panicked and stays stopped, which is a bug in Holdfast; save the log and restart this node"
        );
        status.set_problem_of(Code::JobPanicked, name, Some(problem));
        resume_unwind(panic);
    }
}

/// Alternates waits and steps. `stop` interrupts only a wait.
async fn run_steps<T: BackgroundTask>(
    task: &mut T,
    status: &LocalNodeStatus,
    stop: impl Future<Output = ()>,
) {
    let mut stop = pin!(stop);
    let mut is_due = T::STARTS_AT_ONCE;
    let mut last_failure: Option<String> = None;
    loop {
        if !std::mem::take(&mut is_due) {
            tokio::select! {
                biased;
                () = &mut stop => return,
                () = task.wait() => {}
            }
        }
        let failure = task.step().await.err().map(|error| node_common::chain(&*error));
        if let Some(error) = &failure {
            count_failure(T::NAME);
            // Some tasks retry several times a second throughout an outage.
            if failure != last_failure {
                tracing::warn!(job = T::NAME, error, "job failed; will retry");
            }
        }
        if failure.is_some() || last_failure.is_some() {
            task.show_failure(status, failure.as_deref());
        }
        last_failure = failure;
    }
}

pub(crate) fn count_failure(job: &'static str) {
    metrics::counter!("s3o_job_failures_total", "job" => job).increment(1);
}

/// Where and when a job may run.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Scope {
    /// On every node. The name labels its failures.
    EveryNode(&'static str),
    /// On the leader.
    Leader(&'static str),
    /// On the leader, unless it is paused or a rebuild awaits acceptance. Operators see it in `admin jobs`.
    Controlled(JobId),
}

impl Scope {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::EveryNode(name) | Self::Leader(name) => name,
            Self::Controlled(id) => id.name(),
        }
    }
}

/// A background task that does bounded work in repeated steps. A failed step is logged and counted, and the next step
/// is the retry.
pub(crate) trait Job: Send + Sized + 'static {
    const SCOPE: Scope;
    const AFTER_RECOVERY: AfterRecovery;

    /// A job whose steps can take days starts a trace for each piece of work instead.
    const TRACES_STEPS: bool = true;

    /// Completes when the next step is due. It is dropped on shutdown and on a run request.
    /// After a failed step it must complete even without new work, because only a step clears the failure from status.
    fn wait(&mut self, shared: &Shared) -> impl Future<Output = ()> + Send {
        next_tick(shared.times.tick)
    }

    /// Does the work that is due. A long step checks `turn.stopped` between batches.
    fn step(&mut self, turn: &mut JobContext) -> impl Future<Output = Result<(), JobError>> + Send;

    /// Runs instead of a step while the scope does not allow one.
    fn stand_by(&mut self, _turn: &mut JobContext) -> impl Future<Output = Result<(), JobError>> + Send {
        async { Ok(()) }
    }

    /// Waits for those of the job's tasks that a shutdown cancels instead.
    fn settle(&mut self, _shared: &Shared) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// For stepped jobs: an instance for the next step, with this one's scan results but without its timers and backoff.
    fn successor(&mut self) -> Option<Self> {
        None
    }

    /// Waits for the job's own tasks at shutdown.
    fn finish(self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// What a step works with.
#[derive(Debug)]
pub(crate) struct JobContext {
    pub(crate) shared: Shared,
    /// Turns true when the node stops.
    pub(crate) stopped: watch::Receiver<bool>,
    /// Whether an operator has requested a run since the last step.
    pub(crate) requested: bool,
    backends: PerBackend,
}

impl JobContext {
    pub(crate) fn new(shared: Shared, stopped: watch::Receiver<bool>) -> Self {
        Self {
            shared,
            stopped,
            requested: false,
            backends: PerBackend::default(),
        }
    }

    /// Starts `work` in a task of its own, unless the job is backing off on this backend or still busy there.
    pub(crate) fn on_backend<F>(
        &mut self,
        job: JobId,
        backend: BackendId,
        work: impl FnOnce(Shared, watch::Receiver<bool>) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        if self.shared.local_status.job_status.take_turn(job, backend) {
            let work = work(self.shared.clone(), self.stopped.clone());
            self.backends
                .start(backend, work.instrument(raft_trace::current()));
        }
    }
}

/// A job with its context.
struct JobTask<J> {
    job: J,
    turn: JobContext,
}

impl<J: Job> BackgroundTask for JobTask<J> {
    const NAME: &'static str = J::SCOPE.name();

    async fn wait(&mut self) {
        let Self { job, turn } = self;
        tokio::select! {
            biased;
            () = job.wait(&turn.shared) => {}
            () = run_request(J::SCOPE, &turn.shared) => turn.requested = true,
        }
    }

    async fn step(&mut self) -> Result<(), StepError> {
        Ok(take_turn(&mut self.job, &mut self.turn).await?)
    }
}

/// Runs a job until the node stops.
pub(crate) fn run<J: Job>(
    job: J,
    shared: Shared,
    mut stopped: watch::Receiver<bool>,
) -> impl Future<Output = ()> + Send {
    let status = Arc::clone(&shared.local_status);
    let turn = JobContext::new(shared.clone(), stopped.clone());
    let stop = async move {
        // A closed channel means that the owner of the jobs is gone.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    };
    let work = async move {
        let mut task = JobTask { job, turn };
        run_steps(&mut task, &status, stop).await;
        task.turn.backends.finish().await;
        task.job.finish().await;
    };
    supervise(J::SCOPE.name(), shared.local_status, work.boxed())
}

/// Runs one step, and returns the job's [successor](Job::successor).
pub(crate) async fn run_once<J: Job>(
    mut job: J,
    shared: Shared,
    stopped: watch::Receiver<bool>,
) -> Option<J> {
    let mut turn = JobContext::new(shared, stopped);
    if let Err(error) = take_turn(&mut job, &mut turn).await {
        error.report(J::SCOPE.name());
    }
    job.settle(&turn.shared).await;
    turn.backends.finish().await;
    let successor = job.successor();
    job.finish().await;
    successor
}

async fn take_turn<J: Job>(job: &mut J, turn: &mut JobContext) -> Result<(), JobError> {
    let may_run = match J::SCOPE {
        Scope::EveryNode(_) => true,
        Scope::Leader(_) => turn.shared.metadata.leads(),
        Scope::Controlled(id) => {
            turn.requested |= turn.shared.take_run_request(id);
            turn.shared.may_run(id)
        }
    };
    if !may_run || turn.shared.is_held(J::SCOPE.name(), J::AFTER_RECOVERY)? {
        return job.stand_by(turn).await;
    }
    // The per-node jobs only poll and report. The exporter discards steps that had nothing to do.
    let span = match J::SCOPE {
        Scope::EveryNode(_) => Span::none(),
        _ if !J::TRACES_STEPS => Span::none(),
        _ => raft_trace::start(None, || {
            raft_trace::root!("job", otel.name = format!("job.{}", J::SCOPE.name()))
        }),
    };
    let outcome = job.step(turn).instrument(span).await;
    turn.requested = false;
    outcome
}

/// Completes when an operator requests a run.
pub(crate) async fn run_request(scope: Scope, shared: &Shared) {
    let Scope::Controlled(id) = scope else {
        return pending().await;
    };
    let mut applied = shared.metadata.applied();
    let mut requests = shared
        .metadata
        .handle()
        .watch_effect(Effect::Changed(Table::Jobs));
    loop {
        // Before the lookup, so that a request which it misses counts as a change.
        applied.mark_unchanged();
        if shared.take_run_request(id) {
            return;
        }
        let next_poll = async {
            // If the state has closed, this only polls.
            let _ = applied.changed().await;
            next_tick(REQUEST_POLL).await;
        };
        tokio::select! {
            biased;
            Ok(()) = requests.changed() => {}
            () = next_poll => {}
        }
    }
}
