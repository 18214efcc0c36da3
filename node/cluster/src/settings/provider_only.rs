//! Finds the storage classes and buckets that a change would move from providers onto the nodes' disks without naming a disk.

use std::collections::BTreeSet;

use node_config::ClusterSettings;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::StorageClass;
use raft_types::{BackendName, BucketName};

use super::is_disk;

/// The backends of a class, if it lists them and none is a disk. An undefined class is placed like `STANDARD`.
pub fn providers_of(settings: &ClusterSettings, class: StorageClass) -> Option<&[BackendName]> {
    let defined = &settings.classes.defined;
    let definition = defined.get(&class).or(defined.get(&StorageClass::Standard))?;
    let mut disks = settings.backends.iter().filter(|backend| is_disk(backend));
    let uses_disk = disks.any(|disk| definition.allows(&disk.name));
    definition.backends.as_deref().filter(|_| !uses_disk)
}

/// The classes that are limited to providers in `old`, and get all backends in `new`, including a disk.
pub fn opened_to_disks(old: &ClusterSettings, new: &ClusterSettings) -> Vec<StorageClass> {
    if !new.backends.iter().any(is_disk) {
        return Vec::new();
    }
    // Another class can be removed only while no object uses it.
    let mut classes = BTreeSet::from([StorageClass::Standard]);
    classes.extend(new.classes.defined.keys().copied());
    classes.retain(|class| {
        let definition = new.classes.defined.get(class);
        providers_of(old, *class).is_some() && definition.is_none_or(|own| own.backends.is_none())
    });
    Vec::from_iter(classes)
}

/// A bucket with data that is limited to providers in `old`, has no `backends` in `new`, and could then use a disk.
pub(super) fn bucket_opened_to_disks(
    tables: &impl ReadTables,
    old: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<Option<BucketName>, Fault> {
    if old.bucket_policies == new.bucket_policies || !new.backends.iter().any(is_disk) {
        return Ok(None);
    }
    for (id, bucket) in queries::live_and_deleted_buckets(tables)? {
        if !loses_providers(old, new, &bucket.name) {
            continue;
        }
        let counters = queries::bucket_counters(tables, id)?;
        let has_data = counters.objects > 0 || counters.versions > 0 || counters.uploads > 0;
        let mut classes = queries::bucket_classes(tables, id)?.iter();
        if has_data && classes.any(|class| providers_of(new, class).is_none()) {
            return Ok(Some(bucket.name));
        }
    }
    Ok(None)
}

/// Whether the bucket lists only providers in `old`, and lists nothing in `new`.
fn loses_providers(old: &ClusterSettings, new: &ClusterSettings, bucket: &BucketName) -> bool {
    let Some(before) = old.bucket_policies.get(bucket) else {
        return false;
    };
    let after = new.bucket_policies.get(bucket);
    let is_dropped = before.backends.is_some() && after.is_none_or(|own| own.backends.is_none());
    let mut disks = old.backends.iter().filter(|backend| is_disk(backend));
    is_dropped && !disks.any(|disk| before.allows(&disk.name))
}
