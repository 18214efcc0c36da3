//! Erases recorded restores, and with them their paths, once they have left the window or their bucket is gone.

use std::time::{Duration, Instant};

use raft_machine::{history, job_rows};

use crate::jobs::{JobError, Shared};
use crate::objects::history::RestoreLog;

const INTERVAL: Duration = Duration::from_mins(10);

#[derive(Default)]
pub(super) struct RestoreExpiry {
    next_check: Option<Instant>,
}

impl RestoreExpiry {
    pub(super) async fn run_if_due(&mut self, shared: &Shared) -> Result<(), JobError> {
        if self.next_check.is_some_and(|at| raft_time::monotonic() < at) {
            return Ok(());
        }
        self.next_check = Some(raft_time::monotonic() + INTERVAL);
        let view = shared.metadata.local();
        for bucket in raft_time::spawn_blocking(move || job_rows::buckets_with_restores(&view)).await?? {
            let view = shared.metadata.local();
            let record = history::record(&view, bucket)?;
            let exists = history::live_or_deleted_bucket(&view, bucket)?.is_some();
            let now = shared.metadata.expiry_now().timestamp();
            let command = RestoreLog::update(&view, bucket, |log| {
                if exists {
                    log.expire(&record, now);
                } else {
                    log.entries.clear();
                }
            })?;
            drop(view);
            if let Some(command) = command {
                // It loses only to a restore, which drops the expired entries too.
                shared.compare_and_set(command).await?;
            }
        }
        Ok(())
    }
}
