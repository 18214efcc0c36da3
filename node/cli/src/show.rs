//! Formats admin responses as tables.

use std::collections::BTreeMap;
use std::fmt::Write;

use api_admin::proto::{
    Backend, BackendState, ClusterStatus, NodeStatus, ObjectStat, ReplicaState, Role, Settings,
    SettingsApplied, StoredShard, Token,
};
use comfy_table::Table;
use raft_time::{Clock, SystemClock};

use crate::output;
pub(crate) use crate::table::UNKNOWN;
use crate::table::{bytes, full_text, span, table, text, text_with_optional};

/// On a terminal, a longer value of a setting gets a line for each of its items.
const LONG_VALUE: usize = 40;

fn clock_offset(millis: i64) -> String {
    let sign = if millis < 0 { '-' } else { '+' };
    format!("{sign}{}", span(millis.unsigned_abs()))
}

/// The status without its problems.
pub(crate) fn status(status: &ClusterStatus, details: &str) -> String {
    let leader = status.leader.as_deref().unwrap_or("none");
    let backup = status
        .backup_age_ms
        .map(|age| format!("last metadata backup {} ago\n", crate::table::span(age)))
        .unwrap_or_default();
    let mut out = format!(
        "cluster {} (incarnation {}, feature level {})\nleader {leader}, term {}; reported by {}\n{backup}",
        status.cluster, status.incarnation, status.feature_level, status.term, status.answered_by
    );
    // A halted cluster has no node reports.
    if !status.nodes.is_empty() {
        out += &format!("\n{}\n", full_text(&node_table(&status.nodes)));
    }
    out += details;
    for node in &status.nodes {
        for difference in node.report.iter().flat_map(|report| &report.drift) {
            let told = |value: &Option<String>| value.clone().unwrap_or_else(|| "not set".to_owned());
            // Writing to a string does not fail.
            let _ = write!(
                out,
                "\n{}: {} is {} in its configuration file but {} in the cluster settings",
                node.name,
                difference.key,
                told(&difference.after),
                told(&difference.before)
            );
        }
    }
    out.push('\n');
    out
}

pub(crate) fn nodes(nodes: &[NodeStatus]) -> String {
    text_with_optional(&node_table(nodes), &["S3", "CLOCK", "UPTIME"])
}

fn node_table(nodes: &[NodeStatus]) -> Table {
    let mut table = table(&[
        "NODE",
        "ROLE",
        "REACHABLE",
        ">LAG",
        "VERSION",
        "UPTIME",
        "DISK FREE",
        ">CLOCK",
        "S3",
    ]);
    for node in nodes {
        let leaving = if node.leaving { ", leaving" } else { "" };
        let mut row = vec![node.name.clone(), format!("{}{leaving}", role(node.role()))];
        match &node.report {
            Some(report) => row.extend([
                if node.reachable {
                    "yes".to_owned()
                } else {
                    // Not the length of the outage: a node that has led since sent this leader no later report.
                    format!("no (report {} old)", span(report.age_ms))
                },
                report.lag.to_string(),
                report.version.clone(),
                span(report.uptime_ms),
                format!("{} of {}", bytes(report.disk_free), bytes(report.disk_total)),
                clock_offset(report.clock_offset_ms),
                report.s3_address.clone(),
            ]),
            None => {
                row.push(if node.reachable { "yes" } else { "no" }.to_owned());
                row.extend(std::iter::repeat_n(UNKNOWN.to_owned(), 6));
            }
        }
        table.add_row(row);
    }
    table
}

pub(crate) fn tokens(tokens: &[Token]) -> String {
    let mut table = table(&["TOKEN", ">USES LEFT", "FOR", "EXPIRES IN"]);
    let now = SystemClock.now().0;
    for token in tokens {
        let left = token.expires_ms.saturating_sub(now);
        table.add_row([
            token.id.clone(),
            token.uses.to_string(),
            token.name.clone().unwrap_or_else(|| "any node".to_owned()),
            if left > 0 {
                span(left)
            } else {
                "expired".to_owned()
            },
        ]);
    }
    text(&table)
}

pub(crate) fn role(role: Role) -> &'static str {
    match role {
        Role::Unknown => UNKNOWN,
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Learner => "learner",
        Role::Promoting => "promoting",
    }
}

