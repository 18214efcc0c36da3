//! What the backup knows, held against what the backends hold now.

use bytes::Bytes;
use node_crypto::footer::Order;
use node_crypto::keys::KeyringContents;
use raft::View;
use raft_machine::queries::{self, EpochState, ListEntry, ListQuery, ListStart, Lookup};
use raft_machine::{Fault, ReadTables};
use raft_types::commands::{AddReplica, Adopt, MarkSuspect};
use raft_types::keys::Table;
use raft_types::records::{BlobRecord, Content, FindingKind, FindingRecord, ObjectRecord, ReplicaState};
use raft_types::{BackendId, BlobId, BucketId, BucketName, IncarnationCounter, Rejection};

use super::catalog::{Catalog, Listed};
use super::draft::{Draft, PAGE};
use super::write::Slot;
use super::{RebuildError, Remains};

/// The state that a rebuild began with. Without a backup it is empty, and knows nothing against anything.
pub(super) struct Backup {
    view: View,
    /// Its life; 0 without a backup.
    pub(super) life: IncarnationCounter,
}

/// What the backup says of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// A replica of one of its blobs.
    Replica,
    /// Queued for deletion.
    Garbage,
    /// Nobody's, and no later command could have changed that.
    Orphan,
    /// It may have been committed later.
    Unknown,
}

impl Backup {
    pub(super) fn new(view: View) -> Result<Self, Fault> {
        let life = queries::identity(&view)?.map(|identity| identity.incarnation.counter);
        Ok(Self {
            view,
            life: life.unwrap_or_default(),
        })
    }

    pub(super) fn is_older_than(&self, keyring: &KeyringContents) -> Result<bool, Fault> {
        let known = (
            u64::from(self.life.0),
            queries::revision(&self.view, Table::Keys)?,
        );
        Ok(known < (keyring.incarnation, keyring.revision))
    }

    pub(super) fn has_blob(&self, blob: BlobId) -> Result<bool, Fault> {
        Ok(queries::blob(&self.view, blob)?.is_some_and(|record| record.is_live()))
    }

    pub(super) fn standing(&self, listed: &Listed) -> Result<Standing, Fault> {
        let address = listed.address();
        if let Some(record) = queries::blob(&self.view, listed.key.blob)? {
            match record.replica(&address).map(|replica| replica.state) {
                Some(ReplicaState::Present | ReplicaState::Suspect) => return Ok(Standing::Replica),
                Some(ReplicaState::Removing) => return Ok(Standing::Garbage),
                None if record.is_live() => return Ok(Standing::Unknown),
                None if record.content.is_some() => return Ok(Standing::Orphan),
                None => {}
            }
        }
        if (address.incarnation, address.epoch) > (self.life, queries::counters(&self.view)?.epoch) {
            return Ok(Standing::Unknown);
        }
        let epoch = queries::epoch(&self.view, address.epoch)?;
        let Some(epoch) = epoch.filter(|epoch| epoch.incarnation == address.incarnation) else {
            return Ok(Standing::Orphan);
        };
        Ok(match queries::epoch_state(&self.view, &epoch)? {
            EpochState::Open | EpochState::Closing => Standing::Unknown,
            EpochState::Sealed(_) | EpochState::Quarantined => Standing::Orphan,
        })
    }

    /// Whether what the backup holds of a key or part was committed after a write began, and can still be read in
    /// `now`. That write may be a slow one that came later, or the late copy of one that was overwritten long before:
    /// it must not win.
    pub(super) fn overrules(&self, slot: &Slot, order: &Order, now: &View) -> Result<bool, Fault> {
        let began = (order.incarnation, order.read_index);
        if began >= (u64::from(self.life.0), self.view.applied_index()) {
            return Ok(false);
        }
        // A backend that is left out may come back, and what is replaced would be deleted there.
        let anywhere = |_: BackendId| true;
        if let Some((upload, number)) = slot.part {
            // A part has no version.
            return match queries::part(&self.view, upload, number)? {
                Some(part) if order.unix_ms < part.modified.0 => {
                    have_copies(now, part.pieces.iter().map(|piece| piece.blob), anywhere)
                }
                _ => Ok(false),
            };
        }
        let version = match queries::lookup(&self.view, slot.bucket, &slot.key, None)? {
            Lookup::Object(object) if is_readable(now, &object, anywhere)? => object.version,
            Lookup::DeleteMarker(marker) => marker.version,
            Lookup::Object(_) | Lookup::Nothing => return Ok(false),
        };
        Ok(began < (u64::from(version.incarnation.0), version.index))
    }

