//! Counts the rows that jobs scan on the test's thread.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use node_common::names;
use tokio::sync::watch;

use crate::jobs::JobError;
use crate::jobs::scheduling::runner::{Job, JobContext};
use crate::jobs::scheduling::schedule::{Inputs, Registry, Schedule};
use crate::testing::World;

#[derive(Default)]
struct RowCounter(Arc<AtomicU64>);

impl Recorder for RowCounter {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        if key.name() == names::JOB_SCANNED_ROWS {
            Counter::from_arc(Arc::clone(&self.0))
        } else {
            Counter::noop()
        }
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

pub(super) async fn rows_of<T>(work: Pin<Box<impl Future<Output = Result<T, JobError>>>>) -> u64 {
    let counter = RowCounter::default();
    let _recording = metrics::set_default_local_recorder(&counter);
    work.await.unwrap();
    counter.0.load(Ordering::Relaxed)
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
