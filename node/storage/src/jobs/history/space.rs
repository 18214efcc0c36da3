//! Shortens windows for client writes that lack space.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use node_common::{audit, human};
use raft::View;
use raft_machine::{Fault, history, queries};
use raft_time::Age as _;
use raft_types::current::{Command, Outcome};
use raft_types::history::{ExpireHistory, HistoryChange};
use raft_types::{BackendId, BucketId, MillisUtc};
use tokio::sync::watch;

use super::eviction::{Cuts, Eviction};
use crate::jobs::{JobError, JobId, Pass, Shared};
use crate::metadata::Metadata;
use crate::node_report::{LIVE_WITHIN, SpaceDemand};
use crate::replicas::{Capacity, headroom};
use crate::rows;

pub(super) const PROBLEM: &str = "space of history";

/// Deleted garbage leaves the counters before its disk reports the space, so a capacity can seem lower for this long.
const REPORT_LAG: Duration = Duration::from_secs(10);

/// After a plan without effect, planning rests for this multiple of the time that it took.
const REST_FACTOR: u32 = 9;

#[derive(Default)]
pub(super) struct Relief {
    /// The highest recent capacity of each backend.
    capacities: BTreeMap<BackendId, (u64, Instant)>,
    /// Releases up to this log index must finish before more history goes, because no counter has their bytes.
    awaited: Option<u64>,
    next_plan: Option<Instant>,
}

struct Space {
    backend: BackendId,
    capacity: u64,
    /// The used bytes that are not garbage.
    kept: u64,
    garbage: u64,
}

#[derive(Default)]
struct Plan {
    cuts: Cuts,
    /// The backends whose garbage the writes wait for.
    backends: Vec<BackendId>,
    problem: Option<String>,
}

impl Relief {
    pub(super) async fn step(
        &mut self,
        shared: &Shared,
        stopped: &watch::Receiver<bool>,
        pass: &Pass,
    ) -> Result<(), JobError> {
        let demands = demands(shared);
        if demands.is_empty() {
            *self = Self::default();
            shared.local_status.set_problem(PROBLEM, None);
            return Ok(());
        }
        let view = shared.metadata.local();
        let spaces = self.spaces(shared, &view)?;
        let began = raft_time::monotonic();
        if self.next_plan.is_some_and(|at| began < at) {
            return Ok(());
        }
        let stuck = shared.stuck.releases();
        let awaited = *self.awaited.get_or_insert(view.applied_index());
        let releases = queries::release(&view, awaited, stuck.len() + 1)?;
        let is_releasing = releases.iter().any(|(row, _)| !stuck.contains(row));
        let stop = stopped.clone();
        let metadata = shared.metadata.clone();
        let plan =
            tokio::task::spawn_blocking(move || plan_all(&metadata, view, &demands, &spaces, stop)).await??;
        shared.backends.capacity.rcu(|capacity| {
            let mut capacity = Capacity::clone(capacity);
            for backend in &plan.backends {
                capacity.put_under_pressure(*backend);
            }
            capacity
        });
        shared.local_status.set_problem(PROBLEM, plan.problem);
        if is_releasing || plan.cuts.is_empty() {
            self.awaited = is_releasing.then_some(awaited);
            self.next_plan = Some(raft_time::monotonic() + began.age() * REST_FACTOR);
            return Ok(());
        }
        self.awaited = None;
        for (bucket, before) in plan.cuts {
            shorten(shared, bucket, before, stopped, pass).await?;
        }
        Ok(())
    }

    /// The usable backends, those with the most space first.
    fn spaces(&mut self, shared: &Shared, view: &View) -> Result<Vec<Space>, Fault> {
        let mut spaces = Vec::new();
        for surveyed in shared.backends.survey(view)? {
            let backend = surveyed.id;
            let seen = (surveyed.capacity().unwrap_or(u64::MAX), raft_time::monotonic());
            let peak = self.capacities.entry(backend).or_insert(seen);
            if seen.0 >= peak.0 || peak.1.age() > REPORT_LAG {
                *peak = seen;
            }
            if surveyed.condition.is_reachable() {
                spaces.push(Space {
                    backend,
                    capacity: peak.0,
                    kept: surveyed.kept(),
                    garbage: surveyed.reclaimable(),
                });
            }
        }
        spaces.sort_by_key(|space| Reverse(space.capacity.saturating_sub(space.kept)));
        Ok(spaces)
    }
}

/// The demands of all running nodes.
fn demands(shared: &Shared) -> Vec<SpaceDemand> {
    let mut others = shared.metadata.reported_within(LIVE_WITHIN);
    others.remove(&shared.metadata.session().id());
    let reports = shared
        .metadata
        .reports()
        .into_iter()
        .filter(|(session, _)| others.contains(session));
    let mut demands = shared.backends.demands.report();
    demands.extend(reports.flat_map(|(_, report)| report.about.space_demands));
    demands
}

