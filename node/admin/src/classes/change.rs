//! Validates the change of a storage class and simulates its effect.

use api_admin::port::Error;
use api_admin::proto::{ClassChange, MovePreview};
use node_cluster::settings::storage_policy;
use node_config::ClusterSettings;
use node_storage::replicas::StoragePolicy;
use raft_types::BackendName;
use raft_types::current::Feature;
use raft_types::records::{SettingsRecord, StorageClass};
use serde_json::{Value as Json, json};

use crate::service::{AdminService, require};
use crate::settings::refused;

const MAX_BACKENDS: usize = 1000;

pub(super) struct ClassPlan {
    /// The settings that the change is based on.
    pub(super) seen: SettingsRecord,
    pub(super) settings: ClusterSettings,
    pub(super) preview: MovePreview,
}

impl AdminService {
    pub(super) async fn plan_class(&self, change: &ClassChange) -> Result<ClassPlan, Error> {
        let (seen, _) = self.present().await?;
        require(&self.metadata.local(), Feature::StorageClasses)?;
        let old = self.agreement.open(&seen).map_err(refused)?;
        let settings = changed(&old, change)?;
        self.agreement.validate(&settings).map_err(refused)?;
        let preview = match self.redundancy_effect(&old, &settings, None).await?.moves {
            Some(moves) => moves,
            // An earlier change may still be in progress.
            None => self.simulate(&settings, None).await?,
        };
        Ok(ClassPlan {
            seen,
            settings,
            preview,
        })
    }

    /// The policy of the latest settings, which this node may not have applied yet.
    pub(crate) async fn committed_policy(&self) -> Result<StoragePolicy, Error> {
        let (row, _) = self.present().await?;
        Ok(self.policy_of(&self.agreement.open(&row).map_err(refused)?))
    }

    pub(crate) fn policy_of(&self, settings: &ClusterSettings) -> StoragePolicy {
        storage_policy(settings, &self.config.lock().node.name)
    }
}

fn changed(old: &ClusterSettings, change: &ClassChange) -> Result<ClusterSettings, Error> {
    let class = StorageClass::from_name(&change.name).ok_or_else(|| {
        let names: Vec<_> = StorageClass::ALL.iter().map(|class| class.name()).collect();
        Error::Invalid(format!("unknown storage class; use one of {}", names.join(", ")))
    })?;
    if change.remove && !old.classes.defined.contains_key(&class) {
        return Err(Error::NotFound(format!(
            "storage class {class} is not defined; see `holdfast admin classes list`"
        )));
    }
    let entry = (!change.remove).then(|| entry(change)).transpose()?;
    let new = old.edited(|document| {
        let list = &mut document["storage_classes"];
        let mut items = list.as_array().cloned().unwrap_or_default();
        match (items.iter().position(|item| item["name"] == class.name()), entry) {
            (Some(index), Some(entry)) => items[index] = entry,
            (Some(index), None) => drop(items.remove(index)),
            (None, entry) => items.extend(entry),
        }
        // An empty list would differ from a file that omits the key.
        *list = if items.is_empty() {
            Json::Null
        } else {
            items.into()
        };
    });
    new.map_err(|problems| Error::Invalid(problems.to_string()))
}

/// The entry of `storage_classes`. Dollar signs are doubled, because the settings expand variables.
fn entry(change: &ClassChange) -> Result<Json, Error> {
    if change.backends.len() > MAX_BACKENDS {
        return Err(Error::Invalid(format!("name at most {MAX_BACKENDS} backends")));
    }
    for name in &change.backends {
        BackendName::new(name.as_str()).map_err(|error| Error::Invalid(error.to_string()))?;
    }
    let mut entry = json!({"name": change.name});
    if !change.backends.is_empty() {
        entry["backends"] = change
            .backends
            .iter()
            .map(|name| name.replace('$', "$$"))
            .collect();
    }
    if let Some(factor) = change.replication_factor {
        entry["replication_factor"] = factor.into();
    }
    if let Some(erasure) = &change.erasure {
        if erasure.len() > "10+10".len() {
            return Err(Error::Invalid(
                "erasure must have the form k+m, such as 3+2".to_owned(),
            ));
        }
        entry["erasure"] = erasure.replace('$', "$$").into();
    }
    if let Some(size) = change.erasure_min_size {
        entry["erasure_min_size"] = size.into();
    }
    Ok(entry)
}
