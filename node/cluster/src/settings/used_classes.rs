//! Refuses settings that take a storage class away from a bucket that uses it.

use node_config::ClusterSettings;
use raft_machine::{ReadTables, queries};
use raft_types::BucketName;
use raft_types::records::StorageClass;

use super::agreement::SettingsError;
use super::validator::InvalidSettings;

/// A write that races with the change keeps its class, and is placed like `STANDARD`.
pub(super) fn check(
    tables: &impl ReadTables,
    present: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<(), SettingsError> {
    let is_unchanged = present.classes == new.classes && present.bucket_policies == new.bucket_policies;
    if present.classes.defined.is_empty() || is_unchanged {
        return Ok(());
    }
    for (id, bucket) in queries::live_and_deleted_buckets(tables)? {
        for class in queries::bucket_classes(tables, id)?.iter() {
            if offers(present, &bucket.name, class) && !offers(new, &bucket.name, class) {
                return Err(InvalidSettings::ClassInUse(class, bucket.name).into());
            }
        }
    }
    Ok(())
}

fn offers(settings: &ClusterSettings, bucket: &BucketName, class: StorageClass) -> bool {
    let Some(definition) = settings.classes.defined.get(&class) else {
        return class == StorageClass::Standard;
    };
    let own = settings.bucket_policies.get(bucket);
    let mut names = settings.backends.iter().map(|backend| &backend.name);
    names.any(|name| definition.allows(name) && own.is_none_or(|own| own.allows(name)))
}

#[cfg(test)]
mod tests {
    use node_storage::testing::{World, bytes};

    use super::*;

    #[tokio::test]
    async fn a_used_class_must_stay() {
        let backends = "backends: [{name: memory-1, type: memory}, {name: other, type: memory}]";
        let read = |yaml: &str| ClusterSettings::read(&format!("{backends}\n{yaml}")).unwrap();
        let class = "storage_classes: [{name: GLACIER, backends: [memory-1]}]";
        let present = read(&format!("{class}\ndefault_storage_class: GLACIER"));
        let elsewhere = read(&format!(
            "{class}\nbuckets: [{{name: bucket, backends: [other]}}]"
        ));
        let world = World::new().await;
        world.change_policy(|policy| policy.classes.clone_from(&present.classes));
        check(&world.metadata.local(), &present, &read("")).unwrap();
        world.put("k", &bytes(1, 10)).await.unwrap();
        for new in [read(""), elsewhere] {
            let error = check(&world.metadata.local(), &present, &new).unwrap_err();
            assert!(matches!(
                error,
                SettingsError::Unfit(InvalidSettings::ClassInUse(..))
            ));
        }
        world.finish().await;
    }
}