/// Plans up to the first demand that costs history, because its cuts may serve the others too.
fn plan_all(
    metadata: &Metadata,
    view: View,
    demands: &[SpaceDemand],
    spaces: &[Space],
    stopped: watch::Receiver<bool>,
) -> Result<Plan, Fault> {
    let histories = rows::histories(&view)
        .filter(|row| !matches!(row, Ok((_, record)) if record.bytes == 0))
        .collect::<Result<_, _>>()?;
    let writers = demands
        .iter()
        .filter(|demand| !demand.is_unsent)
        .map(|demand| BucketId(demand.bucket))
        .collect();
    let latest = metadata.agreed_now().max(queries::clock(&view)?);
    let eviction = Eviction {
        view,
        histories,
        writers,
        now: metadata.expiry_now(),
        latest,
        stopped,
    };
    let mut plan = Plan::default();
    let mut seen = BTreeSet::new();
    for demand in demands {
        if plan.cuts.is_empty()
            && seen.insert((&demand.backends, demand.missing, demand.bytes, demand.is_unsent))
        {
            plan.add(&eviction, demand, spaces)?;
        }
    }
    Ok(plan)
}

impl Plan {
    /// Adds what a demand needs, unless the write would fail even then.
    fn add(&mut self, eviction: &Eviction, demand: &SpaceDemand, spaces: &[Space]) -> Result<(), Fault> {
        let missing = demand.missing as usize;
        let could_fit =
            |space: &&Space| demand.backends.contains(&space.backend.0) && demand.bytes <= space.capacity;
        let spaces: Vec<_> = spaces.iter().filter(could_fit).collect();
        if spaces.len() < missing {
            return Ok(());
        }
        let mut chosen = Vec::new();
        for space in spaces {
            let needed = space.kept.saturating_add(demand.bytes);
            let excess = |more: u64| needed.saturating_add(more).saturating_sub(space.capacity);
            let headroom = headroom(space.capacity);
            if chosen.len() < missing
                && let Some(cuts) = eviction.plan(space.backend, excess(0), excess(headroom))?
            {
                let unsent = if demand.is_unsent { demand.bytes } else { 0 };
                let needs_garbage = excess(headroom + space.garbage) > unsent;
                chosen.push((needs_garbage.then_some(space.backend), cuts));
            }
        }
        if chosen.len() < missing {
            self.problem = refusal(eviction)?;
            return Ok(());
        }
        for (backend, cuts) in chosen {
            self.backends.extend(backend);
            for (bucket, before) in cuts.into_iter().filter(|_| !demand.is_unsent) {
                let cut = self.cuts.entry(bucket).or_default();
                *cut = before.max(*cut);
            }
        }
        Ok(())
    }
}

/// Names the largest history that is never shortened, if there is any.
fn refusal(eviction: &Eviction) -> Result<Option<String>, Fault> {
    let kept = eviction
        .histories
        .iter()
        .filter(|(_, record)| record.is_protected || record.newest_snapshot.is_some());
    let Some((bucket, record)) = kept.max_by_key(|(_, record)| record.bytes) else {
        return Ok(None);
    };
    Ok(history::live_or_deleted_bucket(&eviction.view, *bucket)?.map(|bucket| {
        format!(
            "writes are refused for lack of space, and protected history and snapshots are never shortened: bucket {} \
             keeps {}; add space, or use `holdfast admin buckets history set` or `snapshots delete`",
            bucket.name,
            human::bytes(record.bytes)
        )
    }))
}

async fn shorten(
    shared: &Shared,
    bucket: BucketId,
    before: MillisUtc,
    stopped: &watch::Receiver<bool>,
    pass: &Pass,
) -> Result<(), JobError> {
    let Some(row) = history::live_or_deleted_bucket(&shared.metadata.local(), bucket)? else {
        return Ok(());
    };
    let record = history::record(&shared.metadata.local(), bucket)?;
    let regular = record.expires_before(shared.metadata.expiry_now());
    // The state machine protects history only by cluster time, which follows a wrong clock.
    let before = if record.is_protected {
        before.min(regular)
    } else {
        before
    };
    let mut for_space = before > regular;
    while !*stopped.borrow() && shared.may_run(JobId::History) {
        let command = Command::history(bucket, HistoryChange::Expire(ExpireHistory { before, for_space }));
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
            audit!(WARN, "history.shortened", bucket = %row.name, from = %human::moment(before.0), "shortened the history of a bucket because writes lack space");
        }
        pass.advance(1, step.after);
        if step.finished {
            break;
        }
    }
    Ok(())
}
