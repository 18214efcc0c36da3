//! Frees space for client writes, repairs and drains: garbage first, then history (ADR 67).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use node_common::findings::Code;
use node_common::{audit, human};
use raft_machine::{Fault, history, queries};
use raft_time::Age as _;
use raft_types::history::{ExpireHistory, HistoryChange};
use raft_types::{BackendId, BlobId, BucketId, Command, Outcome};
use tokio::sync::watch;

use super::demands::ClusterDemands;
use super::notice::Notice;
use super::plan::Planner;
use crate::jobs::repair::rebalance_advice;
use crate::jobs::{JobError, JobId, Pass, Shared, goals};
use crate::node_report::Demand;
use crate::replicas::{BackendView, Capacity, EvictionPlanner, HistoryCut, HistoryCuts, Space};

/// Deleted garbage leaves the counters before its disk reports the space, so a capacity can seem lower for this long.
const REPORT_LAG: Duration = Duration::from_secs(10);

/// After a plan without effect, planning rests for this multiple of the time that it took.
const REST_FACTOR: u32 = 9;

/// Evictions for one waiting write, whose space others may take. Any other demand gets one. Without a limit, deletions
/// that free nothing, as within a pack's blocks, would consume all history.
const ROUNDS: usize = 3;

#[derive(Default)]
pub(super) struct Relief {
    cluster: ClusterDemands,
    /// The highest recent capacity of each backend.
    capacities: BTreeMap<BackendId, (u64, Instant)>,
    /// Since when writes have demanded space on each backend without a break.
    demanded_since: BTreeMap<BackendId, Instant>,
    /// Each demand, once for every eviction that it has caused.
    served: Vec<Demand>,
    /// The fence and the blobs of the last eviction for repair.
    served_repair: (u64, Vec<BlobId>),
    pub(super) notice: Notice,
    /// Releases up to this log index must finish before more history goes, because no counter has their bytes.
    awaited: Option<u64>,
    pub(super) next_plan: Option<Instant>,
    next_repair_plan: Option<Instant>,
}

impl Relief {
    /// Without a pass, because the job is paused, only garbage is freed.
    pub(super) async fn step(
        &mut self,
        shared: &Shared,
        stopped: &watch::Receiver<bool>,
        pass: Option<&Pass>,
    ) -> Result<(), JobError> {
        if !shared.metadata.leads() {
            *self = Self::default();
            self.rest(shared);
            return Ok(());
        }
        self.cluster.refresh(shared);
        if self.cluster.demands.is_empty() && !shared.shortage.has_unplaced() {
            self.rest(shared);
            return Ok(());
        }
        let began = raft_time::monotonic();
        if self.next_plan.is_some_and(|at| began < at) {
            return Ok(());
        }
        let mut relief = std::mem::take(self);
        let context = shared.clone();
        let stop = stopped.clone();
        let (cuts, relief) = raft_time::spawn_blocking(move || (relief.plan(&context, stop), relief)).await?;
        *self = relief;
        let cuts = cuts?;
        let Some(pass) = pass.filter(|_| !cuts.is_empty()) else {
            self.next_plan = Some(raft_time::monotonic() + began.age() * REST_FACTOR);
            return Ok(());
        };
        for (bucket, cut) in cuts {
            shorten(shared, bucket, &cut, stopped, pass).await?;
        }
        Ok(())
    }

    fn rest(&mut self, shared: &Shared) {
        self.awaited = None;
        self.demanded_since.clear();
        self.notice.withdraw();
        shared.shortage.headroom.lock().clear();
        shared.local_status.set_problem(Code::HistoryBlocksWrites, None);
        shared.local_status.set_problem(Code::HistoryBlocksRepair, None);
        shared.local_status.set_problem(Code::RebalanceNeeded, None);
    }

    /// Puts backends under pressure, and returns the history that must go too.
    fn plan(&mut self, shared: &Shared, stopped: watch::Receiver<bool>) -> Result<HistoryCuts, Fault> {
        let planner = self.planner(shared, stopped)?;
        let demands = self.cluster.demands.iter().cloned();
        let (refused, sent): (Vec<Demand>, Vec<Demand>) = demands.partition(|demand| demand.space.is_unsent);
        let refusal = planner.refusal()?.filter(|_| !refused.is_empty());
        shared
            .local_status
            .set_problem(Code::HistoryBlocksWrites, refusal);
        *shared.shortage.headroom.lock() = planner.kept_free(&sent);
        for backend in planner.short_backends(&sent) {
            put_under_pressure(shared, backend);
            *shared.shortage.urgent_at.lock() = Some(raft_time::monotonic());
        }

        let view = &planner.eviction.view;
        let stuck = shared.stuck.releases();
        let awaited = self.awaited.unwrap_or_else(|| view.applied_index());
        let releases = queries::release(view, awaited, stuck.len() + 1)?;
        let is_releasing = releases.iter().any(|(row, _)| !stuck.contains(row));
        self.awaited = is_releasing.then_some(awaited);
        let cuts = if is_releasing {
            HistoryCuts::new()
        } else {
            self.plan_writes(&planner, sent)?
        };
        if cuts.is_empty() {
            return self.plan_repair(shared, &planner);
        }
        Ok(cuts)
    }

