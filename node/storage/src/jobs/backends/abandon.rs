//! Drops the metadata of data stored on an abandoned backend, without contacting the backend.

use raft_machine::queries;
use raft_types::commands::{AbandonReplicas, ConfirmDeleted};
use raft_types::limits::{ABANDONED_BLOBS, CONFIRM_ROWS};
use raft_types::{BackendId, BlobId, Command};
use tokio::sync::watch;

use crate::jobs::garbage::collect;
use crate::jobs::{JobError, JobId, Pass, RestoreFloor, Shared};

impl Shared {
    /// Forgets copies and garbage in batches; ends early when the job is to stop. The walk keeps no cursor: what an
    /// earlier leader has done costs the next one a read and no command.
    pub(crate) async fn forget_contents(
        &self,
        backend: BackendId,
        pass: &Pass,
        stopped: &watch::Receiver<bool>,
    ) -> Result<(), JobError> {
        let mut after = None;
        while !*stopped.borrow() && self.may_run(JobId::Drain) {
            let left = queries::backend_counters(&self.metadata.local(), backend)?;
            pass.set_remaining(left.replicas + left.garbage);
            let goes_on = if left.replicas > 0 {
                after = self.forget_replicas(backend, after, pass).await?;
                after.is_some()
            } else {
                self.forget_garbage(backend, pass).await?
            };
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// One step of the walk; says where the next begins.
    async fn forget_replicas(
        &self,
        backend: BackendId,
        after: Option<BlobId>,
        pass: &Pass,
    ) -> Result<Option<BlobId>, JobError> {
        let mut page = self.blobs_after(after, ABANDONED_BLOBS).await?;
        let last = page.last().map(|(blob, _)| *blob);
        page.retain(|(_, record)| record.replicas.iter().any(|replica| replica.backend == backend));
        if !page.is_empty() {
            let blobs = page.iter().map(|(blob, _)| *blob).collect();
            self.compare_and_set(Command::AbandonReplicas(AbandonReplicas { backend, blobs }))
                .await?;
            pass.advance(page.len() as u64, 0);
        }
        Ok(last)
    }

    /// One batch; whether there was any.
    async fn forget_garbage(&self, backend: BackendId, pass: &Pass) -> Result<bool, JobError> {
        let page = queries::garbage(&self.metadata.local(), backend, u64::MAX, None, CONFIRM_ROWS)?;
        if page.is_empty() {
            return Ok(false);
        }
        self.raise_floor_for(&page, RestoreFloor::REMOVAL).await?;
        let rows = page.iter().map(|(key, _)| collect::row(key)).collect();
        self.compare_and_set(Command::ConfirmDeleted(ConfirmDeleted { backend, rows }))
            .await?;
        pass.advance(page.len() as u64, 0);
        Ok(true)
    }
}
