//! Warns of a disk that takes its zone along to another machine.

use node_config::{BackendSettings, ClusterSettings, NO_NODE};

pub(super) fn warnings(old: &ClusterSettings, new: &ClusterSettings) -> Vec<String> {
    new.backends
        .iter()
        .filter_map(|disk| stale_zone(old, disk))
        .collect()
}

fn stale_zone(old: &ClusterSettings, disk: &BackendSettings) -> Option<String> {
    let node = disk.node().filter(|node| node.as_str() != NO_NODE)?;
    let zone = disk.domain.as_ref()?;
    let before = old.backends.iter().find(|before| before.name == disk.name)?;
    let neighbor = old.backends.iter().find(|other| other.node() == Some(node))?;
    let has_moved = before.node() != Some(node);
    (has_moved && before.domain == disk.domain && neighbor.domain != disk.domain).then(|| {
        format!(
            "disk {} moves to {node} but keeps zone {zone}, which that machine is not in, so replicas may share a \
             zone; delete the disk's `domain`",
            disk.name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_disk(keys: &str) -> ClusterSettings {
        let text = format!(
            "{{backends: [{{name: a, type: node, node: a, path: /a, domain: east}}, {{name: b, type: node, path: /b, {keys}}}]}}"
        );
        ClusterSettings::read(&text).unwrap()
    }

    #[test]
    fn a_moved_disk_that_keeps_its_zone_is_reported() {
        let old = with_disk("node: b, domain: west");
        assert_eq!(warnings(&old, &with_disk("node: a, domain: west")).len(), 1);
        assert!(warnings(&old, &with_disk("node: a")).is_empty());
        assert!(warnings(&old, &old).is_empty());
    }
}
