//! `holdfast admin backends usage`.

use api_admin::AdminConnection;
use api_admin::proto::usage_client::UsageClient;
use api_admin::proto::{
    BackendUsage, BudgetUsage, CacheUsage, ClientUsage, GetBackendUsageRequest, GetBackendUsageResponse,
    ListClientUsageRequest, Traffic,
};
use clap::Args;
use node_common::human::{day, money};
use raft_time::{Clock, SystemClock};
use serde::Serialize;

use crate::show::UNKNOWN;
use crate::table::{bytes, csv, moment, table, text};
use crate::terminal::prose;
use crate::{AdminError, OutputFormat};

const BAR_WIDTH: usize = 20;
const TRAFFIC_TITLES: [&str; 7] = [">PUT", ">GET", ">HEAD", ">DELETE", ">LIST", ">EGRESS", ">INGRESS"];
const TRAFFIC_COLUMNS: [&str; 7] = [
    "put",
    "get",
    "head",
    "delete",
    "list",
    "egress_bytes",
    "ingress_bytes",
];

#[derive(Args)]
pub(crate) struct UsageArgs {
    /// Show cost and traffic by backend or bucket, client traffic by user, or logical and stored bytes by class.
    #[arg(long, value_parser = ["backend", "bucket", "user", "class"], default_value = "backend")]
    by: String,
    /// The month to show; 24 are kept. Defaults to the current one.
    #[arg(long, value_name = "YYYY-MM")]
    month: Option<String>,
    /// Print CSV with exact numbers instead of tables.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

/// The JSON output is a list of backends, so each entry repeats the figures of the cluster's cache.
#[derive(Serialize)]
struct BackendEntry<'a> {
    #[serde(flatten)]
    backend: &'a BackendUsage,
    cluster_cache: Option<&'a CacheUsage>,
}

impl UsageArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        if self.by == "class" {
            if self.month.is_some() {
                return Err(AdminError::Other(
                    "usage by class has no history; leave out --month".to_owned(),
                ));
            }
            return crate::classes::print_list(node, form, self.csv).await;
        }
        let mut client = UsageClient::new(node.channel());
        if self.by == "backend" {
            let shows_totals = !self.csv && self.month.is_none() && matches!(form, OutputFormat::Tables);
            let response = client
                .get_backend_usage(GetBackendUsageRequest { month: self.month })
                .await?
                .into_inner();
            let totals = if shows_totals {
                crate::classes::totals(node).await?
            } else {
                String::new()
            };
            let entries = response.backends.iter().map(|backend| BackendEntry {
                backend,
                cluster_cache: response.cache.as_ref(),
            });
            return form.write(&entries.collect::<Vec<_>>(), |_| {
                let shown = if self.csv {
                    backends_csv(&response.backends)
                } else {
                    show_backends(&response, SystemClock.now().0)
                };
                format!("{shown}\n\n{totals}")
            });
        }
        let mut request = ListClientUsageRequest {
            month: self.month,
            by: self.by,
            after: None,
        };
        let mut entries = Vec::new();
        loop {
            let page = client.list_client_usage(request.clone()).await?.into_inner();
            entries.extend(page.entries);
            request.after = page.next;
            if request.after.is_none() {
                break;
            }
        }
        entries.sort_by(|left, right| left.name.cmp(&right.name));
        let show = if self.csv { clients_csv } else { show_clients };
        form.write(&entries, |entries| show(&request.by, entries))
    }
}

fn amounts(traffic: Option<Traffic>) -> [u64; 7] {
    let Traffic {
        put,
        get,
        head,
        delete,
        list,
        egress_bytes,
        ingress_bytes,
    } = traffic.unwrap_or_default();
    [put, get, head, delete, list, egress_bytes, ingress_bytes]
}

fn traffic_cells(traffic: Option<Traffic>) -> impl Iterator<Item = String> {
    let [requests @ .., egress, ingress] = amounts(traffic);
    let requests = requests.map(|count| count.to_string());
    requests.into_iter().chain([egress, ingress].map(bytes))
}

