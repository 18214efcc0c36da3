//! `holdfast admin backends usage`.

use api_admin::AdminConnection;
use api_admin::proto::usage_client::UsageClient;
use api_admin::proto::{
    BackendUsage, BudgetUsage, ClientUsage, GetBackendUsageRequest, ListClientUsageRequest, Traffic,
};
use clap::Args;

use crate::show::UNKNOWN;
use crate::table::{bytes, csv, moment, table, text};
use crate::terminal::prose;
use crate::{AdminError, OutputFormat};

const BAR_WIDTH: usize = 20;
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
    /// Show provider traffic by backend, client traffic by bucket or user, or logical and stored bytes by class.
    #[arg(long, value_parser = ["backend", "bucket", "user", "class"], default_value = "backend")]
    by: String,
    /// The month to show; 24 are kept. Defaults to the current one.
    #[arg(long, value_name = "YYYY-MM")]
    month: Option<String>,
    /// Print CSV with exact numbers instead of tables.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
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
                .await?;
            let totals = if shows_totals {
                crate::classes::totals(node).await?
            } else {
                String::new()
            };
            let show = if self.csv { backends_csv } else { show_backends };
            return form.write(&response.into_inner().backends, |backends| {
                format!("{}\n\n{totals}", show(backends))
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

fn traffic_table<'a>(title: &str, rows: impl Iterator<Item = (&'a str, Option<Traffic>)>) -> String {
    let mut table = table(&[
        title, ">PUT", ">GET", ">HEAD", ">DELETE", ">LIST", ">EGRESS", ">INGRESS",
    ]);
    for (name, traffic) in rows {
        let [requests @ .., egress, ingress] = amounts(traffic);
        let cells = requests
            .map(|count| count.to_string())
            .into_iter()
            .chain([egress, ingress].map(bytes));
        table.add_row([name.escape_debug().to_string()].into_iter().chain(cells));
    }
    text(&table)
}

fn show_backends(backends: &[BackendUsage]) -> String {
    let sections = backends.iter().map(|backend| {
        let mut budgets = table(&["BUDGET", ">USED", ">LIMIT", "", ">FORECAST", "LIMIT REACHED"]);
        budgets.add_rows(backend.budgets.iter().map(budget_row));
        let cost = backend.cost.zip(backend.cost_forecast);
        let cost = cost.map(|(cost, forecast)| format!("; cost {cost:.2} so far, forecast {forecast:.2}"));
        let cost_saved = backend
            .cost_saved
            .map(|saved| format!("; the cache saved {saved:.2}"));
        let saved = backend.saved.map(|saved| ("saved by cache", Some(saved)));
        let heading = format!(
            "{}: {} to {}; {} stored{}{}",
            backend.name,
            moment(backend.start_ms),
            moment(backend.end_ms),
            bytes(backend.stored_bytes),
            cost.unwrap_or_default(),
            cost_saved.unwrap_or_default(),
        );
        format!(
            "{}\n\n{}\n\n{}",
            prose(heading),
            text(&budgets),
            traffic_table(
                "TRAFFIC",
                [("client", backend.client), ("housekeeping", backend.housekeeping)]
                    .into_iter()
                    .chain(saved)
            ),
        )
    });
    sections.collect::<Vec<_>>().join("\n\n\n")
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
        Some(at) => moment(at).chars().take("YYYY-MM-DD".len()).collect(),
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
    traffic_table(
        &by.to_uppercase(),
        entries.iter().map(|entry| (entry.name.as_str(), entry.traffic)),
    )
}

fn clients_csv(by: &str, entries: &[ClientUsage]) -> String {
    let rows = entries.iter().map(|entry| {
        let amounts = amounts(entry.traffic).map(|amount| amount.to_string());
        [entry.name.clone(), entry.month.clone()]
            .into_iter()
            .chain(amounts)
            .collect()
    });
    csv(&[&[by, "month"][..], &TRAFFIC_COLUMNS].concat(), rows)
}
