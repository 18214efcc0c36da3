//! Repair safety stop ("mass suspicion" in the pause reason and the metric): too many suspect files pause
//! `repair` and `replicate` until an operator resumes `repair`.

use bytes::Bytes;
use node_common::names;
use node_planner::repair::{SUSPICION_WINDOW_MILLIS, Suspicions};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::{BlobId, Feature, MillisUtc};

use super::suspect_files::{CLOCK_SLACK_MILLIS, SuspectFiles, files_of};
use crate::jobs::{JobError, JobId, Pass, Shared};

pub(super) const ADVICE: &str = "mass suspicion: too many copies were reported missing or damaged within an hour; check the \
                      nodes and backends, then run `holdfast admin jobs resume repair`";

/// The cursor of the job while the alarm has paused it. Otherwise the cursor is empty, or the time up to which an
/// operator has accepted all suspicions, in eight bytes. So both outlast a leader.
const RAISED: &[u8] = b"alarm";

/// Counts the suspects that this leader sees.
#[derive(Debug, Default)]
pub(super) struct SafetyStop {
    files: SuspectFiles,
    blobs: SuspectFiles,
    is_raised: bool,
}

impl SafetyStop {
    /// Whether the last count exceeded the threshold. Stops repair even if the pause could not be recorded.
    pub(super) fn is_raised(&self) -> bool {
        self.is_raised
    }

    /// Sets the gauge, on every node: an alert must not depend on who leads.
    pub(super) fn show(&self, shared: &Shared) -> Result<(), JobError> {
        let has_paused = has_paused(&shared.metadata.local())?;
        let leads = shared.metadata.leads();
        metrics::gauge!(names::MASS_SUSPICION).set(f64::from(has_paused || (leads && self.is_raised)));
        Ok(())
    }

    /// Counts the files of suspects before they are mended, and pauses the job if there are too many.
    pub(super) async fn observe(
        &mut self,
        shared: &Shared,
        rows: &[(MillisUtc, BlobId)],
        pass: &Pass,
    ) -> Result<(), JobError> {
        let files = if rows.is_empty() {
            Vec::new()
        } else {
            let shared = shared.clone();
            let rows = rows.to_vec();
            raft_time::spawn_blocking(move || files_of(&shared, &rows)).await??
        };
        let now = shared.metadata.agreed_now();
        let record = shared.job_record(JobId::Repair)?;
        let mut cursor = record.cursor;
        if cursor == RAISED && !record.paused {
            // The problem that the operator has acknowledged keeps producing suspects for a while; they must not
            // raise a second alarm.
            cursor = Bytes::copy_from_slice(&(now.0 + SUSPICION_WINDOW_MILLIS).to_be_bytes());
            shared
                .save_cursor(JobId::Repair, RAISED.into(), cursor.clone())
                .await?;
        }
        let since = now
            .0
            .saturating_sub(SUSPICION_WINDOW_MILLIS)
            .max(accepted_until(&cursor, now));
        let files = self.files.observe(files, MillisUtc(since), now);
        let blobs = self.blobs.observe(rows.to_vec(), MillisUtc(since), now);
        let suspects = blobs.count();
        let replicas = replicas(shared)?;
        let was_raised = std::mem::replace(&mut self.is_raised, is_mass(blobs, files, replicas));
        if !self.is_raised {
            return Ok(());
        }
        if !was_raised {
            tracing::error!(suspects, replicas, "{ADVICE}");
        }
        pass.hold(ADVICE, suspects);
        // Below the feature level of pauses the count alone holds repair, until it has fallen.
        if queries::has_feature(&shared.metadata.local(), Feature::JobControl)? {
            // In this order: a crash in between asks the operator twice, the other way round it would not ask at all.
            shared.pause(JobId::Repair, ADVICE).await?;
            shared.save_cursor(JobId::Repair, cursor, RAISED.into()).await?;
        }
        Ok(())
    }
}

/// The number of all files is unknown. So the share is measured in blobs, and files must only exceed the minimum.
fn is_mass(blobs: &Suspicions, files: &Suspicions, replicas: u64) -> bool {
    blobs.are_mass(replicas) && files.are_mass(0)
}

/// Keeps the suspects of the next minute from raising the alarm, because their cause is known.
pub(crate) async fn expect_suspects(shared: &Shared) -> Result<(), JobError> {
    let cursor = shared.job_record(JobId::Repair)?.cursor;
    let now = shared.metadata.agreed_now();
    let until = now.0 + 60_000;
    if cursor != RAISED && accepted_until(&cursor, now) < until {
        let until = Bytes::copy_from_slice(&until.to_be_bytes());
        shared.save_cursor(JobId::Repair, cursor, until).await?;
    }
    Ok(())
}

/// The time in a cursor, or 0. A time more than one window ahead came from a wrong clock.
fn accepted_until(cursor: &[u8], now: MillisUtc) -> u64 {
    let until = cursor.try_into().map_or(0, u64::from_be_bytes);
    if until > now.0 + SUSPICION_WINDOW_MILLIS + CLOCK_SLACK_MILLIS {
        0
    } else {
        until
    }
}

/// Whether `repair` is paused by the alarm, as opposed to an operator.
pub(super) fn has_paused(tables: &impl ReadTables) -> Result<bool, Fault> {
    let record = queries::job(tables, JobId::Repair.name())?;
    Ok(record.paused && record.cursor == RAISED)
}

fn replicas(shared: &Shared) -> Result<u64, Fault> {
    let view = shared.metadata.local();
    let backends = queries::backends(&view)?.into_iter();
    backends
        .map(|(backend, _)| Ok(queries::backend_counters(&view, backend)?.replicas))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suspects(count: u128) -> Suspicions {
        let rows: Vec<_> = (0..count)
            .map(|number| (MillisUtc(1), BlobId(number.to_be_bytes())))
            .collect();
        let mut suspicions = Suspicions::default();
        suspicions.observe(&rows, MillisUtc(0));
        suspicions
    }

    #[test]
    fn lost_packs_weigh_as_much_as_their_replicas() {
        for (blobs, files, stops) in [(1_001, 33, true), (1_001, 32, false), (1_000, 1_000, false)] {
            assert_eq!(
                is_mass(&suspects(blobs), &suspects(files), 100_000),
                stops,
                "{blobs} in {files}"
            );
        }
    }

    #[test]
    fn stored_bytes_are_pinned() {
        assert_eq!(RAISED, b"alarm");
        assert_eq!(accepted_until(&[0, 0, 0, 0, 0, 0, 1, 2], MillisUtc(0)), 258);
        assert_eq!(accepted_until(&[0xff], MillisUtc(0)), 0);
    }
}
