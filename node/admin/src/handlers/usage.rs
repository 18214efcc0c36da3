//! The `Usage` service of `api/proto/usage.proto`.

use std::ops::Range;

use api_admin::proto::usage_server::Usage;
use api_admin::proto::{
    Activity, ActivityInterval, BackendUsage, BudgetForecast, BudgetUsage, ClientUsage, GetActivityRequest,
    GetBackendUsageRequest, GetBackendUsageResponse, ListClientUsageRequest, ListClientUsageResponse,
    Traffic, UsagePoint,
};
use node_common::allowance::{Allowance, Consumption};
use node_common::findings::{Code, Finding, sentences};
use node_common::{Billing, Budget, BudgetSettings};
use node_storage::node_report::{ACTIVITY_INTERVAL_MS, ACTIVITY_INTERVALS};
use node_storage::replicas::StoragePolicy;
use raft_machine::{ReadTables, queries};
use raft_time::{Clock, SystemClock};
use raft_types::Feature;
use raft_types::records::{BackendState, Counts, Limit, Resource, Subject, UsageRecord};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

const MAX_PAGE: usize = 1_000;
/// A forecast takes the usage so far to have lasted at least this long, so that a first burst is not extrapolated.
const MIN_OBSERVED_MILLIS: u64 = 24 * 3_600_000;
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
        let backends = service.query(move |tables| {
            require(tables, Feature::Budgets)?;
            backends(tables, &policy, month, now)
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
        let now = service.metadata.agreed_now().0;
        let month = parse_month(month)?.unwrap_or_else(|| Billing::default().month_at(now));
        let subject = match by.as_str() {
            "bucket" => Subject::Bucket,
            "user" => Subject::User,
            _ => return Err(Error::Invalid("`by` must be bucket or user".to_owned()).into()),
        };
        service.report_own_usage().await;
        let rows = service.query(move |tables| {
            require(tables, Feature::Budgets)?;
            Ok(queries::usage_page(tables, month, subject, after, MAX_PAGE)?)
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
pub(crate) fn problems(
    tables: &impl ReadTables,
    policy: &StoragePolicy,
    now: u64,
) -> Result<Vec<Finding>, Error> {
    let mut found = Vec::new();
    for backend in backends(tables, policy, None, now)? {
        let days = backend.end_ms.saturating_sub(now).div_ceil(24 * 3_600_000);
        found.extend(backend.budgets.iter().filter(|budget| budget.spent).map(|budget| {
            let what = format!(
                "backend {} has spent its monthly {} budget, which resets within {days} d; wait, or raise it with {}",
                backend.name, budget.name, sentences::raise_budget(&backend.name, &budget.name, None)
            );
            Finding::new(Code::BudgetSpent, what).about(&backend.name)
        }));
    }
    Ok(found)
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
    let unlisted = BudgetSettings::default();
    let mut all = Vec::new();
    let mut rows = queries::backends(tables)?;
    rows.sort_by_key(|(_, row)| row.state == BackendState::Removed);
    for (id, row) in rows {
        let settings = policy.budgets.get(&row.name).unwrap_or(&unlisted);
        let current = settings.billing.month_at(now);
        let month = month.unwrap_or(current);
        let mut usage = queries::backend_usage(tables, id, month)?;
        let mut average_replica = 0;
        if month == current {
            let counters = queries::backend_counters(tables, id)?;
            usage.stored_bytes = counters.used();
            average_replica = counters.stored_bytes / counters.replicas.max(1);
        }
        let is_removed = row.state == BackendState::Removed;
        if !is_removed || !usage.committed.is_zero() {
            let mut settings = settings.clone();
            if is_removed {
                settings.budgets.clear();
            }
            all.push(BackendMonth {
                name: row.name.to_string(),
                allowance: policy.allowances.get(&row.name).cloned().unwrap_or_default(),
                settings,
                month,
                usage,
                average_replica,
            });
        }
    }
    Ok(all.iter().map(|backend| describe(backend, &all, now)).collect())
}

/// A backend's settings and its usage in one billing month.
struct BackendMonth {
    name: String,
    settings: BudgetSettings,
    allowance: Allowance,
    month: u32,
    usage: UsageRecord,
    /// In bytes. 0 unless `month` is the current one.
    average_replica: u64,
}

impl BackendMonth {
    /// The part of the month in which the usage was counted.
    fn counted(&self, now: u64) -> Range<u64> {
        let Range { start, end } = self.settings.billing.period(self.month);
        let now = now.clamp(start, end);
        self.usage.since.0.clamp(start, now)..now
    }

    /// The milliseconds over which rates are averaged.
    fn observed(&self, now: u64) -> f64 {
        let counted = self.counted(now);
        (counted.end - counted.start).max(MIN_OBSERVED_MILLIS) as f64
    }

    /// The consumption by the time `until`, at the rate so far and the current size.
    fn consumption(&self, now: u64, until: u64) -> Consumption {
        let Range { start, end } = self.settings.billing.period(self.month);
        let counted = self.counted(now);
        let until = until.clamp(counted.end, end);
        let growth = 1.0 + (until - counted.end) as f64 / self.observed(now);
        let stored_for = (until - counted.start) as f64 / (end - start).max(1) as f64;
        let used = self.usage.client + self.usage.housekeeping;
        Consumption {
            traffic: Counts::from_fn(|resource| (used[resource] as f64 * growth) as u64),
            byte_months: (self.usage.stored_bytes as f64 * stored_for) as u64,
        }
    }

    /// The consumption of this backend and of those that share its allowance.
    fn account_consumption(&self, all: &[Self], now: u64, until: u64) -> Consumption {
        if self.allowance.account.is_none() {
            return self.consumption(now, until);
        }
        let sharing = all
            .iter()
            .filter(|other| other.allowance.account == self.allowance.account);
        sharing.fold(Consumption::default(), |sum, other| {
            sum + other.consumption(now, until)
        })
    }

    fn cost(&self, all: &[Self], now: u64, until: u64) -> Option<f64> {
        let price = self.settings.price?;
        let total = self.account_consumption(all, now, until);
        Some(self.allowance.cost(&price, self.consumption(now, until), total))
    }

    /// How much more the account would have cost without the read cache.
    fn cost_saved(&self, all: &[Self], now: u64) -> Option<f64> {
        let price = self.settings.price?;
        let cost = |total: Consumption| self.allowance.cost(&price, total, total);
        let actual = self.account_consumption(all, now, now);
        let uncached = Consumption {
            traffic: actual.traffic + self.usage.saved?,
            ..actual
        };
        Some((cost(uncached) - cost(actual)).max(0.0))
    }
}

fn describe(backend: &BackendMonth, all: &[BackendMonth], now: u64) -> BackendUsage {
    let BackendMonth { settings, usage, .. } = backend;
    let Range { start, end } = settings.billing.period(backend.month);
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
    for limited in settings.budgets.iter().map(budget) {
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

    const DAY: u64 = 24 * 3_600_000;
    const NOVEMBER: u32 = 2026 * 12 + 10;

    /// The backends after a third of the month, each with this traffic, as much saved, and 1 GiB stored.
    fn after_ten_days(yaml: &str, client: Counts) -> Vec<BackendUsage> {
        let cluster = Loader::new()
            .text("test.yaml", yaml)
            .load()
            .unwrap()
            .config
            .cluster;
        let months = cluster.budgets.iter().map(|(name, settings)| BackendMonth {
            name: name.to_string(),
            settings: settings.clone(),
            allowance: cluster.allowances.get(name).cloned().unwrap_or_default(),
            month: NOVEMBER,
            average_replica: 100 << 10,
            usage: UsageRecord {
                client,
                committed: client,
                saved: Some(client),
                stored_bytes: 1 << 30,
                ..UsageRecord::default()
            },
        });
        let all: Vec<_> = months.collect();
        let now = Billing::default().period(NOVEMBER).start + 10 * DAY;
        all.iter().map(|backend| describe(backend, &all, now)).collect()
    }

    fn reads(get: u64, head: u64) -> Counts {
        Counts {
            get,
            head,
            ..Counts::default()
        }
    }

    /// So far, forecast and saved.
    fn costs(shown: &BackendUsage) -> [String; 3] {
        [shown.cost, shown.cost_forecast, shown.cost_saved].map(|cost| format!("{:.2}", cost.unwrap()))
    }

    #[test]
    fn allowances_are_subtracted_per_class_after_extrapolating() {
        let yaml = "backends: [{name: a, path: /a, price: {class_b_million: 1000, storage_gb: 4, \
                    free: {class_b: 2000, storage_bytes: 512MiB}}}]";
        let shown = after_ten_days(yaml, reads(500, 500));
        assert_eq!(costs(&shown[0]), ["0.00", "3.00", "0.00"]);
    }

    #[test]
    fn backends_of_one_account_share_its_allowance() {
        let yaml = "backends:
  - {name: a, path: /a, price: {class_b_million: 1000, free: {class_b: 1000, account: x}}}
  - {name: b, path: /b, price: {class_b_million: 1000, free: {class_b: 1000, account: x}}}
  - {name: c, path: /c, price: {class_b_million: 1000, free: {class_b: 1000}}}";
        let shown = after_ten_days(yaml, reads(1000, 0));
        assert_eq!(costs(&shown[0]), ["0.50", "2.50", "1.00"]);
        assert_eq!(costs(&shown[2]), ["0.00", "2.00", "1.00"]);
    }

    #[test]
    fn status_forecasts_only_unspent_budgets_that_run_out() {
        let yaml = "backends:
  - {name: ample, path: /a, api_request_limit: 9000}
  - {name: spent, path: /b, api_request_limit: 1000}
  - {name: tight, path: /c, api_request_limit: 2000}";
        let shown = after_ten_days(yaml, reads(995, 0));
        let found: Vec<_> = shown.iter().flat_map(running_out).collect();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].backend, "tight");
        assert_eq!(found[0].reset_ms - found[0].exhausted_ms, 10 * DAY);
    }

    #[test]
    fn a_budget_that_fits_no_average_replica_is_spent() {
        let yaml = "backends: [{name: a, path: /a, egress_byte_limit: 3MiB}]";
        for (left, is_spent) in [(50 << 10, true), (200 << 10, false)] {
            let client = Counts {
                egress: (3 << 20) - left,
                ..Counts::default()
            };
            let shown = after_ten_days(yaml, client).remove(0);
            assert_eq!(shown.budgets[1].spent, is_spent);
            assert_eq!(running_out(&shown).is_empty(), is_spent);
        }
    }

    #[test]
    fn the_forecast_extends_the_rate_so_far() {
        let yaml = "backends: [{name: a, path: /a, api_request_limit: 2000, price: {class_b_million: 1000, storage_gb: 3}}]";
        let shown = after_ten_days(yaml, reads(995, 0)).remove(0);
        let start = shown.start_ms;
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
