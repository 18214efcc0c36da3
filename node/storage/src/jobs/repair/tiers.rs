//! Groups backends into tiers, which are rebalanced separately: an archive's size says nothing about the hot disks.

use std::collections::BTreeSet;

use raft_types::BackendName;
use raft_types::records::StorageClass;

use crate::replicas::StoragePolicy;

/// The backends of storage classes that overlap.
pub(super) struct Tier {
    pub(super) backends: BTreeSet<BackendName>,
    /// The lowest replication factor of these classes.
    pub(super) factor: u32,
}

/// Disjoint tiers. Without classes, `all` form one.
pub(super) fn tiers(policy: &StoragePolicy, mut all: BTreeSet<BackendName>, has_classes: bool) -> Vec<Tier> {
    all.retain(|name| !policy.is_offsite(name));
    let factor = policy.replication.factor;
    if !has_classes {
        return vec![Tier {
            backends: all,
            factor,
        }];
    }
    let mut found: Vec<Tier> = Vec::new();
    if !policy.classes.defined.contains_key(&StorageClass::Standard) {
        let mut warm = all.clone();
        warm.retain(|name| !policy.classes.is_cold(name));
        let backends = if warm.len() < factor as usize { all } else { warm };
        found.push(Tier { backends, factor });
    }
    for class in policy.class_placements(None) {
        let mut merged = Tier {
            backends: class.backends.into_iter().collect(),
            factor: class.factor,
        };
        for tier in std::mem::take(&mut found) {
            if tier.backends.is_disjoint(&merged.backends) {
                found.push(tier);
            } else {
                merged.factor = merged.factor.min(tier.factor);
                merged.backends.extend(tier.backends);
            }
        }
        found.push(merged);
    }
    found
}
