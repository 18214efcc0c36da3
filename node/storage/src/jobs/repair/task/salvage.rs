//! Writes a whole replica from files that are corrupt in part or are being removed.

use raft_types::BackendId;
use raft_types::records::Replica;
use raft_types::records::ReplicaState;

use super::{Flow, RepairTask};
use crate::jobs::JobError;
use crate::jobs::repair::coding::CodingError;
use crate::jobs::repair::transfer::{BlobTransfer, CopyError};
use crate::replicas::VerifiedReplica;

impl RepairTask {
    /// After a failure the next plan has other sources. When none are left, the blob is held and backs off.
    pub(super) async fn salvage(
        &mut self,
        transfer: &BlobTransfer<'_>,
        sources: &[Replica],
        target: BackendId,
    ) -> Result<Flow, JobError> {
        let error: JobError = match write_replica(transfer, sources, target).await {
            Ok(copy) => return self.record_salvaged(transfer, copy).await,
            Err(CodingError::Target(target, stored, error)) => return self.refused(target, stored, error),
            Err(CodingError::Source(_, error) | CodingError::Read(error)) => error,
            Err(CodingError::Undecodable(why)) => std::io::Error::other(why).into(),
        };
        self.fail(&error);
        self.findings.note_failed_salvage(sources);
        Ok(Flow::Continue(()))
    }

    async fn record_salvaged(
        &mut self,
        transfer: &BlobTransfer<'_>,
        copy: VerifiedReplica,
    ) -> Result<Flow, JobError> {
        self.permit = None;
        self.note_stored(copy.replica.address());
        let outcome = transfer.add(copy).await?;
        let flow = self.answered("AddReplica", outcome)?;
        if flow.is_continue() {
            tracing::warn!(blob = %self.blob, "salvaged a blob from suspect or removed files");
            self.count_copy(transfer.content.stored);
        }
        Ok(flow)
    }
}

/// Verifies the sources before the put, so that retries for a lost blob do not fill its row with failed attempts.
async fn write_replica(
    transfer: &BlobTransfer<'_>,
    sources: &[Replica],
    target: BackendId,
) -> Result<VerifiedReplica, CodingError> {
    if sources.iter().all(|source| source.shard.is_some()) {
        Box::pin(transfer.feed_replica(sources.to_vec(), None)).await?;
        return Box::pin(transfer.decode(sources.to_vec(), target)).await;
    }
    // An intact replica is copied without its key.
    for removed in sources
        .iter()
        .filter(|source| source.state == ReplicaState::Removing)
    {
        match transfer.verify(removed.address()).await {
            Ok(()) => {}
            Err(error) if sources.len() == 1 => return Err(CodingError::Read(error)),
            Err(_) => continue,
        }
        let copied = Box::pin(transfer.copy(removed.address(), target)).await;
        return copied.map_err(|error| match error {
            CopyError::Source(error) => CodingError::Read(error),
            error => CodingError::Target(target, transfer.content.stored, error),
        });
    }
    Box::pin(transfer.merge(sources, target)).await
}
