//! Content reference counts. A command records the references that it adds and drops. Only the net change is applied,
//! at the end, so content never becomes unreferenced in the middle of a command.

use raft_types::keys::{BlobKey, ManifestKey, ReleaseKey};
use raft_types::records::{
    BlobList, BlobRecord, ClassSet, Content, IncidentKind, ObjectRecord, PartRecord, Piece, ReleaseRecord,
    ReleaseSubject, ReplicaState,
};
use raft_types::{BlobId, UploadId, limits};

use super::attempts;
use super::class;
use super::class_counts::{self, ClassDelta};
use super::context::Context;
use super::counters::entry;
use super::stop::Stop;
use crate::effect::Effect;
use crate::port::ReadTables;

/// Changes of reference counts by one command. A new reference is `STANDARD` until it is
/// [relabelled](Self::relabel).
#[derive(Debug, Default)]
pub(super) struct References {
    blobs: Vec<(BlobId, Change)>,
    manifests: Vec<(UploadId, Change)>,
    /// Lists of blobs that were let go. Too much for one command, so they go to `release` unless the same
    /// command refers to them anew.
    lists: Vec<BlobList>,
}

/// The net change of the references to one blob or manifest.
#[derive(Debug, Default)]
struct Change {
    total: i64,
    classes: ClassDelta,
}

impl Change {
    fn add(&mut self, classes: ClassSet, delta: i64) {
        self.total += delta;
        self.classes.add(classes, delta);
    }

    fn is_zero(&self) -> bool {
        self.total == 0 && self.classes.is_zero()
    }
}

impl References {
    fn add(&mut self, content: &Content, classes: ClassSet, delta: i64) {
        match content {
            Content::Blob(blob) => entry(&mut self.blobs, *blob).add(classes, delta),
            Content::Blobs(list) => {
                for piece in &list.pieces {
                    entry(&mut self.blobs, piece.blob).add(classes, delta);
                }
            }
            Content::Manifest(manifest) => entry(&mut self.manifests, *manifest).add(classes, delta),
            Content::External(_) => {}
        }
    }

    /// A further content refers to what this one holds.
    pub(super) fn take(&mut self, content: &Content) {
        self.add(content, ClassSet::STANDARD, 1);
    }

    /// Changes the classes of one reference.
    pub(super) fn relabel(&mut self, content: &Content, from: ClassSet, to: ClassSet) {
        if from != to {
            self.add(content, from, -1);
            self.add(content, to, 1);
        }
    }

    /// Gives the new reference of a version the version's class.
    pub(super) fn label(&mut self, object: &ObjectRecord) {
        self.relabel(
            &object.content,
            ClassSet::STANDARD,
            ClassSet::of(object.placement),
        );
    }

    /// Gives the references of a part, which are counted under `from`, the part's classes.
    pub(super) fn label_part(&mut self, part: &PartRecord, from: ClassSet) {
        for piece in &part.pieces {
            self.relabel(&Content::Blob(piece.blob), from, part.classes);
        }
    }

    /// The content of a version is gone.
    pub(super) fn let_go(&mut self, object: &ObjectRecord) {
        let classes = ClassSet::of(object.placement);
        match &object.content {
            Content::Blobs(list) => self.let_go_list(&list.pieces, classes),
            content => self.add(content, classes, -1),
        }
    }

    /// A list of blobs is gone.
    pub(super) fn let_go_list(&mut self, pieces: &[Piece], classes: ClassSet) {
        if let [piece] = pieces {
            entry(&mut self.blobs, piece.blob).add(classes, -1);
        } else {
            let blobs = pieces.iter().map(|piece| piece.blob).collect();
            self.lists.push(BlobList { blobs, classes });
        }
    }

    /// Sets a list that was let go against references that the same command takes.
    fn offset(&mut self, list: &BlobList) -> bool {
        let taken = |blob: &BlobId| {
            self.blobs
                .iter()
                .any(|(other, change)| other == blob && change.total > 0)
        };
        // A blob that stands twice in a list was taken twice with it.
        if !list.blobs.iter().all(taken) {
            return false;
        }
        for blob in &list.blobs {
            entry(&mut self.blobs, *blob).add(list.classes, -1);
        }
        true
    }
}

/// Applies the net of all changes.
pub(super) fn settle<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    let mut references = std::mem::take(&mut context.references);
    for list in std::mem::take(&mut references.lists) {
        if !references.offset(&list) {
            release(context, ReleaseSubject::Blobs(list));
        }
    }
    for (blob, change) in references.blobs {
        if !change.is_zero() {
            change_blob(context, blob, &change)?;
        }
    }
    for (manifest, change) in references.manifests {
        if !change.is_zero() {
            change_manifest(context, manifest, &change)?;
        }
    }
    Ok(())
}

