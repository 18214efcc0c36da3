//! The tables of `holdfast admin buckets replication`.

use api_admin::proto::{ReplicatedBucket, ReplicationComparison, ReplicationDetail, UnreplicatedVersion};
use node_common::human::list_or;

use crate::table::{counted, moment, span, table, text};

pub(super) fn buckets(buckets: &[ReplicatedBucket]) -> String {
    let mut table = table(&["BUCKET", "ROLE", "DESTINATION", ">PENDING", ">FAILED", ">LAG"]);
    let mut problems = String::new();
    for bucket in buckets {
        let uncertain = if bucket.is_comparing {
            " (not compared)"
        } else {
            ""
        };
        table.add_row([
            &bucket.bucket,
            &bucket.role,
            &bucket.destination.clone().unwrap_or_default(),
            &format!("{}{uncertain}", bucket.pending),
            &bucket.failed.to_string(),
            &span(bucket.lag_ms),
        ]);
        if let Some(time) = bucket.compared_ms.map(moment) {
            let matched = counted(bucket.matched, "matching version");
            problems += &format!("\nlast comparison of {}: {time}, {matched}", bucket.bucket);
        }
        for problem in &bucket.problems {
            problems += &format!("\nproblem in {}: {problem}", bucket.bucket);
        }
    }
    text(&table) + &problems
}

pub(super) fn detail(detail: &ReplicationDetail) -> String {
    let role = detail.other_role.as_deref().unwrap_or("not reached");
    let mut out = format!("{}\nother side: {role}", buckets(detail.summary.as_slice()));
    let is_paired = matches!(role, "primary" | "standby");
    for (side, gaps, is_checked) in [("there", &detail.there, is_paired), ("here", &detail.here, true)] {
        let Some(gaps) = gaps else { continue };
        let none = if is_checked { "none" } else { "not checked" };
        out += &format!(
            "\n\nMissing {side} as of {}: {}{}\nusers whose access or keys differ: {}\nmissing or different policies and settings: {}",
            moment(gaps.time_ms),
            counted(gaps.version_count, "version"),
            versions(&gaps.versions),
            list_or(&gaps.users, none),
            list_or(&gaps.documents, none)
        );
    }
    out
}

pub(super) fn comparison(total: &ReplicationComparison) -> String {
    let counts = format!(
        "versions: {} match, {} differ, {} pending, {} not selected by a rule, {} only at the destination",
        total.matched, total.different, total.pending, total.unselected, total.only_there
    );
    counts + &versions(&total.differences) + &versions(&total.warnings)
}

fn versions(versions: &[UnreplicatedVersion]) -> String {
    let line = |one: &UnreplicatedVersion| format!("\n  {:?} {}: {}", one.key, one.version, one.reason);
    versions.iter().map(line).collect()
}
