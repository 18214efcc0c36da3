//! Aborts multipart uploads that are older than `cleanup_queue.multipart_stale_timeout`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::View;
use raft_machine::Fault;
use raft_machine::queries::{self, UploadEntry, UploadStart, UploadsQuery};
use raft_time::Age as _;
use raft_types::commands::{AbortUpload, UploadTarget};
use raft_types::{Command, Outcome};

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, millis};
use crate::metadata::ExpiryTime;

/// The name of this job.
pub const UPLOAD_EXPIRY: &str = "abort_stale_uploads";

const LONGEST_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Rows per page, and uploads aborted per step.
const BATCH: usize = 1_000;

#[derive(Default)]
pub(crate) struct AbortStaleUploads {
    scanned: Option<Instant>,
}

impl Job for AbortStaleUploads {
    const SCOPE: Scope = Scope::Leader(UPLOAD_EXPIRY);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Held;

    async fn step(&mut self, JobContext { shared, stopped, .. }: &mut JobContext) -> Result<(), JobError> {
        let Some(timeout) = shared.backends.policy().maintenance.stale_uploads else {
            return Ok(());
        };
        let is_resting = self
            .scanned
            .is_some_and(|at| at.age() < LONGEST_INTERVAL.min(timeout / 4));
        if is_resting {
            return Ok(());
        }
        let view = shared.metadata.local();
        let now = shared.metadata.expiry_now();
        let stale = raft_time::spawn_blocking(move || stale_uploads(&view, timeout, now, BATCH)).await??;
        let is_last_batch = stale.len() < BATCH;
        self.scanned = Some(raft_time::monotonic());
        for target in stale.into_iter().take_while(|_| !*stopped.borrow()) {
            let bucket = target.bucket;
            let upload = target.upload;
            // A rejection means that the upload has ended meanwhile, or that a rebuild is pending.
            if shared
                .metadata
                .execute(Command::AbortUpload(AbortUpload { target }))
                .await?
                == Outcome::Done
            {
                tracing::info!(%bucket, %upload, "aborted a stale multipart upload");
                self.scanned = self.scanned.filter(|_| is_last_batch);
            }
        }
        Ok(())
    }
}

/// The uploads that are older than `timeout`. Stops after the page that reaches `limit`.
pub fn stale_uploads(
    view: &View,
    timeout: Duration,
    now: ExpiryTime,
    limit: usize,
) -> Result<Vec<UploadTarget>, Fault> {
    let before = now.cutoff(millis(timeout));
    let mut stale = Vec::new();
    for (bucket, _) in queries::buckets_after(view, None, usize::MAX)? {
        let mut next = Some(UploadStart::Beginning);
        while let Some(start) = next.filter(|_| stale.len() < limit) {
            let query = UploadsQuery {
                bucket,
                prefix: Bytes::new(),
                delimiter: Bytes::new(),
                start,
                limit: BATCH,
            };
            let page = queries::list_uploads(view, &query)?;
            stale.extend(page.entries.into_iter().filter_map(|entry| match entry {
                UploadEntry::Upload(key, upload, record) if record.initiated < before => {
                    Some(UploadTarget { bucket, key, upload })
                }
                _ => None,
            }));
            next = page.next;
        }
    }
    Ok(stale)
}
