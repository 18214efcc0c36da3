//! Describes an edited backend to the admin.

use std::collections::BTreeSet;

use api_admin::proto::{BackendLimit, ChangedSetting, EditedBackend};
use node_cluster::settings::is_disk;
use node_config::{BackendSettings, ClusterSettings, SettingChange};
use raft_types::BackendName;
use raft_types::records::StorageClass;
use yaml_serde::{Mapping, Value as Yaml};

use crate::base::error::Error;

pub(super) fn describe(
    new: &ClusterSettings,
    backend: &BackendSettings,
    changes: &[SettingChange],
    retired: &BTreeSet<BackendName>,
) -> EditedBackend {
    let mut edited = EditedBackend {
        backend: backend.name.to_string(),
        limits: limits(new, backend),
        purpose: purpose(new, backend, retired),
        ..EditedBackend::default()
    };
    for change in changes {
        let mut changed = ChangedSetting::default();
        changed.key.clone_from(&change.key);
        changed.before.clone_from(&change.before);
        changed.after.clone_from(&change.after);
        edited.changes.push(changed);
    }
    edited
}

fn limits(settings: &ClusterSettings, backend: &BackendSettings) -> Vec<BackendLimit> {
    let limit = |key: &str, amount, unit: &str| BackendLimit {
        key: key.to_owned(),
        amount,
        unit: unit.to_owned(),
    };
    let mut limits = Vec::from_iter(backend.quota.map(|quota| limit("quota_bytes", quota, "bytes")));
    let own = settings.budgets.get(&backend.name);
    for budget in own.into_iter().flat_map(|own| &own.budgets) {
        let max = budget.limit.max;
        limits.push(match budget.name.as_str() {
            "egress" => limit("egress_byte_limit", max, "bytes"),
            "ingress" => limit("ingress_byte_limit", max, "bytes"),
            "requests" => limit("api_request_limit", max, "requests"),
            class => limit(&format!("request_limits.{class}"), max, "requests"),
        });
    }
    limits
}

fn purpose(settings: &ClusterSettings, backend: &BackendSettings, retired: &BTreeSet<BackendName>) -> String {
    let name = &backend.name;
    if settings.offsite.as_ref() == Some(name) {
        return format!("Backend {name} gets an off-site copy of every object, in addition to its replicas.");
    }
    let standard = settings.classes.defined.get(&StorageClass::Standard);
    let in_standard = |other: &&BackendSettings| {
        settings.offsite.as_ref() != Some(&other.name)
            && standard.is_none_or(|class| class.allows(&other.name))
    };
    if !in_standard(&backend) {
        return format!(
            "Backend {name} is not in the class STANDARD; `holdfast admin backends use` chooses its backends."
        );
    }
    let used = settings
        .backends
        .iter()
        .filter(in_standard)
        .filter(|other| !retired.contains(&other.name));
    let names = Vec::from_iter(used.clone().map(|other| other.name.as_str())).join(", ");
    let shared = format!("New objects go to these backends: {names}.");
    if is_disk(backend) || !used.clone().any(is_disk) {
        return shared;
    }
    let providers = Vec::from_iter(
        used.filter(|other| !is_disk(other))
            .map(|other| other.name.as_str()),
    );
    let (first, more) = if providers.len() < settings.replication.factor.max(2) as usize {
        ("add another provider and ", " NAME")
    } else {
        ("", "")
    };
    format!(
        "{shared} To keep objects off the disks, {first}run `holdfast admin backends use {}{more}`.",
        providers.join(" ")
    )
}

/// The backend's entry, and the other sections that change, with secrets redacted.
pub(super) fn yaml(
    new: &ClusterSettings,
    name: &BackendName,
    changes: &[SettingChange],
) -> Result<String, Error> {
    let internal = |error: yaml_serde::Error| Error::Internal(error.to_string());
    let shown = new
        .shown()
        .map_err(|problems| Error::Internal(problems.to_string()))?;
    let mut sections: Mapping = yaml_serde::from_str(&shown).map_err(internal)?;
    sections.retain(|key, _| {
        let key = key.as_str().unwrap_or_default();
        let is_changed = |change: &SettingChange| change.key.split(['.', '[']).next() == Some(key);
        key == "backends" || changes.iter().any(is_changed)
    });
    if let Some(Yaml::Sequence(entries)) = sections.get_mut("backends") {
        entries.retain(|entry| entry["name"].as_str() == Some(name.as_str()));
    }
    yaml_serde::to_string(&sections).map_err(internal)
}
