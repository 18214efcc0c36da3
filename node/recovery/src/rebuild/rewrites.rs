//! Gives the backup's versions and parts the blobs that a conversion or a transfer has written for them since.
//!
//! A rewrite is recognized by its order stamp and time, which are those of its version also in footers of release 0.2.0.

use node_config::EncryptionMode;
use node_storage::rows;
use raft::View;
use raft_machine::Fault;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries::{self, VersionStart};
use raft_types::commands::ReplaceBlobs;
use raft_types::history::RemovedVersionKey;
use raft_types::keys::PartKey;
use raft_types::records::{Content, FindingKind, Frame, ObjectRecord, VersionEntry, VersionName};
use raft_types::{BlobId, VersionId};

use super::RebuildError;
use super::backup::{blobs_of, have_replicas};
use super::draft::Draft;
use super::scan::Scan;
use super::write::{Slot, Write, frame_of};

/// Returns `false` if the write is no rewrite of anything in the backup.
pub(super) fn merge(scan: &Scan<'_>, draft: &mut Draft, write: &Write) -> Result<bool, RebuildError> {
    let view = draft.view();
    let Some((old, step)) = replacement(scan, &view, write)? else {
        return Ok(false);
    };
    let is_wanted =
        |frame: &Frame| frame.sealing.is_some() == (scan.rebuild.encryption == EncryptionMode::On);
    let first = old.first().map(|blob| queries::blob(&view, *blob)).transpose()?;
    let old_content = first.flatten().and_then(|row| row.content);
    let is_better = old_content.is_none_or(|old| !is_wanted(&old.frame) && is_wanted(&frame_of(&write.last)));
    if write.has_all_blobs()
        && (is_better || !have_replicas(&view, old, |backend| scan.rebuild.remains.reads(backend))?)
    {
        write.rescue_blobs(scan, draft)?;
        draft.apply(
            write.with_shards(step),
            format_args!("the rewrite {}", write.id()),
        )?;
    } else {
        draft.note(
            FindingKind::Superseded,
            write.finding("it repeats data of the backup"),
        )?;
    }
    Ok(true)
}

/// The blobs that the write has replaced, and the step that repeats that.
fn replacement(
    scan: &Scan<'_>,
    view: &View,
    write: &Write,
) -> Result<Option<(Vec<BlobId>, RecoveryStep)>, Fault> {
    let Slot { bucket, key, part } = write.slot.clone();
    let written = write.written(scan.rebuild.factor);
    if let Some((upload, number)) = part {
        let is_same = |row: &raft_types::records::PartRecord| {
            (row.etag, row.size) == (write.object.etag, write.object.size)
        };
        let Some(row) = queries::manifest(view, upload)?
            .and(queries::part(view, upload, number)?)
            .filter(is_same)
        else {
            return Ok(None);
        };
        let old: Vec<_> = row.pieces.iter().map(|piece| piece.blob).collect();
        let step = old
            .first()
            .map(|first| RecoveryStep::ReplacePart(bucket, PartKey { upload, number }, *first, written));
        return Ok(step.map(|step| (old, step)));
    }
    if write.position() > scan.backup.position() {
        return Ok(None);
    }
    let Some(object) = rewritten_version(view, write)? else {
        return Ok(None);
    };
    let old = blobs_of(view, &object)?;
    let etag = object.etag.parts.is_none().then_some(write.object.etag);
    let command = ReplaceBlobs {
        bucket,
        key,
        version: object.version,
        part: None,
        old: old.first().copied(),
        written,
        etag,
    };
    let attributes = write
        .object
        .headers
        .clone()
        .and_then(|headers| headers.attributes);
    let step = match (object.content, attributes) {
        (Content::External(_), Some(copied)) => RecoveryStep::FillExternal(Box::new(command), *copied),
        _ => RecoveryStep::ReplaceBlobs(Box::new(command)),
    };
    Ok(Some((old, step)))
}

fn rewritten_version(view: &View, write: &Write) -> Result<Option<ObjectRecord>, Fault> {
    let at = |index| VersionId {
        incarnation: write.order.incarnation,
        index,
        position: 0,
    };
    let candidates = at(write.order.read_index)..at(write.order.read_index.saturating_add(2));
    let start = VersionStart::AfterVersion(write.slot.key.clone(), VersionName::Id(candidates.end));
    for row in rows::versions(view, write.slot.bucket, start) {
        let (key, entry) = row?;
        if key != write.slot.key || !candidates.contains(&entry.version()) {
            break;
        }
        let VersionEntry::Object(object) = entry else {
            continue;
        };
        if is_same_content(&object, write) {
            return Ok(Some(*object));
        }
    }
    for row in rows::removed_objects_in(
        view,
        RemovedVersionKey::of_object(write.slot.bucket, &write.slot.key),
    ) {
        let object = row?.object;
        if candidates.contains(&object.version) && is_same_content(&object, write) {
            return Ok(Some(*object));
        }
    }
    Ok(None)
}

fn is_same_content(object: &ObjectRecord, write: &Write) -> bool {
    // The ETag of an imported object need not be the MD5 of its bytes.
    let may_be_same = match object.content {
        Content::Manifest(_) => false,
        Content::External(_) => true,
        Content::Blob(_) | Content::Blobs(_) => {
            object.etag == write.object.etag || object.etag.parts.is_some()
        }
    };
    may_be_same && (object.modified, object.size) == (write.order.time, write.object.size)
}
