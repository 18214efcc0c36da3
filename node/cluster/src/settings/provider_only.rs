//! Finds the storage classes that a change would move from providers onto the nodes' disks without naming a disk.

use std::collections::BTreeSet;

use node_config::ClusterSettings;
use raft_types::BackendName;
use raft_types::records::StorageClass;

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
