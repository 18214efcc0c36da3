//! Edits the node disks in a settings document as machines come and go.

use std::path::PathBuf;

use raft_types::{BackendNonce, ClusterId};
use serde_json::{Value, json};

use super::Member;

/// Identifies a backend on its disk and in the metadata.
pub(crate) fn label(cluster: ClusterId, nonce: BackendNonce) -> String {
    format!("{cluster}/{}", hex::encode(nonce.0))
}

/// What happens to the disks when a machine joins.
#[derive(Default)]
pub(crate) struct DiskPlan {
    /// Disks of the replaced node that the machine holds, with their directories there.
    pub(crate) kept: Vec<(String, PathBuf)>,
    /// Its other disks.
    pub(crate) lost: Vec<String>,
    /// The name of the machine's empty disk, if that is added.
    pub(crate) added: Option<String>,
    pub(crate) raises_factor: bool,
}

pub(crate) fn entry(name: &str, member: &Member) -> Value {
    json!({"name": name, "type": "node", "node": member.name, "path": member.disk})
}

impl DiskPlan {
    pub(crate) fn apply(&self, member: &Member, settings: &mut Value) {
        let successor = self.added.as_ref().or(self.kept.first().map(|(name, _)| name));
        let Some(backends) = settings["backends"].as_array_mut() else {
            return;
        };
        // The new disk inherits the quota and the failure domain of a lost one.
        let mut added = json!({});
        for backend in backends.iter_mut() {
            if let Some((_, path)) = self.kept.iter().find(|(name, _)| backend["name"] == *name) {
                backend["node"] = json!(member.name);
                backend["path"] = json!(path);
                backend["replaced_by"] = Value::Null;
            } else if self.lost.iter().any(|name| backend["name"] == *name) {
                added = backend.clone();
                backend["replaced_by"] = json!(successor);
            }
        }
        if let Some(name) = &self.added {
            crate::config::merge(&mut added, &entry(name, member));
            backends.push(added);
        }
        for allowed in backend_lists(settings) {
            if self.lost.iter().any(|name| allowed.contains(&json!(name)))
                && !allowed.contains(&json!(successor))
            {
                allowed.push(json!(successor));
            }
        }
        if self.raises_factor {
            settings["replication"]["factor"] = json!(2);
        }
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        notes.extend(
            self.kept
                .iter()
                .map(|(name, _)| format!("disk {name} keeps its objects")),
        );
        notes.extend(
            self.added
                .iter()
                .map(|name| format!("this machine's disk is added as backend {name}")),
        );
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
pub(crate) fn forget(name: &str, settings: &mut Value) {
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
    use super::*;
    use crate::config::{ClusterSettings, NO_NODE};

    #[test]
    fn a_new_disk_takes_the_place_of_a_lost_one_at_the_same_path() {
        let settings = "{backends: [{name: a, type: node, node: a, path: /d, domain: rack}], \
            buckets: [{name: pinned, backends: [a]}], storage_classes: [{name: STANDARD, backends: [a]}]}";
        let member = Member {
            name: "a".into(),
            address: "a:1".into(),
            disk: "/d".into(),
            found: Vec::new(),
        };
        let plan = DiskPlan {
            lost: vec!["a".into()],
            added: Some("a-2".into()),
            ..DiskPlan::default()
        };
        let during = ClusterSettings::read(settings)
            .unwrap()
            .edited(|json| plan.apply(&member, json))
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
