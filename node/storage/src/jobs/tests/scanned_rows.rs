//! Counts the rows that jobs scan on the test's thread.

use std::pin::Pin;

use futures_util::FutureExt;
use node_common::names;
use tokio::sync::watch;

use crate::jobs::JobError;
use crate::jobs::scheduling::runner::{Job, JobContext};
use crate::jobs::scheduling::schedule::{Inputs, Registry, Schedule};
use crate::testing::World;
use crate::testing::counters::Counters;

pub(super) async fn rows_of<T>(work: Pin<Box<impl Future<Output = Result<T, JobError>>>>) -> u64 {
    let counters = Counters::default();
    let _recording = counters.record();
    work.await.unwrap();
    counters.get(names::JOB_SCANNED_ROWS, &[])
}

pub(super) async fn rows_of_step(world: &World, job: &mut impl Job) -> u64 {
    let mut turn = turn(world);
    rows_of(Box::pin(job.step(&mut turn))).await
}

/// The rows of a job's first two steps under [`Schedule::Stepped`].
pub(super) async fn rows_when_stepped<J: Job>(world: &World, build: fn(&Inputs) -> J) -> [u64; 2] {
    let (_stop, stopped) = watch::channel(false);
    let mut jobs = Registry::new(world.jobs.shared.clone(), stopped, Schedule::Stepped);
    jobs.add(build);
    let mut rows = [0; 2];
    for count in &mut rows {
        *count = rows_of(Box::pin(jobs.stepped[0].step().map(Ok::<(), JobError>))).await;
    }
    rows
}

pub(super) fn turn(world: &World) -> JobContext {
    JobContext::new(world.jobs.shared.clone(), watch::channel(false).1)
}
