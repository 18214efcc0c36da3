//! Backends with their capacity, budgets and maintenance.

use api_admin::proto::{
    Backend, BackendState, BackendUsage, BudgetUsage, Drain, GetBackendUsageRequest, GetRebalanceRequest,
    Health, ListBackendsRequest, ListDrainsRequest, Rebalance,
};
use maud::{Html, html};
use node_common::human::{bytes, day, money, span};
use raft_time::{Clock, SystemClock};

use crate::backend_forms::removal;
use crate::charts::Chart;
use crate::context::ConsoleContext;
use crate::html::{Page, action, badge, bar, count, destructive, empty, heading, prose, table, url};
use crate::problem::Problem;
use crate::{backend_forms, calls};

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let backends = context
        .call::<calls::ListBackends>(ListBackendsRequest {})
        .await?
        .backends;
    let drains = context
        .call::<calls::ListDrains>(ListDrainsRequest {})
        .await?
        .drains;
    let usage = context
        .call::<calls::GetBackendUsage>(GetBackendUsageRequest::default())
        .await?;
    let plan = context
        .call::<calls::GetRebalance>(GetRebalanceRequest::default())
        .await?;
    let (_, health) = context.call::<calls::GetHealth>(()).await?;
    let classes = super::classes::section(context).await?;
    // The page must work without readable settings too.
    let settings = context
        .console
        .services
        .settings()
        .ok()
        .map(|(_, settings)| settings);
    let stored = backends.iter().map(|backend| backend.stored_bytes).sum();
    let content = html! {
        (heading("Backends", html! { (bytes(stored)) " stored, replicas included" }, backend_forms::add_dialog(context)?))
        (super::status::section(context, &health))
        @for backend in backends.iter().filter(|backend| backend.state() != BackendState::Removed) {
            @let drain = drains.iter().find(|drain| drain.backend == backend.name);
            section.card id=(format!("backend-{}", backend.name)) aria-label=(backend.name) {
                (summary(context, backend, drain, plan.cordoned.contains(&backend.name)))
                @if let Some(drain) = drain { (progress(drain, removal::is_allowed(context))) }
                @for usage in usage.backends.iter().filter(|usage| usage.name == backend.name && !usage.removed) { (month(usage)) }
            }
        }
        @if let Some(settings) = &settings {
            (removal::leftovers(context, &backends, settings))
            (super::placement::card(context, &backends, settings))
        }
        @if !health.spaces.is_empty() { section.card id="space" { h2 { "Space" } (spaces(&health)) } }
        (classes)
        section.card id="rebalance" { h2 { "Rebalance" } (rebalance(context, &plan, &usage.currency)) }
    };
    Ok(Page::new("Backends", content).live())
}

/// The state in the operator's terms. A backend record stays `Draining` until the backend is removed.
pub(super) fn state_label(backend: &Backend, drain: Option<&Drain>) -> String {
    match drain {
        Some(drain) if drain.abandons || (drain.removes && drain.replicas_left == 0) => "Removing".to_owned(),
        Some(drain) if drain.replicas_left == 0 => "Drained".to_owned(),
        _ => format!("{:?}", backend.state()),
    }
}

fn summary(
    context: &ConsoleContext<'_>,
    backend: &Backend,
    drain: Option<&Drain>,
    is_cordoned: bool,
) -> Html {
    let link = |action, is_on: bool| {
        url(
            action,
            &[("name", &backend.name), ("on", if is_on { "1" } else { "" })],
        )
    };
    let used = backend.stored_bytes + backend.garbage_bytes;
    let is_attaching = backend.state() == BackendState::Attaching;
    let is_drained = drain.is_some_and(|drain| drain.replicas_left == 0 && !drain.removes);
    let consequence = format!(
        "{} replicas ({}) move from {} to the other backends, which costs requests and egress. No object is lost.",
        count(backend.replicas),
        bytes(backend.stored_bytes),
        backend.name
    );
    html! {
        header.heading {
            div {
                h2 {
                    (backend.name) " " (badge("", &backend.kind)) " "
                    (badge(if backend.state() == BackendState::Active { "good" } else { "info" }, state_label(backend, drain)))
                    @if is_cordoned { " " (badge("warn", "Cordoned")) }
                    @if !backend.unusable_from.is_empty() { " " (badge("bad", "Failing")) }
                }
                p {
                    (count(backend.replicas)) " replicas · " (bytes(backend.garbage_bytes)) " awaiting deletion · "
                    @if backend.unusable_from.is_empty() { "breaker closed on all nodes" }
                    @else { "breaker open or no access on " (backend.unusable_from.join(", ")) }
                }
            }
            @if context.may::<calls::ChangeBackend>() {
                div.controls {
                    (backend_forms::edit_link(context, &backend.name))
                    (action("Probe", &link("probe", false)))
                    (action(if is_cordoned { "Uncordon" } else { "Cordon" }, &link("cordon", !is_cordoned)))
                    @if backend.state() == BackendState::Active { (destructive("Drain", &link("drain", true), &consequence)) }
                    @if drain.is_some_and(|drain| !drain.abandons) { (action("Cancel drain", &link("drain", false))) }
                    @if (is_drained || is_attaching) && removal::is_allowed(context) { (removal::button(&backend.name)) }
                }
            }
        }
        div.meter {
            @if backend.quota_bytes > 0 { (bar("Quota used", used, backend.quota_bytes)) }
            span { strong { (bytes(used)) } @if backend.quota_bytes > 0 { " of " (bytes(backend.quota_bytes)) } @else { " stored, no quota" } }
        }
    }
}

