//! Lists the backup files from time to time. Moves them off draining backends, deletes the expired ones, and finds out
//! how far back the rest reaches. If the newest backup is incomplete, the next step writes a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use node_common::chain;
use node_server::lifecycle::AssembleError as Error;
use node_storage::jobs::RestoreFloor;
use raft_machine::{RecoveryHold, queries};
use raft_time::Age as _;
use raft_types::records::BackendState;

use super::archive::{self, CopyFault, FileCopy, Name};
use super::holder::Holder;
use super::position::{JOB, Position};
use super::scrub::{self, Copies, Extent, Scrub};
use super::shipper::{Progress, Shipper};

/// Files are moved for this long at a time, because the log waits meanwhile.
const MOVE_SLICE: Duration = Duration::from_secs(10);
const DRAIN_RETRIES: usize = 2;

/// The time between surveys while files are written.
const INTERVAL_MS: u64 = 3_600_000;
/// Under a request budget, surveys are this much rarer than files.
const FILES_PER_SURVEY: u64 = 100;

impl Shipper {
    pub(super) async fn survey_if_due(
        &self,
        progress: &mut Progress,
        mut position: Position,
    ) -> Result<(), Error> {
        let metadata = &self.backup.metadata;
        let mut reachable: Vec<_> = self
            .active()?
            .into_iter()
            .filter(|id| self.backends.is_usable(*id))
            .map(|id| id.0)
            .collect();
        let is_first = !std::mem::replace(&mut progress.has_surveyed, true);
        // A copy on a backend that is still being attached would look missing.
        let is_all_reachable = reachable.len() == self.active()?.len();
        // A draining backend counts as long as its files cannot be deleted. The end of the wait then causes a survey, and
        // the drain waits for that.
        for backend in self.backends.deletion_wait(&metadata.local())?.backends() {
            if !reachable.is_empty() && !self.active()?.contains(&backend) {
                reachable.push(backend.0);
            }
        }
        let unscrubbed_for = self.now_ms().abs_diff(position.scrubbed_ms);
        let patience = if is_all_reachable { 0 } else { INTERVAL_MS };
        let extent = if progress.scrub.is_some() {
            None
        } else if unscrubbed_for > scrub::INTERVAL_MS + patience {
            Some(Extent::All)
        } else if progress.has_met_damage {
            is_all_reachable.then_some(Extent::Free)
        } else {
            (is_all_reachable && !progress.has_scrubbed).then_some(Extent::Newest)
        };
        let unlisted_for = position.written_ms.saturating_sub(position.surveyed_ms);
        let is_old = unlisted_for > INTERVAL_MS && unlisted_for > FILES_PER_SURVEY * self.spacing()?;
        if reachable.is_empty()
            || (reachable == position.surveyed && !is_first && !is_old && extent.is_none())
        {
            return Ok(());
        }
        if RestoreFloor::read(&metadata.local())?.time_ms == 0 {
            // Nothing is known of earlier deletions.
            let floor = RestoreFloor {
                time_ms: self.now_ms(),
                reason: String::new(),
            };
            metadata.execute(floor.command(&metadata.local())?).await?;
        }

        let holders = self.list_holders().await?;
        let mut all: BTreeMap<_, _> = holders.iter().flat_map(|holder| holder.files.clone()).collect();
        all.retain(|name, _| !position.is_lost(name));
        let retention = self.config.retention.max(self.config_in_effect().restore_window);
        let limit = metadata.expiry_now().cutoff(retention.as_millis() as u64).0;
        // A provider that has fallen behind keeps its last snapshot.
        let awaited = (position.incarnation, self.awaited_from(&position)?);
        let oldest = archive::snapshots(&all)
            .rfind(|snapshot| snapshot.end <= limit && (snapshot.incarnation, snapshot.index) < awaited);
        // After a recovery, the backups of earlier incarnations can be the only record of later changes.
        let is_held = RecoveryHold::on(&metadata.local(), JOB)?.is_some();
        let incarnation = position.incarnation;
        let is_needed = |name: &Name| {
            (is_held && name.incarnation < incarnation)
                || oldest.is_none_or(|oldest| name.is_needed_from(&oldest))
        };

        let mut kept = all;
        kept.retain(|name, _| is_needed(name));
        let copies = self.copies_of(&kept, &holders);
        if !self.rescue(progress, &holders, &kept, &copies).await? {
            return Ok(());
        }
        position.check_interim(&copies);
        if let Some(extent) = extent {
            progress.has_scrubbed = true;
            // A pass over the newest backup may not reach the damaged file.
            progress.has_met_damage &= extent == Extent::Newest;
            let knows_all_copies = is_all_reachable
                && holders
                    .iter()
                    .all(|holder| holder.is_listed && !holder.is_draining);
            progress.scrub = Some(Scrub::new(extent, copies, knows_all_copies));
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
            let last_offsite = self.last_offsite_snapshot(holder, incarnation)?;
            let is_unneeded = |name: &Name| {
                let is_kept = is_needed(name) || last_offsite.is_some_and(|last| name.is_needed_from(&last));
                holder.is_draining || !is_kept || position.covers_interim(name, &holder.files)
            };
            let freed = holder.delete(is_unneeded).await;
            if holder.is_listed {
                self.resize(holder.attached.id, |_| holder.bytes() - freed)?;
            }
        }
        let mut listed = holders.iter().flat_map(|holder| holder.files.keys());
        let looks_cut_off = listed.any(|name| {
            name.kind == archive::Kind::Last
                && name.incarnation == incarnation
                && is_needed(name)
                && (position.pruned_until_ms..position.since_ms).contains(&name.end)
        });
        // A file that no listing shows may be on a backend that is down or refuses its key.
        let knows_all_files = is_all_reachable && holders.iter().all(|holder| holder.is_listed);
        position.has_gap = looks_cut_off && (knows_all_files || position.has_gap);
        progress.rescued.clear();
        self.write_head(&position, true).await;
        for holder in &holders {
            holder.delete_old_heads().await;
        }
        position.surveyed = reachable;
        position.surveyed_ms = self.now_ms();
        position.save(metadata).await
    }

