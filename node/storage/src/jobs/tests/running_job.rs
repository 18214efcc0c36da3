//! Runs one job under the real runner, without the other jobs.

use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::jobs::scheduling::runner::{self, Job};
use crate::testing::World;

pub(super) struct RunningJob {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl RunningJob {
    pub(super) fn start(world: &World, job: impl Job) -> Self {
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(runner::run(job, world.jobs.shared.clone(), stopped));
        Self { stop, task }
    }

    pub(super) async fn stop(self) {
        self.stop.send_replace(true);
        self.task.await.unwrap();
    }
}
