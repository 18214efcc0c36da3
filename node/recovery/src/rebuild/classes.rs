//! Infers storage classes from where the data is stored. No footer records a transition, and without its class, repair
//! would move an object back to the warm backends.

use std::cmp::Reverse;

use node_storage::replicas::StoragePolicy;
use node_storage::rows;
use raft::View;
use raft_machine::Fault;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries::{self, VersionStart};
use raft_types::commands::{ExpireTarget, SetClass};
use raft_types::records::{Coding, ObjectRecord, ReplicaState, StorageClass, VersionEntry};
use raft_types::{BackendId, BlobId, BucketName, Feature};

use super::RebuildError;
use super::backup::{Backup, blobs_of};
use super::draft::Draft;

/// The backends of one blob's replicas and shards, with the coding of each shard.
pub(super) type Locations = Vec<(BackendId, Option<Coding>)>;

/// The configured classes, as they apply to one bucket.
#[derive(Default)]
pub(super) struct Classes {
    /// Empty, or with `STANDARD` even if that is not defined.
    all: Vec<Class>,
    /// The class of a write whose label names no class.
    default: StorageClass,
}

struct Class {
    name: StorageClass,
    backends: Vec<BackendId>,
    factor: u32,
    coding: Option<Coding>,
}

impl Class {
    /// Whether every blob has a replica or a shard that the class could have stored.
    fn matches(&self, blobs: &[Locations]) -> bool {
        let could_store = |(backend, coding): &(BackendId, Option<Coding>)| {
            self.backends.contains(backend) && (coding.is_none() || *coding == self.coding)
        };
        blobs.iter().all(|locations| locations.iter().any(could_store))
    }

    /// Whether every blob has the class's redundancy on the class's backends.
    fn is_met_by(&self, blobs: &[Locations]) -> bool {
        redundancy(blobs, |backend| self.backends.contains(&backend)) >= self.factor
    }
}

/// The fewest replicas that any blob has on the backends that `counts` accepts. Shards of k+m count as m+1.
fn redundancy(blobs: &[Locations], counts: impl Fn(BackendId) -> bool) -> u32 {
    let of_blob = |locations: &Locations| {
        let mut whole = 0_u32;
        let mut coded = 0_u32;
        for (_, coding) in locations.iter().filter(|(backend, _)| counts(*backend)) {
            match coding {
                Some(coding) => coded = coded.max(u32::from(coding.parity) + 1),
                None => whole += 1,
            }
        }
        whole.max(coded)
    };
    blobs.iter().map(of_blob).min().unwrap_or(0)
}

/// All backends but the off-site one, whose copy is no part of any replication factor.
pub(super) fn ordinary_backends(view: &View, policy: &StoragePolicy) -> Result<Vec<BackendId>, Fault> {
    let mut backends = queries::backends(view)?;
    backends.retain(|(_, row)| !policy.is_offsite(&row.name));
    Ok(backends.into_iter().map(|(id, _)| id).collect())
}

impl Classes {
    pub(super) fn of(view: &View, policy: &StoragePolicy, bucket: &BucketName) -> Result<Self, Fault> {
        let mut classes = Self::default();
        if policy.classes.defined.is_empty() {
            return Ok(classes);
        }
        classes.default = policy.classes.default_of(bucket);
        for placement in policy.class_placements(Some(bucket)) {
            let mut backends = Vec::new();
            for name in &placement.backends {
                backends.extend(queries::backend_by_name(view, name)?.map(|(id, _)| id));
            }
            classes.all.push(Class {
                name: placement.class,
                backends,
                factor: placement.factor,
                coding: placement.coding,
            });
        }
        if classes.get(StorageClass::Standard).is_none() {
            let own_factor = policy.buckets.get(bucket).and_then(|own| own.factor);
            classes.all.push(Class {
                name: StorageClass::Standard,
                backends: ordinary_backends(view, policy)?,
                factor: own_factor.unwrap_or(policy.replication.factor),
                coding: None,
            });
        }
        Ok(classes)
    }

    /// The class that a write with this label would get now.
    pub(super) fn selected_by(&self, label: Option<&str>) -> StorageClass {
        match label.and_then(StorageClass::from_name) {
            Some(name) if self.get(name).is_some() => name,
            Some(_) => self.default,
            None => StorageClass::Standard,
        }
    }

    /// The class of a write whose footer has this label.
    pub(super) fn infer(&self, label: Option<&str>, blobs: &[Locations]) -> StorageClass {
        let Some(own) = self.get(self.selected_by(label)) else {
            return StorageClass::Standard;
        };
        // Classes can share backends, and repair would delete the additional redundancy.
        let stronger = self
            .all
            .iter()
            .filter(|class| class.factor > own.factor && class.is_met_by(blobs));
        let strongest =
            stronger.min_by_key(|class| (Reverse(class.factor), !class.matches(blobs), class.name));
        if let Some(class) = strongest {
            return class.name;
        }
        if own.matches(blobs) {
            return own.name;
        }
        // Either the label is older than its class, or the class was redefined. The more durable one is safe for both.
        match self
            .get(StorageClass::Standard)
            .filter(|class| class.matches(blobs))
        {
            Some(standard) if standard.factor > own.factor => standard.name,
            Some(_) => own.name,
            None => self.destination(own, blobs).unwrap_or(own.name),
        }
    }

