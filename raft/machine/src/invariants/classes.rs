//! The storage class side of I1, I3 and I8.

use std::collections::BTreeMap;

use raft_types::keys::ManifestKey;
use raft_types::records::{ClassCount, ClassSet, Content, ReleaseSubject};
use raft_types::{BlobId, BucketId};

use super::World;
use crate::listed;

type Counts<I> = BTreeMap<I, Vec<ClassCount>>;

fn count<I: Ord>(rows: impl IntoIterator<Item = (I, ClassSet)>) -> Counts<I> {
    let mut sums = BTreeMap::<(I, ClassSet), u64>::new();
    for row in rows.into_iter().filter(|row| row.1 != ClassSet::STANDARD) {
        *sums.entry(row).or_default() += 1;
    }
    let mut counts = Counts::<I>::new();
    for ((id, classes), count) in sums {
        counts.entry(id).or_default().push(ClassCount { classes, count });
    }
    counts
}

fn of_blobs(world: &World) -> Counts<BlobId> {
    let mut rows = Vec::new();
    for (_, object) in world.objects() {
        let classes = ClassSet::of(object.placement);
        match &object.content {
            Content::Blob(blob) => rows.push((*blob, classes)),
            Content::Blobs(list) => rows.extend(list.pieces.iter().map(|piece| (piece.blob, classes))),
            Content::Manifest(_) | Content::External(_) => {}
        }
    }
    for part in world.parts.values() {
        rows.extend(part.pieces.iter().map(|piece| (piece.blob, part.classes)));
    }
    for release in world.release.values() {
        if let ReleaseSubject::Blobs(list) = &release.subject {
            let done = usize::try_from(release.after).unwrap_or(usize::MAX);
            rows.extend(list.blobs.iter().skip(done).map(|blob| (*blob, list.classes)));
        }
    }
    count(rows)
}

pub(super) fn of_buckets(world: &World) -> Counts<BucketId> {
    let versions = world.objects().map(|(bucket, object)| (bucket, object.placement));
    let uploads = world
        .uploads
        .iter()
        .map(|(key, upload)| (key.bucket, upload.placement));
    count(
        versions
            .chain(uploads)
            .map(|(bucket, class)| (bucket, ClassSet::of(class))),
    )
}

pub(super) fn miscounted(world: &World) -> Vec<String> {
    let mut found = Vec::new();
    let mut blobs = of_blobs(world);
    for (key, record) in &world.blobs {
        let rows = blobs.remove(&key.blob).unwrap_or_default();
        if rows != record.class_counts {
            found.push(format!("the class counts of blob {} are not {rows:?}", key.blob));
        }
    }
    let mut manifests = count(world.objects().filter_map(|(_, object)| match object.content {
        Content::Manifest(manifest) => Some((manifest, ClassSet::of(object.placement))),
        _ => None,
    }));
    for (key, record) in &world.manifests {
        let rows = manifests.remove(&key.manifest).unwrap_or_default();
        if rows != record.class_counts {
            found.push(format!(
                "the class counts of manifest {} are not {rows:?}",
                key.manifest
            ));
        }
    }
    found
}

/// Listed parts that lack the classes of their live manifest, and that no relabelling will reach.
pub(super) fn mislabelled_parts(world: &World) -> Vec<String> {
    let mut found = Vec::new();
    for (key, part) in &world.parts {
        let Some(manifest) = world.manifests.get(&ManifestKey { manifest: key.upload }) else {
            continue;
        };
        let is_live = manifest.references > 0 && listed::contains(&manifest.listed, key.number);
        let is_queued = manifest
            .relabel_after
            .is_some_and(|after| u32::from(key.number.get()) > after);
        if is_live && !is_queued && part.classes != manifest.classes() {
            found.push(format!(
                "part {} of {} has other classes than its manifest",
                key.number, key.upload
            ));
        }
    }
    found
}
