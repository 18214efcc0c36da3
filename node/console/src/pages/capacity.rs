//! The Overview's table of backends: how full each is, when its budgets run out, and what the month costs.

use api_admin::proto::{
    Backend, BackendSpace, BackendState, BackendUsage, BudgetUsage, Drain, GetBackendUsageRequest,
    GetBackendUsageResponse, Health, ListBackendsRequest, ListDrainsRequest, NodeStatus,
};
use maud::{Html, html};
use node_common::findings::Code;
use node_common::human::{bytes, day, money};

use super::backends::state_label;
use crate::context::ConsoleContext;
use crate::html::{badge, bar, card_with, count, prose, table};
use crate::problem::Problem;
use crate::{backend_forms, calls};

const NO_CURRENCY: &str = "Costs are in the currency of the prices that you entered. To name it, add `cost: {currency: USD}` \
    with `holdfast admin cluster settings edit`.";

pub(super) async fn section(
    context: &ConsoleContext<'_>,
    health: &Health,
    nodes: &[NodeStatus],
) -> Result<Html, Problem> {
    let (backends, usage) = tokio::join!(
        context.call::<calls::ListBackends>(ListBackendsRequest {}),
        context.call::<calls::GetBackendUsage>(GetBackendUsageRequest::default())
    );
    let backends = backends?.backends;
    let usage = usage?;
    let mut drains = Vec::new();
    if backends
        .iter()
        .any(|backend| backend.state() == BackendState::Draining)
    {
        drains = context
            .call::<calls::ListDrains>(ListDrainsRequest {})
            .await?
            .drains;
    }
    Ok(html! {
        (content(&backends, &drains, &usage, health, |name| backend_forms::edit_link(context, name)))
        @if let Some(cache) = &usage.cache { (super::cache::card(context, cache, &usage.currency, nodes)) }
    })
}

fn content(
    backends: &[Backend],
    drains: &[Drain],
    month: &GetBackendUsageResponse,
    health: &Health,
    edit_link: impl Fn(&str) -> Html,
) -> Html {
    let rows = html! {
        @for backend in backends.iter().filter(|backend| backend.state() != BackendState::Removed) {
            @let usage = month.backends.iter().find(|usage| usage.name == backend.name && !usage.removed);
            tr {
                th scope="row" { (backend.name) (badges(backend, drains, health)) }
                td.gauges { (space(backend, health.spaces.iter().find(|space| space.backend == backend.name))) }
                td.gauges { @if let Some(usage) = usage { (budgets(usage)) } }
                td.number {
                    @if let Some(cost) = usage.and_then(cost) { (cost) } @else { small { "No prices" } }
                }
                td { div.controls { (edit_link(&backend.name)) } }
            }
        }
        // They are part of the total, so the rows would not add up without them.
        @for usage in month.backends.iter().filter(|usage| usage.removed) {
            @if let Some(cost) = cost(usage) {
                tr { th scope="row" { (usage.name) " " (badge("info", "Removed")) } td {} td {} td.number { (cost) } td {} }
            }
        }
    };
    let titles = ["Backend", "Space", "Budgets", ">Cost this month", ""];
    let backends = html! {
        (table("Backends", &titles, rows))
        @if month.cost.is_some() && month.currency.is_empty() { footer { small { (prose(NO_CURRENCY)) } } }
    };
    card_with("Backends", total_cost(month), backends)
}

fn badges(backend: &Backend, drains: &[Drain], health: &Health) -> Html {
    let drain = drains.iter().find(|drain| drain.backend == backend.name);
    let mut findings = health
        .assessment
        .iter()
        .flat_map(|assessment| &assessment.findings);
    let is_cordoned =
        findings.any(|found| found.code == Code::BackendCordoned.name() && found.subject == backend.name);
    html! {
        @if !backend.unusable_from.is_empty() { " " (badge("bad", "Failing")) }
        @if backend.state() != BackendState::Active { " " (badge("info", state_label(backend, drain))) }
        @if is_cordoned { " " (badge("warn", "Cordoned")) }
    }
}

/// Everything that the cluster keeps on the backend, against its quota or else its disk.
fn space(backend: &Backend, space: Option<&BackendSpace>) -> Html {
    let backups = space.map_or(0, |space| space.backup_bytes);
    let used = backend.stored_bytes + backend.garbage_bytes + backups;
    let free = space.and_then(|space| space.free_bytes);
    let label = format!("Space used on {}", backend.name);
    html! {
        div.gauge {
            @if backend.quota_bytes > 0 {
                span { (bytes(used)) " of " (bytes(backend.quota_bytes)) } small { "Quota" }
                (bar(&label, used, backend.quota_bytes))
            } @else if let Some(free) = free {
                span { (bytes(used)) } small { (bytes(free)) " free on disk" }
                (bar(&label, used, used.saturating_add(free)))
            } @else {
                span { (bytes(used)) } small { "No quota" }
            }
            @if backend.garbage_bytes > 0 { small { (bytes(backend.garbage_bytes)) " of it awaits deletion" } }
        }
    }
}

