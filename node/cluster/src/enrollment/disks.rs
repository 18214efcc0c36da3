//! Edits the node disks in a settings document as machines come and go.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use node_config::merge;
use raft_types::{BackendNonce, ClusterId};
use serde_json::{Value, json};

use super::Member;

/// Identifies a backend on its disk and in the metadata.
pub fn label(cluster: ClusterId, nonce: BackendNonce) -> String {
    format!("{cluster}/{}", hex::encode(nonce.0))
}

/// What happens to the disks of one node.
#[derive(Default)]
pub struct DiskPlan {
    /// The node's name.
    pub node: String,
    /// `None` keeps the zones that the disks have or inherit.
    pub zone: Option<String>,
    /// Disks of a replaced node that the machine holds, with their directories there.
    pub kept: Vec<(String, PathBuf)>,
    /// Disks that cannot be read any more.
    pub lost: Vec<String>,
    /// A disk that is replaced while it can still be read.
    pub leaving: Option<String>,
    /// New disks, with their directories.
    pub added: Vec<(String, PathBuf)>,
    /// Whether the replication factor is raised too.
    pub raises_factor: bool,
}

impl DiskPlan {
    /// A plan for `member` that changes no disk yet.
    pub fn of(member: &Member) -> Self {
        Self {
            node: member.name.clone(),
            zone: member.zone.clone(),
            ..Self::default()
        }
    }

    /// Adds a disk under a name that is not `taken`. Names are not reused, so that logs and metrics keep a lost disk
    /// apart from its successor.
    pub fn add(&mut self, path: &Path, taken: &mut BTreeSet<String>) {
        let numbered = (2..).map(|number: u32| format!("{:.50}-disk{number}", self.node));
        let name = std::iter::once(self.node.clone())
            .chain(numbered)
            .find(|name| taken.insert(name.clone()));
        self.added.extend(name.map(|name| (name, path.to_owned())));
    }

    /// Pairs each old disk with the new one at its path, or else with the next in order.
    fn successors(&self, backends: &[Value]) -> Vec<(Value, &String)> {
        let is_old = |backend: &&Value| {
            self.lost
                .iter()
                .chain(&self.leaving)
                .any(|name| backend["name"] == *name)
        };
        let mut in_order = if self.added.is_empty() {
            &self.kept
        } else {
            &self.added
        }
        .iter()
        .cycle();
        let pair = |old: &Value| {
            let at_its_path = self.added.iter().find(|(_, path)| old["path"] == json!(path));
            Some((old.clone(), &at_its_path.or_else(|| in_order.next())?.0))
        };
        backends.iter().filter(is_old).filter_map(pair).collect()
    }

    /// The `domain` of the disks that the replaced node had in use, if it had any.
    fn zone_of_machine(&self, backends: &[Value]) -> Option<Value> {
        let mut names = self.kept.iter().map(|(name, _)| name).chain(&self.lost);
        names.find_map(|name| {
            let disk = backends.iter().find(|disk| disk["name"] == *name)?;
            disk["replaced_by"].is_null().then(|| disk["domain"].clone())
        })
    }

    /// Makes the planned changes in a settings document.
    pub fn apply(&self, settings: &mut Value) {
        let Some(backends) = settings["backends"].as_array_mut() else {
            return;
        };
        let successors = self.successors(backends);
        let zone = self.zone_of_machine(backends);
        let entry = |name: &str, path: &Path| json!({"name": name, "type": "node", "node": self.node, "path": path, "domain": self.zone});
        for backend in backends.iter_mut() {
            if let Some((name, path)) = self.kept.iter().find(|(name, _)| backend["name"] == *name) {
                // A replaced disk can come back on another machine.
                if let Some(zone) = &zone
                    && !backend["replaced_by"].is_null()
                {
                    backend["domain"] = zone.clone();
                }
                merge(backend, &entry(name, path));
                backend["replaced_by"] = Value::Null;
            } else if self.lost.iter().any(|name| backend["name"] == *name) {
                backend["replaced_by"] = json!(
                    successors
                        .iter()
                        .find(|(old, _)| old == backend)
                        .map(|(_, new)| new)
                );
            }
        }
        for (name, path) in &self.added {
            // A new disk inherits the quota and zone of the old one, or else the zone of its node.
            let sibling = backends.iter().rfind(|other| other["node"] == self.node);
            let mut added = match successors.iter().find(|(_, new)| *new == name) {
                Some((old, _)) => old.clone(),
                None => json!({"domain": sibling.map(|sibling| &sibling["domain"])}),
            };
            merge(&mut added, &entry(name, path));
            backends.push(added);
        }
        for allowed in backend_lists(settings) {
            for (old, new) in &successors {
                if allowed.contains(&old["name"]) && !allowed.contains(&json!(new)) {
                    allowed.push(json!(new));
                }
            }
        }
        if self.raises_factor {
            settings["replication"]["factor"] = json!(2);
        }
    }

