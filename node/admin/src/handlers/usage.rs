//! The `Usage` service of `api/proto/usage.proto`.

mod buckets;
mod cache;
mod month;
#[cfg(test)]
mod tests;

use std::ops::Range;

use api_admin::proto::usage_server::Usage;
use api_admin::proto::{
    Activity, ActivityInterval, BackendUsage, BudgetForecast, BudgetUsage, ClientUsage, GetActivityRequest,
    GetBackendUsageRequest, GetBackendUsageResponse, ListClientUsageRequest, ListClientUsageResponse,
    Traffic, UsagePoint,
};
use node_common::findings::{Code, Finding, sentences};
use node_common::human::money;
use node_common::{Billing, Budget};
use node_storage::node_report::{ACTIVITY_INTERVAL_MS, ACTIVITY_INTERVALS};
use node_storage::replicas::StoragePolicy;
use raft_machine::{ReadTables, queries};
use raft_time::{Clock, SystemClock};
use raft_types::Feature;
use raft_types::records::{Counts, Limit, Resource, Subject};
use tonic::{Request, Response, Status};

use self::month::BackendMonth;
use crate::base::administrator::Administrator;
use crate::base::census::Census;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

const MAX_PAGE: usize = 1_000;
/// A byte budget with this much left, or with one part in `USABLE_PART`, is not spent, however large the objects are.
const USABLE_BYTES: u64 = 1 << 20;
const USABLE_PART: u64 = 10;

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
        let now = service.metadata.agreed_now().0;
        let response = service.query(move |tables| {
            require(tables, Feature::Budgets)?;
            Ok(with_totals(backends(tables, &policy, month, now)?, &policy))
        });
        Ok(Response::new(response.await?))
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
        let now = service.metadata.agreed_now().0;
        let current = Billing::default().month_at(now);
        let month = parse_month(month)?.unwrap_or(current);
        let subject = match by.as_str() {
            "bucket" => Subject::Bucket,
            "user" => Subject::User,
            _ => return Err(Error::Invalid("`by` must be bucket or user".to_owned()).into()),
        };
        service.report_own_usage().await;
        let census = if subject == Subject::Bucket && month == current {
            service.census.get(&service.metadata).await.map_err(Error::from)?
        } else {
            None
        };
        let policy = service.backends.policy();
        let rows = service.query(move |tables| {
            require(tables, Feature::Budgets)?;
            match census {
                Some(census) => bucket_page(tables, &policy, &census, month, after, now),
                None => traffic_page(tables, month, subject, after),
            }
        });
        let rows = rows.await?;
        Ok(Response::new(ListClientUsageResponse {
            next: rows.get(MAX_PAGE - 1).map(|(id, _)| *id),
            entries: rows.into_iter().map(|(_, entry)| entry).collect(),
        }))
    }
}

/// Entries with the ids by which they are paged.
type Page = Vec<(u64, ClientUsage)>;

fn traffic_page(
    tables: &impl ReadTables,
    month: u32,
    subject: Subject,
    after: Option<u64>,
) -> Result<Page, Error> {
    let rows = queries::usage_page(tables, month, subject, after, MAX_PAGE)?;
    let entries = rows.into_iter().map(|(id, row)| {
        let entry = ClientUsage {
            name: row.name,
            month: month_name(month),
            traffic: Some(traffic(&row.client)),
            ..ClientUsage::default()
        };
        (id, entry)
    });
    Ok(entries.collect())
}

fn bucket_page(
    tables: &impl ReadTables,
    policy: &StoragePolicy,
    census: &Census,
    month: u32,
    after: Option<u64>,
    now: u64,
) -> Result<Page, Error> {
    let backends = month::load(tables, policy, None, now)?;
    let shares = buckets::shares(tables, census, &backends, month, now)?;
    let page = shares
        .into_iter()
        .filter(|(id, _)| Some(*id) > after)
        .take(MAX_PAGE);
    let entries = page.map(|(id, bucket)| {
        let entry = ClientUsage {
            name: bucket.name,
            month: month_name(month),
            traffic: Some(traffic(&bucket.traffic)),
            stored_bytes: Some(bucket.stored_bytes),
            cost: bucket.cost,
            currency: policy.cost.currency.clone(),
        };
        (id, entry)
    });
    Ok(entries.collect())
}

impl AdminService {
    async fn report_own_usage(&self) {
        // If this fails there is no leader, which the query then reports.
        let _ = self.backends.usage().flush().await;
    }
}

/// The budgets that clients can no longer use, and a forecast above the cost limit.
pub(crate) fn problems(
    tables: &impl ReadTables,
    policy: &StoragePolicy,
    now: u64,
) -> Result<Vec<Finding>, Error> {
    let mut found = Vec::new();
    let usage = with_totals(backends(tables, policy, None, now)?, policy);
    for backend in &usage.backends {
        let days = backend.end_ms.saturating_sub(now).div_ceil(24 * 3_600_000);
        found.extend(backend.budgets.iter().filter(|budget| budget.spent).map(|budget| {
            let what = format!(
                "backend {} has spent its monthly {} budget, which resets within {days} d; wait, or raise it with {}",
                backend.name, budget.name, sentences::raise_budget(&backend.name, &budget.name, None)
            );
            Finding::new(Code::BudgetSpent, what).about(&backend.name)
        }));
    }
    found.extend(above_limit(&usage));
    Ok(found)
}

