//! The full status, for pipes and `--verbose`. Scripts read its lines.

use api_admin::proto::{Assessment, ClusterStatus, Health, NodeLink};
use node_common::findings::{Code, sentences};

use super::{NO_PROBLEMS, survival};
use crate::show;
use crate::table::{bytes, full_text, table};

/// The notes that are printed beside their figures. All others precede the problems.
const IN_PLACE: &[Code] = &[
    Code::QuorumInOneZone,
    Code::SingleReplica,
    Code::KeyDestructionPending,
    Code::ExpiryClockLagging,
    Code::BudgetForecast,
    Code::RestoreWindowShortened,
    Code::BackupDelayed,
    Code::HistoryShortened,
    Code::KitMissing,
];

pub(super) fn render(status: &ClusterStatus, health: Option<&Health>) -> String {
    let body = match health {
        Some(health) => format!("{}\n{}", headline(health), show::status(status, &details(health))),
        None => show::status(status, ""),
    };
    let assessment = health.and_then(|health| health.assessment.as_ref());
    body + &findings(status, assessment)
}

/// Only the findings name the backends.
fn backup_delays(health: &Health) -> String {
    let findings = health
        .assessment
        .iter()
        .flat_map(|assessment| &assessment.findings);
    let lines: Vec<_> = findings
        .filter(|found| found.code == Code::BackupDelayed.name())
        .map(|found| format!("{} [{}]\n", found.what, found.code))
        .collect();
    lines.concat()
}

/// The notes that are not printed yet, then the problems, on one line each.
fn findings(status: &ClusterStatus, assessment: Option<&Assessment>) -> String {
    let problem = |node: Option<&str>, what: &str| format!("! {}: {what}", node.unwrap_or("cluster"));
    let mut notes = Vec::new();
    let mut problems = Vec::new();
    if let Some(assessment) = assessment {
        for found in &assessment.findings {
            let text = format!("{} [{}]", found.what, found.code);
            if found.is_problem() {
                problems.push(problem(found.node.as_deref(), &text));
            } else if let Some(node) = &found.node {
                notes.push(format!("{node}: {text}"));
            } else if IN_PLACE.iter().all(|code| code.name() != found.code) {
                notes.push(text);
            }
        }
    } else {
        for found in &status.problems {
            problems.push(problem(found.node.as_deref(), &found.what));
        }
    }
    if problems.is_empty() {
        notes.push(NO_PROBLEMS.to_owned());
    }
    let lines = notes.into_iter().chain(problems);
    Vec::from_iter(lines.map(|line| line.replace('\n', " "))).join("\n")
}

fn headline(health: &Health) -> String {
    let mut line = survival(health);
    if let Some(zone) = &health.quorum_zone {
        line += &format!("\n{}", sentences::quorum_in_one_zone(zone));
    }
    if health.has_single_replica() {
        let mut note = sentences::single_replica();
        let mut findings = health
            .assessment
            .iter()
            .flat_map(|assessment| &assessment.findings);
        if let Some(found) = findings.find(|found| found.code == note.code.name()) {
            note.what.clone_from(&found.what);
        }
        line += &format!("\n{note}");
    }
    line
}

fn round_trips(links: &[NodeLink]) -> String {
    let describe = |link: &NodeLink| match link.round_trip_us {
        Some(micros) => format!("{} {:.1} ms", link.to, micros as f64 / 1000.0),
        None => format!("{} down", link.to),
    };
    let lines = links.chunk_by(|one, other| one.from == other.from).map(|links| {
        format!(
            "round trips from {}: {}",
            links[0].from,
            Vec::from_iter(links.iter().map(describe)).join(", ")
        )
    });
    Vec::from_iter(lines).join("\n")
}

fn history(health: &Health) -> String {
    let kept = bytes(health.history_bytes);
    let mut out = match health.history_window_ms {
        0 if health.history_bytes == 0 => String::new(),
        0 => format!("\nhistory keeps {kept}; there is no default window\n"),
        window => format!(
            "\nhistory keeps {kept}; the default window is {}\n",
            node_common::human::span(window)
        ),
    };
    if health.shortened_histories > 0 {
        out += &format!("{}\n", sentences::history_shortened(health.shortened_histories));
    }
    out
}

