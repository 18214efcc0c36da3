//! After a rollback or a repair of the metadata, finds the replicas that this node's disks have lost.

use std::time::Duration;

use node_backend::Class;
use raft_machine::queries;
use raft_types::records::{BackendState, BlobRecord, Replica, ReplicaState};
use raft_types::{BackendId, BlobId};

use super::repair::{expect_suspects, file_of};
use super::runner::{Job, Scope, Turn};
use super::{AfterRecovery, JobError, Shared, next_tick};
use crate::replicas::Suspicion;

const PAGE: usize = 256;

/// Starts over after a restart.
#[derive(Default)]
pub(super) struct RecheckDisks {
    after: Option<BlobId>,
}

impl Job for RecheckDisks {
    const SCOPE: Scope = Scope::EveryNode("recheck");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, _: &Shared) {
        next_tick(Duration::from_secs(1)).await;
    }

    async fn step(&mut self, Turn { shared, stopped, .. }: &mut Turn) -> Result<(), JobError> {
        let handle = shared.metadata.handle();
        while handle.must_recheck_disks() && !*stopped.borrow() {
            let disks = own_disks(shared).await?;
            let blobs = shared.blobs_after(self.after, PAGE).await?;
            let mut lost = Vec::new();
            for (blob, record) in &blobs {
                for replica in record
                    .replicas
                    .iter()
                    .filter(|replica| disks.contains(&replica.backend))
                {
                    if is_lost(shared, *blob, record, replica).await? {
                        lost.push(Suspicion {
                            blob: *blob,
                            address: replica.address(),
                        });
                    }
                }
            }
            if !lost.is_empty() {
                expect_suspects(shared).await?;
                futures_util::future::try_join_all(
                    lost.into_iter().map(|suspicion| shared.report(suspicion)),
                )
                .await?;
            }
            self.after = blobs.last().filter(|_| !disks.is_empty()).map(|(blob, _)| *blob);
            if self.after.is_none() {
                handle.note_disks_rechecked();
            }
        }
        Ok(())
    }
}

/// Fails while one of them cannot be checked, because it may return with fewer replicas.
async fn own_disks(shared: &Shared) -> Result<Vec<BackendId>, JobError> {
    let view = shared.metadata.handle().read().await?;
    let mut disks = Vec::new();
    for listed in shared
        .backends
        .policy()
        .backends
        .iter()
        .filter(|listed| listed.is_local)
    {
        if let Some((id, row)) = queries::backend_by_name(&view, &listed.name)?
            && row.state == BackendState::Active
        {
            if !shared.backends.takes_writes(&listed.name) {
                return Err(JobError::NotAttached(id));
            }
            disks.push(id);
        }
    }
    Ok(disks)
}

async fn is_lost(
    shared: &Shared,
    blob: BlobId,
    record: &BlobRecord,
    replica: &Replica,
) -> Result<bool, JobError> {
    let Some(content) = record
        .content
        .as_ref()
        .filter(|_| record.is_live() && replica.state == ReplicaState::Present)
    else {
        return Ok(false);
    };
    let located = shared.reader.locate(blob, &replica.address());
    let (disk, key) = located.map_err(|_| JobError::NotAttached(replica.backend))?;
    match disk.backend.head(&key).await {
        Ok(head) => Ok(head.size != file_of(content, replica).stored),
        Err(error) if error.class() == Class::Suspect => Ok(true),
        Err(error) => Err(error.into()),
    }
}