    /// Drops the demands that have had all their evictions.
    fn drop_exhausted(&mut self, demands: &mut Vec<Demand>) {
        self.served
            .retain(|served| demands.iter().any(|demand| is_same_write(demand, served)));
        demands.retain(|demand| {
            let rounds = self.served.iter().filter(|served| is_same_write(demand, served));
            rounds.count() < if demand.is_waiting { ROUNDS } else { 1 }
        });
    }

    fn plan_writes(&mut self, planner: &Planner, mut demands: Vec<Demand>) -> Result<HistoryCuts, Fault> {
        self.drop_exhausted(&mut demands);
        let Some((first, cuts)) = planner.for_writes(&demands)? else {
            return Ok(HistoryCuts::new());
        };
        let oldest = &demands[first];
        self.served.push(oldest.clone());
        // Once repair has used this space, the replicas that other finished writes lacked must not count again.
        let included = demands[first + 1..].iter().filter(|later| {
            !later.is_waiting && later.space.bytes > 0 && later.space.backends == oldest.space.backends
        });
        self.served.extend(included.cloned());
        Ok(cuts)
    }

    fn plan_repair(&mut self, shared: &Shared, planner: &Planner) -> Result<HistoryCuts, Fault> {
        let now = raft_time::monotonic();
        if self.next_repair_plan.is_some_and(|at| now < at) {
            return Ok(HistoryCuts::new());
        }
        self.next_repair_plan = Some(now + shared.times.tick);
        let view = &planner.eviction.view;
        let goals = goals(&shared.backends, view, &shared.backends.policy())?;
        let unplaced = shared.shortage.unplaced(&shared.backends, view, &goals)?;
        for space in &planner.spaces {
            if unplaced
                .iter()
                .any(|file| file.backends.contains(&space.backend.0))
            {
                put_under_pressure(shared, space.backend);
            }
        }
        let blobs = unplaced.iter().map(|file| file.blob);
        // A damaged row of another blob must not keep space from being freed. The repair walk reports it.
        let advice = rebalance_advice(&shared.backends, view, &goals, blobs).unwrap_or_default();
        shared.local_status.set_problem(Code::RebalanceNeeded, advice);
        let is_repairing = shared.may_run(JobId::Repair) && shared.may_run(JobId::Replicate);
        let mut cuts = HistoryCuts::new();
        if !is_repairing || planner.for_repair(&unplaced, view.applied_index())?.is_empty() {
            self.notice.withdraw();
        } else if let Some(fence) = self.notice.give(now, view.applied_index()) {
            let demand: (u64, Vec<BlobId>) = (fence, unplaced.iter().map(|file| file.blob).collect());
            if self.awaited.is_none() && demand != self.served_repair {
                self.served_repair = demand;
                cuts = planner.for_repair(&unplaced, fence)?;
            }
        }
        shared
            .local_status
            .set_problem(Code::HistoryBlocksRepair, self.notice.warning(now));
        Ok(cuts)
    }

    /// The disks that have not been measured since writes began to demand space on them. A quota is counted exactly,
    /// and needs no measurement.
    fn unconfirmed(&mut self, survey: &[BackendView], capacity: &Capacity) -> BTreeSet<BackendId> {
        let mut unconfirmed = BTreeSet::new();
        for backend in survey {
            let mut demands = self.cluster.demands.iter().map(|demand| &demand.space);
            if !demands.any(|demand| !demand.is_unsent && demand.backends.contains(&backend.id.0)) {
                self.demanded_since.remove(&backend.id);
                continue;
            }
            // Only a measurement from after the read cache has given way counts.
            if backend.disk.is_some_and(|disk| disk.holds_cache) {
                self.demanded_since.remove(&backend.id);
            }
            let since = *self
                .demanded_since
                .entry(backend.id)
                .or_insert_with(raft_time::monotonic);
            if backend.is_limited_by_disk() && !capacity.is_measured_since(backend.id, since) {
                unconfirmed.insert(backend.id);
            }
        }
        unconfirmed
    }