fn money_cell(amount: Option<f64>, currency: &str) -> String {
    amount.map_or_else(|| UNKNOWN.to_owned(), |amount| money(amount, currency))
}

fn has_limit(backend: &BackendUsage) -> bool {
    backend.budgets.iter().any(|budget| budget.limit.is_some())
}

/// Whether its traffic is billed or limited, unlike that of a plain disk.
fn is_billed(backend: &BackendUsage) -> bool {
    backend.provider || backend.cost.is_some() || has_limit(backend)
}

fn label(backend: &BackendUsage) -> String {
    let note = if backend.removed { " (removed)" } else { "" };
    format!("{}{note}", backend.name)
}

/// The total, a line per backend with the providers first, the budgets, and the providers' traffic.
fn show_backends(usage: &GetBackendUsageResponse, now_ms: u64) -> String {
    let mut backends: Vec<_> = usage.backends.iter().collect();
    backends.sort_by_key(|backend| !is_billed(backend));
    let mut summary = vec![prose(headline(usage, now_ms))];
    if let Some(cache) = &usage.cache {
        summary.extend(crate::cache::savings(cache, &usage.currency).map(prose));
    }
    let mut sections = vec![summary.join("\n"), cost_table(&backends)];
    let limited = backends.iter().filter(|backend| has_limit(backend));
    sections.extend(limited.map(|backend| budget_table(backend)));
    if backends.iter().any(|backend| is_billed(backend)) {
        backends.retain(|backend| is_billed(backend));
    }
    sections.push(traffic_table(&backends));
    sections.join("\n\n")
}

fn headline(usage: &GetBackendUsageResponse, now_ms: u64) -> String {
    let Some((cost, forecast)) = usage.cost.zip(usage.cost_forecast) else {
        return "no backend has prices; add them with `holdfast admin backends set NAME --price KEY=PRICE`"
            .to_owned();
    };
    let amount = |amount| money(amount, &usage.currency);
    let has_ended = usage.backends.iter().all(|backend| backend.end_ms <= now_ms);
    let mut line = if has_ended {
        format!("the month's cost: {}", amount(cost))
    } else {
        format!(
            "the month's cost: {} so far, forecast {}",
            amount(cost),
            amount(forecast)
        )
    };
    if let Some(limit) = usage.monthly_limit {
        let side = if forecast > limit { "above" } else { "within" };
        line.push_str(&format!(", {side} the limit of {}", amount(limit)));
    }
    let unpriced = usage
        .backends
        .iter()
        .filter(|backend| backend.provider && backend.cost.is_none());
    let unpriced: Vec<_> = unpriced.map(label).collect();
    if !unpriced.is_empty() {
        line.push_str(&format!(
            "; not included, for lack of prices: {}",
            unpriced.join(", ")
        ));
    }
    line
}

fn cost_table(backends: &[&BackendUsage]) -> String {
    let mut table = table(&[
        "BACKEND",
        ">COST",
        ">FORECAST",
        ">STORED",
        ">REQUESTS",
        ">EGRESS",
        "BILLING MONTH (UTC)",
    ]);
    for backend in backends {
        let traffic = [backend.client, backend.housekeeping].map(Option::unwrap_or_default);
        let requests: u64 = traffic
            .iter()
            .map(|part| part.put + part.get + part.head + part.delete + part.list)
            .sum();
        table.add_row([
            label(backend),
            money_cell(backend.cost, &backend.currency),
            money_cell(backend.cost_forecast, &backend.currency),
            bytes(backend.stored_bytes),
            requests.to_string(),
            bytes(traffic.iter().map(|part| part.egress_bytes).sum()),
            format!("{} to {}", day(backend.start_ms), day(backend.end_ms)),
        ]);
    }
    text(&table)
}

fn budget_table(backend: &BackendUsage) -> String {
    let title = format!("BUDGET OF {}", backend.name);
    let mut table = table(&[
        title.as_str(),
        ">USED",
        ">LIMIT",
        "",
        ">FORECAST",
        "LIMIT REACHED",
    ]);
    let limited = backend.budgets.iter().filter(|budget| budget.limit.is_some());
    table.add_rows(limited.map(budget_row));
    text(&table)
}

