//! Combines a storage class with a bucket's settings, for both writes and repair.

use node_planner::Candidate;
use raft_types::records::{Coding, StorageClass};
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
    let mut domains: Vec<_> = writable.map(|candidate| candidate.domain).collect();
    domains.sort_unstable();
    domains.dedup();
    domains.len() >= factor
}
