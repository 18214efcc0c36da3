//! Compares committed entries between nodes.
//!
//! Raft identifies an entry by term and index. After a voter has forgotten its vote, two leaders can use the same
//! term, so the commands are compared too.

use crc_fast::CrcAlgorithm;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::RaftLogReader;
use raft_types::NodeId;

use crate::consensus::{LogId, RaftId, TypeConfig, term_of};
use crate::handle::Shared;
use crate::network::wire::{self, Comparison, Position};
use crate::network::within;

/// After a crash, the state can be ahead of the log's commit pointer.
fn committed_id(shared: &Shared) -> Option<LogId> {
    let committed = shared.log.committed();
    if committed.is_some_and(|id| id.index() >= shared.state.applied_index()) {
        return committed;
    }
    shared.state.generation().last_applied().unwrap_or(committed)
}

pub(super) async fn committed(shared: &Shared) -> Option<Position> {
    let id = committed_id(shared)?;
    let entry = position_at(shared, id.index()).await;
    Some(Position {
        term: term_of(&id),
        index: id.index(),
        checksum: entry
            .filter(|entry| entry.term == term_of(&id))
            .and_then(|entry| entry.checksum),
    })
}

async fn position_at(shared: &Shared, index: u64) -> Option<Position> {
    // Installing a snapshot commits past entries that it replaces, shortly before they are purged.
    if shared.log.last_log_id() < committed_id(shared) {
        return None;
    }
    let entry = shared
        .log
        .clone()
        .try_get_log_entries(index..=index)
        .await
        .ok()?
        .pop()?;
    let commands = match &entry.payload {
        EntryPayload::Normal(proposal) => &proposal.0[..],
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    };
    Some(Position {
        term: term_of(&entry.log_id),
        index,
        checksum: Some(crc_fast::checksum(CrcAlgorithm::Crc64Nvme, commands)),
    })
}

/// Terms never decrease along a log.
fn is_out_of_order(own: &LogId, term: u64, index: u64) -> bool {
    (index <= own.index() && term > term_of(own)) || (index >= own.index() && term < term_of(own))
}

/// Compares a peer's committed entry with this node's history.
pub(crate) async fn compare(shared: &Shared, theirs: Position) -> Comparison {
    let Some(committed) = committed_id(shared) else {
        return Comparison::Ahead;
    };
    if is_out_of_order(&committed, theirs.term, theirs.index) {
        return Comparison::Different;
    }
    if theirs.index > committed.index() {
        return Comparison::Ahead;
    }
    let Some(ours) = position_at(shared, theirs.index).await else {
        return Comparison::Purged;
    };
    if ours.term == theirs.term && (theirs.checksum.is_none() || theirs.checksum == ours.checksum) {
        Comparison::Same
    } else {
        Comparison::Different
    }
}

/// Whether a current leader lacks an entry that this node has committed. openraft would acknowledge the request and
/// ignore its entries.
pub(crate) fn contradicts(shared: &Shared, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let Some(own) = committed_id(shared) else {
        return false;
    };
    let mut ids = request
        .prev_log_id
        .iter()
        .chain(request.entries.iter().map(|entry| &entry.log_id));
    // A deposed leader may hold entries that were never committed.
    request.vote >= shared.log.vote().unwrap_or(request.vote)
        && ids.any(|id| is_out_of_order(&own, term_of(id), id.index()))
}

/// Binary search for the last entry that `peer` is known to share. `None` if the peer does not respond.
pub(super) async fn find_fork(shared: &Shared, peer: RaftId) -> Option<u64> {
    let mut fork = shared.log.extent().purged.unwrap_or(0);
    let Some((mut link, header)) = shared.reach.as_ref()?.to(NodeId(peer)) else {
        return Some(fork);
    };
    let mut range = fork + 1..committed_id(shared)?.index() + 1;
    while !range.is_empty() {
        let middle = range.start.midpoint(range.end);
        let Some(position) = position_at(shared, middle).await else {
            break;
        };
        let request = wire::CompareRequest {
            header: Some(header.clone()),
            position: Some(position),
        };
        let reply = within(shared.health.timing.call(), link.compare(request))
            .await
            .ok()?;
        match reply.comparison() {
            Comparison::Same => {
                fork = middle;
                range.start = middle + 1;
            }
            Comparison::Purged => range.start = middle + 1,
            Comparison::Different | Comparison::Ahead => range.end = middle,
        }
    }
    Some(fork)
}
