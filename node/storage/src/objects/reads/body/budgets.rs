//! Refuses a download of several blobs that the monthly budgets cannot pay for.
//!
//! Each get is charged when it is sent, so such a download would otherwise spend the rest of the budgets and then
//! break. The check compares a lower bound of the cost with an upper bound of what is left, so it holds whichever replicas
//! or shards serve the read. As for a single blob, gets in flight count in full, and the next month does not count.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use node_backend::Operation;
use node_backend::meter::cost;
use node_crypto::compression::FRAME_LEN;
use raft_types::BackendId;
use raft_types::records::{Counts, Resource};

use crate::replicas::{Backends, PieceRead};
use crate::usage::Account;

/// Whether `pieces` cost more than the budgets of their replicas' backends have left together.
pub(super) fn exceeds_budgets(backends: &Backends, pieces: &VecDeque<PieceRead>) -> bool {
    if pieces.len() < 2 {
        return false;
    }
    let budgeted_account = |id: BackendId| {
        let account = backends.account(id)?;
        (!account.settings().budgets.is_empty()).then_some((id, account))
    };
    let mut needed = Counts::default();
    let mut accounts: BTreeMap<BackendId, Arc<Account>> = BTreeMap::new();
    for piece in pieces.iter().filter(|piece| !piece.range.is_empty()) {
        // A piece that a backend without a budget may serve counts as free.
        let holders = piece.replicas.iter().map(|replica| replica.backend);
        let budgeted: Option<Vec<_>> = holders.map(budgeted_account).collect();
        if let Some(budgeted) = budgeted.filter(|budgeted| !budgeted.is_empty()) {
            needed = needed + cost(Operation::Get, least_bytes(piece));
            accounts.extend(budgeted);
        }
    }
    let left = accounts
        .values()
        .fold(Counts::default(), |sum, account| sum + account.most_left());
    let is_short = Resource::ALL
        .iter()
        .any(|resource| needed[*resource] > left[*resource]);
    // `affords` also records the refusal for the backend's status.
    is_short && accounts.values().all(|account| !account.affords(needed))
}

/// A lower bound of the stored bytes that a read of the piece fetches.
fn least_bytes(piece: &PieceRead) -> u64 {
    let range = &piece.range;
    let Some(compression) = &piece.content.frame.compression else {
        return range.end - range.start;
    };
    let first = (range.start / FRAME_LEN) as usize;
    let end = range.end.div_ceil(FRAME_LEN) as usize;
    let frames = compression.frames.get(first..end).unwrap_or_default();
    frames.iter().copied().map(u64::from).sum()
}
