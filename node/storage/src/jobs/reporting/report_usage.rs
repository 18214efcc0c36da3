//! Reports this node's usage to the Raft log, and exports the cluster's usage as metrics.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use node_common::findings::{Code, Finding, sentences};
use node_common::{UsageFlush, names};
use raft_time::Age as _;

use crate::jobs::next_tick;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared};
use crate::usage::{Account, Usage};

/// How soon new limits are reported against and idle grants are returned.
const TICK: Duration = Duration::from_millis(500);
/// How long `admin status` shows that a budget did not cover a request.
const REFUSAL_SHOWN: Duration = Duration::from_secs(300);
/// The fraction of a budget at which only its reserve is left.
const USED_UP: f64 = 0.995;
/// The fractions of a budget that are logged when they are reached.
const THRESHOLDS: [f64; 4] = [0.5, 0.8, 0.95, USED_UP];

pub(crate) struct ReportUsage {
    pub(crate) clients_flushed: Instant,
    /// How many of the thresholds each budget has reached, by backend and budget name.
    pub(crate) reached: HashMap<(String, String), usize>,
}

impl Job for ReportUsage {
    const SCOPE: Scope = Scope::EveryNode("usage");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, _: &Shared) {
        next_tick(TICK).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let usage = shared.backends.usage();
        let Some(metadata) = usage.ledger()? else {
            return Ok(());
        };
        let UsageFlush {
            interval,
            fast_interval,
            threshold,
        } = shared.times.usage_flush;
        let accounts = usage.accounts();
        self.reached.retain(|(backend, budget), _| {
            let account = accounts.iter().find(|account| account.name().as_str() == backend);
            let exists = account.is_some_and(|account| {
                account
                    .settings()
                    .budgets
                    .iter()
                    .any(|found| found.name == *budget)
            });
            if !exists {
                metrics::gauge!(names::BUDGET_USED, "backend" => backend.clone(), "budget" => budget.clone())
                    .set(node_common::ENDED_GAUGE);
            }
            exists
        });
        shared
            .local_status
            .set_finding(Code::ObjectsUnreadable, refused_reads(usage));
        for account in accounts {
            export(&account, &mut self.reached)?;
            let fullness = account.fullness()?;
            // A budget that is used up is reported for the whole cluster instead.
            let refused = account
                .refused_within(REFUSAL_SHOWN, account.now_ms())
                .filter(|_| fullness < USED_UP);
            let problem = refused.map(|budget| {
                format!(
                    "requests are too large for what is left of the monthly {budget} budget of backend {}; raise \
                     it with {}",
                    account.name(),
                    sentences::raise_budget(account.name().as_str(), &budget, None)
                )
            });
            shared
                .local_status
                .set_problem_of(Code::BudgetTooLow, account.name().as_str(), problem);
            let is_near_limit = threshold.is_some_and(|threshold| fullness >= threshold);
            account
                .flush(metadata, if is_near_limit { fast_interval } else { interval })
                .await?;
        }
        if self.clients_flushed.age() >= interval {
            self.clients_flushed = raft_time::monotonic();
            usage.clients.flush(metadata).await?;
        }
        Ok(())
    }
}

fn refused_reads(usage: &Usage) -> Option<Finding> {
    let backends = usage.refusing_reads(REFUSAL_SHOWN);
    let names: Vec<_> = backends.iter().map(ToString::to_string).collect();
    let what = format!(
        "clients get 429 for reads that exceed what is left of the monthly budgets at {}; raise one with `holdfast \
         admin backends set`, or wait for its next month",
        names.join(", ")
    );
    (!names.is_empty()).then(|| Finding::new(Code::ObjectsUnreadable, what))
}

fn export(account: &Account, reached: &mut HashMap<(String, String), usize>) -> Result<(), JobError> {
    let Some(usage) = account.this_month()? else {
        return Ok(());
    };
    let used = usage.client + usage.housekeeping;
    let backend = account.name().to_string();
    for (name, amount) in [
        (names::USAGE_REQUESTS, used.requests()),
        (names::USAGE_EGRESS, used.egress),
        (names::USAGE_INGRESS, used.ingress),
    ] {
        metrics::gauge!(name, "backend" => backend.clone()).set(amount as f64);
    }
    for budget in &account.settings().budgets {
        let ratio = budget.limit.used(&usage.committed) as f64 / budget.limit.max as f64;
        metrics::gauge!(names::BUDGET_USED, "backend" => backend.clone(), "budget" => budget.name.clone())
            .set(ratio);
        let before = reached.entry((backend.clone(), budget.name.clone())).or_default();
        let count = THRESHOLDS.iter().filter(|threshold| ratio >= **threshold).count();
        if count > *before {
            let used_percent = (ratio * 100.0).round();
            tracing::info!(
                backend,
                budget = budget.name,
                used_percent,
                "monthly budget reached a threshold"
            );
        }
        // Returned grants lower the ratio a little. Only a new month or a higher limit rearms the thresholds.
        if count > *before || ratio < THRESHOLDS[before.saturating_sub(1)] - 0.2 {
            *before = count;
        }
    }
    Ok(())
}
