//! Refuses a download of several gets that the monthly budgets cannot pay for.
//!
//! Each get is charged when it is sent, so such a download would otherwise spend the rest of the budgets and then
//! break. The check compares a lower bound of the cost with an upper bound of what is left, so it holds whichever replicas
//! or shards serve the read. As for a single get, gets in flight count in full, and the next month does not count. The
//! check reserves nothing, so other requests can still break the download.
//!
//! A download that is cached in part is checked as if nothing were cached. Only one that is cached whole is free.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_s3::port::Error;
use node_backend::Operation;
use node_backend::meter::cost;
use raft_types::BackendId;
use raft_types::records::{Coding, Counts, Replica, Resource};

use super::reading::Reading;
use super::slow_start::STEPS;
use crate::metadata::RequestView;
use crate::objects::errors::read_over_budget;
use crate::replicas::{Backends, PieceRead, shard_layout};

/// An object has at most this many parts.
const MAX_PARTS: u64 = 10_000;

/// A body that is stored as several blobs has fewer of them than MiB.
const BYTES_PER_BLOB: u64 = 1 << 20;

/// Backends whose budgets do not cover a cost.
struct Shortfall {
    group: BTreeSet<BackendId>,
    needed: Counts,
}

impl Reading {
    /// Whether the read is a client's, and may send a get after its first byte. The meter itself refuses the first get in
    /// time.
    pub(super) fn needs_budget_check(&self) -> bool {
        let pieces = &self.unopened.pieces;
        let has_several_gets = pieces.len() > 1 || pieces.iter().any(|piece| piece.decoding_width() > 1);
        self.source.is_for_client()
            && (self.slow_start.is_some() || has_several_gets || self.may_find_chunks())
    }

    /// Refuses the read if the budgets cannot pay for it, unless it is cached.
    pub(super) async fn check_budgets(&mut self, view: &RequestView) -> Result<(), Error> {
        let Some(shortfall) = self.find_shortfall(view).await? else {
            return Ok(());
        };
        if self.is_fully_cached(view).await? {
            // The memory tier has the pieces uncut.
            self.slow_start = None;
            return Ok(());
        }
        // This lets status name the budgets.
        for id in shortfall.group {
            self.source.reader.backends.affords(id, shortfall.needed);
        }
        Err(read_over_budget())
    }

    /// The backends that have less left than the unopened bytes cost, if there are any.
    async fn find_shortfall(&mut self, view: &RequestView) -> Result<Option<Shortfall>, Error> {
        let reader = Arc::clone(&self.source.reader);
        let extra_gets = if self.slow_start.is_some() { STEPS } else { 0 };
        let mut estimate = CostEstimate::new(&reader.backends, extra_gets);
        if let Some(shortfall) = self.unopened.pieces.iter().find_map(|piece| estimate.add(piece)) {
            return Ok(Some(shortfall));
        }

        // Page through the other blobs, unless every budget covers the read wherever they are stored.
        let mut rest = self.unopened.unresolved.clone();
        if !rest.is_empty() && could_exceed_a_budget(&reader.backends, self.unopened.length()) {
            while !rest.is_empty() {
                let (pieces, end) = self.source.look_up(view, rest.clone()).await?;
                if let Some(shortfall) = pieces.iter().find_map(|piece| estimate.add(piece)) {
                    return Ok(Some(shortfall));
                }
                rest.start = end;
                tokio::task::coop::consume_budget().await;
            }
        }
        Ok(estimate.shortfall())
    }
}

/// Whether any backend has less left than a read of `length` bytes can cost.
fn could_exceed_a_budget(backends: &Backends, length: u64) -> bool {
    let most = Counts {
        get: MAX_PARTS + length / BYTES_PER_BLOB,
        egress: length.saturating_mul(2),
        ..Counts::default()
    };
    let accounts = backends.usage().accounts();
    accounts
        .iter()
        .any(|account| !account.settings().budgets.is_empty() && !covers(account.most_left(), most))
}

fn covers(left: Counts, needed: Counts) -> bool {
    Resource::ALL
        .iter()
        .all(|resource| needed[*resource] <= left[*resource])
}

/// The least that a read costs, by the backends that could pay for it.
struct CostEstimate<'a> {
    backends: &'a Backends,
    /// Gets in addition to one per piece.
    extra_gets: u64,
    /// What each backend has left; `None` without a budget.
    left: BTreeMap<BackendId, Option<Counts>>,
    /// The cost of the pieces that are stored on exactly these backends, all of which have a budget.
    needed: BTreeMap<BTreeSet<BackendId>, Counts>,
    /// The bytes of each of those pieces that has no shards.
    sizes: BTreeMap<BTreeSet<BackendId>, Vec<u64>>,
}

impl<'a> CostEstimate<'a> {
    fn new(backends: &'a Backends, extra_gets: u64) -> Self {
        Self {
            backends,
            extra_gets,
            left: BTreeMap::new(),
            needed: BTreeMap::new(),
            sizes: BTreeMap::new(),
        }
    }

