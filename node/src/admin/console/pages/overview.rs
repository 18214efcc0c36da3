//! Health, nodes and current traffic.

use api::admin::proto::usage_server::Usage;
use api::admin::proto::{Activity, ActivityInterval, GetActivityRequest};
use api::port::admin::{ClusterStatus, NodeStatus, Role};
use maud::{Markup, html};

use crate::admin::console::charts::Chart;
use crate::admin::console::context::{ConsoleContext, Problem};
use crate::admin::console::html::{Page, badge, card, count, heading, prose, table, tile};
use crate::human::{bytes, span};

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let (node, _) = context.authorize("GetStatus")?;
    let (status, activity) = tokio::join!(
        node.service()?.assess(),
        context.call("GetActivity", Usage::get_activity, GetActivityRequest {})
    );
    let (status, redundancy) = status?;
    let voters = || {
        status
            .nodes
            .iter()
            .filter(|node| matches!(node.role, Role::Leader | Role::Follower))
    };
    let total = voters().count();
    let up = voters().filter(|node| node.reachable).count();
    let survivable =
        |failures: Option<u32>| failures.map_or_else(|| "Unknown".to_owned(), |count| count.to_string());
    let content = html! {
        (heading("Overview", html! { "Seen from " (status.answered_by) }, html! {}))
        (health(&status))
        div.tiles {
            (tile("Leader", status.leader.as_deref().unwrap_or("None"), format!("Term {}", status.term)))
            (tile("Node failures survivable", survivable(redundancy.survivable_node_failures), format!("{up} of {total} voters reachable")))
            (tile("Backend failures survivable", survivable(redundancy.survivable_backend_failures), format!("Replication factor {}", redundancy.replication_factor)))
            (tile("Metadata backup", status.backup_age_ms.map_or_else(|| "None".to_owned(), |age| format!("{} ago", span(age))), "Automatic or manual"))
        }
        (traffic(&activity?))
        (card("Nodes", table("Nodes", &["Node", "Role", "S3 address", "Version", "Uptime", ">Log lag", ">Free disk"], html! {
            @for node in &status.nodes { (row(node)) }
        })))
    };
    Ok(Page::new("Overview", content).live())
}

fn health(status: &ClusterStatus) -> Markup {
    let (tone, title) = match (&status.leader, status.problems.len()) {
        (None, _) => ("bad", "The cluster has no leader".to_owned()),
        (_, 0) => ("good", "All is well".to_owned()),
        (_, 1) => ("warn", "1 problem needs attention".to_owned()),
        (_, problems) => ("warn", format!("{problems} problems need attention")),
    };
    html! {
        section.health.(tone) {
            h2 { (title) }
            @if status.leader.is_none() { p { "An election takes a few seconds. If this lasts, start or reconnect a majority of the nodes." } }
            @if status.problems.is_empty() { p { "Every node is reachable, and nothing needs your attention." } } @else {
                ul { @for problem in &status.problems {
                    li { @if let Some(node) = &problem.node { strong { (node) ": " } } (prose(&problem.what)) }
                } }
            }
        }
    }
}

fn traffic(activity: &Activity) -> Markup {
    let seconds = activity.interval_ms as f64 / 1e3;
    let chart = |title, value: &dyn Fn(&ActivityInterval) -> f64, format: &dyn Fn(f64) -> String| {
        let last = activity.intervals.len().saturating_sub(1).max(1) as f64;
        let points = activity
            .intervals
            .iter()
            .enumerate()
            .map(|(index, interval)| (index as f64 / last, value(interval)));
        let summary = format(activity.intervals.last().map_or(0.0, value));
        Chart {
            title,
            summary,
            points: points.collect(),
            forecast: None,
            limit: None,
            times: ["5 min ago", "now"],
            format,
        }
        .render()
    };
    let rate = |rate: f64| {
        if rate < 10.0 {
            format!("{rate:.1}/s")
        } else {
            format!("{}/s", count(rate as u64))
        }
    };
    html! {
        section.card.charts aria-label="Traffic of the whole cluster" {
            (chart("Requests", &|interval| interval.requests as f64 / seconds, &rate))
            (chart("Mean time to first byte", &|interval| interval.latency_us as f64 / 1e3 / interval.requests.max(1) as f64, &|ms| format!("{ms:.1} ms")))
            (chart("Server errors", &|interval| interval.errors as f64 / seconds, &rate))
        }
    }
}

fn row(node: &NodeStatus) -> Markup {
    let role = match node.role {
        _ if !node.reachable => badge("bad", "Unreachable"),
        Role::Leader => badge("info", "Leader"),
        role => badge("", format!("{role:?}")),
    };
    html! {
        tr {
            th scope="row" { (node.name) }
            td { (role) @if node.leaving { " " (badge("warn", "Leaving")) } }
            @if let Some(report) = node.report.as_ref().filter(|_| node.reachable) {
                td { code { (report.s3_address) } }
                td { (report.version) }
                td { (span(report.uptime_ms)) }
                td.number { (count(report.lag)) }
                td.number { (bytes(report.disk_free)) small { " of " (bytes(report.disk_total)) } }
            } @else {
                td colspan="5" { small { "No recent report" } }
            }
        }
    }
}
