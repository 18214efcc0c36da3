//! Whether the data is safe, the space, budgets and cost of the backends, then traffic and nodes.

use api_admin::proto::{
    Activity, ActivityInterval, ClusterStatus, GetActivityRequest, Health, NodeStatus, RestorableSpan, Role,
};
use maud::{Html, html};
use node_common::human::{bytes, moment, span};
use raft_machine::{Fault, ReadTables, history, queries};

use crate::charts::Chart;
use crate::context::ConsoleContext;
use crate::html::{Page, badge, card_with, count, heading, notice, table, tile};
use crate::problem::Problem;
use crate::{calls, invitations};

/// The sums over all buckets and backends.
#[derive(Default)]
struct Totals {
    objects: u64,
    /// Of all versions, without replication.
    bytes: u64,
    backend_bytes: u64,
    history_bytes: u64,
}

impl Totals {
    fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        let mut totals = Self::default();
        for (id, _) in queries::buckets_after(tables, None, usize::MAX)? {
            let counters = queries::bucket_counters(tables, id)?;
            totals.objects += counters.objects;
            totals.bytes += counters.bytes;
        }
        for (id, _) in queries::backends(tables)? {
            let counters = queries::backend_counters(tables, id)?;
            totals.backend_bytes += counters.stored_bytes + counters.original_bytes;
        }
        for (id, record) in history::records_after(tables, None, usize::MAX)? {
            totals.history_bytes += history::retained_bytes(tables, id, &record)?;
        }
        Ok(totals)
    }
}

/// The parts of the page. A part that fails hides no other.
struct Parts {
    findings: Html,
    capacity: Result<Html, Problem>,
    totals: Result<Totals, Problem>,
    activity: Result<Activity, Problem>,
    invited: Result<Html, Problem>,
    invite_form: Html,
}

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    context.require::<calls::GetHealth>()?;
    let invited = invitations::list(context).await;
    let (status, activity) = tokio::join!(
        context.call::<calls::GetHealth>(()),
        context.call::<calls::GetActivity>(GetActivityRequest {})
    );
    let (status, redundancy) = status?;
    let assessment = redundancy.assessment.as_ref();
    let capacity = if assessment.is_some_and(|assessment| assessment.leader.is_some()) {
        Box::pin(super::capacity::section(context, &redundancy, &status.nodes)).await
    } else {
        // Its calls would wait for a leader.
        Ok(html! {})
    };
    // No read barrier, because this page must work without a leader.
    let view = context.tables();
    let totals = raft_time::spawn_blocking(move || Totals::read(&view)).await;
    let totals = totals
        .map_err(Problem::internal)
        .and_then(|read| read.map_err(Problem::from));
    let parts = Parts {
        findings: super::status::section(context, &redundancy),
        capacity,
        totals,
        activity,
        invited,
        invite_form: invitations::form(context, &status.nodes),
    };
    Ok(Page::new("Overview", content(&status, &redundancy, parts)).live())
}

fn content(status: &ClusterStatus, redundancy: &Health, parts: Parts) -> Html {
    let voters = || {
        status
            .nodes
            .iter()
            .filter(|node| matches!(node.role(), Role::Leader | Role::Follower | Role::Promoting))
    };
    let total = voters().count();
    let up = voters().filter(|node| node.reachable).count();
    let nodes = html! {
        p.hint {
            (up) " of " (total) " voters reachable. "
            @if let Some(leader) = &status.leader { "The leader is " (leader) ", in term " (status.term) "." }
        }
        (table("Nodes", &["Node", "Role", "S3 address", "Version", "Uptime", ">Log lag", ">Free for metadata"], html! {
            @for node in &status.nodes { (row(node)) }
        }))
    };
    html! {
        (heading("Overview", html! { "Reported by node " (status.answered_by) }, html! {}))
        (parts.findings)
        (or_notice("The use of the backends is unknown", parts.capacity))
        (or_notice("The traffic is unknown", parts.activity.map(|activity| traffic(&activity))))
        (card_with("Nodes", parts.invite_form, nodes))
        div.tiles {
            (or_notice("The totals are unknown", parts.totals.map(|totals| stored(&totals))))
            (restorable(redundancy.restorable.as_ref()))
            (tile("Metadata backup", status.backup_age_ms.map_or_else(|| "None".to_owned(), |age| format!("{} ago", span(age))), "Automatic or manual"))
        }
        (or_notice("The invitations are unknown", parts.invited))
    }
}

fn or_notice(title: &str, part: Result<Html, Problem>) -> Html {
    part.unwrap_or_else(|problem| notice("warn", title, problem.message))
}

fn stored(totals: &Totals) -> Html {
    html! {
        (tile("Stored", bytes(totals.bytes), html! {
            (count(totals.objects)) @if totals.objects == 1 { " object, " } @else { " objects, " } (bytes(totals.backend_bytes)) " on backends"
        }))
        (tile("History", bytes(totals.history_bytes), "Deleted and overwritten objects"))
    }
}

fn restorable(restorable: Option<&RestorableSpan>) -> Html {
    let Some(restorable) = restorable else {
        return tile("Restorable span", "None", "There is no automatic backup");
    };
    // Rounded up as in `admin status`, so that a restore to the first time as shown is inside the span.
    let time = |millis: u64| moment(millis.next_multiple_of(1000));
    let length = span(restorable.until_ms.saturating_sub(restorable.since_ms));
    let range = format!("{} to {}", time(restorable.since_ms), time(restorable.until_ms));
    tile("Restorable span", length, range)
}

fn traffic(activity: &Activity) -> Html {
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

fn row(node: &NodeStatus) -> Html {
    let role = match node.role() {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_parts_leave_the_status_visible() {
        let mut health = Health::default();
        health
            .assessment
            .get_or_insert_default()
            .summary
            .push("What fits".to_owned());
        let parts = Parts {
            findings: crate::pages::status::content(&health, |_| true),
            capacity: Err(Problem::internal("No usage")),
            totals: Err(Problem::internal("Bad <row>")),
            activity: Err(Problem::internal("No reports")),
            invited: Err(Problem::internal("No tokens")),
            invite_form: html! {},
        };
        let page = content(&ClusterStatus::default(), &health, parts).into_string();
        for words in [
            "What fits",
            "Nodes",
            "Bad &lt;row&gt;",
            "No usage",
            "No reports",
            "No tokens",
        ] {
            assert!(page.contains(words), "{words}: {page}");
        }
    }
}
