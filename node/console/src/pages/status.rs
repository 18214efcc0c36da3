//! The summary and findings of `holdfast admin status`, at the top of Overview and Backends.

use api_admin::proto::{Health, StatusFinding};
use maud::{Markup, html};
use node_common::findings::sentences;

use crate::html::{badge, prose};

pub(super) fn section(health: &Health) -> Markup {
    let Some(assessment) = &health.assessment else {
        return html! {};
    };
    let has_problems = assessment.findings.iter().any(StatusFinding::is_problem);
    let tone = if assessment.leader.is_none() || health.unreadable_blobs > 0 {
        "bad"
    } else if has_problems {
        "warn"
    } else {
        "good"
    };
    let survival = sentences::survival(
        health.survivable_node_failures,
        health.survivable_backend_failures,
        health.survivable_zone_failures,
        health.unreadable_blobs,
    );
    html! {
        section.health.(tone) {
            h2 { (capitalized(&survival)) }
            @for line in &assessment.summary { p { (capitalized(line)) "." } }
            @if !has_problems { p { "No problems found." } }
            @if !assessment.findings.is_empty() {
                ul { @for finding in &assessment.findings { (item(finding)) } }
            }
        }
    }
}

fn item(finding: &StatusFinding) -> Markup {
    html! {
        li {
            @if finding.is_problem() { (badge("warn", "Problem")) } @else { (badge("info", "Note")) }
            " "
            @if let Some(node) = &finding.node { strong { (node) ": " } }
            (prose(&finding.what)) " [" (finding.code) "]"
            @if finding.is_problem() { br; (prose(&finding.remedy)) }
        }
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

    #[test]
    fn notes_and_problems_are_shown_as_text() {
        for severity in ["note", "problem"] {
            let mut finding = StatusFinding::default();
            finding.severity = severity.to_owned();
            finding.what = "no recovery kit <yet>".to_owned();
            let mut health = Health::default();
            health.assessment.get_or_insert_default().findings.push(finding);
            let page = section(&health).into_string();
            assert!(page.contains("no recovery kit &lt;yet&gt;"), "{page}");
            assert_eq!(page.contains("No problems found"), severity == "note");
        }
    }
}