    /// The newest snapshot on the off-site backend, if `holder` is that one and is meant to get backups. It outlasts the
    /// retention, because a backend whose budget is spent gets no newer one.
    fn last_offsite_snapshot(&self, holder: &Holder, incarnation: u32) -> Result<Option<Name>, Error> {
        if !self.backends.policy().is_offsite(holder.attached.backend.name()) {
            return Ok(None);
        }
        let named = self.named()?;
        let is_target = named.is_empty() || named.contains(&holder.attached.id);
        Ok(archive::snapshots(&holder.files)
            .rfind(|snapshot| is_target && snapshot.incarnation == incarnation))
    }

    /// Moves the `needed` files off draining backends, unless a `staying` copy is intact. Returns whether it has finished.
    async fn rescue(
        &self,
        progress: &mut Progress,
        holders: &[Holder],
        needed: &BTreeMap<Name, u64>,
        staying: &BTreeMap<Name, Copies>,
    ) -> Result<bool, Error> {
        let leaving = |name: &Name| -> Vec<FileCopy> {
            let draining = holders.iter().filter(|holder| holder.is_draining);
            draining
                .filter_map(|holder| Some(holder.copy(*holder.files.get(name)?)))
                .collect()
        };
        let secret = &self.backup.secret;
        let began = raft_time::monotonic();
        for last in archive::backups(needed) {
            if progress.rescued.contains(&last) || last.pieces().all(|name| leaving(&name).is_empty()) {
                continue;
            }
            if began.age() > MOVE_SLICE {
                return Ok(false);
            }
            let mut after = None;
            for name in last.pieces() {
                let kept: Vec<_> = staying
                    .get(&name)
                    .into_iter()
                    .flatten()
                    .map(|(_, copy)| copy.clone())
                    .collect();
                if let Ok((_, next)) = archive::read_any(&kept, &name, after, secret).await {
                    after = next;
                    continue;
                }
                match archive::read_any(&leaving(&name), &name, after, secret).await {
                    Ok((bytes, next)) => {
                        self.put_copies(self.targets()?, name, bytes).await.stored?;
                        after = next;
                    }
                    // The next survey determines how much this shortens the restorable span.
                    Err(CopyFault::Damaged(_) | CopyFault::OtherSecret) => {
                        progress.has_met_damage = true;
                        // An unreachable backend may have this piece intact.
                        for rest in last.pieces() {
                            if rest > name && !staying.contains_key(&rest) {
                                self.move_unverified(rest, &leaving(&rest)).await?;
                            }
                        }
                        break;
                    }
                    Err(fault) => return Err(fault.into()),
                }
            }
            progress.rescued.insert(last);
        }
        // A snapshot that lists as incomplete may continue on an unreachable backend, which the drain must not wait for.
        let complete: BTreeSet<_> = archive::snapshots(needed).flat_map(Name::pieces).collect();
        for name in needed.keys() {
            if name.kind.is_segment() || complete.contains(name) || staying.contains_key(name) {
                continue;
            }
            if began.age() > MOVE_SLICE {
                return Ok(false);
            }
            self.move_unverified(*name, &leaving(name)).await?;
        }
        Ok(true)
    }