    fn get(&self, name: StorageClass) -> Option<&Class> {
        self.all.iter().find(|class| class.name == name)
    }

    /// The most durable class that matches, and of those the warmest. It is less durable than `own` only if it keeps
    /// every replica that was found.
    fn destination(&self, own: &Class, blobs: &[Locations]) -> Option<StorageClass> {
        let needed = own.factor.min(redundancy(blobs, |_| true));
        let matching = self
            .all
            .iter()
            .filter(|class| class.factor >= needed && class.matches(blobs));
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
        let Some(own) = self.get(object.placement) else {
            return Ok(None);
        };
        let blobs = blobs_of(now, object)?;
        let found = locations(now, &blobs)?;
        // Data that was elsewhere already is shared with a copy, or was still being moved.
        if own.matches(&found) || !own.matches(&locations(before, &blobs)?) {
            return Ok(None);
        }
        Ok(self
            .destination(own, &found)
            .filter(|class| object.placement.moves_to(*class)))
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

/// Adds the classes that only the node's file defines to a backup's policy. If there are any, returns a warning.
pub(crate) fn add_later_classes(policy: &mut StoragePolicy, file: &StoragePolicy) -> Option<String> {
    let mut later = file.classes.defined.clone();
    later.retain(|class, _| !policy.classes.defined.contains_key(class));
    let names: Vec<_> = later.keys().map(ToString::to_string).collect();
    policy.classes.defined.append(&mut later);
    (!names.is_empty()).then(|| {
        format!(
            "the backup's settings do not define the storage classes {}; run `holdfast admin cluster settings apply` \
             before you resume the job `replicate`, or it stores their data like the backup's STANDARD",
            names.join(", ")
        )
    })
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
        if classes.all.is_empty() {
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
            draft.enable(Feature::StorageClasses)?;
            draft.apply(RecoveryStep::SetClass(command), "a storage class")?;
            changed += 1;
        }
    }
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use StorageClass::{DeepArchive, Glacier, GlacierIr, Snow, Standard, StandardIa};

    use super::*;

    const CODING: Option<Coding> = Some(Coding { data: 2, parity: 1 });

    fn infer(label: Option<&str>, backends: &[u32], coding: Option<Coding>) -> StorageClass {
        let class = |name, backends: &[u32], factor, coding| Class {
            name,
            backends: backends.iter().copied().map(BackendId).collect(),
            factor,
            coding,
        };
        let all = vec![
            class(Standard, &[1, 2], 2, None),
            class(StandardIa, &[3], 1, None),
            class(Glacier, &[3, 4], 2, None),
            class(DeepArchive, &[2, 3, 4], 2, CODING),
            class(GlacierIr, &[2, 5, 6], 3, None),
            class(Snow, &[7, 8], 1, None),
        ];
        let classes = Classes {
            all,
            default: DeepArchive,
        };
        classes.infer(
            label,
            &[backends.iter().map(|id| (BackendId(*id), coding)).collect()],
        )
    }

    #[test]
    fn a_label_yields_only_to_a_more_durable_standard() {
        assert_eq!(infer(Some("STANDARD_IA"), &[3], None), StandardIa);
        assert_eq!(infer(Some("GLACIER"), &[9], None), Glacier);
        assert_eq!(infer(Some("GLACIER"), &[1, 2], None), Glacier);
        assert_eq!(infer(Some("GLACIER_IR"), &[1], None), GlacierIr);
        assert_eq!(infer(Some("STANDARD_IA"), &[1], None), Standard);
    }

    #[test]
    fn an_undefined_label_selects_the_default() {
        assert_eq!(infer(Some("ONEZONE_IA"), &[2], None), DeepArchive);
    }

    #[test]
    fn found_redundancy_is_kept() {
        assert_eq!(infer(None, &[2, 5, 6], None), GlacierIr);
        assert_eq!(infer(Some("STANDARD_IA"), &[3, 4], CODING), DeepArchive);
        assert_eq!(infer(None, &[7, 8], None), Standard);
        assert_eq!(infer(None, &[7], None), Snow);
    }

    #[test]
    fn moved_data_gets_the_most_durable_matching_class() {
        assert_eq!(infer(None, &[3], None), Glacier);
        assert_eq!(infer(None, &[2, 3], CODING), DeepArchive);
        assert_eq!(infer(None, &[1, 3], None), Standard);
    }
}