    /// Follows what repair and drain have done to its blobs since.
    pub(super) fn update_replicas(
        &self,
        draft: &mut Draft,
        catalog: &Catalog,
        remains: &Remains,
    ) -> Result<(), RebuildError> {
        let mut after = None;
        loop {
            let page = queries::blobs_after(&self.view, after, PAGE)?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            after = Some(*last);
            for (blob, record) in page.iter().filter(|(_, record)| record.is_live()) {
                update_blob(draft, catalog, remains, *blob, record)?;
            }
        }
    }

    /// Lists its objects that still stand, readable or not: any of them may have been deleted since.
    pub(super) fn note_objects(&self, draft: &mut Draft, remains: &Remains) -> Result<(), RebuildError> {
        for (bucket, record) in queries::buckets_after(&draft.view(), None, usize::MAX)? {
            if queries::bucket(&self.view, bucket)?.is_some() {
                note_objects_of(draft, remains, self.life, bucket, &record.name)?;
            }
        }
        Ok(())
    }
}

/// A copy that is not listed becomes a suspect and no more: a listing deletes no metadata.
fn update_blob(
    draft: &mut Draft,
    catalog: &Catalog,
    remains: &Remains,
    blob: BlobId,
    record: &BlobRecord,
) -> Result<(), RebuildError> {
    for replica in record
        .replicas
        .iter()
        .filter(|replica| replica.state == ReplicaState::Present)
    {
        let address = replica.address();
        if remains.reads(address.backend) && !catalog.is_listed(blob, &address)? {
            draft.adopt(
                Adopt::Suspect(MarkSuspect { blob, address }),
                format_args!("blob {blob}"),
            )?;
        }
    }
    let known = record
        .content
        .as_ref()
        .map(|content| (content.stored, content.crc, &content.frame));
    let Some(found) = catalog.blob(blob, |copy| known == Some((copy.stored, copy.crc, &copy.frame)))? else {
        return Ok(());
    };
    let stored = found.stored;
    for replica in found.replicas {
        match draft.offer(Adopt::Replica(AddReplica {
            blob,
            replica,
            stored,
        }))? {
            // A second one on its backend stays in quarantine.
            Ok(()) | Err(Rejection::ReplicaExists) => {}
            Err(rejection) => {
                let what = format!("a copy of blob {blob}");
                return Err(RebuildError::Rejected { what, rejection });
            }
        }
    }
    Ok(())
}

fn note_objects_of(
    draft: &mut Draft,
    remains: &Remains,
    backup_life: IncarnationCounter,
    bucket: BucketId,
    name: &BucketName,
) -> Result<(), RebuildError> {
    let view = draft.view();
    let mut query = ListQuery {
        bucket,
        prefix: Bytes::new(),
        delimiter: Bytes::new(),
        start: ListStart::Beginning,
        limit: PAGE,
    };
    loop {
        let entries = queries::list_objects(&view, &query)?.entries;
        let Some(last) = entries.last() else {
            return Ok(());
        };
        query.start = ListStart::AfterKey(Bytes::copy_from_slice(last.name()));
        for entry in entries {
            // What was adopted has a version of the new life, and is listed already.
            if let ListEntry::Object(key, object) = entry
                && object.version.incarnation <= backup_life
            {
                let kind = if is_readable(&view, &object, |backend| remains.reads(backend))? {
                    FindingKind::Restored
                } else {
                    FindingKind::Missing
                };
                let finding = FindingRecord {
                    bucket: Some(name.to_string()),
                    key: Some(key.as_str().to_owned()),
                    size: Some(object.size),
                    written: Some(object.modified),
                    ..FindingRecord::default()
                };
                draft.note(kind, finding)?;
            }
        }
    }
}

fn is_readable(
    tables: &impl ReadTables,
    object: &ObjectRecord,
    counts: impl Fn(BackendId) -> bool,
) -> Result<bool, Fault> {
    if let Content::Blob(blob) = object.content {
        // Also that of an empty object, which no range leads to.
        return have_copies(tables, [blob], counts);
    }
    let spans = queries::resolve(tables, &object.content, object.size, 0..object.size, usize::MAX)?;
    have_copies(tables, spans.iter().map(|span| span.blob), counts)
}

fn have_copies(
    tables: &impl ReadTables,
    blobs: impl IntoIterator<Item = BlobId>,
    counts: impl Fn(BackendId) -> bool,
) -> Result<bool, Fault> {
    for blob in blobs {
        let mut replicas = queries::blob(tables, blob)?
            .into_iter()
            .flat_map(|record| record.replicas);
        if !replicas.any(|replica| replica.state == ReplicaState::Present && counts(replica.backend)) {
            return Ok(false);
        }
    }
    Ok(true)
}
