//! The replicated progress of a scheduled job, which lets a new leader resume a run and keep the schedule.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use raft_machine::{Fault, job_rows};
use raft_types::records::JobRecord;
use raft_types::rules::JobRow;
use raft_types::{BlobId, MillisUtc};

use crate::jobs::{JobError, JobId, Shared, millis};

/// The milliseconds that a schedule has waited since a saved time. A time in the future comes from a wrong clock, and
/// makes every schedule due.
pub(crate) fn waited_since(saved: MillisUtc, now: MillisUtc) -> u64 {
    if saved > now.plus_millis(2 * millis(raft::TOLERANCE)) {
        return u64::MAX;
    }
    now.0.saturating_sub(saved.0)
}

/// Stored in the job's cursor.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Progress {
    /// Whether a run has started and not finished.
    #[prost(bool, tag = "1")]
    pub running: bool,
    /// Whether an operator asked for that run.
    #[prost(bool, tag = "2")]
    pub requested: bool,
    /// The last blob handled; empty at the start of the table.
    #[prost(bytes = "bytes", tag = "3")]
    after: Bytes,
    /// When the last run finished, in milliseconds since 1970.
    #[prost(uint64, tag = "4")]
    pub finished_ms: u64,
    /// How many run requests have been served.
    #[prost(uint64, tag = "5")]
    runs: u64,
    /// Replicas or objects handled in the current or last run.
    #[prost(uint64, tag = "6")]
    pub replicas: u64,
    /// Their bytes.
    #[prost(uint64, tag = "7")]
    pub bytes: u64,
    /// For the jobs that walk objects instead of blobs.
    #[prost(message, required, tag = "8")]
    pub walk: ObjectWalk,
}

/// One walk over all object versions.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ObjectWalk {
    /// The last bucket that is done; empty before the first.
    #[prost(string, tag = "1")]
    pub(crate) after_bucket: String,
    /// The keys of the next bucket are done up to here.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) after_key: Bytes,
    #[prost(bool, tag = "3")]
    pub(crate) has_rewritten: bool,
    /// Versions that were looked at.
    #[prost(uint64, tag = "4")]
    pub checked: u64,
    /// Versions that could not be rewritten, and open uploads with parts in the other form.
    #[prost(uint64, tag = "5")]
    pub failed: u64,
    /// The bucket that `after_key` is in.
    #[prost(uint64, tag = "6")]
    pub(crate) bucket: u64,
    /// Whether a version was left for a later walk.
    #[prost(bool, tag = "7")]
    pub(crate) has_deferred: bool,
}

impl Progress {
    /// For display. A job gets its progress from `due`, which applies the rule for a damaged row.
    pub fn of(record: &JobRecord) -> Self {
        Self::decode(record.cursor.clone()).unwrap_or_default()
    }

    /// Whether a run is in progress or has been requested.
    pub fn is_active(&self, record: &JobRecord) -> bool {
        self.running || record.runs_requested > self.runs
    }

    /// The progress of the run that is in progress, requested or scheduled, if there is one.
    pub(crate) fn due(
        job: JobId,
        record: &JobRecord,
        interval: Option<Duration>,
        now: MillisUtc,
    ) -> Result<Option<Self>, Fault> {
        let mut progress =
            job_rows::value(record, JobRow::Job(job.name()), Self::decode)?.unwrap_or_default();
        let since_last = waited_since(MillisUtc(progress.finished_ms), now);
        if !progress.is_active(record) && interval.is_none_or(|interval| since_last < millis(interval)) {
            return Ok(None);
        }
        if !progress.running {
            (progress.requested, progress.replicas, progress.bytes) = (false, 0, 0);
        }
        progress.requested |= record.runs_requested > progress.runs;
        progress.runs = record.runs_requested;
        Ok(Some(progress))
    }

    pub(crate) fn after(&self) -> Option<BlobId> {
        self.after.as_ref().try_into().ok().map(BlobId)
    }

    pub(crate) fn set_after(&mut self, blob: Option<BlobId>) {
        self.after = blob.map_or_else(Bytes::new, |blob| Bytes::copy_from_slice(&blob.0));
    }

    pub(crate) fn finish(&mut self, now: MillisUtc) {
        self.running = false;
        self.finished_ms = now.0;
    }

    /// Saves the progress. If another leader has saved its own meanwhile, either is a valid place to go on from.
    pub(in crate::jobs) async fn save(&self, shared: &Shared, job: JobId) -> Result<(), JobError> {
        let from = shared.job_record(job)?.cursor;
        shared
            .save_cursor(job, from, self.encode_to_vec().into())
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_finished_in_the_future_is_due() {
        let mut progress = Progress::default();
        progress.finish(MillisUtc(100_000));
        let record = JobRecord {
            cursor: progress.encode_to_vec().into(),
            ..JobRecord::default()
        };
        let is_due = |now| {
            Progress::due(
                JobId::Scrub,
                &record,
                Some(Duration::from_mins(1)),
                MillisUtc(now),
            )
            .unwrap()
            .is_some()
        };
        assert_eq!(
            [0, 99_000, 159_999, 160_000].map(is_due),
            [true, false, false, true]
        );
    }

    #[test]
    fn a_damaged_row_restarts_a_scrub_but_no_conversion() {
        let record = JobRecord {
            runs_requested: 1,
            cursor: Bytes::from_static(&[0xff]),
            ..JobRecord::default()
        };
        let due = |job| Progress::due(job, &record, None, MillisUtc(0));
        assert!(due(JobId::Scrub).unwrap().is_some());
        assert!(due(JobId::EncryptExisting).is_err());
        assert!(due(JobId::DecryptExisting).is_err());
    }

    #[test]
    fn stored_bytes_are_pinned() {
        let value = Progress {
            running: true,
            requested: true,
            after: "a".into(),
            finished_ms: 4,
            runs: 5,
            replicas: 6,
            bytes: 7,
            walk: ObjectWalk {
                after_bucket: "b".to_owned(),
                after_key: "c".into(),
                has_rewritten: true,
                checked: 4,
                failed: 5,
                bucket: 6,
                has_deferred: true,
            },
        };
        assert_eq!(
            value.encode_to_vec(),
            [
                8, 1, 16, 1, 26, 1, 97, 32, 4, 40, 5, 48, 6, 56, 7, 66, 16, 10, 1, 98, 18, 1, 99, 24, 1, 32,
                4, 40, 5, 48, 6, 56, 1
            ]
        );
    }
}