fn budgets(usage: &BackendUsage) -> Html {
    html! {
        @if usage.budgets.iter().all(|budget| budget.limit.is_none()) { small { "None" } }
        @for budget in &usage.budgets {
            @if let Some(limit) = budget.limit { (gauge(usage, budget, limit)) }
        }
    }
}

fn gauge(usage: &BackendUsage, budget: &BudgetUsage, limit: u64) -> Html {
    let amount = if budget.unit == "bytes" { bytes } else { count };
    html! {
        div.gauge {
            span { (budget.name) " " (amount(budget.used)) " of " (amount(limit)) }
            @if budget.spent { (badge("bad", format!("Spent until {}", day(usage.end_ms)))) }
            @else if let Some(at) = budget.exhausted_ms { (badge("warn", format!("Runs out on {}", day(at)))) }
            @else { small { "Lasts the month" } }
            (bar(&format!("{} budget used at {}", budget.name, usage.name), budget.used, limit))
        }
    }
}

/// The cost so far, and its forecast for the whole month. `None` without prices.
pub(super) fn cost(usage: &BackendUsage) -> Option<Html> {
    Some(amounts(usage.cost?, usage.cost_forecast?, &usage.currency))
}

fn amounts(so_far: f64, forecast: f64, currency: &str) -> Html {
    html! { strong { (money(so_far, currency)) } " " small { "so far, " (money(forecast, currency)) " forecast" } }
}

fn total_cost(month: &GetBackendUsageResponse) -> Html {
    html! {
        @if let Some((so_far, forecast)) = month.cost.zip(month.cost_forecast) {
            span {
                "This month costs " (amounts(so_far, forecast, &month.currency))
                @if let Some(limit) = month.monthly_limit.filter(|limit| forecast > *limit) {
                    " " (badge("warn", format!("Above the limit of {}", money(limit, &month.currency))))
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn backend(name: &str, state: BackendState) -> Backend {
        Backend {
            name: name.to_owned(),
            state: state.into(),
            stored_bytes: 20 << 20,
            quota_bytes: 40 << 20,
            ..Backend::default()
        }
    }

    fn usage(name: &str, cost: f64) -> BackendUsage {
        BackendUsage {
            name: name.to_owned(),
            end_ms: 31 * DAY_MS,
            cost: Some(cost),
            cost_forecast: Some(2.0 * cost),
            currency: "<€>".to_owned(),
            ..BackendUsage::default()
        }
    }

    #[test]
    fn rows_show_quota_budgets_and_cost_beside_a_removed_namesake() {
        let mut east = usage("east", 1.5);
        for (name, spent, exhausted_ms) in [("class_a", true, None), ("<b>", false, Some(9 * DAY_MS))] {
            east.budgets.push(BudgetUsage {
                name: name.to_owned(),
                used: 900,
                limit: Some(1000),
                spent,
                exhausted_ms,
                ..BudgetUsage::default()
            });
        }
        let backends = [
            backend("east", BackendState::Removed),
            backend("east", BackendState::Active),
        ];
        let removed = BackendUsage {
            removed: true,
            cost_forecast: Some(0.25),
            ..usage("east", 0.25)
        };
        let month = GetBackendUsageResponse {
            backends: vec![east, removed],
            cost: Some(1.75),
            cost_forecast: Some(3.25),
            monthly_limit: Some(3.0),
            currency: "EUR".to_owned(),
            cache: None,
        };
        let page = content(&backends, &[], &month, &Health::default(), |_| html! {}).into_string();
        for words in [
            "20 MiB of 40 MiB",
            "&lt;b&gt; 900 of 1,000",
            "Spent until 1970-02-01",
            "Runs out on 1970-01-10",
            "<strong>1.50 &lt;€&gt;</strong>",
            "<strong>0.25 &lt;€&gt;</strong>",
            "This month costs <strong>1.75 EUR</strong> <small>so far, 3.25 EUR forecast",
            "Above the limit of 3.00 EUR",
        ] {
            assert!(page.contains(words), "{words}: {page}");
        }
        assert_eq!(page.matches("Removed").count(), 1, "{page}");
        assert!(!page.contains("in the currency of"), "{page}");
    }

    #[test]
    fn rows_show_a_cordon_and_link_to_edit_and_costs_state_their_unit() {
        let backends = ["east", "west"].map(|name| backend(name, BackendState::Active));
        let month = GetBackendUsageResponse {
            cost: Some(1.0),
            ..GetBackendUsageResponse::default()
        };
        let cordon = api_admin::proto::StatusFinding {
            code: Code::BackendCordoned.name().to_owned(),
            subject: "west".to_owned(),
            ..Default::default()
        };
        let mut health = Health::default();
        health.assessment.get_or_insert_default().findings.push(cordon);
        let page = content(&backends, &[], &month, &health, |name| html! { "Edit " (name) }).into_string();
        let (east, west) = page.split_once("Edit east").unwrap();
        assert!(!east.contains("Cordoned") && west.contains("Cordoned"), "{page}");
        assert!(west.contains("in the currency of the prices"), "{page}");
    }
}
