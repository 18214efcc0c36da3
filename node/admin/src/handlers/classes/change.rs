//! Validates the change of a storage class and simulates its effect.

use api_admin::proto::{ClassChange, MovePreview};
use node_cluster::settings::{provider_only, storage_policy};
use node_config::ClusterSettings;
use node_storage::replicas::StoragePolicy;
use raft_types::records::{SettingsRecord, StorageClass};
use raft_types::{BackendName, Feature};
use serde_json::{Map, Value as Json, json};

use crate::base::error::Error;
use crate::base::service::{AdminService, require};
use crate::handlers::settings::refused;

const MAX_BACKENDS: usize = 1000;
/// The keys of a class that have a default.
const KEYS: [&str; 5] = [
    "backends",
    "replication_factor",
    "erasure",
    "erasure_min_size",
    "provider_class",
];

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
    let given = given_keys(change)?;
    let new = old.edited(|document| {
        let list = &mut document["storage_classes"];
        let mut items = list.as_array().cloned().unwrap_or_default();
        let found = items.iter().position(|item| item["name"] == class.name());
        let mut entry = found.map_or_else(|| new_entry(old, class), |index| items.remove(index));
        if !change.remove {
            edit_entry(&mut entry, given, &change.unset);
            items.insert(found.unwrap_or(items.len()), entry);
        }
        // An empty list would differ from a file that omits the key.
        *list = if items.is_empty() {
            Json::Null
        } else {
            items.into()
        };
    });
    let new = new.map_err(|problems| Error::Invalid(problems.to_string()))?;
    if change.remove && provider_only::opened_to_disks(old, &new).contains(&class) {
        return Err(Error::Refused(format!(
            "nothing was changed, because {class} is limited to providers, and removing it would move its objects onto \
             the nodes' disks. To go back to replicas at the providers, run `holdfast admin classes set {class} --unset \
             erasure`. To use the disks too, first run `holdfast admin backends use --all`"
        )));
    }
    Ok(new)
}

/// Objects with the label of a new class were placed like `STANDARD`. If that is limited to providers, they stay there.
fn new_entry(old: &ClusterSettings, class: StorageClass) -> Json {
    let mut entry = json!({"name": class.name()});
    if let Some(providers) = provider_only::providers_of(old, class) {
        entry["backends"] = providers.iter().map(|name| escaped(name.as_str())).collect();
    }
    entry
}

/// Sets the given keys, and removes the unset ones and those that no longer apply.
fn edit_entry(entry: &mut Json, given: Map<String, Json>, unset: &[String]) {
    let Json::Object(keys) = entry else { return };
    if given.contains_key("erasure") {
        keys.remove("replication_factor");
    }
    if given.contains_key("replication_factor") || unset.iter().any(|key| key == "erasure") {
        keys.remove("erasure");
        keys.remove("erasure_min_size");
    }
    keys.retain(|key, _| !unset.contains(key));
    keys.extend(given);
}

/// The keys of `storage_classes` that the change sets. A removal sets none.
fn given_keys(change: &ClassChange) -> Result<Map<String, Json>, Error> {
    let mut given = Map::new();
    if change.remove {
        return Ok(given);
    }
    if change.backends.len() > MAX_BACKENDS {
        return Err(Error::Invalid(format!("name at most {MAX_BACKENDS} backends")));
    }
    for name in &change.backends {
        BackendName::new(name.as_str()).map_err(|error| Error::Invalid(error.to_string()))?;
    }
    if !change.backends.is_empty() {
        let names = change.backends.iter().map(|name| escaped(name)).collect();
        given.insert("backends".to_owned(), names);
    }
    if let Some(factor) = change.replication_factor {
        given.insert("replication_factor".to_owned(), factor.into());
    }
    if let Some(erasure) = &change.erasure {
        if erasure.len() > "10+10".len() {
            return Err(Error::Invalid(
                "erasure must have the form k+m, such as 3+2".to_owned(),
            ));
        }
        given.insert("erasure".to_owned(), escaped(erasure).into());
    }
    if let Some(size) = change.erasure_min_size {
        given.insert("erasure_min_size".to_owned(), size.into());
    }
    for key in &change.unset {
        if !KEYS.contains(&key.as_str()) {
            return Err(Error::Invalid(format!(
                "only these keys can be unset: {}",
                KEYS.join(", ")
            )));
        }
        if given.contains_key(key) {
            return Err(Error::Invalid(format!(
                "{key} is both given and unset; choose one"
            )));
        }
    }
    Ok(given)
}

