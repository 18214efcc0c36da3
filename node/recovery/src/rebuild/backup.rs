//! Reconciles the backup with the current contents of the backends.

use node_crypto::footer::Order;
use node_crypto::keys::KeyringContents;
use node_storage::replicas::markers::Conflict;
use node_storage::rows;
use raft::View;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries::{self, EpochState, Lookup};
use raft_machine::{Fault, ReadTables, history};
use raft_types::commands::{AddReplica, Adopt, MarkSuspect, NewBlob, NewReplica, NewShard};
use raft_types::keys::Table;
use raft_types::records::{BlobRecord, Content, Frame, ObjectRecord, Replica, ReplicaState, Suite};
use raft_types::{AttemptAddress, BackendId, BlobId, BucketId, IncarnationCounter, MillisUtc, Rejection};

use super::catalog::{Catalog, Listed};
use super::draft::Draft;
use super::forks::{Forks, Rank, SAME_HISTORY_MILLIS};
use super::write::Slot;
use super::{RebuildError, Remains, shards};

/// The state that a rebuild starts from. Empty if there is no backup.
pub(crate) struct Backup {
    pub(crate) view: View,
    /// Incarnation of the backup; 0 without a backup.
    pub(crate) incarnation: IncarnationCounter,
    /// Set if the state was started after a rollback.
    conflict: Option<Conflict>,
    pub(crate) forks: Forks,
    /// Whether both histories are known to have served. A state that has halted at its start may only be old.
    pub(crate) have_both_served: bool,
}

/// The status of an attempt in the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptInBackup {
    /// A replica of one of its blobs.
    Replica,
    /// Queued for deletion.
    Garbage,
    /// Unreferenced, and no later command could have committed it.
    Orphan,
    /// It may have been committed later.
    Unknown,
}

/// A version or part in the backup that takes precedence over a write that is not in the backup.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rival {
    /// Its first blob; a delete marker has none.
    pub(super) write: Option<BlobId>,
}

impl Backup {
    pub(crate) fn new(view: View) -> Result<Self, Fault> {
        Self::with_forks(view, Forks::default())
    }

    /// `forks` is what other states and the backends show.
    pub(crate) fn with_forks(view: View, mut forks: Forks) -> Result<Self, Fault> {
        let incarnation = queries::identity(&view)?.map(|identity| identity.incarnation.counter);
        let incarnation = incarnation.unwrap_or_default();
        let conflict = Conflict::read(&view)?;
        let have_both_served =
            forks.has_any_from(incarnation) || conflict.as_ref().is_some_and(Conflict::is_split);
        if conflict.is_some() {
            forks.add(incarnation);
        }
        Ok(Self {
            view,
            incarnation,
            conflict,
            forks,
            have_both_served,
        })
    }

    /// Whether the backends have writes of its incarnation that its own log does not account for.
    pub(crate) fn has_forked(&self) -> bool {
        self.forks.contains(self.incarnation.0)
    }

    /// The writes from this rank on have seen later bucket settings than the backup has.
    pub(super) fn end(&self, last_change: Option<MillisUtc>) -> Result<Rank, Fault> {
        if !self.has_forked() {
            return Ok(self.position());
        }
        // The clock of a halted state is that of its last start.
        let time = last_change.unwrap_or(queries::clock(&self.view)?);
        Ok((self.incarnation.0.into(), time.0))
    }

    /// Whether a write of the other history began before the backup's bucket was created. It then went to another
    /// bucket, which had the same id or name but may have had another owner.
    pub(super) fn is_before_bucket(&self, bucket: BucketId, order: &Order) -> Result<bool, Fault> {
        if !self.has_forked() || order.incarnation != u64::from(self.incarnation.0) {
            return Ok(false);
        }
        let record = history::live_or_deleted_bucket(&self.view, bucket)?;
        Ok(record.is_some_and(|record| order.unix_ms.saturating_add(SAME_HISTORY_MILLIS) < record.created.0))
    }

    pub(crate) fn is_older_than(&self, keyring: &KeyringContents) -> Result<bool, Fault> {
        let known = (
            u64::from(self.incarnation.0),
            queries::revision(&self.view, Table::Keys)?,
        );
        Ok(known < (keyring.incarnation, keyring.revision))
    }

    /// The incarnation and log index at which the backup was taken.
    pub(crate) fn position(&self) -> (u64, u64) {
        let halted_at = self.conflict.as_ref().and_then(|conflict| conflict.halted_at);
        let index = halted_at.unwrap_or(self.view.applied_index());
        (u64::from(self.incarnation.0), index)
    }

