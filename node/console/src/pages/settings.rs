//! The cluster settings, and how the nodes' files differ from them.

use api_admin::proto::{GetSettingsRequest, GetStatusRequest, NodeStatus};
use maud::{Html, html};
use node_common::human::{moment, printable};

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, card, empty, heading, name, prose, table};
use crate::problem::Problem;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let settings = context.call::<calls::GetSettings>(GetSettingsRequest {}).await?;
    let status = Box::pin(context.call::<calls::GetStatus>(GetStatusRequest {})).await?;
    let alerts = Box::pin(crate::alerts::card(context, settings.revision)).await?;
    let content = html! {
        (heading("Settings", format!("Revision {}, applied on {} through {}", settings.revision, moment(settings.taken_ms), settings.taken_by), html! {}))
        (alerts)
        (card("Drift", drift(&status.nodes)))
        (card("Cluster settings", html! { p { "Values that differ from the defaults. Secrets are left out." } pre tabindex="0" { (printable(&settings.yaml)) } }))
    };
    Ok(Page::new("Settings", content))
}

fn drift(nodes: &[NodeStatus]) -> Html {
    let value = |value: &Option<String>| name(value.as_deref().unwrap_or("not set"));
    let rows = html! {
        @for node in nodes {
            // The leader keeps the last report of a node that is down, whose file may have changed since.
            @if let Some(report) = node.report.as_ref().filter(|_| node.reachable) {
                @for drift in &report.drift {
                    tr { th scope="row" { (node.name) } td { code { (drift.key) } } td.wrap { (value(&drift.before)) } td.wrap { (value(&drift.after)) } }
                }
                @for key in &report.awaiting_restart {
                    tr { th scope="row" { (node.name) } td { code { (key) } } td colspan="2" { "Takes effect when this node restarts" } }
                }
            } @else {
                tr { th scope="row" { (node.name) } td colspan="3" { "Unknown: this node has sent no recent report" } }
            }
        }
    };
    html! {
        @if crate::html::is_blank(&rows) { (empty("No drift", "Every node's configuration file matches the cluster settings.")) } @else {
            (table("Drift", &["Node", "Key", "In the cluster", "In its file"], rows))
            footer { small { (prose("The cluster's value is in effect. Correct a file that differs and reload, or use `holdfast admin cluster settings apply`.")) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use api_admin::proto::NodeReport;

    use super::*;

    #[test]
    fn the_file_of_a_node_that_is_down_is_unknown() {
        for (reachable, has_report) in [(true, true), (false, true), (true, false)] {
            let node = NodeStatus {
                reachable,
                report: has_report.then(NodeReport::default),
                ..NodeStatus::default()
            };
            let card = drift(&[node]).into_string();
            assert_eq!(card.contains("file matches"), reachable && has_report, "{card}");
            assert_ne!(card.contains("Unknown"), reachable && has_report, "{card}");
        }
    }
}