pub(crate) fn backends(backends: &[Backend]) -> String {
    // Scripts know both sizes as BYTES.
    let garbage_title = if output::is_terminal() {
        ">GARBAGE"
    } else {
        ">BYTES"
    };
    let mut table = table(&[
        "BACKEND",
        "KIND",
        "STATE",
        ">REPLICAS",
        ">BYTES",
        ">TO DELETE",
        garbage_title,
        ">RESERVED",
        ">QUOTA",
        "USABLE FROM",
        "UNUSABLE FROM",
    ]);
    let mut backends = Vec::from_iter(backends);
    backends.sort_by_key(|backend| backend.state() == BackendState::Removed);
    for backend in backends {
        let names = |names: &[String]| match names {
            [] => UNKNOWN.to_owned(),
            names => names.join(", "),
        };
        table.add_row([
            backend.name.clone(),
            backend.kind.clone(),
            match backend.state() {
                BackendState::Unknown => UNKNOWN,
                BackendState::Attaching => "attaching",
                BackendState::Active => "active",
                BackendState::Draining => "draining",
                BackendState::Removed => "removed",
            }
            .to_owned(),
            backend.replicas.to_string(),
            bytes(backend.stored_bytes),
            backend.garbage.to_string(),
            bytes(backend.garbage_bytes),
            bytes(backend.reserved_bytes),
            quota(backend),
            names(&backend.usable_from),
            names(&backend.unusable_from),
        ]);
    }
    text_with_optional(&table, &["USABLE FROM", "TO DELETE", "RESERVED", "KIND"])
}

fn quota(backend: &Backend) -> String {
    let counted = backend.stored_bytes + backend.garbage_bytes + backend.reserved_bytes;
    match backend.quota_bytes {
        0 => "none".to_owned(),
        limit if counted > limit => format!("{} (over)", bytes(limit)),
        limit => bytes(limit),
    }
}

pub(crate) fn settings(settings: &Settings) -> String {
    format!(
        "# revision {}, from {}\n{}",
        settings.revision, settings.taken_by, settings.yaml
    )
}

pub(crate) fn changes(applied: &SettingsApplied) -> String {
    // Scripts get one line per change.
    let is_terminal = output::is_terminal();
    let mut table = table(&["KEY", "BEFORE", "AFTER", "TAKES EFFECT"]);
    for change in &applied.changes {
        let told = |value: &Option<String>| match value.as_deref().unwrap_or(UNKNOWN) {
            long if is_terminal && long.len() > LONG_VALUE => long.replace(", ", ",\n "),
            short => short.to_owned(),
        };
        let at_restart = applied.at_restart.contains(&change.key);
        table.add_row([
            change.key.clone(),
            told(&change.before),
            told(&change.after),
            if at_restart { "after restart" } else { "now" }.to_owned(),
        ]);
    }
    text(&table)
}

pub(crate) fn object(object: &ObjectStat, shards: &[StoredShard]) -> String {
    let shards: BTreeMap<_, _> = shards
        .iter()
        .map(|shard| ((&shard.backend, &shard.physical_key), shard))
        .collect();
    let mut out = format!(
        "s3://{}/{}\nversion {}{}\n{} bytes, ETag {}\n",
        object.bucket,
        object.key.replace('\n', "\\n"),
        object.version,
        if object.is_current { " (current)" } else { "" },
        object.size,
        object.etag
    );
    let mut table = table(&[
        "BLOB",
        ">FROM",
        ">BYTES",
        "ENCRYPTION",
        "BACKEND",
        "STATE",
        "PHYSICAL KEY",
    ]);
    for blob in &object.blobs {
        let sealed = match blob.key_version {
            Some(version) => format!("{}, key {version}", blob.suite),
            None => blob.suite.clone(),
        };
        for replica in &blob.replicas {
            let backend = match shards.get(&(&replica.backend, &replica.physical_key)) {
                Some(shard) => format!("{} (shard {} of {})", replica.backend, shard.index, shard.erasure),
                None => replica.backend.clone(),
            };
            table.add_row([
                blob.id.clone(),
                blob.offset.to_string(),
                blob.length.to_string(),
                sealed.clone(),
                backend,
                match replica.state() {
                    ReplicaState::Unknown => UNKNOWN,
                    ReplicaState::Present => "present",
                    ReplicaState::Suspect => "suspect",
                    ReplicaState::Removing => "removing",
                }
                .to_owned(),
                replica.physical_key.clone(),
            ]);
        }
    }
    if !object.blobs.is_empty() {
        out = format!("{out}\n{}", text_with_optional(&table, &["PHYSICAL KEY", "BLOB"]));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_node_shows_the_age_of_its_report() {
        let report = api_admin::proto::NodeReport {
            age_ms: 420_000,
            ..api_admin::proto::NodeReport::default()
        };
        let node = NodeStatus {
            report: Some(report),
            ..NodeStatus::default()
        };
        let shown = node_table(&[node]).to_string();
        assert!(shown.contains("no (report 7 min old)"), "{shown}");
    }

    #[test]
    fn removed_backends_come_last() {
        let backend = |name: &str, state: BackendState| Backend {
            name: name.to_owned(),
            state: state.into(),
            ..Backend::default()
        };
        let shown = backends(&[
            backend("disk", BackendState::Removed),
            backend("cloud", BackendState::Active),
        ]);
        assert!(shown.lines().last().unwrap().starts_with("disk"), "{shown}");
    }
}
