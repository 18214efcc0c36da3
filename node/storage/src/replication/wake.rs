//! Ends a bucket's backoff from any node. Unlike `jobs run`, this leaves other buckets and the last quarter of budgets
//! alone. One row in `jobs` for each bucket counts the requests.

use raft::View;
use raft_machine::{Fault, queries};
use raft_types::BucketId;
use raft_types::commands::{ControlJob, JobChange};
use raft_types::current::Command;

/// The command that makes the leader try a bucket's destination now.
#[doc(hidden)]
pub fn wake_command(bucket: BucketId) -> Command {
    Command::ControlJob(ControlJob {
        job: row(bucket),
        change: JobChange::Run,
    })
}

pub(crate) fn wake_count(view: &View, bucket: BucketId) -> Result<u64, Fault> {
    Ok(queries::job(view, &row(bucket))?.runs_requested)
}

fn row(bucket: BucketId) -> String {
    format!("replication-wake/{}", bucket.0)
}