    /// Describes the changes for the operator.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        notes.extend(
            self.kept
                .iter()
                .map(|(name, _)| format!("disk {name} keeps its objects")),
        );
        notes.extend(self.added.iter().map(|(name, path)| {
            format!(
                "this machine's disk is added as backend {name}, at {}",
                path.display()
            )
        }));
        notes.extend(self.lost.iter().map(|name| {
            format!(
                "disk {name} is not on this machine; its replicas will be re-created from the other backends"
            )
        }));
        notes.extend(
            self.raises_factor
                .then(|| "replication.factor is raised to 2".to_owned()),
        );
        notes
    }
}

/// Deletes every mention of a backend.
pub fn forget(name: &str, settings: &mut Value) {
    if let Some(backends) = settings["backends"].as_array_mut() {
        backends.retain(|backend| backend["name"] != name);
    }
    for allowed in backend_lists(settings) {
        allowed.retain(|allowed| allowed != name);
    }
}

/// The lists of the buckets and storage classes that are limited to some backends.
fn backend_lists(settings: &mut Value) -> impl Iterator<Item = &mut Vec<Value>> {
    let sections = settings.as_object_mut().into_iter().flatten();
    sections
        .filter(|(key, _)| matches!(key.as_str(), "buckets" | "storage_classes"))
        .filter_map(|(_, items)| items.as_array_mut())
        .flatten()
        .filter_map(|item| item.get_mut("backends")?.as_array_mut())
}

#[cfg(test)]
mod tests {
    use node_config::{ClusterSettings, NO_NODE};

    use super::*;

    #[test]
    fn a_disk_that_returns_on_another_machine_takes_its_zone() {
        let mut settings = json!({"backends": [
            {"name": "a", "node": "a", "domain": "east", "replaced_by": "a-2"},
            {"name": "b", "node": "b", "domain": "west"},
        ]});
        let plan = DiskPlan {
            node: "b".into(),
            kept: vec![("a".into(), "/a".into()), ("b".into(), "/b".into())],
            ..DiskPlan::default()
        };
        plan.apply(&mut settings);
        assert_eq!(settings["backends"][0]["domain"], "west");
    }

    #[test]
    fn a_new_disk_takes_the_place_of_a_lost_one_at_the_same_path() {
        let settings = "{backends: [{name: a, type: node, node: a, path: /d, domain: rack}], \
            buckets: [{name: pinned, backends: [a]}], storage_classes: [{name: STANDARD, backends: [a]}]}";

        let plan = DiskPlan {
            lost: vec!["a".into()],
            node: "a".into(),
            added: vec![("a-2".into(), "/d".into())],
            ..DiskPlan::default()
        };
        let during = ClusterSettings::read(settings)
            .unwrap()
            .edited(|json| plan.apply(json))
            .unwrap();
        let nodes = during
            .backends
            .iter()
            .map(|backend| backend.node().unwrap().as_str());
        assert_eq!(Vec::from_iter(nodes), [NO_NODE, "a"]);

        let after = during.edited(|json| forget("a", json)).unwrap();
        let expected = settings.replace("name: a,", "name: a-2,").replace("[a]", "[a-2]");
        assert_eq!(
            after.document(),
            ClusterSettings::read(&expected).unwrap().document()
        );
    }
}