fn above_limit(usage: &GetBackendUsageResponse) -> Option<Finding> {
    let forecast = usage.cost_forecast?;
    let limit = usage.monthly_limit.filter(|limit| forecast > *limit)?;
    let what = format!(
        "this month has cost {} and is forecast to cost {}, above the cost.monthly_limit of {}; see `holdfast admin \
         backends usage`",
        money(usage.cost?, &usage.currency),
        money(forecast, &usage.currency),
        money(limit, &usage.currency),
    );
    Some(Finding::new(Code::CostForecast, what))
}

/// The budgets that will run out this month. They are not problems, because one migration skews the month's average.
pub(crate) fn forecasts(
    tables: &impl ReadTables,
    policy: &StoragePolicy,
    now: u64,
) -> Result<Vec<BudgetForecast>, Error> {
    Ok(backends(tables, policy, None, now)?
        .iter()
        .flat_map(running_out)
        .collect())
}

fn running_out(backend: &BackendUsage) -> Vec<BudgetForecast> {
    let unspent = backend.budgets.iter().filter(|budget| !budget.spent);
    let forecasts = unspent.filter_map(|budget| {
        let mut forecast = BudgetForecast {
            exhausted_ms: budget.exhausted_ms?,
            ..BudgetForecast::default()
        };
        forecast.backend.clone_from(&backend.name);
        forecast.budget.clone_from(&budget.name);
        forecast.reset_ms = backend.end_ms;
        Some(forecast)
    });
    forecasts.collect()
}

fn backends(
    tables: &impl ReadTables,
    policy: &StoragePolicy,
    month: Option<u32>,
    now: u64,
) -> Result<Vec<BackendUsage>, Error> {
    let all = month::load(tables, policy, month, now)?;
    let described = all.iter().map(|backend| BackendUsage {
        currency: policy.cost.currency.clone(),
        ..describe(backend, &all, now)
    });
    Ok(described.collect())
}

fn with_totals(backends: Vec<BackendUsage>, policy: &StoragePolicy) -> GetBackendUsageResponse {
    let total = |cost: fn(&BackendUsage) -> Option<f64>| {
        backends.iter().filter_map(cost).reduce(|sum, next| sum + next)
    };
    let cost = total(|backend| backend.cost);
    let cost_forecast = total(|backend| backend.cost_forecast);
    GetBackendUsageResponse {
        cache: Some(cache::summarize(&backends, policy.cache)),
        backends,
        cost,
        cost_forecast,
        monthly_limit: policy.cost.monthly_limit,
        currency: policy.cost.currency.clone(),
    }
}

fn describe(backend: &BackendMonth, all: &[BackendMonth], now: u64) -> BackendUsage {
    let usage = &backend.usage;
    let Range { start, end } = backend.period();
    let used = usage.client + usage.housekeeping;
    let now = now.clamp(start, end);
    let observed = backend.observed(now);
    let forecast = backend.consumption(now, end).traffic;
    let budget = |budget: &Budget| {
        let limit = budget.limit;
        let amount = budget.limit.used(&used);
        let committed = limit.used(&usage.committed);
        let left = budget.ordinary().max.saturating_sub(committed);
        let exhausted = now.saturating_add((left as f64 * observed / amount as f64) as u64);
        let is_bytes = limit.covers(Resource::Egress) || limit.covers(Resource::Ingress);
        // The last bytes of a budget fit no object.
        let typical = backend
            .average_replica
            .min(USABLE_BYTES)
            .min(limit.max / USABLE_PART);
        let is_too_little = is_bytes && (left <= limit.max / 200 || left < typical);
        BudgetUsage {
            name: budget.name.clone(),
            unit: if is_bytes { "bytes" } else { "requests" }.to_owned(),
            used: amount,
            granted: committed.saturating_sub(amount),
            limit: Some(limit.max).filter(|max| *max > 0),
            forecast: limit.used(&forecast),
            exhausted_ms: Some(exhausted).filter(|at| limit.max > 0 && *at < end),
            history: usage
                .days
                .iter()
                .map(|day| UsagePoint {
                    at_ms: day.at.0,
                    used: limit.used(&day.used),
                })
                .collect(),
            spent: limit.max > 0 && (left == 0 || is_too_little),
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
    for limited in backend.budgets.iter().map(budget) {
        match budgets.iter_mut().find(|total| total.name == limited.name) {
            Some(total) => *total = limited,
            None => budgets.push(limited),
        }
    }
    BackendUsage {
        name: backend.name.clone(),
        month: month_name(backend.month),
        start_ms: start,
        end_ms: end,
        client: Some(traffic(&usage.client)),
        housekeeping: Some(traffic(&usage.housekeeping)),
        budgets,
        stored_bytes: usage.stored_bytes,
        cost: backend.cost(all, now, now),
        cost_forecast: backend.cost(all, now, end),
        saved: usage.saved.as_ref().map(traffic),
        cost_saved: backend.cost_saved(all, now),
        currency: String::new(),
        removed: backend.is_removed,
        provider: backend.is_provider,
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
