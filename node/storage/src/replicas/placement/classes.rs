//! Combines a storage class with a bucket's settings, for both writes and repair.

use std::cmp::Reverse;

use node_planner::Candidate;
use raft_types::records::{ClassSet, Coding, StorageClass};
use raft_types::{BackendName, BucketName};

use super::policy::StoragePolicy;

/// Where and how one bucket stores one class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassPlacement {
    pub class: StorageClass,
    /// The backends that both the class and the bucket allow; never empty.
    pub backends: Vec<BackendName>,
    /// The number of whole replicas.
    pub factor: u32,
    pub coding: Option<Coding>,
    /// Smaller blobs are not coded.
    pub min_size: u64,
}

impl StoragePolicy {
    /// `None` if the class is not defined, or has no backend that the bucket allows.
    pub fn class_placement(
        &self,
        bucket: Option<&BucketName>,
        class: StorageClass,
    ) -> Option<ClassPlacement> {
        let definition = self.classes.defined.get(&class)?;
        let own = bucket.and_then(|name| self.buckets.get(name));
        let names = self.backends.iter().map(|listed| &listed.name);
        let backends: Vec<_> = names
            .filter(|name| !self.is_offsite(name))
            .filter(|name| definition.allows(name) && own.is_none_or(|own| own.allows(name)))
            .cloned()
            .collect();
        if backends.is_empty() {
            return None;
        }
        let own_factor = own.and_then(|own| own.factor);
        // Defining `STANDARD` must not weaken a bucket that has its own factor.
        let overriding = own_factor.filter(|_| class == StorageClass::Standard);
        let factor = overriding.or(definition.factor).or(own_factor);
        Some(ClassPlacement {
            class,
            backends,
            factor: factor.unwrap_or(self.replication.factor),
            coding: definition.coding.filter(|_| overriding.is_none()),
            min_size: definition.min_size,
        })
    }

    /// The number of replicas that a write in `class` stores. A class without a placement counts as `STANDARD`.
    fn factor_of(&self, bucket: &BucketName, class: StorageClass) -> u32 {
        let of_class = |class| Some(self.class_placement(Some(bucket), class)?.factor);
        of_class(class)
            .or_else(|| of_class(StorageClass::Standard))
            .or_else(|| self.buckets.get(bucket)?.factor)
            .unwrap_or(self.replication.factor)
    }

    /// The number of replicas in the bucket's default class.
    pub fn default_factor(&self, bucket: &BucketName) -> u32 {
        self.factor_of(bucket, self.classes.default_of(bucket))
    }

    /// The class whose writes store the most replicas, then the warmest.
    pub(crate) fn most_replicated(&self, bucket: &BucketName, classes: ClassSet) -> StorageClass {
        classes
            .iter()
            .min_by_key(|class| Reverse(self.factor_of(bucket, *class)))
            .unwrap_or_default()
    }

    /// The defined classes that a bucket can use. `None` stands for the buckets without overrides.
    pub fn class_placements(&self, bucket: Option<&BucketName>) -> Vec<ClassPlacement> {
        let classes = self.classes.defined.keys();
        classes
            .filter_map(|class| self.class_placement(bucket, *class))
            .collect()
    }

    /// The names of the [`class_placements`](Self::class_placements).
    pub fn usable_classes(&self, bucket: &BucketName) -> Vec<StorageClass> {
        let placements = self.class_placements(Some(bucket));
        placements.iter().map(|placement| placement.class).collect()
    }
}

/// Whether the backends can take `factor` replicas of `bytes` in distinct failure domains.
pub(crate) fn spans_domains<'a>(
    candidates: impl Iterator<Item = &'a Candidate>,
    bytes: u64,
    factor: usize,
) -> bool {
    let writable = candidates.filter(|candidate| candidate.takes(bytes));
    let mut domains: Vec<_> = writable.map(|candidate| candidate.domain.zone).collect();
    domains.sort_unstable();
    domains.dedup();
    domains.len() >= factor
}

#[cfg(test)]
mod tests {
    use node_common::ClassDefinition;
    use raft_types::records::StorageClass::{Glacier, Standard};

    use super::*;
    use crate::testing::{Options, World};

    #[tokio::test]
    async fn classes_decide_the_factor() {
        let world = World::with(Options::two_copies()).await;
        let bucket: BucketName = "bucket".parse().unwrap();
        let both = ClassSet::STANDARD.union(ClassSet::of(Glacier));
        for (factor, expected) in [(1, Standard), (2, Standard), (3, Glacier)] {
            world.change_policy(|policy| {
                let cold = ClassDefinition {
                    factor: Some(factor),
                    ..ClassDefinition::default()
                };
                policy.classes.defined.insert(Glacier, cold);
                policy.classes.default = Glacier;
            });
            let policy = world.attached.policy();
            assert_eq!(policy.default_factor(&bucket), factor);
            assert_eq!(policy.most_replicated(&bucket, both), expected);
        }
        world.finish().await;
    }
}
