//! The short status, for a terminal.

use api_admin::port::{ClusterStatus, NodeStatus};
use api_admin::proto::{Assessment, BackendSpace, Health};

use super::{Form, findings, survival};
use crate::show::{UNKNOWN, role};
use crate::table::{bytes, table, text};

pub(super) fn render(status: &ClusterStatus, health: &Health, assessment: &Assessment) -> String {
    let leader = status.leader.as_deref().unwrap_or("none");
    let mut summary = vec![
        survival(health),
        format!(
            "leader {leader}, term {}; reported by {}",
            status.term, status.answered_by
        ),
    ];
    summary.extend_from_slice(&assessment.summary);
    let mut sections = vec![summary.join("\n")];
    if !status.nodes.is_empty() {
        sections.push(nodes(status, &health.spaces));
    }
    sections.extend(other_backends(&status.nodes, &health.spaces));
    sections.push(findings(status, Some(assessment), Form::Short));
    sections.join("\n\n")
}

fn nodes(status: &ClusterStatus, spaces: &[BackendSpace]) -> String {
    let mut rows = table(&["NODE", "ROLE", "VERSION", "S3", ">STORED", ">FREE"]);
    for node in &status.nodes {
        // Only a leader knows which nodes are reachable.
        let is_away = status.leader.is_some() && !node.reachable;
        let state = if is_away { "unreachable" } else { role(node.role) };
        let report = node.report.as_ref();
        let disks: Vec<_> = spaces.iter().filter(|space| owns(node, space)).collect();
        let stored = disks
            .iter()
            .map(|disk| disk.stored_bytes)
            .reduce(u64::saturating_add);
        let free = disks
            .iter()
            .filter_map(|disk| disk.free_bytes)
            .reduce(u64::saturating_add);
        rows.add_row([
            node.name.clone(),
            state.to_owned(),
            report
                .map_or(UNKNOWN, |report| report.version.as_str())
                .to_owned(),
            report
                .map_or(UNKNOWN, |report| report.s3_address.as_str())
                .to_owned(),
            size(stored),
            size(free.filter(|_| !is_away)),
        ]);
    }
    text(&rows)
}

/// The backends that belong to no member, if there are any.
fn other_backends(nodes: &[NodeStatus], spaces: &[BackendSpace]) -> Option<String> {
    let others: Vec<_> = spaces
        .iter()
        .filter(|space| !nodes.iter().any(|node| owns(node, space)))
        .collect();
    let mut rows = table(&["BACKEND", ">STORED", ">FREE"]);
    for space in &others {
        rows.add_row([
            space.backend.clone(),
            bytes(space.stored_bytes),
            size(space.free_bytes),
        ]);
    }
    (!others.is_empty()).then(|| text(&rows))
}

fn owns(node: &NodeStatus, space: &BackendSpace) -> bool {
    space.node.as_ref() == Some(&node.name)
}

fn size(size: Option<u64>) -> String {
    size.map_or_else(|| UNKNOWN.to_owned(), bytes)
}
