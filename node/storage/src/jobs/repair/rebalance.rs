//! The `rebalance` job: walks the blob table once per run and moves replicas towards the target distribution.
//!
//! A move is a repair task under [`Policy::moving`](node_planner::repair::Policy::moving), so it is paced, verified and
//! committed like a drain.

use std::sync::Arc;
use std::time::Duration;

use node_backend::Operation;
use node_backend::meter::cost;
use node_common::{MaintenanceSettings, names};
use node_planner::repair::{Balance, Lane, Load, Move};
use node_planner::{Availability, RoutingStrategy};
use raft::View;
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::BackendId;
use raft_types::current::Feature;
use raft_types::records::Counts;
use tokio::sync::watch;
use tokio::time::sleep_until;

use super::claims::Claims;
use super::tiers::{Tier, tiers};
use super::worker_pool::WorkerPool;
use crate::jobs::next_tick;
use crate::jobs::scheduling::runner::{Job, Scope, Turn};
use crate::jobs::{AfterRecovery, JobError, JobId, Pass, Progress, Shared};
use crate::replicas::{BackendView, Backends};

/// How often the position is saved while nothing moves.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// What a run would do now.
#[derive(Debug)]
pub struct RebalancePlan {
    pub balance: Balance,
    /// The mean size of a replica, for estimates.
    pub mean_bytes: u64,
    /// Whether the repair safety stop holds all moves.
    pub is_held: bool,
}

impl RebalancePlan {
    /// Backends that are cordoned, draining or down neither give nor take.
    pub fn new(backends: &Backends, tables: &View) -> Result<Self, Fault> {
        Self::with_strategy(backends, tables, backends.policy().maintenance.rebalance.strategy)
    }

    pub(super) fn with_strategy(
        backends: &Backends,
        tables: &View,
        strategy: RoutingStrategy,
    ) -> Result<Self, Fault> {
        let policy = backends.policy();
        let mut survey = backends.survey(tables)?;
        survey.sort_by_key(|view| view.candidate().rank);
        let bytes: u64 = survey.iter().map(|view| view.counters.stored_bytes).sum();
        let replicas: u64 = survey.iter().map(|view| view.counters.replicas).sum();
        let names = survey.iter().map(|view| view.row.name.clone()).collect();
        let has_classes = queries::has_feature(tables, Feature::ErasureCoding)?;
        let mut groups = Vec::new();
        for tier in tiers(&policy, names, has_classes) {
            groups.push(balance_of(&tier, &survey, strategy));
        }
        Ok(Self {
            balance: Balance::of_groups(groups),
            mean_bytes: (bytes / replicas.max(1)).max(1),
            is_held: super::safety_stop::has_paused(tables)?,
        })
    }
}

fn balance_of(tier: &Tier, survey: &[BackendView], strategy: RoutingStrategy) -> Balance {
    let mut loads = Vec::new();
    let mut bytes = 0_u64;
    let mut uses_capacity = false;
    for view in survey
        .iter()
        .filter(|view| tier.backends.contains(&view.row.name))
    {
        let candidate = view.candidate();
        let stored = view.counters.stored_bytes;
        bytes += stored;
        if view.is_open() && candidate.availability != Availability::Down {
            uses_capacity |= candidate.quota != view.quota;
            loads.push(Load {
                backend: candidate.backend,
                stored,
                quota: candidate.quota,
            });
        }
    }
    let ceiling = bytes.div_ceil(tier.factor.max(1).into());
    let mut balance = Balance::new(strategy, &loads, ceiling);
    // Large disks differ by little in utilization even if one is empty, so compare with the fullest.
    let utilization = |load: &Load| {
        load.quota
            .map_or(1.0, |quota| load.stored as f64 / quota.max(1) as f64)
    };
    let fullest = loads.iter().map(utilization).fold(0.0, f64::max);
    if uses_capacity && strategy == RoutingStrategy::Spread && fullest > 0.0 {
        balance.imbalance /= fullest;
    }
    balance
}

#[derive(Debug)]
pub(in crate::jobs) struct Rebalance {
    shared: Shared,
    pool: WorkerPool,
}

impl Job for Rebalance {
    const SCOPE: Scope = Scope::Controlled(JobId::Rebalance);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Held;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, turn: &mut Turn) -> Result<(), JobError> {
        let settings = self.settings().rebalance;
        let now = self.shared.metadata.agreed_now();
        let Some(mut progress) = Progress::due(
            JobId::Rebalance,
            &self.shared.job_record(JobId::Rebalance)?,
            settings.interval,
            now,
        )?
        else {
            return Ok(());
        };
        let pass = Arc::new(self.shared.begin_pass(JobId::Rebalance, None));
        if !progress.running && self.plan()?.balance.imbalance < settings.threshold {
            metrics::counter!(names::REBALANCE_SKIPPED, "reason" => "threshold").increment(1);
        } else if self.run(&mut progress, &pass, turn.stopped.clone()).await? {
            metrics::counter!(names::REBALANCE_RUNS, "strategy" => self.strategy(), "status" => "success")
                .increment(1);
            tracing::info!(
                replicas = progress.replicas,
                bytes = progress.bytes,
                "rebalancing finished"
            );
        } else {
            return Ok(());
        }
        pass.set_remaining(0);
        metrics::gauge!(names::REBALANCE_PENDING).set(0.0);
        progress.set_after(None);
        progress.finish(self.shared.metadata.agreed_now());
        progress.save(&self.shared, JobId::Rebalance).await
    }

    async fn stand_by(&mut self, _: &mut Turn) -> Result<(), JobError> {
        metrics::gauge!(names::REBALANCE_PENDING).set(0.0);
        Ok(())
    }

    async fn finish(mut self) {
        self.pool.finish().await;
    }
}