/// Leaves dead content to be walked in batches.
pub(super) fn release<T: ReadTables>(context: &mut Context<'_, '_, T>, subject: ReleaseSubject) {
    let row = context.next_row();
    let record = ReleaseRecord {
        subject,
        since: context.unreferenced_since,
        after: 0,
    };
    context.put(&ReleaseKey { row }, &record);
    context.effect(Effect::Release);
}

fn changed(references: u32, delta: i64, what: &str) -> Result<u32, Stop> {
    i64::from(references)
        .checked_add(delta)
        .and_then(|sum| u32::try_from(sum).ok())
        .ok_or_else(|| {
            let detail = format!("{what} has {references} references, which change by {delta}");
            Stop::broken(IncidentKind::ReferenceUnderflow, detail)
        })
}

fn change_blob<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    blob: BlobId,
    change: &Change,
) -> Result<(), Stop> {
    let mut record = live_blob(context, blob)?;
    let classes = record.classes();
    let references = changed(record.references, change.total, &format!("blob {blob}"))?;
    change.classes.apply(&mut record.class_counts, &blob)?;
    if references > 0 {
        record.references = references;
        context.put(&BlobKey { blob }, &record);
        return Ok(());
    }
    if is_small(&record) {
        return die(context, blob, record, context.index);
    }
    // The last reference passes to the release, which lets it go.
    release(
        context,
        ReleaseSubject::Blobs(BlobList {
            blobs: vec![blob],
            classes,
        }),
    );
    if record.references != 1 {
        record.references = 1;
        record.class_counts = class_counts::one(classes);
        context.put(&BlobKey { blob }, &record);
    }
    Ok(())
}

/// Whether the death of a blob touches few rows.
fn is_small(record: &BlobRecord) -> bool {
    let dying = record
        .replicas
        .iter()
        .filter(|replica| replica.state != ReplicaState::Removing);
    let has_work = record.short || has_suspect(record);
    let lost_mark = usize::from(!record.has_copy());
    dying.count() + lost_mark <= limits::INLINE_REPLICAS && !has_work
}

pub(super) fn has_suspect(record: &BlobRecord) -> bool {
    record
        .replicas
        .iter()
        .any(|replica| replica.state == ReplicaState::Suspect)
}

fn live_blob<T: ReadTables>(context: &Context<'_, '_, T>, blob: BlobId) -> Result<BlobRecord, Stop> {
    match context.get(&BlobKey { blob })? {
        Some(record) if record.is_live() => Ok(record),
        _ => {
            let detail = format!("blob {blob} is referred to and not live");
            Err(Stop::broken(IncidentKind::DanglingReference, detail))
        }
    }
}

/// Lets go of one reference at once. What dies, died at `died`.
pub(super) fn drop_blob<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    blob: BlobId,
    classes: ClassSet,
    died: u64,
) -> Result<(), Stop> {
    let mut record = live_blob(context, blob)?;
    class_counts::add(&mut record.class_counts, classes, -1, &blob)?;
    if record.references == 1 {
        return die(context, blob, record, died);
    }
    record.references -= 1;
    context.put(&BlobKey { blob }, &record);
    Ok(())
}

/// Nothing refers to a blob any more: all its replicas go into `garbage`, and its row with the last of them.
fn die<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    blob: BlobId,
    mut record: BlobRecord,
    died: u64,
) -> Result<(), Stop> {
    record.references = 0;
    attempts::end_work(context, blob, &mut record);
    attempts::remove_all(context, blob, &mut record, died);
    attempts::put_or_forget(context, blob, &record);
    Ok(())
}

fn change_manifest<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    manifest: UploadId,
    change: &Change,
) -> Result<(), Stop> {
    let key = ManifestKey { manifest };
    let Some(mut record) = context.get(&key)?.filter(|record| record.references > 0) else {
        let detail = format!("manifest {manifest} is referred to and not live");
        return Err(Stop::broken(IncidentKind::DanglingReference, detail));
    };
    let classes = record.classes();
    record.references = changed(record.references, change.total, &format!("manifest {manifest}"))?;
    change.classes.apply(&mut record.class_counts, &manifest)?;
    if record.references == 0 {
        class::end_relabel(context, manifest, &mut record);
    } else if record.classes() != classes {
        class::begin_relabel(context, manifest, &mut record);
    }
    context.put(&key, &record);
    if record.references == 0 {
        release(context, ReleaseSubject::Manifest(manifest));
    }
    Ok(())
}