    pub(crate) fn has_bucket(&self, bucket: BucketId) -> Result<bool, Fault> {
        Ok(history::live_or_deleted_bucket(&self.view, bucket)?.is_some())
    }

    pub(crate) fn has_blob(&self, blob: BlobId) -> Result<bool, Fault> {
        Ok(queries::blob(&self.view, blob)?.is_some_and(|record| record.is_live()))
    }

    pub(crate) fn standing(&self, listed: &Listed) -> Result<AttemptInBackup, Fault> {
        let address = listed.address();
        if let Some(record) = queries::blob(&self.view, listed.key.blob)? {
            match record.replica(&address).map(|replica| replica.state) {
                Some(ReplicaState::Present | ReplicaState::Suspect) => return Ok(AttemptInBackup::Replica),
                Some(ReplicaState::Removing) => return Ok(AttemptInBackup::Garbage),
                None if record.is_live() => return Ok(AttemptInBackup::Unknown),
                None if record.content.is_some() => return Ok(AttemptInBackup::Orphan),
                None => {}
            }
        }
        // The other history has used the same epochs. That this one has fenced or swept them proves nothing.
        let is_forked = address.incarnation == self.incarnation && self.has_forked();
        let last_epoch = (self.incarnation, queries::counters(&self.view)?.epoch);
        if is_forked || (address.incarnation, address.epoch) > last_epoch {
            return Ok(AttemptInBackup::Unknown);
        }
        let epoch = queries::epoch(&self.view, address.epoch)?;
        let Some(epoch) = epoch.filter(|epoch| epoch.incarnation == address.incarnation) else {
            return Ok(AttemptInBackup::Orphan);
        };
        Ok(match queries::epoch_state(&self.view, &epoch)? {
            EpochState::Open | EpochState::Closing => AttemptInBackup::Unknown,
            EpochState::Sealed(_) | EpochState::Quarantined => AttemptInBackup::Orphan,
        })
    }

    /// Returns the backup's version of a key or part if it was committed after the given write began and is still
    /// readable in `now`. The write may be a slow one that committed later, or a late replica of one overwritten long
    /// before, so it must not win unless an operator says so.
    pub(super) fn rival(&self, slot: &Slot, order: &Order, now: &View) -> Result<Option<Rival>, Fault> {
        let is_forked = order.incarnation == u64::from(self.incarnation.0) && self.has_forked();
        if !is_forked && (order.incarnation, order.read_index) >= self.position() {
            return Ok(None);
        }
        // A backend that is left out may come back, and what is replaced would be deleted there.
        let anywhere = |_: BackendId| true;
        if let Some((upload, number)) = slot.part {
            let Some(part) = queries::part(&self.view, upload, number)? else {
                return Ok(None);
            };
            let blobs = || part.pieces.iter().map(|piece| piece.blob);
            // A part has no version.
            let wins = order.unix_ms < part.modified.0 && have_replicas(now, blobs(), anywhere)?;
            return Ok(wins.then(|| Rival {
                write: blobs().next(),
            }));
        }
        let (version, modified, write) = match queries::lookup(&self.view, slot.bucket, &slot.key, None)? {
            Lookup::Object(object) if is_readable(now, &object, anywhere)? => (
                object.version,
                object.modified,
                blobs_of(&self.view, &object)?.first().copied(),
            ),
            Lookup::DeleteMarker(marker) => (marker.version, marker.modified, None),
            Lookup::Object(_) => return Ok(None),
            // `--until` may have brought a version back from the history.
            Lookup::Nothing => match queries::current(now, slot.bucket, &slot.key)? {
                Some(object)
                    if history::removed_version(&self.view, slot.bucket, &slot.key, object.version)?
                        .is_some() =>
                {
                    (
                        object.version,
                        object.modified,
                        blobs_of(now, &object)?.first().copied(),
                    )
                }
                _ => return Ok(None),
            },
        };
        let wins = self.forks.began_before(order, version, modified);
        Ok(wins.then_some(Rival { write }))
    }
}

/// Applies the changes that repair and drain have made to the backup's blobs since it was taken.
pub(super) fn update_replicas(
    draft: &mut Draft,
    catalog: &Catalog,
    remains: &Remains,
) -> Result<(), RebuildError> {
    for row in rows::live_blobs(&draft.view()) {
        let (blob, record) = row?;
        update_blob(draft, catalog, remains, blob, &record)?;
    }
    Ok(())
}

/// The verified replicas of a blob that its record does not know.
pub(super) fn later_replicas(
    catalog: &Catalog,
    blob: BlobId,
    record: &BlobRecord,
) -> Result<Option<NewBlob>, RebuildError> {
    catalog.blob(blob, |copy| is_same_blob(record, copy))
}