fn spaces(health: &Health) -> Html {
    let titles = [
        "Backend",
        ">Stored",
        ">Garbage",
        ">Backups",
        ">Reserved",
        ">Free",
        ">Other",
    ];
    let rows = html! {
        @for space in &health.spaces {
            tr {
                th scope="row" { (space.backend) }
                @for size in [space.stored_bytes, space.garbage_bytes, space.backup_bytes, space.reserved_bytes] {
                    td.number { (bytes(size)) }
                }
                @for size in [space.free_bytes, space.other_bytes] {
                    td.number { @if let Some(size) = size { (bytes(size)) } @else { "–" } }
                }
            }
        }
    };
    html! {
        (table("Space by backend", &titles, rows))
        p.hint { "Stored includes history and snapshots. Reserved is set aside for writes. Other is the disk reserve and other files." }
        @for advice in &health.space_advice { p { (prose(advice)) "." } }
    }
}

fn progress(drain: &Drain, may_remove: bool) -> Html {
    if drain.replicas_left == 0 && !drain.removes {
        let next = if may_remove {
            "You can now remove it."
        } else {
            "An admin with access to all buckets can now remove it."
        };
        return html! { p { "It holds no replicas, and gets no new ones. " (next) } };
    }
    html! {
        @if drain.replicas_left == 0 {
            p { "It is removed once its old replicas are deleted. Those are kept for a while, for running reads and recent backups." }
        } @else {
            div.meter {
                progress aria-label="Drain progress" value=(drain.replicas.saturating_sub(drain.replicas_left)) max=(drain.replicas.max(1)) {}
                span { (count(drain.replicas_left)) " replicas left" @if let Some(left) = drain.remaining_ms { ", about " (span(left)) } }
            }
        }
        @for reason in &drain.waits_for { p { small { (prose(reason)) } } }
    }
}

fn month(usage: &BackendUsage) -> Html {
    html! {
        div.charts { @for budget in &usage.budgets { div { (curve(usage, budget)) } } }
        @if let Some(cost) = super::capacity::cost(usage) { p { "Cost in " (usage.month) ": " (cost) } }
    }
}

fn curve(usage: &BackendUsage, budget: &BudgetUsage) -> Html {
    let format = |amount: f64| {
        if budget.unit == "bytes" {
            bytes(amount as u64)
        } else {
            count(amount as u64)
        }
    };
    let time = |at: u64| {
        (at.saturating_sub(usage.start_ms) as f64 / (usage.end_ms - usage.start_ms) as f64).min(1.0)
    };
    let history = budget
        .history
        .iter()
        .map(|point| (time(point.at_ms), point.used as f64));
    // Nothing was used before the day of the first report.
    let start = budget
        .history
        .first()
        .map_or(0.0, |first| time(first.at_ms.saturating_sub(86_400_000)));
    let now = (time(SystemClock.now().0), budget.used as f64);
    let limit = budget.limit.map(|limit| limit as f64);
    let chart = Chart {
        title: &budget.name,
        summary: format!(
            "{}{}",
            format(now.1),
            limit
                .map(|limit| format!(" of {}", format(limit)))
                .unwrap_or_default()
        ),
        points: [(0.0, 0.0), (start, 0.0)]
            .into_iter()
            .chain(history)
            .chain([now])
            .collect(),
        forecast: limit.map(|_| budget.forecast as f64),
        limit,
        times: [&day(usage.start_ms), &day(usage.end_ms)],
        format: &format,
    };
    html! {
        (chart.render())
        @if budget.spent { (badge("bad", "Budget spent")) }
        @else if let Some(at) = budget.exhausted_ms { (badge("warn", format!("Runs out on {}", day(at)))) }
        @else if limit.is_some() { small { "Forecast " (format(budget.forecast as f64)) } }
        @else { small { "No budget" } }
    }
}

fn rebalance(context: &ConsoleContext<'_>, plan: &Rebalance, currency: &str) -> Html {
    if !plan.refusal.is_empty() {
        return html! { p { (plan.refusal) } };
    }
    let left: u64 = plan.flows.iter().map(|flow| flow.bytes).sum();
    html! {
        p { (format!("Strategy {}; imbalance {:.0} %, threshold {:.0} %.", plan.strategy, plan.imbalance * 100.0, plan.threshold * 100.0)) }
        @if plan.running || plan.moved_replicas > 0 {
            div.meter {
                progress aria-label="Rebalance progress" value=(plan.moved_bytes) max=((plan.moved_bytes + left).max(1)) {}
                span { @if plan.paused { "Paused" } @else if plan.running { "Running" } @else { "Last run" } ": moved " (count(plan.moved_replicas)) " replicas, " (bytes(plan.moved_bytes)) }
            }
        }
        @if plan.flows.is_empty() { (empty("Nothing to move", "The backends are balanced within the threshold.")) } @else {
            (table("Planned moves", &["From", "To", ">Replicas", ">Size", ">Requests", ">Cost"], html! {
                @for flow in &plan.flows {
                    tr {
                        td { (flow.from) } td { (flow.to) }
                        td.number { (count(flow.replicas)) } td.number { (bytes(flow.bytes)) } td.number { (count(flow.requests)) }
                        td.number { @if let Some(cost) = flow.cost { (money(cost, currency)) } @else { "–" } }
                    }
                }
            }))
            @if context.may::<calls::ControlJob>() && !plan.running { footer { (action("Start rebalance", &url("run-job", &[("name", "rebalance")]))) } }
        }
    }
}
