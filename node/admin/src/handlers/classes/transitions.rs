//! The dry run of a bucket's lifecycle transitions.

use std::collections::BTreeMap;

use api_admin::proto::{MovePreview, PreviewTransitionsRequest};
use api_s3::documents::Lifecycle;
use bytes::Bytes;
use node_planner::repair::Goals;
use node_storage::jobs::{ExpiryScan, goals};
use node_storage::metadata::ExpiryTime;
use node_storage::replicas::{Backends, StoragePolicy};
use raft::View;
use raft_machine::Fault;
use raft_machine::queries::{self, Lookup};
use raft_time::{Age as _, Clock, SystemClock};
use raft_types::limits::BLOB_SIZE;
use raft_types::records::{
    BlobRecord, BucketRecord, ClassCount, ClassSet, Content, ManifestRecord, ObjectRecord, StorageClass,
};
use raft_types::{BlobId, BucketId, BucketName, Feature, UploadId};

use super::simulation::{MAX_BLOBS, MAX_TIME, Simulation};
use crate::base::error::Error;
use crate::base::service::require;

const MAX_LIFECYCLE_BYTES: usize = 1 << 20;

pub(super) fn preview(
    view: &View,
    backends: &Backends,
    policy: &StoragePolicy,
    request: &PreviewTransitionsRequest,
) -> Result<MovePreview, Error> {
    require(view, Feature::StorageClasses)?;
    let name = BucketName::new(request.bucket.as_str()).map_err(|error| Error::Invalid(error.to_string()))?;
    let found = queries::bucket_by_name(view, &name)?;
    let (bucket, record) = found.ok_or_else(|| Error::NotFound(format!("there is no bucket {name}")))?;
    let mut scan = open_scan(view, policy, (bucket, &record), request)?.ok_or_else(|| {
        Error::Refused(format!(
            "no enabled lifecycle rule applies to bucket {name}; try a rule with `--to CLASS`"
        ))
    })?;
    scan.enable_transitions(backends, view, policy, &name)?;
    let mut rows = RelabelledRows::default();
    let is_complete = rows.add_due(view, bucket, scan)?;
    let simulation = Simulation::new(view, backends, policy)?;
    let mut preview = simulation.run_on(rows.blobs.into_values())?;
    preview.partial |= !is_complete;
    if record.lock.is_some() {
        let goals = goals(backends, view, policy)?;
        preview
            .warnings
            .extend(lock_warning(&goals, bucket, &policy.usable_classes(&name)));
    }
    Ok(preview)
}

/// Names the transitions that the lifecycle job skips for locked versions.
fn lock_warning(goals: &Goals, bucket: BucketId, usable: &[StorageClass]) -> Option<String> {
    let strength = |class: StorageClass| {
        goals
            .of_classes(bucket, ClassSet::of(class), BLOB_SIZE)
            .strength(BLOB_SIZE)
    };
    let sources = StorageClass::ALL
        .iter()
        .filter(|&class| *class == StorageClass::Standard || usable.contains(class));
    let mut skipped = Vec::new();
    for &from in sources {
        for &to in usable {
            if to > from && strength(to) < strength(from) {
                skipped.push(format!("from {from} to {to}"));
            }
        }
    }
    (!skipped.is_empty()).then(|| {
        format!(
            "this bucket has Object Lock: versions under retention or legal hold do not move {} until their lock \
             ends, because they would survive fewer failures",
            skipped.join(" or ")
        )
    })
}

fn open_scan(
    view: &View,
    policy: &StoragePolicy,
    bucket: (BucketId, &BucketRecord),
    request: &PreviewTransitionsRequest,
) -> Result<Option<ExpiryScan>, Error> {
    let time = ExpiryTime::assumed(SystemClock.now().0.saturating_add(request.ahead_ms));
    let Some(text) = &request.lifecycle else {
        return Ok(ExpiryScan::new(
            &policy.automation,
            view,
            bucket,
            Bytes::new(),
            time,
        )?);
    };
    if text.len() > MAX_LIFECYCLE_BYTES {
        return Err(Error::Invalid(
            "the lifecycle rules must have at most 1 MiB".to_owned(),
        ));
    }
    let lifecycle = Lifecycle::parse(text).map_err(|error| Error::Invalid(error.to_string()))?;
    let usable = policy.usable_classes(&bucket.1.name);
    if let Some(class) = lifecycle.target_classes().find(|class| !usable.contains(class)) {
        return Err(Error::Refused(format!(
            "storage class {class} is not defined on any backend of this bucket; define it with `holdfast admin classes set`"
        )));
    }
    Ok(ExpiryScan::with_rules(
        &policy.automation,
        Some(&lifecycle),
        bucket,
        Bytes::new(),
        time,
    ))
}