    fn planner(&mut self, shared: &Shared, stopped: watch::Receiver<bool>) -> Result<Planner, Fault> {
        let mut eviction = EvictionPlanner::new(&shared.metadata, shared.incarnation.counter, Some(stopped))?;
        eviction.writers = self.cluster.heavy_writers();
        let survey = shared.backends.survey(&eviction.view)?;
        let capacity = shared.backends.capacity.load_full();
        let unconfirmed = self.unconfirmed(&survey, &capacity);
        let mut measured = BTreeMap::new();
        let mut spaces = Vec::new();
        for backend in survey.iter().filter(|one| one.condition.is_reachable()) {
            let mut space = Space::of(backend, &eviction.view)?;
            let seen = (space.capacity, raft_time::monotonic());
            let peak = self.capacities.entry(backend.id).or_insert(seen);
            if seen.0 >= peak.0 || peak.1.age() > REPORT_LAG {
                *peak = seen;
            }
            // The survey subtracts recent writes that the measurement may already include.
            let mut reported = backend.clone();
            reported.disk = capacity.measured(backend.id);
            let measurement = Space::of(&reported, &eviction.view)?;
            space.capacity = peak.0.max(measurement.capacity);
            measured.insert(backend.id, measurement);
            spaces.push(space);
        }
        spaces.sort_by_key(|space| Reverse(space.free().saturating_add(space.garbage)));
        Ok(Planner {
            waiting: shared.backends.deletion_wait(&eviction.view)?,
            eviction,
            survey,
            spaces,
            measured,
            unconfirmed,
            received: self.cluster.received(),
            metadata_shortfall: capacity.metadata_shortfall,
        })
    }
}

/// Ignores the backends, which change while a write waits.
fn is_same_write(one: &Demand, other: &Demand) -> bool {
    let write = |demand: &Demand| {
        (
            demand.fence,
            demand.is_waiting,
            demand.space.bucket,
            demand.space.bytes,
        )
    };
    write(one) == write(other)
}

fn put_under_pressure(shared: &Shared, backend: BackendId) {
    shared.backends.capacity.rcu(|capacity| {
        let mut capacity = Capacity::clone(capacity);
        capacity.put_under_pressure(backend);
        capacity
    });
}

async fn shorten(
    shared: &Shared,
    bucket: BucketId,
    cut: &HistoryCut,
    stopped: &watch::Receiver<bool>,
    pass: &Pass,
) -> Result<(), JobError> {
    let Some(row) = history::live_or_deleted_bucket(&shared.metadata.local(), bucket)? else {
        return Ok(());
    };
    let record = history::record(&shared.metadata.local(), bucket)?;
    let regular = record.expires_before(shared.metadata.expiry_now().timestamp());
    // The state machine protects history only by cluster time, which follows a wrong clock.
    let before = if record.is_protected {
        cut.before.min(regular)
    } else {
        cut.before
    };
    let mut for_space = before > regular;
    let partial = cut.partial(&shared.metadata.local())?.filter(|_| for_space);
    while !*stopped.borrow() && shared.may_run(JobId::History) {
        let change = match partial {
            Some(evict) => HistoryChange::Evict(evict),
            None => HistoryChange::Expire(ExpireHistory { before, for_space }),
        };
        let command = Command::history(bucket, change);
        let step = match shared.metadata.execute(command).await? {
            Outcome::Released(step) => step,
            outcome => {
                pass.fail(&JobError::Unexpected {
                    command: "ChangeHistory",
                    outcome,
                });
                break;
            }
        };
        // The first step moves the start of the history, and the others only expire what is before it.
        if std::mem::take(&mut for_space) {
            audit!(WARN, "history.shortened", bucket = %row.name, from = %human::moment(before.0), "shortened the history of a bucket for lack of space");
        }
        pass.advance(1, step.after);
        if step.finished {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demand_causes_a_limited_number_of_evictions() {
        for (is_waiting, limit) in [(false, 1), (true, ROUNDS)] {
            let mut relief = Relief::default();
            let mut demand = Demand {
                is_waiting,
                ..Demand::default()
            };
            for backend in 0..10 {
                demand.space.backends = vec![backend];
                let mut open = vec![demand.clone()];
                relief.drop_exhausted(&mut open);
                relief.served.extend(open);
            }
            assert_eq!(relief.served.len(), limit);

            demand.fence += 1;
            let mut later = vec![demand];
            relief.drop_exhausted(&mut later);
            assert_eq!(later.len(), 1);
            assert!(relief.served.is_empty());
        }
    }
}
