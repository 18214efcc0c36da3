//! `holdfast admin status`.

mod full;
mod short;

use std::process::ExitCode;

use api_admin::AdminConnection;
use api_admin::proto::cluster_client::ClusterClient;
use api_admin::proto::{ClusterStatus, GetHealthRequest, GetStatusRequest, Health, Problem, StatusFinding};
use clap::Args;
use node_common::findings::{Code, sentences};
use serde::Serialize;

use crate::terminal::Terminal;
use crate::{AdminError, FAILED, OutputFormat, UNAVAILABLE, output};

/// The last line of both forms, unless there are problems.
const NO_PROBLEMS: &str = "no problems found";

#[derive(Args)]
pub(crate) struct Detail {
    /// Print all tables and details. This is the default unless the output is a terminal.
    #[arg(long)]
    verbose: bool,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    status: ClusterStatus,
    /// `None` if that call has failed.
    health: Option<Health>,
}

/// `own_problem` concerns the caller's certificate, which only this side knows.
pub(crate) async fn status(
    node: &AdminConnection,
    own_problem: Option<String>,
    detail: Detail,
    form: OutputFormat,
) -> Result<ExitCode, AdminError> {
    let mut cluster = ClusterClient::new(node.channel());
    let mut admin = node.admin();
    let (status, health) = tokio::join!(
        admin.get_status(GetStatusRequest {}),
        cluster.get_health(GetHealthRequest::default())
    );
    let report = Report::new(
        status?.into_inner(),
        health.ok().map(tonic::Response::into_inner),
        own_problem,
    );
    if matches!(form, OutputFormat::Tables)
        && !detail.verbose
        && let Some(terminal) = Terminal::of_stdout()
        && let Some(text) = report.short_text(terminal)
    {
        output::write_line(&text).map_err(AdminError::Output)?;
    } else {
        form.write(&report, Report::full_text)?;
    }
    Ok(ExitCode::from(report.exit_code()))
}

impl Report {
    fn new(mut status: ClusterStatus, mut health: Option<Health>, own_problem: Option<String>) -> Self {
        if let Some(assessment) = health.as_mut().and_then(|health| health.assessment.as_mut()) {
            if let Some(what) = own_problem {
                let end = assessment.findings.partition_point(StatusFinding::is_problem);
                assessment
                    .findings
                    .insert(end, finding(Code::AdminCertificateExpiring, what));
            }
            // The two responses are from different moments, so the verdict must come from the one with the headline.
            status.problems = assessment.problems();
            status.leader.clone_from(&assessment.leader);
        } else {
            status
                .problems
                .extend(own_problem.map(|what| Problem { node: None, what }));
        }
        Self { status, health }
    }

    /// Already escaped for the terminal. `None` without an assessment.
    fn short_text(&self, terminal: Terminal) -> Option<String> {
        let health = self.health.as_ref()?;
        let assessment = health.assessment.as_ref()?;
        Some(short::render(&self.status, health, assessment, terminal))
    }

    fn full_text(&self) -> String {
        full::render(&self.status, self.health.as_ref())
    }

    fn exit_code(&self) -> u8 {
        match (&self.status.leader, self.status.problems.is_empty()) {
            (None, _) => UNAVAILABLE,
            (Some(_), false) => FAILED,
            (Some(_), true) => 0,
        }
    }
}

fn finding(code: Code, what: String) -> StatusFinding {
    StatusFinding {
        code: code.name().to_owned(),
        severity: code.severity().name().to_owned(),
        remedy: code.remedy().to_owned(),
        what,
        ..StatusFinding::default()
    }
}

fn survival(health: &Health) -> String {
    sentences::survival(
        health.survivable_node_failures,
        health.survivable_backend_failures,
        health.survivable_zone_failures,
        health.has_unreadable_objects(),
    )
}

#[cfg(test)]
mod tests {
    use api_admin::proto::{BackendSpace, NodeStatus};

    use super::*;

    fn on_terminal(report: &Report, width: usize, has_colour: bool) -> String {
        report.short_text(Terminal { width, has_colour }).unwrap()
    }

    fn short_text(report: &Report) -> String {
        on_terminal(report, 500, false)
    }

    /// Three nodes with a disk each, and no recovery kit. The other response has an outdated problem.
    fn three_nodes(mut findings: Vec<StatusFinding>) -> Report {
        let mut status = ClusterStatus::default();
        status.problems.push(Problem::default());
        let mut health = Health::default();
        for name in ["a", "b", "c"] {
            status.nodes.push(NodeStatus {
                name: name.to_owned(),
                reachable: true,
                ..NodeStatus::default()
            });
            let space = BackendSpace {
                node: Some(name.to_owned()),
                free_bytes: Some(14 << 30),
                ..BackendSpace::default()
            };
            health.spaces.push(space);
        }
        health.survivable_node_failures = Some(1);
        health.survivable_backend_failures = Some(1);
        health.recovery_kit = "missing".to_owned();
        findings.push(finding(Code::KitMissing, sentences::kit_missing().what));
        let assessment = health.assessment.get_or_insert_default();
        assessment.leader = Some("a".to_owned());
        assessment.summary = vec!["what fits".to_owned(), "what protects".to_owned()];
        assessment.findings = findings;
        Report::new(status, Some(health), None)
    }

