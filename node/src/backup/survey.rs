//! Lists the backup files from time to time. Moves them off draining backends, deletes the expired ones, and finds out
//! how far back the rest reaches. If the newest backup is incomplete, the next step writes a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use node_backend::listing::MAX_DELETE_BATCH;
use node_backend::{KeyPrefix, Listing, Target};
use raft_machine::queries;
use raft_types::records::BackendState;

use super::archive::{self, Name};
use super::position::Position;
use super::shipper::{Shipper, now_ms};
use crate::jobs::RestoreFloor;
use crate::lifecycle::{AssembleError as Error, chain};
use crate::replicas::AttachedBackend;

/// Files are moved for this long at a time, because the log waits meanwhile.
const MOVE_SLICE: Duration = Duration::from_secs(10);
const DRAIN_RETRIES: usize = 2;

/// The time between surveys while files are written.
const INTERVAL_MS: u64 = 3_600_000;
/// Under a request budget, surveys are this much rarer than files.
const FILES_PER_SURVEY: u64 = 100;

struct Holder {
    attached: Arc<AttachedBackend>,
    folder: KeyPrefix,
    is_draining: bool,
    /// With their sizes.
    files: BTreeMap<Name, u64>,
    /// Every version and incomplete upload of them.
    targets: Vec<(Name, Target)>,
}

impl Shipper {
    pub(super) async fn survey_if_due(&self, mut position: Position, is_first: bool) -> Result<(), Error> {
        let metadata = &self.backup.metadata;
        let reachable: Vec<_> = self
            .active()?
            .into_iter()
            .filter(|id| self.backends.is_usable(*id))
            .map(|id| id.0)
            .collect();
        let unlisted_for = position.written_ms.saturating_sub(position.surveyed_ms);
        let is_old = unlisted_for > INTERVAL_MS && unlisted_for > FILES_PER_SURVEY * self.spacing()?;
        if reachable.is_empty() || (reachable == position.surveyed && !is_first && !is_old) {
            return Ok(());
        }
        if RestoreFloor::read(&metadata.local())?.time_ms == 0 {
            // Nothing is known of earlier deletions.
            let floor = RestoreFloor {
                time_ms: now_ms(),
                reason: String::new(),
            };
            metadata.execute(floor.command(&metadata.local())?).await?;
        }

        let holders = self.list_holders().await?;
        let all = holders.iter().flat_map(|holder| holder.files.clone()).collect();
        let limit =
            now_ms().saturating_sub(self.config.retention.max(self.config.restore_window).as_millis() as u64);
        let oldest = archive::snapshots(&all)
            .rfind(|snapshot| snapshot.end <= limit && snapshot.incarnation <= position.incarnation);
        let is_needed = |name: &Name| oldest.is_none_or(|oldest| name.is_needed_from(&oldest));

        let staying = holders.iter().filter(|holder| !holder.is_draining);
        let mut kept: BTreeMap<_, _> = staying.flat_map(|holder| holder.files.clone()).collect();
        kept.retain(|name, _| is_needed(name));
        let began = Instant::now();
        for holder in &holders {
            for (name, size) in &holder.files {
                if !is_needed(name) || kept.insert(*name, *size).is_some() {
                    continue;
                }
                let bytes = archive::read(&*holder.attached.backend, &holder.folder, name, *size).await?;
                self.put_copies(*name, bytes).await?;
                if began.elapsed() > MOVE_SLICE {
                    return Ok(());
                }
            }
        }

        // A snapshot that was just written exists even if no listing shows it.
        let unlisted = if position.surveyed.is_empty() {
            position.written_ms
        } else {
            0
        };
        position.since_ms =
            archive::complete_since(&kept, position.incarnation, position.next).unwrap_or(unlisted);
        for holder in &holders {
            holder.delete(|name| holder.is_draining || !is_needed(name)).await;
        }
        position.surveyed = reachable;
        position.surveyed_ms = now_ms();
        position.save(metadata).await
    }

    async fn list_holders(&self) -> Result<Vec<Holder>, Error> {
        let mut holders = Vec::new();
        for (id, row) in queries::backends(&self.backup.metadata.local())? {
            let is_in_use = row.state.takes_replicas() && !row.is_abandoned() && self.backends.is_usable(id);
            let Some(attached) = self.backends.get(id).filter(|_| is_in_use) else {
                continue;
            };
            let mut holder = Holder {
                folder: archive::folder(&attached.prefix, self.identity.cluster)?,
                attached,
                is_draining: row.state == BackendState::Draining,
                files: BTreeMap::new(),
                targets: Vec::new(),
            };
            let mut listed = holder.list().await;
            // A draining backend is not listed again. But it may be a lost disk, which must not block its own removal.
            for _ in 0..DRAIN_RETRIES {
                if listed.is_err() && holder.is_draining {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    listed = holder.list().await;
                }
            }
            if let Err(error) = listed {
                tracing::warn!(backend = %row.name, error = chain(&*error), "cannot list the backups");
            }
            holders.push(holder);
        }
        Ok(holders)
    }
}

impl Holder {
    async fn list(&mut self) -> Result<(), Error> {
        for listing in [Listing::Objects, Listing::Versions, Listing::Incomplete] {
            for (name, size, target) in archive::list(&*self.attached.backend, &self.folder, listing).await? {
                if listing == Listing::Objects {
                    self.files.insert(name, size);
                } else {
                    self.targets.push((name, target));
                }
            }
        }
        Ok(())
    }

    /// What fails is left for the next survey.
    async fn delete(&self, is_unneeded: impl Fn(&Name) -> bool) {
        let unneeded: Vec<_> = self
            .targets
            .iter()
            .filter(|(name, _)| is_unneeded(name))
            .map(|(_, target)| target.clone())
            .collect();
        for batch in unneeded.chunks(MAX_DELETE_BATCH) {
            if let Err(error) = self.attached.backend.delete(batch).await {
                tracing::warn!(error = chain(&error), "cannot delete expired backups");
            }
        }
    }
}