fn spaces(health: &Health) -> String {
    if health.spaces.is_empty() {
        return String::new();
    }
    let if_known = |size: Option<u64>| size.map_or_else(|| show::UNKNOWN.to_owned(), bytes);
    let mut rows = table(&[
        "BACKEND",
        ">STORED",
        ">GARBAGE",
        ">BACKUPS",
        ">RESERVED",
        ">FREE",
        ">OTHER",
    ]);
    for space in &health.spaces {
        rows.add_row([
            space.backend.clone(),
            bytes(space.stored_bytes),
            bytes(space.garbage_bytes),
            bytes(space.backup_bytes),
            bytes(space.reserved_bytes),
            if_known(space.free_bytes),
            if_known(space.other_bytes),
        ]);
    }
    let mut out = format!("\n{}\n", full_text(&rows));
    for advice in &health.space_advice {
        out += &format!("{advice}\n");
    }
    out
}

fn details(health: &Health) -> String {
    let mut out = String::new();
    if let Some(assessment) = &health.assessment
        && !assessment.summary.is_empty()
    {
        out += &format!("\n{}\n", assessment.summary.join("\n"));
    }
    for pending in &health.key_destructions {
        out += &format!("\n{}\n", sentences::key_destruction(&pending.key, pending.due_ms));
    }
    if let Some(lag) = health.expiry_lag_ms {
        out += &format!("\n{}\n", sentences::expiry_lag(lag));
    }
    for forecast in &health.budget_forecasts {
        let note = sentences::budget_forecast(
            &forecast.backend,
            &forecast.budget,
            forecast.exhausted_ms,
            forecast.reset_ms,
        );
        out += &format!("\n{note}\n");
    }
    if !health.disks.is_empty() {
        let mut disks = table(&[
            "DISK",
            ">USED",
            ">FREE FOR OBJECTS",
            ">RESERVE",
            "NODE",
            "ZONE",
            "PATH",
        ]);
        for disk in &health.disks {
            disks.add_row([
                disk.backend.clone(),
                bytes(disk.used_bytes),
                bytes(disk.usable_bytes),
                bytes(disk.reserve_bytes),
                disk.node.clone(),
                disk.zone.clone(),
                disk.path.clone(),
            ]);
        }
        out += &format!("\n{}\n", full_text(&disks));
    }
    out += &spaces(health);
    if !health.links.is_empty() {
        out += &format!("\n{}\n", round_trips(&health.links));
    }
    match health.blobs_awaiting_offsite {
        Some(0) => out += "\nthe off-site copy is complete\n",
        Some(count) => out += &format!("\n{count} blobs await their off-site copy\n"),
        None => {}
    }
    if let Some(span) = &health.restorable {
        out += &format!(
            "\nrestorable from {} to {}\n",
            sentences::restore_time(span.since_ms),
            sentences::restore_time(span.until_ms)
        );
        if let Some(reason) = &span.shortened_because {
            let code = Code::RestoreWindowShortened.name();
            out += &format!("that is less than backup.restore_window, because {reason} [{code}]\n");
        }
        if span.delayed_until_ms.is_some() {
            out += &backup_delays(health);
        }
    }
    out += &history(health);
    if health.recovery_kit == "missing" {
        out += &format!("\n{}\n", sentences::kit_missing());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_forecast_gives_its_date() {
        let mut health = Health::default();
        health.budget_forecasts.resize_with(1, Default::default);
        health.budget_forecasts[0].exhausted_ms = 86_400_000;
        assert!(details(&health).contains("runs out on 1970-01-02,"));
    }

    #[test]
    fn a_lagging_expiry_clock_names_its_remedy() {
        let mut health = Health::default();
        assert!(!details(&health).contains("expiry clock"));
        health.expiry_lag_ms = Some(86_400_000);
        assert!(details(&health).contains("cluster confirm-time"));
    }

    #[test]
    fn a_delayed_backup_is_shown_in_the_words_of_the_node() {
        let mut health = Health::default();
        health.restorable.get_or_insert_default().delayed_until_ms = Some(1);
        let findings = &mut health.assessment.get_or_insert_default().findings;
        findings.resize_with(1, Default::default);
        findings[0].code = "backup-delayed".to_owned();
        findings[0].what = "backend b2".to_owned();
        assert!(details(&health).contains("backend b2 [backup-delayed]"));
    }

    #[test]
    fn disks_do_not_hide_a_pending_key_destruction() {
        let mut health = Health::default();
        health.disks.resize_with(1, Default::default);
        health.key_destructions.resize_with(1, Default::default);
        assert!(details(&health).contains("will be destroyed"));
    }

    #[test]
    fn space_is_split_if_the_node_reports_it() {
        let mut health = Health::default();
        assert_eq!(spaces(&health), "");
        health.spaces.resize_with(1, Default::default);
        health.spaces[0].backup_bytes = 2048;
        health.space_advice.push("advice".to_owned());
        for words in ["BACKUPS", "2.0 KiB", "advice"] {
            assert!(details(&health).contains(words), "{words}");
        }
    }
}
