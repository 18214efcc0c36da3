//! The `Usage` service of `api/proto/usage.proto`.

use std::ops::Range;

use api_admin::port::{Error, Problem};
use api_admin::proto::usage_server::Usage;
use api_admin::proto::{
    Activity, ActivityInterval, BackendUsage, BudgetUsage, ClientUsage, GetActivityRequest,
    GetBackendUsageRequest, GetBackendUsageResponse, ListClientUsageRequest, ListClientUsageResponse,
    Traffic, UsagePoint,
};
use node_config::{Billing, Budget, BudgetSettings};
use node_storage::node_report::{ACTIVITY_INTERVAL_MS, ACTIVITY_INTERVALS};
use node_storage::replicas::StoragePolicy;
use raft::{Clock, SystemClock};
use raft_machine::{ReadTables, queries};
use raft_types::current::Feature;
use raft_types::records::{BackendState, Counts, Limit, Resource, Subject, UsageRecord};
use tonic::{Request, Response, Status};

use crate::administrator::Administrator;
use crate::service::{AdminService, fault, require};

const MAX_PAGE: usize = 1_000;
/// A forecast takes the usage so far to have lasted at least this long, so that a first burst is not extrapolated.
const MIN_OBSERVED_MILLIS: u64 = 24 * 3_600_000;

#[tonic::async_trait]
impl Usage for Administrator {
    async fn get_backend_usage(
        &self,
        request: Request<GetBackendUsageRequest>,
    ) -> Result<Response<GetBackendUsageResponse>, Status> {
        let service = self.service()?;
        let month = parse_month(request.into_inner().month)?;
        service.report_own_usage().await;
        let policy = service.backends.policy();
        let backends = service.query(move |tables| {
            require(tables, Feature::Budgets)?;
            backends(tables, &policy, month)
        });
        Ok(Response::new(GetBackendUsageResponse {
            backends: backends.await?,
        }))
    }

    async fn get_activity(&self, _: Request<GetActivityRequest>) -> Result<Response<Activity>, Status> {
        let reports = self.service()?.latest_reports().await?;
        // Nodes need up to a second to report an interval that has ended.
        let end = (SystemClock.now().0 - 1_000) / ACTIVITY_INTERVAL_MS;
        let intervals = (end - ACTIVITY_INTERVALS..end).map(|number| {
            let mut sum = ActivityInterval::default();
            for own in reports
                .values()
                .filter_map(|received| received.report.about.activity.get(&number))
            {
                sum.requests += own.requests;
                sum.errors += own.errors;
                sum.latency_us += own.latency_us;
            }
            sum
        });
        Ok(Response::new(Activity {
            interval_ms: ACTIVITY_INTERVAL_MS,
            intervals: intervals.collect(),
        }))
    }

    async fn list_client_usage(
        &self,
        request: Request<ListClientUsageRequest>,
    ) -> Result<Response<ListClientUsageResponse>, Status> {
        let service = self.service()?;
        let ListClientUsageRequest { month, by, after } = request.into_inner();
        let month = parse_month(month)?.unwrap_or_else(|| Billing::default().month_at(SystemClock.now().0));
        let subject = match by.as_str() {
            "bucket" => Subject::Bucket,
            "user" => Subject::User,
            _ => return Err(Error::Invalid("`by` must be bucket or user".to_owned()).into()),
        };
        service.report_own_usage().await;
        let rows = service.query(move |tables| {
            require(tables, Feature::Budgets)?;
            queries::usage_page(tables, month, subject, after, MAX_PAGE).map_err(fault)
        });
        let rows = rows.await?;
        let next = rows.get(MAX_PAGE - 1).map(|(id, _)| *id);
        let entries = rows.into_iter().map(|(_, row)| ClientUsage {
            name: row.name,
            month: month_name(month),
            traffic: Some(traffic(&row.client)),
        });
        Ok(Response::new(ListClientUsageResponse {
            entries: entries.collect(),
            next,
        }))
    }
}

impl AdminService {
    async fn report_own_usage(&self) {
        // If this fails there is no leader, which the query then reports.
        let _ = self.backends.usage().flush().await;
    }
}

/// The budgets that clients can no longer use.
pub(crate) fn problems(tables: &impl ReadTables, policy: &StoragePolicy) -> Result<Vec<Problem>, Error> {
    let mut found = Vec::new();
    for backend in backends(tables, policy, None)? {
        let days = backend
            .end_ms
            .saturating_sub(SystemClock.now().0)
            .div_ceil(24 * 3_600_000);
        found.extend(backend.budgets.iter().filter(|budget| budget.spent).map(|budget| Problem {
            node: None,
            what: format!(
                "backend {} has spent its monthly {} budget, which resets within {days} d; see `holdfast admin backends usage`",
                backend.name, budget.name
            ),
        }));
    }
    Ok(found)
}

fn backends(
    tables: &impl ReadTables,
    policy: &StoragePolicy,
    month: Option<u32>,
) -> Result<Vec<BackendUsage>, Error> {
    let now = SystemClock.now().0;
    let unlisted = BudgetSettings::default();
    let mut all = Vec::new();
    for (id, row) in queries::backends(tables).map_err(fault)? {
        let settings = policy.budgets.get(&row.name).unwrap_or(&unlisted);
        let current = settings.billing.month_at(now);
        let month = month.unwrap_or(current);
        let mut usage = queries::backend_usage(tables, id, month).map_err(fault)?;
        if month == current {
            let counters = queries::backend_counters(tables, id).map_err(fault)?;
            usage.stored_bytes = counters.used();
        }
        let is_removed = row.state == BackendState::Removed;
        if !is_removed || !usage.committed.is_zero() {
            let settings = &BudgetSettings {
                budgets: if is_removed {
                    Vec::new()
                } else {
                    settings.budgets.clone()
                },
                ..settings.clone()
            };
            all.push(BackendUsage {
                name: row.name.to_string(),
                ..describe(settings, month, &usage, now)
            });
        }
    }
    Ok(all)
}

