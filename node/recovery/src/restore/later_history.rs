//! Warns of the snapshots that going back to an older state undoes.

use raft::View;
use raft_machine::{Fault, history, queries};

use super::Report;

pub(super) fn warn_of_snapshots(newer: &View, restored: &View, report: &Report<'_>) -> Result<(), Fault> {
    for (bucket, record) in queries::buckets_after(newer, None, usize::MAX)? {
        for (name, snapshot) in history::snapshots(newer, bucket)? {
            if history::snapshot(restored, bucket, &name)? != Some(snapshot) {
                (report.warn)(format!(
                    "snapshot {name} of bucket {} is lost, because it is newer than the recovered state",
                    record.name
                ));
            }
        }
    }
    Ok(())
}