    /// Adds the cost of a piece. Returns a shortfall if the budgets cannot pay for even this piece alone.
    fn add(&mut self, piece: &PieceRead) -> Option<Shortfall> {
        let piece = &self.without_unreachable(piece);
        let holders = BTreeSet::from_iter(piece.replicas.iter().map(|replica| replica.backend));
        for &id in &holders {
            self.left.entry(id).or_insert_with(|| {
                let account = self.backends.account(id)?;
                (!account.settings().budgets.is_empty()).then(|| account.most_left())
            });
        }
        let budgeted = holders.iter().filter_map(|id| self.left_of(*id)).count();
        if piece.range.is_empty() || budgeted == 0 {
            return None;
        }
        let mut needed = cost(Operation::Get, piece.least_stored_bytes());
        needed.get += std::mem::take(&mut self.extra_gets);
        if !self.has_source(piece, needed) {
            return Some(Shortfall {
                group: holders,
                needed,
            });
        }
        // A piece that a backend without a budget may serve counts as free.
        if budgeted == holders.len() {
            if piece.replicas.iter().all(|replica| replica.coding().is_none()) {
                self.sizes.entry(holders.clone()).or_default().push(needed.egress);
            }
            let sum = self.needed.entry(holders).or_default();
            *sum = *sum + needed;
        }
        None
    }

    /// A backend that is down cannot pay. If all are down, the read tries them nevertheless.
    fn without_unreachable(&self, piece: &PieceRead) -> PieceRead {
        let is_reachable = |replica: &Replica| self.backends.is_usable(replica.backend);
        let mut piece = piece.clone();
        if piece.replicas.iter().any(is_reachable) {
            piece.replicas.retain(is_reachable);
        }
        piece
    }

    fn left_of(&self, id: BackendId) -> Option<Counts> {
        self.left.get(&id).copied().flatten()
    }

    fn can_pay(&self, replica: &Replica, needed: Counts) -> bool {
        self.left_of(replica.backend)
            .is_none_or(|left| covers(left, needed))
    }

    /// Whether one replica can pay for the piece, since a get is not divided among backends, or else enough shards can.
    fn has_source(&self, piece: &PieceRead, needed: Counts) -> bool {
        piece.replicas.iter().any(|replica| match replica.coding() {
            Some(coding) => self.can_shards_pay(piece, coding, needed.egress),
            None => self.can_pay(replica, needed),
        })
    }

    /// Each byte is read from its data shard or from k others. So bytes that exceed j shards take more than j shards, and
    /// each of those sends at least the excess. If the range starts within a shard, its two ends may share the excess.
    fn can_shards_pay(&self, piece: &PieceRead, coding: Coding, bytes: u64) -> bool {
        let Ok(layout) = shard_layout(piece.blob, &piece.content, coding) else {
            return true;
        };
        let full_shards = bytes.saturating_sub(1) / layout.piece_len();
        let excess = bytes - full_shards * layout.piece_len();
        let each = if piece.range.start == 0 {
            excess
        } else {
            excess / 2
        };
        let shards = piece.replicas.iter().filter(|file| file.coding() == Some(coding));
        let payers = shards
            .clone()
            .filter(|shard| self.can_pay(shard, cost(Operation::Get, each)));
        // A lack of shards is not the fault of a budget.
        payers.count() >= shards.count().min(full_shards as usize + 1)
    }

    /// Finds backends that together have less left than the pieces cost that are stored only on them.
    fn shortfall(&self) -> Option<Shortfall> {
        let all = BTreeSet::from_iter(self.needed.keys().flatten().copied());
        self.needed.keys().chain([&all]).find_map(|group| {
            let within = self.needed.iter().filter(|(holders, _)| holders.is_subset(group));
            let needed = within.fold(Counts::default(), |sum, (_, needed)| sum + *needed);
            let lefts = group.iter().filter_map(|id| self.left_of(*id));
            let is_short = !covers(lefts.fold(Counts::default(), |sum, left| sum + left), needed)
                || !self.fits_whole_pieces(group);
            is_short.then(|| Shortfall {
                group: group.clone(),
                needed,
            })
        })
    }

    /// A backend with `left` bytes pays for at most `left / size` pieces of `size` bytes or more, so the remainders of
    /// several budgets do not add up to another piece.
    fn fits_whole_pieces(&self, group: &BTreeSet<BackendId>) -> bool {
        let within = self.sizes.iter().filter(|(holders, _)| holders.is_subset(group));
        let mut sizes: Vec<u64> = within.flat_map(|(_, sizes)| sizes).copied().collect();
        sizes.sort_unstable();
        (1_u64..)
            .zip(sizes.into_iter().rev())
            .all(|(at_least_as_large, size)| {
                let lefts = group.iter().filter_map(|id| self.left_of(*id));
                let payable = lefts.map(|left| left.egress / size.max(1));
                at_least_as_large <= payable.fold(0, u64::saturating_add)
            })
    }
}
