//! The [`Job`] trait, and the runner that drives every job.
//!
//! The runner owns shutdown, leadership, pauses, run requests, per-backend backoff and failure reporting. A job says
//! when its next step is due and what a step does.

use std::time::Duration;

use raft_trace::{Instrument, Span};
use raft_types::BackendId;
use tokio::sync::watch;

use super::AfterRecovery;
use super::per_backend::PerBackend;
use super::{JobError, JobId, Shared};
use crate::jobs::next_tick;

/// How often a waiting job checks for an operator's run request: one lookup each time.
const REQUEST_POLL: Duration = Duration::from_millis(250);

/// Where and when a job may run.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scope {
    /// On every node. The name labels its failures.
    EveryNode(&'static str),
    /// On the leader.
    Leader(&'static str),
    /// On the leader, unless it is paused or a rebuild awaits acceptance. Operators see it in `admin jobs`.
    Controlled(JobId),
}

impl Scope {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::EveryNode(name) | Self::Leader(name) => name,
            Self::Controlled(id) => id.name(),
        }
    }
}

/// A background task that does bounded work in repeated steps. A failed step is logged and counted, and the next step
/// is the retry.
pub(super) trait Job: Send + Sized + 'static {
    const SCOPE: Scope;

    /// A job waits for the operator after a recovery, unless it declares otherwise.
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Held;
    /// A job whose steps can take days starts a trace for each piece of work instead.
    const TRACES_STEPS: bool = true;

    /// Completes when the next step is due. It is dropped on shutdown and on a run request.
    /// After a failed step it must complete even without new work, because only a step clears the failure from status.
    fn wait(&mut self, shared: &Shared) -> impl Future<Output = ()> + Send {
        next_tick(shared.times.tick)
    }

    /// Does the work that is due. A long step checks `turn.stopped` between batches.
    fn step(&mut self, turn: &mut Turn) -> impl Future<Output = Result<(), JobError>> + Send;

    /// Runs instead of a step while the scope does not allow one.
    fn stand_by(&mut self, _turn: &mut Turn) -> impl Future<Output = Result<(), JobError>> + Send {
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
pub(super) struct Turn {
    pub(super) shared: Shared,
    /// Turns true when the node stops.
    pub(super) stopped: watch::Receiver<bool>,
    /// Whether an operator has requested a run since the last step.
    pub(super) requested: bool,
    backends: PerBackend,
}

impl Turn {
    pub(super) fn new(shared: Shared, stopped: watch::Receiver<bool>) -> Self {
        Self {
            shared,
            stopped,
            requested: false,
            backends: PerBackend::default(),
        }
    }

    /// Starts `work` in a task of its own, unless the job is backing off on this backend or still busy there.
    pub(super) fn on_backend<F>(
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

/// Runs a job until the node stops.
pub(super) async fn run<J: Job>(mut job: J, shared: Shared, stopped: watch::Receiver<bool>) {
    let mut turn = Turn::new(shared, stopped);
    let mut has_failed = false;
    loop {
        tokio::select! {
            biased;
            // A closed channel means that the owner of the jobs is gone.
            _ = turn.stopped.wait_for(|stopped| *stopped) => break,
            () = job.wait(&turn.shared) => {}
            () = run_request(J::SCOPE, &turn.shared) => turn.requested = true,
        }
        let name = J::SCOPE.name();
        let outcome = take_turn(&mut job, &mut turn).await;
        if outcome.is_err() || has_failed {
            let why = outcome.as_ref().err().map(|error| node_common::chain(error));
            let problem = why.map(|why| format!("job {name} keeps failing: {why}"));
            turn.shared
                .local_status
                .set_lasting_problem(&format!("job {name}"), problem);
        }
        has_failed = outcome.is_err();
        if let Err(error) = outcome {
            error.report(name);
        }
    }
    turn.backends.finish().await;
    job.finish().await;
}

/// Runs one step, and returns the job's [successor](Job::successor).
pub(super) async fn run_once<J: Job>(
    mut job: J,
    shared: Shared,
    stopped: watch::Receiver<bool>,
) -> Option<J> {
    let mut turn = Turn::new(shared, stopped);
    if let Err(error) = take_turn(&mut job, &mut turn).await {
        error.report(J::SCOPE.name());
    }
    job.settle(&turn.shared).await;
    turn.backends.finish().await;
    let successor = job.successor();
    job.finish().await;
    successor
}

async fn take_turn<J: Job>(job: &mut J, turn: &mut Turn) -> Result<(), JobError> {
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
async fn run_request(scope: Scope, shared: &Shared) {
    let Scope::Controlled(id) = scope else {
        return std::future::pending().await;
    };
    loop {
        next_tick(REQUEST_POLL).await;
        if shared.take_run_request(id) {
            return;
        }
    }
}
