//! Requests to check a directory for lost replicas. The `jobs` row `recheck/<backend id>` counts them, and its cursor
//! holds the progress.
//!
//! A replica that was lost before its commit can appear behind the scan. So a scan serves requests only if the epochs
//! from before them were fenced when it started.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use raft_machine::queries::EpochState;
use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::commands::{JobChange, MoveCursor};
use raft_types::records::EpochRecord;
use raft_types::rules::JobRow;
use raft_types::{BackendId, BackendName, BlobId, Feature, Outcome};
use tokio::time::{Instant, sleep};

use crate::jobs::{JobError, Shared};
use crate::metadata::Metadata;

/// How long a scan waits for the earlier epochs, which usually saves a second scan.
const FENCE_WAIT: Duration = Duration::from_secs(2);
const FENCE_POLL: Duration = Duration::from_millis(100);

#[derive(Clone, PartialEq, Eq, Message)]
struct Cursor {
    /// The number of requests that finished scans have served.
    #[prost(uint64, tag = "1")]
    served: u64,
    /// The number of requests when the latest scan began.
    #[prost(uint64, tag = "2")]
    begun: u64,
    /// The last blob that the running scan has checked.
    #[prost(bytes = "bytes", tag = "3")]
    after: Bytes,
    /// The highest log index at which an epoch had been opened when `begun` was set.
    #[prost(uint64, tag = "4")]
    opened_index: u64,
    /// Whether the latest scan started before those epochs were fenced.
    #[prost(bool, tag = "5")]
    is_early: bool,
}

/// One disk's row.
pub(crate) struct Requests {
    disk: BackendId,
    count: u64,
    cursor: Cursor,
    stored: Bytes,
}

impl Requests {
    pub(crate) fn read(tables: &impl ReadTables, disk: BackendId) -> Result<Self, Fault> {
        let row = JobRow::Recheck(disk);
        let record = job_rows::record(tables, row)?;
        Ok(Self {
            disk,
            count: record.runs_requested,
            cursor: job_rows::value(&record, row, Cursor::decode)?.unwrap_or_default(),
            stored: record.cursor,
        })
    }

    pub(crate) fn are_open(&self) -> bool {
        self.count > self.cursor.served
    }

    /// Whether a scan is yet to begin, which makes another request unnecessary.
    pub(crate) fn await_scan(&self) -> bool {
        self.count > self.cursor.begun
    }

    /// Whether a scan can start or resume. An early scan is repeated only once the earlier epochs are fenced.
    pub(crate) fn are_due(&self, tables: &impl ReadTables) -> Result<bool, Fault> {
        let awaits_fence = self.cursor.is_early && self.cursor.after.is_empty() && !self.await_scan();
        Ok(self.are_open() && (!awaits_fence || self.are_epochs_fenced(tables)?))
    }

    /// Whether the check can end only after this epoch.
    pub(crate) fn wait_for(&self, epoch: &EpochRecord) -> bool {
        self.are_open() && epoch.opened_index <= self.cursor.opened_index
    }

    fn are_epochs_fenced(&self, tables: &impl ReadTables) -> Result<bool, Fault> {
        for (_, epoch) in queries::epochs(tables)? {
            if self.wait_for(&epoch)
                && matches!(
                    queries::epoch_state(tables, &epoch)?,
                    EpochState::Open | EpochState::Closing
                )
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Resumes the interrupted scan, or begins one that serves all requests so far. Returns its position.
    pub(crate) async fn begin(&mut self, shared: &Shared) -> Result<Option<BlobId>, JobError> {
        let after = self.cursor.after.as_ref().try_into().ok().map(BlobId);
        if after.is_some() {
            return Ok(after);
        }
        if self.await_scan() {
            let epochs = queries::epochs(&shared.metadata.local())?;
            self.cursor.opened_index = epochs
                .iter()
                .map(|(_, epoch)| epoch.opened_index)
                .max()
                .unwrap_or(0);
            self.cursor.is_early = false;
            self.cursor.begun = self.count;
            self.save(shared).await?;
        }
        let deadline = Instant::now() + FENCE_WAIT;
        loop {
            self.cursor.is_early = !self.are_epochs_fenced(&shared.metadata.local())?;
            if !self.cursor.is_early || Instant::now() >= deadline {
                return Ok(None);
            }
            sleep(FENCE_POLL).await;
        }
    }

    pub(crate) async fn advance(&mut self, shared: &Shared, after: BlobId) -> Result<(), JobError> {
        self.cursor.after = Bytes::copy_from_slice(&after.0);
        self.save(shared).await
    }

    pub(crate) async fn finish(&mut self, shared: &Shared) -> Result<(), JobError> {
        if !self.cursor.is_early {
            self.cursor.served = self.cursor.begun;
        }
        self.cursor.after = Bytes::new();
        self.save(shared).await
    }

    async fn save(&mut self, shared: &Shared) -> Result<(), JobError> {
        let to = Bytes::from(self.cursor.encode_to_vec());
        let from = std::mem::replace(&mut self.stored, to.clone());
        change_row(
            &shared.metadata,
            self.disk,
            JobChange::MoveCursor(MoveCursor { from, to }),
        )
        .await
    }
}

/// Requests a check of all replicas in a directory. Returns `false` if the request must be retried.
pub async fn request_recheck(metadata: &Metadata, disk: &BackendName) -> bool {
    let requested = request(metadata, disk).await;
    requested.inspect_err(|error| error.report("recheck")).is_ok()
}

/// Whether a requested check is unfinished. Always `false` while the owner may run a release that ignores requests.
pub fn is_rechecking(tables: &impl ReadTables, disk: BackendId) -> Result<bool, Fault> {
    Ok(Requests::read(tables, disk)?.are_open()
        && queries::has_feature(tables, Feature::DiskRechecks)?
        && queries::backend(tables, disk)?.is_some_and(|row| row.state.takes_replicas()))
}

pub(crate) async fn request(metadata: &Metadata, disk: &BackendName) -> Result<(), JobError> {
    let has_rows = queries::has_feature(&metadata.local(), Feature::JobControl)?;
    let found = queries::backend_by_name(&metadata.local(), disk)?;
    match found {
        Some((id, _)) if has_rows => change_row(metadata, id, JobChange::Run).await,
        _ => Ok(()),
    }
}

async fn change_row(metadata: &Metadata, disk: BackendId, change: JobChange) -> Result<(), JobError> {
    match metadata.execute(JobRow::Recheck(disk).control(change)).await? {
        Outcome::Done => Ok(()),
        outcome => Err(JobError::Unexpected {
            command: "ControlJob",
            outcome,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let value = Cursor {
            served: 1,
            begun: 2,
            after: "a".into(),
            opened_index: 4,
            is_early: true,
        };
        assert_eq!(value.encode_to_vec(), [8, 1, 16, 2, 26, 1, 97, 32, 4, 40, 1]);
    }
}