fn describe(settings: &BudgetSettings, month: u32, usage: &UsageRecord, now: u64) -> BackendUsage {
    let Range { start, end } = settings.billing.period(month);
    let used = usage.client + usage.housekeeping;
    let now = now.clamp(start, end);
    let since = usage.since.0.clamp(start, now);
    let observed = (now - since).max(MIN_OBSERVED_MILLIS) as f64;
    let growth = 1.0 + (end - now) as f64 / observed;
    let budget = |budget: &Budget| {
        let limit = budget.limit;
        let amount = budget.limit.used(&used);
        let committed = limit.used(&usage.committed);
        let left = budget.ordinary().max.saturating_sub(committed);
        let exhausted = now.saturating_add((left as f64 * observed / amount as f64) as u64);
        let is_bytes = limit.covers(Resource::Egress) || limit.covers(Resource::Ingress);
        BudgetUsage {
            name: budget.name.clone(),
            unit: if is_bytes { "bytes" } else { "requests" }.to_owned(),
            used: amount,
            granted: committed.saturating_sub(amount),
            limit: Some(limit.max).filter(|max| *max > 0),
            forecast: (amount as f64 * growth) as u64,
            exhausted_ms: Some(exhausted).filter(|at| limit.max > 0 && *at < end),
            history: usage
                .days
                .iter()
                .map(|day| UsagePoint {
                    at_ms: day.at.0,
                    used: limit.used(&day.used),
                })
                .collect(),
            // The last bytes of a budget fit no object.
            spent: limit.max > 0 && left <= if is_bytes { limit.max / 200 } else { 0 },
        }
    };
    let totals = [
        ("requests", &Resource::REQUESTS[..]),
        ("egress", &[Resource::Egress]),
        ("ingress", &[Resource::Ingress]),
    ];
    let mut budgets = Vec::from(totals.map(|(name, resources)| {
        budget(&Budget {
            name: name.to_owned(),
            limit: Limit::new(resources.iter().copied(), 0),
        })
    }));
    for limited in settings.budgets.iter().map(budget) {
        match budgets.iter_mut().find(|total| total.name == limited.name) {
            Some(total) => *total = limited,
            None => budgets.push(limited),
        }
    }
    let cost = |until: u64, growth: f64| {
        let stored_for = (until - since) as f64 / (end - start).max(1) as f64;
        settings
            .price
            .map(|price| price.of_traffic(&used) * growth + price.of_storage(usage.stored_bytes) * stored_for)
    };
    BackendUsage {
        name: String::new(),
        month: month_name(month),
        start_ms: start,
        end_ms: end,
        client: Some(traffic(&usage.client)),
        housekeeping: Some(traffic(&usage.housekeeping)),
        budgets,
        stored_bytes: usage.stored_bytes,
        cost: cost(now, 1.0),
        cost_forecast: cost(end, growth),
        saved: usage.saved.as_ref().map(traffic),
        cost_saved: settings
            .price
            .zip(usage.saved)
            .map(|(price, saved)| price.of_traffic(&saved)),
    }
}

fn traffic(counts: &Counts) -> Traffic {
    let Counts {
        put,
        get,
        head,
        delete,
        list,
        egress,
        ingress,
    } = *counts;
    Traffic {
        put,
        get,
        head,
        delete,
        list,
        egress_bytes: egress,
        ingress_bytes: ingress,
    }
}

fn month_name(month: u32) -> String {
    format!("{:04}-{:02}", month / 12, month % 12 + 1)
}

fn parse_month(text: Option<String>) -> Result<Option<u32>, Error> {
    let parse = |text: String| {
        let (year, month) = text.split_once('-')?;
        let (year, month): (u32, u32) = (year.parse().ok()?, month.parse().ok()?);
        ((1970..=9998).contains(&year) && (1..=12).contains(&month)).then(|| year * 12 + month - 1)
    };
    let invalid = || Error::Invalid("the month must have the form YYYY-MM, such as 2026-12".to_owned());
    text.map(|text| parse(text).ok_or_else(invalid)).transpose()
}

#[cfg(test)]
mod tests {
    use node_config::Loader;

    use super::*;

    #[test]
    fn the_forecast_extends_the_rate_so_far() {
        const DAY: u64 = 24 * 3_600_000;
        let yaml = "backends: [{name: a, path: /a, api_request_limit: 2000, price: {class_b_million: 1000, storage_gb: 3}}]";
        let settings = Loader::new()
            .text("test.yaml", yaml)
            .load()
            .unwrap()
            .config
            .cluster
            .budgets;
        let settings = settings.values().next().unwrap();
        let november = 2026 * 12 + 10;
        let start = settings.billing.period(november).start;
        let client = Counts {
            get: 995,
            ..Counts::default()
        };
        let usage = UsageRecord {
            client,
            committed: client,
            stored_bytes: 1 << 30,
            ..UsageRecord::default()
        };
        let shown = describe(settings, november, &usage, start + 10 * DAY);
        let requests = &shown.budgets[0];
        assert_eq!(
            (requests.forecast, requests.exhausted_ms, requests.spent),
            (2985, Some(start + 20 * DAY), false)
        );
        assert_eq!(
            (shown.budgets[1].limit, shown.budgets[1].exhausted_ms),
            (None, None)
        );
        assert_eq!(
            format!("{:.3} {:.3}", shown.cost.unwrap(), shown.cost_forecast.unwrap()),
            "1.995 5.985"
        );
    }
}
