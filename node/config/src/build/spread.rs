//! `replication.min_machines`, `min_zones` and `offsite`.

use std::collections::{BTreeMap, BTreeSet};

use raft_types::BackendName;
use raft_types::records::StorageClass;

use super::Diagnostics;
use crate::schema::RootKeys;
use crate::{BackendSettings, ClusterSettings};

/// The first key that needs `Feature::Spread`.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    let section = &root.replication;
    [
        section.min_machines.given_at(),
        section.min_zones.given_at(),
        section.offsite.given_at(),
    ]
    .into_iter()
    .flatten()
    .next()
}

pub(super) fn complete(root: &RootKeys, settings: &mut ClusterSettings, findings: &mut Diagnostics) {
    let section = &root.replication;
    if let Some(name) = section.offsite.as_deref() {
        match offsite(name, settings) {
            Ok(name) => settings.offsite = Some(name),
            Err(why) => findings.problem(section.offsite.path(), why),
        }
    }
    inherit_zones(&mut settings.backends);
    if section.min_machines.is_given()
        && let Some(node) = node_in_two_zones(&settings.backends)
    {
        findings.problem(
            section.min_machines.path(),
            format!("needs each machine in one zone; give the disks of {node} the same `domain`"),
        );
    }
    settings.min_spread.machines = section.min_machines.unwrap_or(1);
    settings.min_spread.zones = section.min_zones.unwrap_or(1);
    for key in [&section.min_machines, &section.min_zones] {
        if key.is_some_and(|required| required > settings.largest_factor() as usize) {
            findings.problem(key.path(), "must not exceed replication.factor");
        }
    }
    if let Some(why) = settings.unmet_spread(|_| true) {
        findings.problem(section.path(), format!("would reject writes: {why}"));
    }
}

/// A disk without a `domain` is in the zone of its node's other disks.
fn inherit_zones(backends: &mut [BackendSettings]) {
    let zones: BTreeMap<_, _> = backends
        .iter()
        .filter_map(|disk| disk.node().cloned().zip(disk.domain.clone()))
        .collect();
    for disk in backends.iter_mut().filter(|disk| disk.domain.is_none()) {
        disk.domain = disk.node().and_then(|node| zones.get(node)).cloned();
    }
}

fn node_in_two_zones(backends: &[BackendSettings]) -> Option<&raft_types::NodeName> {
    let differs = |disk: &&BackendSettings| {
        backends
            .iter()
            .any(|other| other.node() == disk.node() && other.domain != disk.domain)
    };
    backends
        .iter()
        .filter(differs)
        .filter_map(BackendSettings::node)
        .find(|node| node.as_str() != crate::NO_NODE)
}

fn offsite(name: &str, settings: &ClusterSettings) -> Result<BackendName, String> {
    let backend = settings
        .backends
        .iter()
        .find(|backend| backend.name.as_str() == name);
    let backend = backend.filter(|backend| backend.node().is_none());
    let name = &backend
        .ok_or("must name an entry of `backends` that is not a node's disk")?
        .name;
    let lists = |names: &Option<Vec<BackendName>>| names.as_ref().is_some_and(|names| names.contains(name));
    if let Some((class, _)) = settings
        .classes
        .defined
        .iter()
        .find(|(_, class)| lists(&class.backends))
    {
        let remedy = if *class == StorageClass::Standard {
            format!("first run `holdfast admin backends use` without {name}")
        } else {
            format!("first take {name} out of that class")
        };
        return Err(format!(
            "names a backend of storage class {class}; use a separate backend, or {remedy}"
        ));
    }
    Ok(name.clone())
}

impl ClusterSettings {
    /// Why writes could not meet these three settings with only the backends that `stays` selects.
    pub fn unmet_spread(&self, stays: impl Fn(&BackendName) -> bool) -> Option<String> {
        let buckets = self
            .bucket_policies
            .iter()
            .map(|(name, own)| (format!("bucket {name}"), &own.backends, own.factor));
        let classes = self
            .classes
            .defined
            .iter()
            .map(|(name, class)| (format!("storage class {name}"), &class.backends, class.factor));
        let mut scopes = [("the cluster".to_owned(), &None, None)]
            .into_iter()
            .chain(buckets)
            .chain(classes);
        scopes.find_map(|(scope, allowed, factor)| {
            let is_usable = |name: &BackendName| {
                let is_allowed = allowed.as_ref().is_none_or(|allowed| allowed.contains(name));
                is_allowed
                    && stays(name)
                    && self.offsite.as_ref() != Some(name)
                    && !self.replaced.contains_key(name)
            };
            let usable: Vec<_> = self
                .backends
                .iter()
                .filter(|backend| is_usable(&backend.name))
                .collect();
            let lack = self.lack_of(&usable, factor.unwrap_or(self.replication.factor) as usize)?;
            Some(format!("{scope} {lack}"))
        })
    }

    fn lack_of(&self, backends: &[&BackendSettings], factor: usize) -> Option<String> {
        if self.offsite.is_some() && backends.len() < factor {
            return Some(format!(
                "needs {factor} backends besides the off-site one, and has {}",
                backends.len()
            ));
        }
        let mut machines = BTreeSet::new();
        let mut zones = BTreeSet::new();
        for backend in backends {
            let zone = backend.failure_domain().ok_or(&backend.name);
            machines.insert(backend.node().ok_or(zone.clone()));
            zones.insert(zone);
        }
        [
            ("machines", self.min_spread.machines, machines.len()),
            ("zones", self.min_spread.zones, zones.len()),
        ]
        .into_iter()
        .find(|(_, required, found)| *required > 1 && *found < factor.min(*required))
        .map(|(unit, required, found)| {
            format!("has backends in only {found} of the {required} {unit} that min_{unit} requires")
        })
    }
}