fn traffic_table(backends: &[&BackendUsage]) -> String {
    let mut table = table(&[&["BACKEND", "TRAFFIC"][..], &TRAFFIC_TITLES].concat());
    for backend in backends {
        let saved = backend.saved.map(|saved| ("saved by cache", Some(saved)));
        let kinds = [("client", backend.client), ("housekeeping", backend.housekeeping)];
        for (kind, traffic) in kinds.into_iter().chain(saved) {
            table.add_row(
                [label(backend), kind.to_owned()]
                    .into_iter()
                    .chain(traffic_cells(traffic)),
            );
        }
    }
    text(&table)
}

fn budget_row(budget: &BudgetUsage) -> [String; 6] {
    let amount = |amount: u64| {
        if budget.unit == "bytes" {
            bytes(amount)
        } else {
            amount.to_string()
        }
    };
    let bar = budget.limit.map(|limit| {
        let cells =
            |amount: u64| BAR_WIDTH.min((amount as f64 / limit as f64 * BAR_WIDTH as f64).round() as usize);
        let used = cells(budget.used);
        let committed = cells(budget.used + budget.granted);
        let filled = "#".repeat(used) + &"+".repeat(committed - used);
        format!(
            "[{filled:.<BAR_WIDTH$}] {:3.0}%",
            budget.used as f64 * 100.0 / limit as f64
        )
    });
    let reached = match budget.exhausted_ms {
        _ if budget.spent => "spent".to_owned(),
        Some(at) => day(at),
        None => UNKNOWN.to_owned(),
    };
    let limit = budget.limit.map_or_else(|| UNKNOWN.to_owned(), amount);
    [
        budget.name.clone(),
        amount(budget.used),
        limit,
        bar.unwrap_or_default(),
        amount(budget.forecast),
        reached,
    ]
}

fn backends_csv(backends: &[BackendUsage]) -> String {
    let titles = [
        "backend",
        "month",
        "budget",
        "unit",
        "used",
        "granted",
        "limit",
        "forecast",
        "limit_reached",
        "backend_cost",
        "backend_cost_forecast",
    ];
    let rows = backends.iter().flat_map(|backend| {
        backend.budgets.iter().map(move |budget| {
            let texts = [&backend.name, &backend.month, &budget.name, &budget.unit].map(String::clone);
            let counts = [
                Some(budget.used),
                Some(budget.granted),
                budget.limit,
                Some(budget.forecast),
            ];
            let counts = counts
                .into_iter()
                .map(|count| count.map(|count| count.to_string()));
            let costs =
                [backend.cost, backend.cost_forecast].map(|cost| cost.map(|cost| format!("{cost:.4}")));
            let optional = counts.chain([budget.exhausted_ms.map(moment)]).chain(costs);
            texts
                .into_iter()
                .chain(optional.map(Option::unwrap_or_default))
                .collect()
        })
    });
    csv(&titles, rows)
}

fn show_clients(by: &str, entries: &[ClientUsage]) -> String {
    if entries.is_empty() {
        return "no requests were recorded in this month".to_owned();
    }
    let has_sizes = entries.iter().any(|entry| entry.stored_bytes.is_some());
    let title = by.to_uppercase();
    let mut titles = vec![title.as_str()];
    if has_sizes {
        titles.extend([">STORED", ">ESTIMATED COST"]);
    }
    titles.extend(TRAFFIC_TITLES);
    let mut table = table(&titles);
    for entry in entries {
        let mut cells = vec![entry.name.escape_debug().to_string()];
        if has_sizes {
            cells.push(entry.stored_bytes.map_or_else(|| UNKNOWN.to_owned(), bytes));
            cells.push(money_cell(entry.cost, &entry.currency));
        }
        cells.extend(traffic_cells(entry.traffic));
        table.add_row(cells);
    }
    text(&table)
}

