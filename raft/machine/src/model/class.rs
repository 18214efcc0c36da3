//! Storage classes: transitions, and the way from a manifest's classes to its parts.

use raft_types::commands::{ExpireTarget, RelabelParts, SetClass};
use raft_types::records::{BlobRecord, ClassCount, ClassSet, Content, StorageClass};
use raft_types::{BucketId, Feature, Outcome, Rejection, Released, UploadId, limits};

use super::blob::Blob;
use super::object::check_size;
use super::{Model, No, malformed};

/// The stored form of the classes of some rows.
pub(super) fn class_counts(rows: &[ClassSet]) -> Vec<ClassCount> {
    let mut rows = rows.to_vec();
    rows.retain(|classes| *classes != ClassSet::STANDARD);
    rows.sort_unstable();
    let runs = rows.chunk_by(|one, other| one == other);
    runs.map(|run| ClassCount {
        classes: run[0],
        count: run.len() as u64,
    })
    .collect()
}

impl Blob {
    /// The row of a blob, given the classes of each reference.
    pub(super) fn classed_record(&self, references: &[ClassSet]) -> BlobRecord {
        BlobRecord {
            class_counts: class_counts(references),
            ..self.record(references.len() as u32)
        }
    }
}

impl Model {
    pub(super) fn has_classes(&self) -> bool {
        let identity = self.identity.as_ref();
        identity.is_some_and(|identity| identity.feature_level >= Feature::StorageClasses.since())
    }

    pub(super) fn check_placement(&self, class: StorageClass) -> Result<(), No> {
        if class != StorageClass::Standard && !self.has_classes() {
            return malformed("the feature level is too low");
        }
        Ok(())
    }

    pub(super) fn set_class(&mut self, command: &SetClass) -> Result<Outcome, No> {
        if !self.has_classes() || command.targets.is_empty() || command.targets.len() > limits::CLASS_TARGETS
        {
            return malformed("a transition needs level 6 and 1 to 12 versions");
        }
        if self.bucket_or_none(command.bucket)?.documents_revision != command.documents_revision {
            return Err(Rejection::Changed.into());
        }
        let mut after = 0;
        for target in &command.targets {
            after += u64::from(self.transition(command.bucket, target, command.class));
        }
        Ok(Outcome::Released(Released {
            finished: true,
            after,
        }))
    }

    fn transition(&mut self, bucket: BucketId, target: &ExpireTarget, class: StorageClass) -> bool {
        let current = self.current(bucket, &target.key);
        let is_current = current.is_some_and(|object| object.version == target.version);
        let Ok(object) = self.version_mut(bucket, &target.key, target.version) else {
            return false;
        };
        let mut moved = object.clone();
        moved.placement = class;
        moved.storage_class = class.label();
        let applies = is_current == target.is_current
            && object.tags() == target.tags
            && !matches!(object.content, Content::External(_))
            && moved != *object
            && check_size(&moved).is_ok();
        if applies {
            *object = moved;
        }
        applies
    }

    /// The class of each version with this manifest.
    pub(super) fn manifest_holders(&self, upload: UploadId) -> Vec<ClassSet> {
        self.stored_objects()
            .filter(|(.., object)| object.content == Content::Manifest(upload))
            .map(|(.., object)| ClassSet::of(object.placement))
            .collect()
    }

    /// The classes that the parts of an open upload or a live manifest should have.
    fn wanted_classes(&self, upload: UploadId) -> Option<ClassSet> {
        let open = self.uploads.iter().find(|((.., id), _)| *id == upload);
        let held = self.manifest_holders(upload).into_iter().reduce(ClassSet::union);
        held.or(open.map(|(_, record)| ClassSet::of(record.placement)))
    }

    /// Restarts the relabelling of each manifest whose classes the command has changed.
    pub(super) fn queue_relabels(&mut self, before: &Model) {
        for &upload in self.manifests.keys() {
            let wanted = self.wanted_classes(upload);
            if wanted.is_none() {
                self.relabels.remove(&upload);
            } else if wanted != before.wanted_classes(upload) {
                self.relabels.insert(upload, 0);
            }
        }
    }

    pub(super) fn relabel_parts(&mut self, command: &RelabelParts) -> Result<Outcome, No> {
        if !self.has_classes() {
            return malformed("the feature level is too low");
        }
        let upload = command.manifest;
        let mut after = self.relabels.remove(&upload).ok_or(Rejection::NoSuchRow)?;
        let classes = self.wanted_classes(upload).unwrap_or_default();
        let mut parts = self.list_parts(upload, None, usize::MAX);
        parts.retain(|(number, _)| u32::from(number.get()) > after);
        let limit = command.limit.max(1) as usize;
        let finished = parts.len() <= limit;
        for (number, mut part) in parts.into_iter().take(limit) {
            after = u32::from(number.get());
            if self.manifests[&upload].lists(number) {
                part.classes = classes;
                self.parts.entry(upload).or_default().insert(number, part);
            }
        }
        if !finished {
            self.relabels.insert(upload, after);
        }
        Ok(Outcome::Released(Released {
            finished,
            after: u64::from(after),
        }))
    }

    pub(super) fn bucket_class_counts(&self, bucket: BucketId) -> Vec<ClassCount> {
        let versions = self
            .stored_objects()
            .map(|(of, _, object)| (of, object.placement));
        let uploads = self
            .uploads
            .iter()
            .map(|((of, ..), upload)| (*of, upload.placement));
        let own = versions.chain(uploads).filter(|(of, _)| *of == bucket);
        let rows: Vec<_> = own.map(|(_, class)| ClassSet::of(class)).collect();
        class_counts(&rows)
    }

    /// The first manifest after `after` whose parts wait for a change of class.
    pub fn next_relabel(&self, after: Option<UploadId>) -> Option<UploadId> {
        self.relabels.keys().copied().find(|upload| Some(*upload) > after)
    }
}
