//! Infers storage classes from where the data is stored. No footer records a transition, and without its class, repair
//! would move an object back to the warm backends.

use std::cmp::Reverse;

use raft::View;
use raft_machine::Fault;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries::{self, VersionStart};
use raft_types::commands::{ExpireTarget, SetClass};
use raft_types::records::{Coding, ObjectRecord, ReplicaState, StorageClass, VersionEntry};
use raft_types::{BackendId, BlobId, BucketName, FeatureV2};

use super::backup::{Backup, blobs_of};
use super::draft::Draft;
use super::{RebuildError, rows};
use crate::replicas::StoragePolicy;

/// The backends of one blob's replicas and shards, with the coding of each shard.
pub(super) type Locations = Vec<(BackendId, Option<Coding>)>;

/// The configured classes, as they apply to one bucket.
#[derive(Default)]
pub(super) struct Classes(Vec<Class>);

struct Class {
    name: StorageClass,
    backends: Vec<BackendId>,
    factor: u32,
    coding: Option<Coding>,
}

impl Classes {
    pub(super) fn of(view: &View, policy: &StoragePolicy, bucket: &BucketName) -> Result<Self, Fault> {
        let mut classes = Self::default();
        if !queries::has_feature_v2(view, FeatureV2::StorageClasses)? {
            return Ok(classes);
        }
        for placement in policy.class_placements(Some(bucket)) {
            let mut backends = Vec::new();
            for name in &placement.backends {
                backends.extend(queries::backend_by_name(view, name)?.map(|(id, _)| id));
            }
            classes.0.push(Class {
                name: placement.class,
                backends,
                factor: placement.factor,
                coding: placement.coding,
            });
        }
        Ok(classes)
    }

    /// The class of a write whose footer has this label.
    pub(super) fn infer(&self, label: Option<&str>, blobs: &[Locations]) -> StorageClass {
        let labelled = label
            .and_then(StorageClass::from_name)
            .filter(|name| self.get(*name).is_some());
        let labelled = labelled.unwrap_or_default();
        if self.matches(labelled, blobs) {
            return labelled;
        }
        // The label may be older than its class.
        if self.matches(StorageClass::Standard, blobs) {
            return StorageClass::Standard;
        }
        self.best_match(blobs).unwrap_or(labelled)
    }

    fn get(&self, name: StorageClass) -> Option<&Class> {
        self.0.iter().find(|class| class.name == name)
    }

    /// Whether every blob has a replica or a shard that the class could have stored.
    fn matches(&self, name: StorageClass, blobs: &[Locations]) -> bool {
        let could_store = |(backend, coding): &(BackendId, Option<Coding>)| match self.get(name) {
            Some(class) => class.backends.contains(backend) && (coding.is_none() || *coding == class.coding),
            None => coding.is_none(),
        };
        blobs.iter().all(|locations| locations.iter().any(could_store))
    }

    /// The most durable class that matches, and of those the warmest.
    fn best_match(&self, blobs: &[Locations]) -> Option<StorageClass> {
        let matching = self.0.iter().filter(|class| self.matches(class.name, blobs));
        matching
            .min_by_key(|class| (Reverse(class.factor), class.name))
            .map(|class| class.name)
    }

    /// The colder class that a version's data has moved to between two states.
    fn transition(
        &self,
        before: &View,
        now: &View,
        object: &ObjectRecord,
    ) -> Result<Option<StorageClass>, Fault> {
        let blobs = blobs_of(now, object)?;
        let found = locations(now, &blobs)?;
        // Data that was elsewhere already is shared with a copy, or was still being moved.
        if self.matches(object.placement, &found)
            || !self.matches(object.placement, &locations(before, &blobs)?)
        {
            return Ok(None);
        }
        Ok(self.best_match(&found).filter(|class| *class > object.placement))
    }
}

fn locations(view: &View, blobs: &[BlobId]) -> Result<Vec<Locations>, Fault> {
    let mut all = Vec::new();
    for blob in blobs {
        let replicas = queries::blob(view, *blob)?
            .into_iter()
            .flat_map(|record| record.replicas);
        let present = replicas.filter(|replica| replica.state == ReplicaState::Present);
        all.push(
            present
                .map(|replica| (replica.backend, replica.shard.map(|shard| shard.coding)))
                .collect(),
        );
    }
    Ok(all)
}

/// Repeats the transitions that came after the backup. Returns how many versions it has changed.
pub(crate) fn repeat_transitions(
    draft: &mut Draft,
    backup: &Backup,
    policy: &StoragePolicy,
) -> Result<u64, RebuildError> {
    let view = draft.view();
    let mut changed = 0;
    for (bucket, record) in queries::buckets_after(&view, None, usize::MAX)? {
        let classes = Classes::of(&view, policy, &record.name)?;
        if classes.0.is_empty() {
            continue;
        }
        for row in rows::versions(&view, bucket, VersionStart::Beginning) {
            let (key, VersionEntry::Object(object)) = row? else {
                continue;
            };
            let Some(class) = classes.transition(&backup.view, &view, &object)? else {
                continue;
            };
            let current = queries::current(&view, bucket, &key)?;
            let target = ExpireTarget {
                key,
                version: object.version,
                is_current: current.is_some_and(|current| current.version == object.version),
                tags: object.tags().to_vec(),
            };
            let command = SetClass::new(bucket, record.documents_revision, class, vec![target]);
            draft.apply(RecoveryStep::SetClass(command), "a storage class")?;
            changed += 1;
        }
    }
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use StorageClass::{DeepArchive, Glacier, Standard, StandardIa};

    use super::*;

    const CODING: Option<Coding> = Some(Coding { data: 2, parity: 1 });

    fn infer(label: Option<&str>, backends: &[u32], coding: Option<Coding>) -> StorageClass {
        let class = |name, backends: &[u32], factor, coding| Class {
            name,
            backends: backends.iter().copied().map(BackendId).collect(),
            factor,
            coding,
        };
        let classes = Classes(vec![
            class(Standard, &[1, 2], 2, None),
            class(StandardIa, &[3], 1, None),
            class(Glacier, &[3, 4], 2, None),
            class(DeepArchive, &[2, 3, 4], 2, CODING),
        ]);
        classes.infer(
            label,
            &[backends.iter().map(|id| (BackendId(*id), coding)).collect()],
        )
    }

    #[test]
    fn a_label_counts_unless_the_data_is_in_another_class() {
        assert_eq!(infer(Some("STANDARD_IA"), &[3], None), StandardIa);
        assert_eq!(infer(Some("GLACIER"), &[9], None), Glacier);
        assert_eq!(infer(Some("GLACIER"), &[1, 2], None), Standard);
        assert_eq!(infer(Some("ONEZONE_IA"), &[1], None), Standard);
    }

    #[test]
    fn moved_data_gets_the_most_durable_matching_class() {
        assert_eq!(infer(None, &[3], None), Glacier);
        assert_eq!(infer(None, &[2, 3], CODING), DeepArchive);
        assert_eq!(infer(None, &[1, 3], None), Standard);
    }
}