/// Doubles dollar signs, because the settings expand variables.
fn escaped(text: &str) -> String {
    text.replace('$', "$$")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKENDS: &str = "
backends:
  - {name: disk, type: node, node: one, path: /srv/disk}
  - {name: a, path: /mnt/a, shared: true}
  - {name: b, path: /mnt/b, shared: true}
  - {name: c, path: /mnt/c, shared: true}
";
    const PROVIDERS: &str = "backends: [a, b, c]";

    fn settings(classes: &str) -> ClusterSettings {
        ClusterSettings::read(&format!("{BACKENDS}storage_classes: [{classes}]")).unwrap()
    }

    fn standard(keys: &str) -> ClusterSettings {
        settings(&format!("{{name: STANDARD, {keys}}}"))
    }

    fn apply(old: &ClusterSettings, name: &str, mut fields: Json) -> Result<ClusterSettings, Error> {
        fields["name"] = name.into();
        changed(old, &serde_json::from_value(fields).unwrap())
    }

    #[test]
    fn set_keeps_the_keys_that_it_is_not_given() {
        let mut present = standard(&format!("{PROVIDERS}, replication_factor: 2"));
        for (fields, expected) in [
            (json!({"erasure": "2+1"}), "erasure: 2+1"),
            (
                json!({"erasure_min_size": 4096}),
                "erasure: 2+1, erasure_min_size: 4096",
            ),
            (json!({}), "erasure: 2+1, erasure_min_size: 4096"),
            (json!({"replication_factor": 3}), "replication_factor: 3"),
            (json!({"unset": ["replication_factor"]}), ""),
            (
                json!({"erasure": "2+1", "erasure_min_size": 4096}),
                "erasure: 2+1, erasure_min_size: 4096",
            ),
            (json!({"unset": ["erasure"]}), ""),
        ] {
            present = apply(&present, "STANDARD", fields).unwrap();
            assert_eq!(
                present.classes,
                standard(&format!("{PROVIDERS}, {expected}")).classes,
                "{expected}"
            );
        }
    }

    #[test]
    fn providers_are_left_only_on_request() {
        let old = standard(PROVIDERS);
        let refusal = apply(&old, "STANDARD", json!({"remove": true})).unwrap_err();
        assert!(refusal.to_string().contains("--unset erasure"), "{refusal}");
        let cold = apply(&old, "GLACIER", json!({"erasure": "2+1"})).unwrap();
        assert_eq!(
            provider_only::providers_of(&cold, StorageClass::Glacier).map(<[_]>::len),
            Some(3)
        );
        apply(&cold, "GLACIER", json!({"remove": true})).unwrap();

        let all = apply(&old, "STANDARD", json!({"unset": ["backends"]})).unwrap();
        assert_eq!(
            provider_only::opened_to_disks(&old, &all),
            [StorageClass::Standard]
        );
        apply(&all, "STANDARD", json!({"remove": true})).unwrap();
        let named = apply(&old, "STANDARD", json!({"backends": ["disk"]})).unwrap();
        assert!(provider_only::opened_to_disks(&old, &named).is_empty());
    }

    #[test]
    fn unknown_and_contradictory_keys_are_refused() {
        for (fields, cause) in [
            (json!({"unset": ["name"]}), "only these keys"),
            (
                json!({"erasure": "2+1", "unset": ["erasure"]}),
                "both given and unset",
            ),
            (json!({"erasure_min_size": 4096}), "only with erasure"),
            (json!({"erasure": "2+1", "replication_factor": 2}), "excludes"),
        ] {
            let refusal = apply(&standard(PROVIDERS), "STANDARD", fields).unwrap_err();
            assert!(refusal.to_string().contains(cause), "{refusal}");
        }
    }
}
