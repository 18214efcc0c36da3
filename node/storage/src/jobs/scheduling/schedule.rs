//! Starts the jobs on their timers, or hands them to a test that runs them one step at a time.

use std::fmt;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::runner::{self, Job};
use crate::jobs::Shared;
use crate::jobs::repair::BlobClaims;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    Timed,
    /// Background work runs only in [`SteppedJob::step`].
    Stepped,
    /// Like `Stepped`, but nodes also report on their timer, because their peers wait for that.
    SteppedWithPeers,
}

#[derive(Clone)]
pub struct SteppedJob {
    pub name: &'static str,
    step: Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
}

impl SteppedJob {
    /// Runs one step of a new instance of the job, which has no backoff, and waits for the tasks that it starts.
    /// Jobs that skip unchanged rows keep their scan results between steps.
    pub fn step(&self) -> BoxFuture<'static, ()> {
        (self.step)()
    }
}

impl fmt::Debug for SteppedJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// What a job is built from.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) shared: Shared,
    pub(crate) claims: BlobClaims,
    pub(crate) stopped: watch::Receiver<bool>,
}

pub(crate) struct Registry {
    inputs: Inputs,
    schedule: Schedule,
    pub(crate) tasks: JoinSet<()>,
    pub(crate) stepped: Vec<SteppedJob>,
}

impl Registry {
    pub(crate) fn new(shared: Shared, stopped: watch::Receiver<bool>, schedule: Schedule) -> Self {
        Self {
            inputs: Inputs {
                shared,
                claims: BlobClaims::default(),
                stopped,
            },
            schedule,
            tasks: JoinSet::new(),
            stepped: Vec::new(),
        }
    }

    fn declare<J: Job>(&self) {
        self.inputs
            .shared
            .local_status
            .job_status
            .declare(J::SCOPE.name(), J::AFTER_RECOVERY);
    }

    /// Runs a job on its timer, whatever the schedule.
    pub(crate) fn spawn<J: Job>(&mut self, job: J) {
        self.declare::<J>();
        let Inputs { shared, stopped, .. } = self.inputs.clone();
        self.tasks.spawn(runner::run(job, shared, stopped));
    }

    pub(crate) fn add<J: Job>(&mut self, build: fn(&Inputs) -> J) {
        if self.schedule == Schedule::Timed {
            return self.spawn(build(&self.inputs));
        }
        self.declare::<J>();
        let inputs = self.inputs.clone();
        let next = Arc::new(Mutex::new(None::<J>));
        let step = move || {
            let job = next.lock().take().unwrap_or_else(|| build(&inputs));
            let next = Arc::clone(&next);
            runner::run_once(job, inputs.shared.clone(), inputs.stopped.clone())
                .map(move |successor| *next.lock() = successor)
                .boxed()
        };
        self.stepped.push(SteppedJob {
            name: J::SCOPE.name(),
            step: Arc::new(step),
        });
    }
}