/// The columns of buckets come last, so that the others have the same place for users.
fn clients_csv(by: &str, entries: &[ClientUsage]) -> String {
    let is_by_bucket = by == "bucket";
    let mut titles = [&[by, "month"][..], &TRAFFIC_COLUMNS].concat();
    if is_by_bucket {
        titles.extend(["stored_bytes", "estimated_cost"]);
    }
    let rows = entries.iter().map(|entry| {
        let mut cells = vec![entry.name.clone(), entry.month.clone()];
        cells.extend(amounts(entry.traffic).map(|amount| amount.to_string()));
        if is_by_bucket {
            cells.push(
                entry
                    .stored_bytes
                    .map(|size| size.to_string())
                    .unwrap_or_default(),
            );
            cells.push(entry.cost.map(|cost| format!("{cost:.4}")).unwrap_or_default());
        }
        cells
    });
    csv(&titles, rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backend(name: &str, cost: Option<f64>) -> BackendUsage {
        BackendUsage {
            name: name.to_owned(),
            end_ms: 31 * 86_400_000,
            budgets: vec![BudgetUsage::default()],
            cost,
            cost_forecast: cost.map(|cost| 2.0 * cost),
            currency: "EUR".to_owned(),
            provider: name != "disk",
            ..BackendUsage::default()
        }
    }

    fn lines(text: &str) -> Vec<String> {
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        text.lines().map(words).collect()
    }

    #[test]
    fn the_total_comes_first_and_disks_get_one_line() {
        let mut east = backend("east", Some(1.5));
        east.budgets.push(BudgetUsage {
            name: "class_a".to_owned(),
            used: 50,
            limit: Some(100),
            forecast: 90,
            ..BudgetUsage::default()
        });
        let usage = GetBackendUsageResponse {
            backends: vec![backend("disk", None), east, backend("west", None)],
            cost: Some(1.5),
            cost_forecast: Some(3.0),
            monthly_limit: Some(2.0),
            currency: "EUR".to_owned(),
            cache: Some(CacheUsage {
                hit_rate: Some(0.5),
                ..CacheUsage::default()
            }),
        };
        assert_eq!(
            headline(&usage, 0),
            "the month's cost: 1.50 EUR so far, forecast 3.00 EUR, above the limit of 2.00 EUR; not included, for \
             lack of prices: west"
        );
        let ended = headline(&usage, u64::MAX);
        assert!(ended.starts_with("the month's cost: 1.50 EUR,"), "{ended}");
        let shown = lines(&show_backends(&usage, 0));
        assert!(shown[0].starts_with("the month's cost"), "{shown:#?}");
        assert!(
            shown.iter().any(|line| line.starts_with("cache hit rate: 50%")),
            "{shown:#?}"
        );
        let first = shown.iter().position(|line| line.starts_with("east")).unwrap();
        assert_eq!(
            shown[first],
            "east 1.50 EUR 3.00 EUR 0 B 0 0 B 1970-01-01 to 1970-02-01"
        );
        assert!(shown[first + 2].starts_with("disk"), "{shown:#?}");
        let count = |start: &str| shown.iter().filter(|line| line.starts_with(start)).count();
        assert_eq!(["disk", "BUDGET OF", "class_a 50 100"].map(count), [1, 1, 1]);
    }

    #[test]
    fn buckets_have_a_size_and_a_cost() {
        let entries = [ClientUsage {
            name: "photos".to_owned(),
            month: "2027-01".to_owned(),
            stored_bytes: Some(2048),
            cost: Some(0.25),
            currency: "EUR".to_owned(),
            traffic: None,
        }];
        assert_eq!(
            lines(&show_clients("bucket", &entries))[1],
            "photos 2.0 KiB 0.25 EUR 0 0 0 0 0 0 B 0 B"
        );
        assert_eq!(
            lines(&clients_csv("bucket", &entries))[1],
            "photos,2027-01,0,0,0,0,0,0,0,2048,0.2500"
        );
    }
}
