//! Detects that a repair or drain lacks space which a rebalance would free. Moves spend budgets, so only an operator
//! starts them.

use node_planner::RoutingStrategy;
use node_planner::repair::{Balance, Findings, Goals, Lane, Move, next_action};
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::records::BlobRecord;
use raft_types::{BackendId, BlobId};

use super::rebalance::RebalancePlan;
use crate::replicas::{BackendView, Backends};

/// How many blobs are tried as moves. Blob ids are random, so the first ones are a fair sample.
const SAMPLE: usize = 256;

/// The text for `status`, if one of the `unplaced` blobs fits after a rebalance, but not after garbage collection alone.
pub(crate) fn rebalance_advice(
    backends: &Backends,
    view: &View,
    goals: &Goals,
    unplaced: impl Iterator<Item = BlobId>,
) -> Result<Option<String>, Fault> {
    let survey = backends.survey(view)?;
    let mut blocked = Vec::new();
    for blob in unplaced {
        blocked.extend(queries::blob(view, blob)?.filter(|record| !fits_after(&[], &survey, goals, record)));
    }
    let helps = |moves: &[(Move, u64)]| {
        blocked
            .iter()
            .any(|record| fits_after(moves, &survey, goals, record))
    };
    let balance = RebalancePlan::with_strategy(backends, view, RoutingStrategy::Spread)?.balance;
    if !helps(&balance.flows()) || !helps(&possible_moves(backends, view, goals, &balance)?) {
        return Ok(None);
    }
    let settings = backends.policy().maintenance.rebalance;
    let mut steps = Vec::new();
    if settings.strategy != RoutingStrategy::Spread {
        steps.push("set `rebalance.strategy: spread`");
    }
    if balance.imbalance < settings.threshold {
        steps.push("set `rebalance.threshold: 0`");
    }
    steps.push("run `holdfast admin backends rebalance`");
    Ok(Some(format!(
        "a repair or drain needs space on full backends, which moving other replicas would free; {}. With \
         `--dry-run`, it shows the cost",
        steps.join(", then ")
    )))
}

/// What a run would move, given the sizes, policies and failure domains of the blobs.
fn possible_moves(
    backends: &Backends,
    view: &View,
    goals: &Goals,
    balance: &Balance,
) -> Result<Vec<(Move, u64)>, Fault> {
    let sample = queries::blobs_after(view, None, SAMPLE)?;
    let mut rest = balance.clone();
    let mut moves = Vec::new();
    for (_, record) in sample.iter().filter(|(_, record)| Lane::of(record) == Lane::Walk) {
        let allows = |step: Move, stored: u64| backends.accepts_size(step.to, stored);
        moves.extend(rest.choose_for(goals.of(record), record, allows));
    }
    if sample.len() < SAMPLE {
        return Ok(moves);
    }
    // Assume that a backend reaches its target if the sample has a replica that can leave it.
    let mut flows = balance.flows();
    flows.retain(|(flow, _)| moves.iter().any(|(step, _)| step.from == flow.from));
    Ok(flows)
}

/// Whether repair could proceed with a blob once these bytes have left their backends and all garbage is deleted.
fn fits_after(moves: &[(Move, u64)], survey: &[BackendView], goals: &Goals, record: &BlobRecord) -> bool {
    let freed = |backend: BackendId| {
        let moved = moves.iter().filter(|(step, _)| step.from == backend);
        let garbage = survey
            .iter()
            .find(|view| view.id == backend)
            .map_or(0, BackendView::reclaimable);
        garbage + moved.map(|(_, bytes)| bytes).sum::<u64>()
    };
    let goal = goals.of(record);
    let mut policy = goal.policy.clone();
    for candidate in &mut policy.backends {
        candidate.used = candidate.used.saturating_sub(freed(candidate.backend));
    }
    next_action(goal.with_policy(&policy), record, &[], &Findings::default()).is_ok()
}
