//! Records that a migration copied a bucket's default retention from its source.
//!
//! The source has already applied that default where it was meant to apply, so copies are exempt from it. The record is
//! the cursor of a job row, which every feature level with migrations can store.

use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::records::BucketLock;
use raft_types::rules::JobRow;
use raft_types::{BucketId, Command, Record};

/// The command that must be committed before the bucket gets `lock`.
pub fn record(tables: &impl ReadTables, bucket: BucketId, lock: BucketLock) -> Result<Command, Fault> {
    job_rows::replace(tables, JobRow::CopiedLock(bucket), lock.encode())
}

/// Whether the bucket still has the default retention that a migration copied.
pub fn is_current(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    let copied = job_rows::read(tables, JobRow::CopiedLock(bucket), BucketLock::decode)?;
    let lock = queries::bucket(tables, bucket)?.and_then(|record| record.lock);
    Ok(lock.is_some_and(|lock| lock.default.is_some() && Some(lock) == copied))
}

#[cfg(test)]
mod tests {
    use raft_types::records::{DefaultRetention, RetentionMode};

    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let default = Some(DefaultRetention {
            mode: RetentionMode::Compliance,
            days: 30,
            years: 0,
        });
        let command = record(
            &raft_machine::MemoryTables::new(),
            BucketId(1),
            BucketLock { default },
        );
        let stored = bytes::Bytes::from_static(&[10, 4, 8, 2, 16, 30]);
        assert_eq!(
            command.unwrap(),
            JobRow::CopiedLock(BucketId(1)).compare_and_set(bytes::Bytes::new(), stored)
        );
    }
}