    /// Moves a piece of a snapshot as it is, because verifying it takes all the pieces before it.
    async fn move_unverified(&self, name: Name, copies: &[FileCopy]) -> Result<(), Error> {
        for copy in copies {
            if copy.size == 0 {
                continue;
            }
            let bytes = match archive::read(&*copy.backend, &copy.folder, &name, copy.size).await {
                Ok(bytes) => bytes,
                Err(error) => match error.downcast_ref().map(node_backend::Error::class) {
                    Some(node_backend::Class::Suspect) => continue,
                    _ => return Err(error),
                },
            };
            self.put_copies(self.targets()?, name, bytes).await.stored?;
            break;
        }
        Ok(())
    }

    /// The copies of these files that stay where they are, those that are free to read first.
    fn copies_of(&self, files: &BTreeMap<Name, u64>, holders: &[Holder]) -> BTreeMap<Name, Copies> {
        let mut staying: Vec<_> = holders.iter().filter(|holder| !holder.is_draining).collect();
        staying.sort_by_key(|holder| !self.is_free(&holder.attached));
        let mut copies = BTreeMap::<Name, Copies>::new();
        for holder in staying {
            for (name, size) in holder.files.iter().filter(|(name, _)| files.contains_key(name)) {
                let copy = holder.copy(*size);
                copies
                    .entry(*name)
                    .or_default()
                    .push((Arc::clone(&holder.attached), copy));
            }
        }
        copies
    }

    pub(super) async fn list_holders(&self) -> Result<Vec<Holder>, Error> {
        let mut holders = Vec::new();
        for (id, row) in queries::backends(&self.backup.metadata.local())? {
            let is_in_use = row.state.takes_replicas() && !row.is_abandoned() && self.backends.is_usable(id);
            let Some(attached) = self.backends.get(id).filter(|_| is_in_use) else {
                continue;
            };
            let mut holder = Holder::new(attached, self.identity.cluster)?;
            holder.is_draining = row.state == BackendState::Draining;
            let mut listed = holder.list().await;
            // A draining backend is not listed again. But it may be a lost disk, which must not block its own removal.
            for _ in 0..DRAIN_RETRIES {
                if listed.is_err() && holder.is_draining {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    listed = holder.list().await;
                }
            }
            holder.is_listed = listed.is_ok();
            if let Err(error) = listed {
                tracing::warn!(backend = %row.name, error = chain(&*error), "cannot list the backups");
            }
            holders.push(holder);
        }
        Ok(holders)
    }
}