/// The verified shards of a blob that its record lacks.
pub(crate) fn later_shards(
    catalog: &Catalog,
    blob: BlobId,
    record: &BlobRecord,
) -> Result<Vec<NewShard>, RebuildError> {
    let found = catalog.shards(blob)?.into_iter();
    Ok(found
        .filter(|(described, _)| is_same_blob(record, described))
        .map(|(_, shard)| shard)
        .collect())
}

fn is_same_blob(record: &BlobRecord, found: &NewBlob) -> bool {
    record.content.as_ref().is_some_and(|content| {
        content.stored == found.stored
            && content.crc == found.crc
            && without_wrapping(&content.frame) == without_wrapping(&found.frame)
    })
}

/// A replica that is known from a listing, which does not show the provider's version id.
pub(crate) fn listed_replica(
    AttemptAddress {
        backend,
        incarnation,
        epoch,
        attempt,
    }: AttemptAddress,
) -> NewReplica {
    NewReplica {
        backend,
        incarnation,
        epoch,
        attempt,
        provider_version: None,
    }
}

/// A replica missing from the listing is only marked suspect, unless later data shows that it was moved or encoded.
fn update_blob(
    draft: &mut Draft,
    catalog: &Catalog,
    remains: &Remains,
    blob: BlobId,
    record: &BlobRecord,
) -> Result<(), RebuildError> {
    let found = later_replicas(catalog, blob, record)?;
    let later = later_shards(catalog, blob, record)?;
    let mut missing = Vec::new();
    for replica in record
        .replicas
        .iter()
        .filter(|replica| replica.state == ReplicaState::Present)
    {
        let address = replica.address();
        if remains.reads(address.backend) && !catalog.is_listed(blob, &address)? {
            missing.push(address);
        }
    }
    let mut left = shards::recorded(record);
    left.retain(|shard| !missing.contains(&shard.replica.address()));
    left.extend_from_slice(&later);
    let was_moved = found.is_some() || (!later.is_empty() && shards::is_decodable(&left));
    for address in missing {
        let step = if was_moved {
            RecoveryStep::ForgetReplica(blob, address)
        } else {
            RecoveryStep::Adopt(Adopt::Suspect(MarkSuspect { blob, address }))
        };
        draft.apply(step, format_args!("blob {blob}"))?;
    }
    shards::add(draft, blob, later)?;
    let Some(found) = found else { return Ok(()) };
    let stored = found.stored;
    for replica in found.replicas {
        match draft.offer(Adopt::Replica(AddReplica {
            blob,
            replica,
            stored,
        }))? {
            // A second replica on the same backend stays in quarantine.
            Ok(()) | Err(Rejection::ReplicaExists) => {}
            Err(rejection) => {
                let what = format!("a copy of blob {blob}");
                return Err(RebuildError::Rejected { what, rejection });
            }
        }
    }
    Ok(())
}

/// Whether each blob of an object is recoverable from the backends that `counts` accepts.
pub(crate) fn is_readable(
    tables: &impl ReadTables,
    object: &ObjectRecord,
    counts: impl Fn(BackendId) -> bool,
) -> Result<bool, Fault> {
    have_replicas(tables, blobs_of(tables, object)?, counts)
}

pub(crate) fn blobs_of(tables: &impl ReadTables, object: &ObjectRecord) -> Result<Vec<BlobId>, Fault> {
    if let Content::Blob(blob) = object.content {
        // Includes the blob of an empty object, which a range lookup would miss.
        return Ok(vec![blob]);
    }
    if matches!(object.content, Content::External(_)) {
        return Ok(Vec::new());
    }
    let spans = queries::resolve(tables, &object.content, object.size, 0..object.size, usize::MAX)?;
    Ok(spans.iter().map(|span| span.blob).collect())
}

/// Whether each of `blobs` is recoverable from the backends that `counts` accepts.
pub(crate) fn have_replicas(
    tables: &impl ReadTables,
    blobs: impl IntoIterator<Item = BlobId>,
    counts: impl Fn(BackendId) -> bool,
) -> Result<bool, Fault> {
    for blob in blobs {
        let is_usable = |replica: &Replica| replica.state == ReplicaState::Present && counts(replica.backend);
        if !queries::blob(tables, blob)?.is_some_and(|record| record.is_recoverable(is_usable)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A footer keeps the wrapped data key it was written with, while the row's is replaced when a bucket key is rotated.
fn without_wrapping(frame: &Frame) -> (Suite, u32, Option<&[u8]>) {
    (
        frame.suite,
        frame.chunk_log2,
        frame.sealing.as_ref().map(|sealing| &*sealing.commitment),
    )
}
