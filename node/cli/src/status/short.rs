//! The short status, for a terminal.

use std::collections::BTreeMap;

use api_admin::proto::{Assessment, BackendSpace, ClusterStatus, Health, NodeStatus, Role};
use console::{Color, style};
use node_common::findings::Code;
use node_common::findings::groups::{Line, Reported, by_cause};
use node_common::human::printable;

use super::{NO_PROBLEMS, survival};
use crate::show::{UNKNOWN, role};
use crate::table::{bytes, table, text};
use crate::terminal::{Terminal, wrap};

/// Starts the continuation of a wrapped line. It is deeper than a consequence or a remedy.
const INDENT: &str = "    ";

/// The result has colours, so it cannot be escaped as a whole. Each part is escaped here instead.
pub(super) fn render(
    status: &ClusterStatus,
    health: &Health,
    assessment: &Assessment,
    terminal: Terminal,
) -> String {
    let leader = status.leader.as_deref().unwrap_or("none");
    let mut summary = vec![
        survival(health),
        format!(
            "leader {leader}, term {}; reported by {}",
            status.term, status.answered_by
        ),
    ];
    summary.extend_from_slice(&assessment.summary);
    let summary = summary.iter().map(|line| paragraph(line, None, terminal));
    let mut sections = vec![Vec::from_iter(summary).join("\n")];
    if !status.nodes.is_empty() {
        sections.push(printable(&nodes(status, health, assessment)));
    }
    sections.extend(
        other_backends(&status.nodes, &health.spaces)
            .as_deref()
            .map(printable),
    );
    sections.push(findings(assessment, terminal));
    sections.join("\n\n")
}

/// Escapes, wraps and colours a message.
fn paragraph(message: &str, colour: Option<Color>, terminal: Terminal) -> String {
    let escaped = printable(&message.replace('\n', " "));
    let wrapped = wrap(&escaped, terminal.width, INDENT).join("\n");
    match colour {
        Some(colour) if terminal.has_colour => style(wrapped).fg(colour).force_styling(true).to_string(),
        _ => wrapped,
    }
}

/// The notes, then each cause with its consequences and its remedy below it.
fn findings(assessment: &Assessment, terminal: Terminal) -> String {
    let reported = assessment.findings.iter().map(|found| Reported {
        code: &found.code,
        is_problem: found.is_problem(),
        node: found.node.as_deref(),
        subject: &found.subject,
        backends: &found.backends,
        what: &found.what,
        remedy: &found.remedy,
    });
    let (problems, notes): (Vec<_>, Vec<_>) =
        by_cause(reported).into_iter().partition(|group| group.is_problem);
    let mut paragraphs = Vec::new();
    let mut add = |message: &str, colour| paragraphs.push(paragraph(message, colour, terminal));
    for note in notes.iter().flat_map(|group| &group.causes) {
        add(&describe(note), Some(Color::Yellow));
    }
    if problems.is_empty() {
        add(NO_PROBLEMS, Some(Color::Green));
    }
    for group in &problems {
        for cause in &group.causes {
            let scope = if cause.nodes.is_empty() { "cluster: " } else { "" };
            add(&format!("! {scope}{}", describe(cause)), Some(Color::Red));
        }
        for consequence in &group.consequences {
            add(&format!("  - {}", describe(consequence)), None);
        }
        if let Some(remedy) = group.remedy {
            add(&format!("  {remedy}"), None);
        }
    }
    paragraphs.join("\n")
}

fn describe(line: &Line<'_>) -> String {
    let colon = if line.nodes.is_empty() { "" } else { ": " };
    format!("{}{colon}{} [{}]", line.nodes.join(", "), line.what, line.code)
}

fn nodes(status: &ClusterStatus, health: &Health, assessment: &Assessment) -> String {
    let mut rows = table(&["NODE", "ROLE", "VERSION", "S3", ">STORED", ">FREE"]);
    for node in &status.nodes {
        // Without a leader, nothing is known of a node that has no role.
        let is_reported = assessment.findings.iter().any(|found| {
            found.code == Code::PeerUnreachable.name() && found.node.as_ref() == Some(&node.name)
        });
        let is_known = status.leader.is_some() || node.role() != Role::Unknown;
        let is_away = is_reported || (is_known && !node.reachable);
        let state = if is_away { "unreachable" } else { role(node.role()) };
        let report = node.report.as_ref();
        let disks: Vec<_> = health.spaces.iter().filter(|space| owns(node, space)).collect();
        let stored = disks
            .iter()
            .map(|disk| disk.stored_bytes)
            .reduce(u64::saturating_add);
        let free = free_bytes(&disks, health);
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

/// The sum of the backends' free bytes. Those on one file system together get at most its usable bytes.
fn free_bytes(spaces: &[&BackendSpace], health: &Health) -> Option<u64> {
    let mut file_systems: BTreeMap<&String, (u64, u64)> = BTreeMap::new();
    for space in spaces {
        let Some(free) = space.free_bytes else {
            continue;
        };
        let disk = health.disks.iter().find(|disk| disk.backend == space.backend);
        let id = space.file_system.as_ref().unwrap_or(&space.backend);
        let (sum, usable) = file_systems.entry(id).or_default();
        *sum = sum.saturating_add(free);
        *usable = disk.map_or(free, |disk| disk.usable_bytes).max(*usable);
    }
    file_systems
        .into_values()
        .map(|(sum, usable)| sum.min(usable))
        .reduce(u64::saturating_add)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_leader_only_known_nodes_are_unreachable() {
        let mut status = ClusterStatus::default();
        for name in ["a", "b", "c"] {
            status.nodes.push(NodeStatus {
                name: name.to_owned(),
                ..NodeStatus::default()
            });
        }
        status.nodes[2].set_role(Role::Follower);
        let mut found = crate::status::finding(Code::PeerUnreachable, String::new());
        found.node = Some("b".to_owned());
        let mut assessment = Assessment::default();
        assessment.findings.push(found);
        let shown = nodes(&status, &Health::default(), &assessment);
        let away: Vec<_> = shown.lines().map(|line| line.contains("unreachable")).collect();
        assert_eq!(away, [false, false, true, true], "{shown}");
    }

    #[test]
    fn a_shared_file_system_counts_once() {
        for (file_systems, each, expected) in [
            ([Some("x"), Some("x")], 100, 100),
            // Quotas limit both backends.
            ([Some("x"), Some("x")], 30, 60),
            ([Some("x"), Some("y")], 100, 200),
            ([None, None], 100, 200),
        ] {
            let mut health = Health::default();
            health.disks.resize_with(2, Default::default);
            for (index, disk) in health.disks.iter_mut().enumerate() {
                disk.backend = index.to_string();
                disk.usable_bytes = 100;
                let space = BackendSpace {
                    backend: index.to_string(),
                    file_system: file_systems[index].map(str::to_owned),
                    free_bytes: Some(each),
                    ..BackendSpace::default()
                };
                health.spaces.push(space);
            }
            assert_eq!(
                free_bytes(&Vec::from_iter(&health.spaces), &health),
                Some(expected)
            );
        }
    }
}
