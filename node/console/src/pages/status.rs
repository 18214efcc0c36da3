//! The summary and findings of `holdfast admin status`, at the top of Overview and Backends.

use api_admin::proto::{Health, StatusFinding};
use maud::{Html, html};
use node_common::findings::groups::{self, Group, Line, Reported};
use node_common::findings::sentences;

use super::remedies::{self, RemedyLink};
use super::safety;
use crate::context::ConsoleContext;
use crate::html::{badge, name, prose};
use crate::problem::terms::translate;

pub(super) fn section(context: &ConsoleContext<'_>, health: &Health) -> Html {
    content(health, |link| link.is_offered(context))
}

pub(super) fn content(health: &Health, is_offered: impl Fn(&RemedyLink) -> bool) -> Html {
    let Some(assessment) = &health.assessment else {
        return html! {};
    };
    let verdict = safety::verdict(health, assessment);
    let survival = sentences::survival(
        health.survivable_node_failures,
        health.survivable_backend_failures,
        health.survivable_zone_failures,
        health.has_unreadable_objects(),
    );
    let groups = groups::by_cause(assessment.findings.iter().map(reported));
    html! {
        section.health.(verdict.tone) {
            h2 { (capitalized(&verdict.sentence)) "." }
            p {
                // Otherwise it would repeat the verdict.
                @if !health.has_unreadable_objects() { (capitalized(&survival)) ". " }
                @for line in &assessment.summary { (capitalized(line)) ". " }
                @if !groups.iter().any(|group| group.is_problem) { "No problems found." }
            }
            @for group in &groups { (folded(group, &links(group, &assessment.findings, &is_offered))) }
        }
    }
}

fn reported(finding: &StatusFinding) -> Reported<'_> {
    Reported {
        code: &finding.code,
        is_problem: finding.is_problem(),
        node: finding.node.as_deref(),
        subject: &finding.subject,
        backends: &finding.backends,
        what: &finding.what,
        remedy: &finding.remedy,
    }
}

/// The controls that end the group's causes.
fn links(
    group: &Group<'_>,
    findings: &[StatusFinding],
    is_offered: &impl Fn(&RemedyLink) -> bool,
) -> Vec<RemedyLink> {
    let is_cause = |finding: &&StatusFinding| {
        let mut causes = group.causes.iter();
        causes.any(|line| line.code == finding.code && line.what == finding.what)
    };
    let mut links = Vec::new();
    for link in findings.iter().filter(is_cause).flat_map(remedies::links) {
        if !links.contains(&link) && is_offered(&link) {
            links.push(link);
        }
    }
    links
}

/// One line for the first cause, which unfolds to the other causes, the consequences and the remedy.
fn folded(group: &Group<'_>, links: &[RemedyLink]) -> Html {
    let Some((first, others)) = group.causes.split_first() else {
        return html! {};
    };
    let label = match (group.is_outage, group.is_problem) {
        (true, _) => badge("bad", "Outage"),
        (false, true) => badge("warn", "Problem"),
        (false, false) => badge("info", "Note"),
    };
    let more = others.len() + group.consequences.len();
    html! {
        details data-key=(first.code) {
            summary { (label) " " span.what { (message(first)) } @if more > 0 { " " small { (more) " more" } } }
            @if more > 0 {
                ul {
                    @for line in others.iter().chain(&group.consequences) { li { (message(line)) } }
                }
            }
            @if let Some(remedy) = group.remedy { p { (prose(remedy)) } }
            @if !links.is_empty() {
                div.controls { @for link in links { a.button href=(link.target) { (name(&link.label)) } } }
            }
        }
    }
}

fn message(line: &Line<'_>) -> Html {
    html! {
        @if !line.nodes.is_empty() { strong { (line.nodes.join(", ")) ": " } }
        (prose(&translate(line.what))) " " small { "[" (line.code) "]" }
    }
}

fn capitalized(line: &str) -> String {
    let mut line = line.to_owned();
    if let Some(first) = line.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(findings: Vec<StatusFinding>) -> String {
        let mut health = Health::default();
        health.assessment.get_or_insert_default().findings = findings;
        content(&health, |link| link.label != "Edit hidden").into_string()
    }

    #[test]
    fn notes_and_problems_are_shown_as_text() {
        for severity in ["note", "problem"] {
            let finding = StatusFinding {
                severity: severity.to_owned(),
                what: "no recovery kit <yet>".to_owned(),
                ..StatusFinding::default()
            };
            let page = page(vec![finding]);
            assert!(page.contains("no recovery kit &lt;yet&gt;"), "{page}");
            assert_eq!(page.contains("No problems found"), severity == "note");
        }
    }

    #[test]
    fn finding_names_no_config_key() {
        let page = page(vec![StatusFinding {
            severity: "note".to_owned(),
            what: "delete objects, or raise the bucket's `quota_bytes`".to_owned(),
            ..StatusFinding::default()
        }]);
        assert!(page.contains("delete objects, or raise its quota"), "{page}");
    }

    #[test]
    fn a_cause_links_once_to_each_control_that_is_offered() {
        let spent = |backend: &str, budget: &str| StatusFinding {
            code: "budget-spent".to_owned(),
            severity: "problem".to_owned(),
            subject: backend.to_owned(),
            what: format!("{backend} has spent {budget}"),
            ..StatusFinding::default()
        };
        let page = page(vec![
            spent("east", "egress"),
            spent("east", "requests"),
            spent("hidden", "egress"),
        ]);
        assert_eq!(page.matches("href=").count(), 1, "{page}");
        assert!(page.contains("href=\"backend?name=east\""), "{page}");
    }

    #[test]
    fn a_problem_of_several_nodes_is_one_line() {
        let on = |node: &str| StatusFinding {
            code: "backend-unusable".to_owned(),
            severity: "problem".to_owned(),
            node: Some(node.to_owned()),
            what: "cannot use east".to_owned(),
            remedy: "Probe it.".to_owned(),
            ..StatusFinding::default()
        };
        let page = page(vec![on("one"), on("two")]);
        for once in ["<details", "one, two: ", "cannot use east", "Probe it."] {
            assert_eq!(page.matches(once).count(), 1, "{once}: {page}");
        }
    }
}
