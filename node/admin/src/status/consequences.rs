//! Relates findings to those that explain them, such as an unreachable node to the findings about its disks.

use node_common::findings::{Code, Finding};
use node_storage::replicas::ListedBackend;

/// No peer can open the disk of an unreachable node, whatever the state of its mount. `backend-unusable` still names it.
pub(super) fn omit_disks_of_unreachable_nodes(found: &mut Vec<Finding>, backends: &[ListedBackend]) {
    for disk in backends {
        let Some(owner) = &disk.node else { continue };
        let is_of_owner = |finding: &Finding| finding.node.as_deref() == Some(owner.as_str());
        let is_unreachable = found
            .iter()
            .any(|finding| finding.code == Code::PeerUnreachable && is_of_owner(finding));
        if is_unreachable {
            found.retain(|finding| {
                finding.code != Code::BackendNotAttached
                    || finding.subject != disk.name.as_str()
                    || is_of_owner(finding)
            });
        }
    }
}

/// A node's refused reads add nothing once the cluster's figures show unreadable objects.
pub(super) fn omit_explained_refusals(found: &mut Vec<Finding>) {
    let is_of_cluster = |finding: &Finding| finding.code == Code::ObjectsUnreadable && finding.node.is_none();
    if found.iter().any(is_of_cluster) {
        found.retain(|finding| finding.code != Code::ObjectsUnreadable || finding.node.is_none());
    }
}

/// Adds a node's disks to its `peer-unreachable`, so that their findings are grouped under it.
pub(super) fn name_disks_of_unreachable_nodes(found: &mut [Finding], backends: &[ListedBackend]) {
    for finding in found
        .iter_mut()
        .filter(|finding| finding.code == Code::PeerUnreachable)
    {
        for disk in backends {
            let Some(owner) = &disk.node else { continue };
            if finding.node.as_deref() == Some(owner.as_str()) {
                finding.backends.push(disk.name.to_string());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use node_storage::testing::{Options, World};

    use super::*;

    #[tokio::test]
    async fn an_unreachable_node_concerns_only_its_disks() {
        let world = World::with(Options::two_copies()).await;
        world.change_policy(|policy| policy.backends[0].node = Some("owner".parse().unwrap()));
        let mut found =
            ["owner", "another"].map(|node| Finding::new(Code::PeerUnreachable, "").on_node(node));
        name_disks_of_unreachable_nodes(&mut found, &world.attached.policy().backends);
        assert_eq!(found[0].backends, ["memory-1"]);
        assert!(found[1].backends.is_empty());
        world.shutdown().await;
    }

    #[tokio::test]
    async fn a_stopped_node_is_no_reason_to_check_a_mount() {
        let world = World::with(Options::two_copies()).await;
        world.change_policy(|policy| policy.backends[0].node = Some("owner".parse().unwrap()));
        let unattached = |node, backend| {
            Finding::new(Code::BackendNotAttached, "")
                .on_node(node)
                .about(backend)
        };
        for (stopped, kept) in [("owner", 3), ("another", 4)] {
            let all = [
                Finding::new(Code::PeerUnreachable, "").on_node(stopped),
                unattached("owner", "memory-1"),
                unattached("peer", "memory-2"),
                unattached("peer", "memory-1"),
            ];
            let mut found = all.to_vec();
            omit_disks_of_unreachable_nodes(&mut found, &world.attached.policy().backends);
            assert_eq!(found, &all[..kept]);
        }
        world.shutdown().await;
    }
}