impl Rebalance {
    pub(in crate::jobs) fn new(shared: &Shared, claims: &Claims, stopped: &watch::Receiver<bool>) -> Self {
        Self {
            shared: shared.clone(),
            pool: WorkerPool::new(JobId::Rebalance, shared, claims, stopped),
        }
    }

    fn settings(&self) -> MaintenanceSettings {
        self.shared.backends.policy().maintenance
    }

    fn strategy(&self) -> &'static str {
        match self.settings().rebalance.strategy {
            RoutingStrategy::Pack => "pack",
            RoutingStrategy::Spread => "spread",
        }
    }

    fn plan(&self) -> Result<RebalancePlan, Fault> {
        RebalancePlan::new(&self.shared.backends, &self.shared.metadata.local())
    }

    /// Returns `false` if the run was interrupted and is to be resumed.
    async fn run(
        &mut self,
        progress: &mut Progress,
        pass: &Arc<Pass>,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<bool, JobError> {
        let mut saved = raft_time::monotonic();
        if !std::mem::replace(&mut progress.running, true) {
            tracing::info!(strategy = self.strategy(), "rebalancing started");
            progress.save(&self.shared, JobId::Rebalance).await?;
        }
        while self.pool.context.may_run() {
            let settings = self.settings().rebalance;
            // Every batch plans from the counters, so that failed moves and client writes are accounted for.
            let RebalancePlan {
                mut balance,
                mean_bytes,
                ..
            } = self.plan()?;
            let pending = balance.bytes_to_move().div_ceil(mean_bytes);
            pass.set_remaining(pending);
            metrics::gauge!(names::REBALANCE_PENDING).set(pending as f64);
            let blobs = self
                .shared
                .blobs_after(progress.after(), settings.batch_size)
                .await?;
            if pending == 0 || blobs.is_empty() || !(progress.requested || settings.interval.is_some()) {
                return Ok(true);
            }
            let policies = self.pool.context.policies(&self.shared.metadata.local())?;
            let mut moves = Vec::new();
            for (blob, record) in &blobs {
                let allows = |step: Move, stored| {
                    self.shared.backends.accepts_size(step.to, stored)
                        && self.affords(step, stored, progress.requested, pass)
                };
                if Lane::of(record) == Lane::Walk
                    && self.pool.context.may_run()
                    && let Some((step, stored)) = balance.choose_for(policies.of(record), record, allows)
                {
                    let rate = settings.bytes_per_sec.map_or(f64::INFINITY, |rate| rate as f64);
                    let next = raft_time::monotonic() + Duration::from_secs_f64(stored as f64 / rate);
                    self.pool.start_move(*blob, step, pass).await;
                    moves.push((*blob, step, stored));
                    if rate.is_finite() {
                        tokio::select! {
                            () = sleep_until(next.into()) => {}
                            _ = stopped.wait_for(|stopped| *stopped) => {}
                        }
                    }
                }
            }
            self.pool.finish().await;
            for (blob, step, stored) in &moves {
                let record = queries::blob(&self.shared.metadata.local(), *blob)?;
                let is_moved = record
                    .is_some_and(|record| record.replicas.iter().any(|replica| replica.backend == step.to));
                let strategy = self.strategy();
                let status = if is_moved { "success" } else { "error" };
                metrics::counter!(names::REBALANCE_MOVED, "strategy" => strategy, "status" => status)
                    .increment(1);
                if is_moved {
                    metrics::counter!(names::REBALANCE_BYTES, "strategy" => strategy).increment(*stored);
                    (progress.replicas, progress.bytes) = (progress.replicas + 1, progress.bytes + stored);
                }
            }
            if self.pool.context.may_run() {
                progress.set_after(blobs.last().map(|(blob, _)| *blob));
            }
            if !moves.is_empty() || saved.age() >= SAVE_INTERVAL {
                progress.save(&self.shared, JobId::Rebalance).await?;
                saved = raft_time::monotonic();
            }
            // Leaves CPU to clients while nothing moves.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(false)
    }

    /// A requested run may use what is left of the budgets, a scheduled one only the housekeeping share.
    fn affords(&self, step: Move, stored: u64, requested: bool, pass: &Pass) -> bool {
        let backends = &self.shared.backends;
        let affords = |backend: BackendId, cost: Counts| {
            if requested {
                backends.affords(backend, cost)
            } else {
                backends.affords_housekeeping(backend, cost)
            }
        };
        let write = cost(Operation::Put, stored) + cost(Operation::Head, 0);
        let is_affordable = affords(step.from, cost(Operation::Get, stored)) && affords(step.to, write);
        if !is_affordable {
            pass.hold(
                "moves were skipped to stay within a monthly budget or housekeeping.share",
                0,
            );
        }
        is_affordable
    }
}