/// Copies of the rows that the transitions would change. A blob that other versions share keeps their classes.
#[derive(Default)]
struct RelabelledRows {
    blobs: BTreeMap<BlobId, BlobRecord>,
    manifests: BTreeMap<UploadId, ManifestRecord>,
}

impl RelabelledRows {
    /// Returns whether the scan reached its end.
    fn add_due(&mut self, view: &View, bucket: BucketId, mut scan: ExpiryScan) -> Result<bool, Fault> {
        let began = raft_time::monotonic();
        while scan.next_page(view)?.is_some() {
            for due in scan.take_transitions() {
                if self.blobs.len() >= MAX_BLOBS {
                    return Ok(false);
                }
                if let Lookup::Object(object) =
                    queries::lookup(view, bucket, &due.target.key, Some(&due.name))?
                {
                    self.add(view, &object, due.class)?;
                }
            }
            if began.age() > MAX_TIME {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn add(&mut self, view: &View, object: &ObjectRecord, class: StorageClass) -> Result<(), Fault> {
        let mut from = ClassSet::of(object.placement);
        let mut to = ClassSet::of(class);
        // Parts are held under the classes of all versions that share their manifest.
        if let Content::Manifest(upload) = &object.content
            && let Some(stored) = queries::manifest(view, *upload)?
        {
            let manifest = self.manifests.entry(*upload).or_insert(stored);
            let before = manifest.classes();
            move_reference(&mut manifest.class_counts, from, to);
            from = before;
            to = manifest.classes();
        }
        if from == to {
            return Ok(());
        }
        for span in queries::resolve(view, &object.content, object.size, 0..object.size, MAX_BLOBS)? {
            if let Some(stored) = queries::blob(view, span.blob)? {
                let record = self.blobs.entry(span.blob).or_insert(stored);
                move_reference(&mut record.class_counts, from, to);
            }
        }
        Ok(())
    }
}

fn move_reference(counts: &mut Vec<ClassCount>, from: ClassSet, to: ClassSet) {
    if let Some(entry) = counts.iter_mut().find(|entry| entry.classes == from) {
        entry.count = entry.count.saturating_sub(1);
    }
    match counts.iter_mut().find(|entry| entry.classes == to) {
        Some(entry) => entry.count += 1,
        None => counts.push(ClassCount {
            classes: to,
            count: 1,
        }),
    }
    counts.retain(|entry| entry.count > 0 && entry.classes != ClassSet::STANDARD);
}

#[cfg(test)]
mod tests {
    use node_storage::testing::{Options, World};

    use super::*;

    #[tokio::test]
    async fn lock_warning_names_only_weaker_classes() {
        let world = World::with(Options::two_copies()).await;
        let mut goals = goals(&world.attached, &world.metadata.local(), &world.attached.policy()).unwrap();
        let usable = [StorageClass::Glacier];
        assert_eq!(lock_warning(&goals, BucketId(1), &usable), None);
        let mut weaker = goals.policies.default.clone();
        weaker.factor = 1;
        goals.set_class(None, StorageClass::Glacier, weaker, None);
        let warning = lock_warning(&goals, BucketId(1), &usable).unwrap();
        assert!(warning.contains("from STANDARD to GLACIER"), "{warning}");
        world.finish().await;
    }

    #[test]
    fn shared_blob_moves_with_its_last_reference() {
        let mut record = BlobRecord {
            content: None,
            references: 2,
            replicas: Vec::new(),
            short: false,
            class_counts: Vec::new(),
        };
        let cold = ClassSet::of(StorageClass::Glacier);
        move_reference(&mut record.class_counts, ClassSet::STANDARD, cold);
        assert_eq!(record.classes(), cold.union(ClassSet::STANDARD));
        move_reference(&mut record.class_counts, ClassSet::STANDARD, cold);
        assert_eq!(record.classes(), cold);
    }
}
