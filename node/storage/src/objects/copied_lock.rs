//! Records that a migration copied a bucket's default retention from its source.
//!
//! The source has already applied that default where it was meant to apply, so copies are exempt from it. The record is
//! the cursor of a job row, which every feature level with migrations can store.

use raft_machine::{Fault, ReadTables, queries};
use raft_types::commands::{ControlJob, JobChange, MoveCursor};
use raft_types::current::Command;
use raft_types::records::BucketLock;
use raft_types::{BucketId, Record};

fn row(bucket: BucketId) -> String {
    format!("copied-lock/{bucket}")
}

/// The command that must be committed before the bucket gets `lock`.
pub fn record(tables: &impl ReadTables, bucket: BucketId, lock: BucketLock) -> Result<Command, Fault> {
    let job = row(bucket);
    let change = JobChange::MoveCursor(MoveCursor {
        from: queries::job(tables, &job)?.cursor,
        to: lock.encode(),
    });
    Ok(Command::ControlJob(ControlJob { job, change }))
}

/// Whether the bucket still has the default retention that a migration copied.
pub fn is_current(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    let copied = queries::job(tables, &row(bucket))?.cursor;
    let lock = queries::bucket(tables, bucket)?.and_then(|record| record.lock);
    Ok(lock.is_some_and(|lock| lock.default.is_some() && lock.encode() == copied))
}