    #[test]
    fn an_expiring_admin_certificate_is_a_problem() {
        for own_problem in [Some("it expires".to_owned()), None] {
            let is_expiring = own_problem.is_some();
            let healthy = three_nodes(Vec::new());
            let report = Report::new(healthy.status, healthy.health, own_problem);
            assert_eq!(report.status.problems.len(), usize::from(is_expiring));
            let findings = report.health.unwrap().assessment.unwrap().findings;
            assert_eq!(
                findings[0].code == Code::AdminCertificateExpiring.name(),
                is_expiring
            );
        }
    }

    #[test]
    fn a_healthy_status_fits_in_15_lines() {
        let text = on_terminal(&three_nodes(Vec::new()), 80, false);
        assert!(text.lines().count() <= 15, "{text}");
        assert!(text.contains("what fits\nwhat protects\n"), "{text}");
        assert_eq!(text.matches("14 GiB").count(), 3, "{text}");
    }

    #[test]
    fn both_forms_show_each_finding_once_and_only_problems_fail() {
        for (code, exit_code, ending) in [
            (Code::ProtectionOff, 0, "\nno problems found"),
            (Code::DiskFull, FAILED, "\n! cluster: two lines [disk-full]"),
        ] {
            let report = three_nodes(vec![finding(code, "two\nlines".to_owned())]);
            assert_eq!(report.exit_code(), exit_code);
            for text in [short_text(&report), report.full_text()] {
                assert!(text.starts_with("can survive 1 node failure or 1 backend failure now\n"));
                let remedy = format!("\n  {}", code.remedy());
                assert!(text.trim_end_matches(remedy.as_str()).ends_with(ending), "{text}");
                for once in ["\nleader a,", "[kit-missing]", code.name()] {
                    assert_eq!(text.matches(once).count(), 1, "{text}");
                }
            }
        }
    }

    #[test]
    fn refused_reads_replace_the_survivable_failures() {
        let report = three_nodes(vec![finding(Code::ObjectsUnreadable, "429".to_owned())]);
        for text in [short_text(&report), report.full_text()] {
            assert!(text.starts_with("some objects cannot be read now\n"), "{text}");
        }
    }

    #[test]
    fn only_the_short_form_groups_by_cause() {
        let mut findings = vec![finding(Code::BudgetSpent, "spent".to_owned())];
        for node in ["a", "b"] {
            let mut found = finding(Code::BudgetTooLow, "low; raise it".to_owned());
            found.node = Some(node.to_owned());
            findings.push(found);
        }
        findings.push(finding(Code::ObjectsUnreadable, "unreadable; wait".to_owned()));
        let report = three_nodes(findings);
        let short = [
            "! cluster: spent [budget-spent]",
            "  - unreadable [objects-unreadable]",
            "  - a, b: low [budget-too-low]",
            &format!("  {}", Code::BudgetSpent.remedy()),
        ]
        .join("\n");
        let full = [
            "! cluster: spent [budget-spent]",
            "! a: low; raise it [budget-too-low]",
            "! b: low; raise it [budget-too-low]",
            "! cluster: unreadable; wait [objects-unreadable]",
        ]
        .join("\n");
        assert!(short_text(&report).ends_with(&short), "{}", short_text(&report));
        assert!(report.full_text().ends_with(&full), "{}", report.full_text());
    }

    #[test]
    fn a_terminal_wraps_problems_below_their_mark() {
        let report = three_nodes(vec![finding(Code::DiskFull, "is full ! ".repeat(30))]);
        let text = on_terminal(&report, 80, false);
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
        assert_eq!(text.matches("\n!").count(), 1, "{text}");
        let unwrapped = text.replace("\n    ", " ");
        assert_eq!(unwrapped.matches("is full").count(), 30, "{text}");
    }

    #[test]
    fn colour_marks_findings_but_their_text_stays_escaped() {
        let report = three_nodes(vec![finding(Code::DiskFull, "\x1b[2J".to_owned())]);
        let coloured = on_terminal(&report, 80, true);
        assert!(
            coloured.contains("\n\x1b[31m! cluster: \\u{1b}[2J [disk-full]\x1b[0m\n"),
            "{coloured:?}"
        );
        assert!(!on_terminal(&report, 80, false).contains('\x1b'));
        let healthy = on_terminal(&three_nodes(Vec::new()), 80, true);
        assert!(
            healthy.ends_with("\x1b[32mno problems found\x1b[0m"),
            "{healthy:?}"
        );
    }

    #[test]
    fn a_command_in_the_message_is_not_repeated() {
        let command = "`holdfast admin backups recovery-kit FILE`";
        let report = three_nodes(vec![finding(Code::KitOutdated, format!("use {command}"))]);
        assert!(short_text(&report).ends_with("[kit-outdated]"));
    }

    #[test]
    fn a_status_without_an_assessment_has_the_full_form() {
        let report = Report::new(
            ClusterStatus::default(),
            Some(Health::default()),
            Some("late".into()),
        );
        let terminal = Terminal {
            width: 80,
            has_colour: false,
        };
        assert_eq!(report.short_text(terminal), None);
        assert!(report.full_text().ends_with("\n! cluster: late"));
        assert_eq!(report.exit_code(), UNAVAILABLE);
    }
}
