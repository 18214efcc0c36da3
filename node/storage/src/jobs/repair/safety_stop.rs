//! Repair safety stop ("mass suspicion" in the pause reason and the metric): too many suspect replicas pause
//! `repair` and `replicate` until an operator resumes `repair`.

use bytes::Bytes;
use node_common::names;
use node_planner::repair::{SUSPICION_WINDOW_MILLIS, Suspicions};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::current::Feature;
use raft_types::{BlobId, MillisUtc};

use crate::jobs::{JobError, JobId, Pass, Shared, now};

pub(super) const ADVICE: &str = "mass suspicion: too many copies were reported missing or damaged within an hour; check the \
                      nodes and backends, then run `holdfast admin jobs resume repair`";

/// The cursor of the job while the alarm has paused it. Otherwise the cursor is empty, or the time up to which an
/// operator has accepted all suspicions, in eight bytes. So both outlast a leader.
const RAISED: &[u8] = b"alarm";

/// Counts the suspects that this leader sees.
#[derive(Debug, Default)]
pub(super) struct SafetyStop {
    suspicions: Suspicions,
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

    /// Counts work rows of suspects before they are mended, and pauses the job if there are too many.
    pub(super) async fn observe(
        &mut self,
        shared: &Shared,
        rows: &[(MillisUtc, BlobId)],
        pass: &Pass,
    ) -> Result<(), JobError> {
        let record = shared.job_record(JobId::Repair)?;
        let mut cursor = record.cursor;
        if cursor == RAISED && !record.paused {
            // The problem that the operator has acknowledged keeps producing suspects for a while; they must not
            // raise a second alarm.
            cursor = Bytes::copy_from_slice(&(now().0 + SUSPICION_WINDOW_MILLIS).to_be_bytes());
            shared
                .save_cursor(JobId::Repair, RAISED.into(), cursor.clone())
                .await?;
        }
        let accepted = cursor.as_ref().try_into().map_or(0, u64::from_be_bytes);
        let since = now().0.saturating_sub(SUSPICION_WINDOW_MILLIS).max(accepted);
        self.suspicions.observe(rows, MillisUtc(since));
        let suspects = self.suspicions.count();
        let replicas = replicas(shared)?;
        let was_raised = std::mem::replace(&mut self.is_raised, self.suspicions.are_mass(replicas));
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

/// Keeps the suspects of the next minute from raising the alarm, because their cause is known.
pub(in crate::jobs) async fn expect_suspects(shared: &Shared) -> Result<(), JobError> {
    let cursor = shared.job_record(JobId::Repair)?.cursor;
    let until = Bytes::copy_from_slice(&(now().0 + 60_000).to_be_bytes());
    if cursor != RAISED && cursor < until {
        shared.save_cursor(JobId::Repair, cursor, until).await?;
    }
    Ok(())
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
