//! Reads a long download from a provider in parallel ranges, because one connection to a provider is slow.
//!
//! # States (`Phase`)
//! - Probing: the first get is cut after two ranges, so that no get is ever abandoned for parallel ones. The download
//!   compares how long it waits for the provider and for the client. A `slow_start` makes its own cuts instead.
//! - Slow client: the probe is over, and the client has set the pace so far. The rest of each blob is one get.
//! - Parallel: the client was faster. Each range that starts within four ranges of it is read into memory.
//! - Off: the read is short, is not a client's, starts on a disk or uses the memory tier. Or a budget has refused a
//!   range while none was started, or a range has failed or has given up its memory.
//!
//! # Invariant
//! Cuts are at chunk boundaries, so no byte is fetched twice. The ranges wait for their turn in `Reading::started`.
//! A range starts only with spare memory. All ranges together hold at most half of a provider's `max_connections`, so
//! they cannot starve the gets that clients wait for.
//!
//! # Failures
//! Each range is a `PieceStream`, which verifies and fails over. If it fails before its turn, its verified chunks are
//! kept and the rest is read again in its turn. Only a failure then ends the download.

use std::time::Duration;

use api_s3::port::Error;
use bytes::Bytes;
use node_backend::meter::cost;
use node_backend::{Operation, budget};
use raft_types::BackendId;
use raft_types::records::{Counts, ReplicaState};
use tokio::time::Instant;

use super::buffered_range::{BufferedRange, RangeReservation, RecallPolicy, Remainder};
use super::reading::{MAX_STARTED, Reading, StartedPiece};
use crate::objects::errors::read_failed;
use crate::replicas::{ExtraDebit, ExtraKind, ExtraRefusal, PieceRead};

/// Ranges that the first get covers. By default that is 8 MiB, which most clients use as their part size.
const FIRST_GET: u64 = 2;

/// A range starts once it is within this many ranges of the client.
const WINDOW: u64 = 4;

/// A shorter read, in ranges, would gain too little for its extra requests.
const SHORTEST_READ: u64 = 2 * FIRST_GET;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Off,
    Probing,
    SlowClient,
    Parallel,
}

/// Decides whether and where a read is divided into ranges.
#[derive(Default)]
pub(super) struct ParallelRanges {
    phase: Phase,
    /// Bytes in a range: a multiple of the chunk size.
    range: u64,
    /// Bytes in the whole read, except those of cached prefixes.
    length: u64,
    delivered: u64,
    waits: Waits,
    /// Created with the first range.
    recall: Option<RecallPolicy>,
    /// A refused range is tried again after every chunk, but the download counts as one refusal.
    has_reported_refusal: bool,
}

/// How the time since the first chunk divides between the two sides of a download.
#[derive(Default)]
struct Waits {
    for_client: Duration,
    for_provider: Duration,
    last_delivery: Option<Instant>,
}

impl Waits {
    /// Records the delivery of a chunk that the client asked for at `requested`.
    fn record(&mut self, requested: Instant) {
        let now = Instant::now();
        if let Some(last) = self.last_delivery.replace(now) {
            self.for_client += requested - last;
            self.for_provider += now - requested;
        }
    }
}

impl ParallelRanges {
    pub(super) fn is_on(&self) -> bool {
        self.phase != Phase::Off
    }

    /// Restarts the comparison after a wait that was neither for the client nor for the provider.
    pub(super) fn forget_waits(&mut self) {
        self.waits = Waits::default();
    }

    /// The bytes after which the client's speed is known: 7 MiB by default. Linux buffers up to 6 MiB for a client that
    /// does not read, so every client seems fast at first. The rest of the first get hides the next round trip.
    fn probe_length(&self) -> u64 {
        FIRST_GET * self.range - self.range / 4
    }

    /// The parallel phase is final, because a client that it serves well no longer waits for the provider.
    fn note_delivery(&mut self, bytes: usize, requested: Instant) {
        self.delivered += bytes as u64;
        self.waits.record(requested);
        if matches!(self.phase, Phase::Probing | Phase::SlowClient) && self.delivered >= self.probe_length() {
            let is_fast = self.waits.for_provider >= self.waits.for_client;
            self.phase = if is_fast {
                Phase::Parallel
            } else {
                Phase::SlowClient
            };
        }
    }

    /// Where a get of at least `bytes` of the piece ends. A remainder of under half a range is not worth a request.
    fn end_of_get(&self, piece: &PieceRead, bytes: u64) -> u64 {
        let cut = (piece.range.start + bytes).next_multiple_of(self.range);
        if cut + self.range.div_ceil(2) <= piece.range.end {
            cut
        } else {
            piece.range.end
        }
    }

    /// Where the first range of the piece ends.
    fn end_of_range(&self, piece: &PieceRead) -> u64 {
        self.end_of_get(piece, 1)
    }
}

impl Reading {
    /// Starts the probe if a read of `length` bytes qualifies.
    pub(super) fn allow_parallel(&mut self, length: u64) {
        let sizes = self.source.reader.backends.extra_requests().sizes();
        let range = sizes.range.next_multiple_of(self.unopened.longest_chunk().max(1));
        if length >= SHORTEST_READ * range && self.source.is_for_client() && !self.uses_cache {
            self.parallel.phase = Phase::Probing;
            self.parallel.range = range;
            self.parallel.length = length;
        }
    }

    /// Like [`next_chunk`](Self::next_chunk), and keeps the window full.
    pub(super) async fn next_in_parallel(&mut self) -> Result<Option<Bytes>, Error> {
        let requested = Instant::now();
        let Some(chunk) = self.next_chunk().await? else {
            return Ok(None);
        };
        if self.current.cached.is_some() {
            // A hit says nothing about the provider's speed, and the next miss must find no range started.
            self.parallel.length -= chunk.len() as u64;
            self.parallel.forget_waits();
            return Ok(Some(chunk));
        }
        self.parallel.note_delivery(chunk.len(), requested);
        self.avoid_bad_replicas();
        while self.is_window_open() {
            self.refill().await?;
            if let Err(refusal) = self.start_range() {
                self.note_refusal(refusal);
                break;
            }
        }
        Ok(Some(chunk))
    }

    fn is_window_open(&self) -> bool {
        let parallel = &self.parallel;
        let has_prefetched = matches!(self.started.back(), Some(StartedPiece::Prefetched(_)));
        if parallel.phase != Phase::Parallel || has_prefetched {
            return false;
        }
        let in_flight = parallel
            .length
            .saturating_sub(parallel.delivered + self.unopened.length());
        in_flight <= WINDOW * parallel.range && self.started.len() < MAX_STARTED
    }

    /// Whether a range holds memory or a debit that it will return, so that a refused one may fit later.
    fn holds_ranges(&self) -> bool {
        !self.started.is_empty() || !self.current.buffered.is_empty()
    }

    /// Reports the first refusal that leaves the download with one get at a time. A smaller window is no refusal.
    fn note_refusal(&mut self, refusal: ExtraRefusal) {
        if self.parallel.has_reported_refusal || refusal == ExtraRefusal::NotApplicable || self.holds_ranges()
        {
            return;
        }
        self.parallel.has_reported_refusal = true;
        let backends = &self.source.reader.backends;
        backends.note_extra_refused(ExtraKind::ParallelRanges, refusal);
    }

    /// Starts the first range of the next piece.
    fn start_range(&mut self) -> Result<(), ExtraRefusal> {
        let (provider, reservation) = self.reserve_range()?;
        let end = self.parallel.end_of_range(self.next_piece()?);
        let debit = self.debit_range(end, provider);
        // Started ranges are refunded as the client takes them, so a smaller window may still fit.
        if debit.is_err() && !self.holds_ranges() {
            self.parallel.phase = Phase::Off;
        }
        let debit = debit?;
        self.unopened.split_first(end);
        let piece = self
            .unopened
            .pieces
            .pop_front()
            .ok_or(ExtraRefusal::NotApplicable)?;
        // In its turn, the range may use every replica: see `claim_range` and `find_new_replicas`.
        let mut early = piece.clone();
        self.source.reader.restrict_failover(&mut early, provider);
        let opening = self.open_piece(early);
        let share = &self.source.budget.share.memory;
        let length = self.parallel.length;
        let recall = self
            .parallel
            .recall
            .get_or_insert_with(|| RecallPolicy::new(share.clone(), length));
        let range = BufferedRange::start(piece, opening, reservation, debit, recall.clone());
        self.started.push_back(StartedPiece::Range(range));
        let backends = &self.source.reader.backends;
        backends.note_extra_used(ExtraKind::ParallelRanges, &[provider]);
        Ok(())
    }

    fn next_piece(&self) -> Result<&PieceRead, ExtraRefusal> {
        self.unopened.pieces.front().ok_or(ExtraRefusal::NotApplicable)
    }

    /// Debits the bytes of the next piece up to `end`, and a get if the piece must be cut there.
    fn debit_range(&self, end: u64, provider: BackendId) -> Result<ExtraDebit, ExtraRefusal> {
        let range = &self.next_piece()?.range;
        let extra = Counts {
            get: u64::from(end < range.end),
            egress: end - range.start,
            ..Counts::default()
        };
        self.source.reader.backends.debit_extra(provider, extra)
    }

    /// The provider of the next piece and the resources for its first range, if it may start now.
    fn reserve_range(&self) -> Result<(BackendId, RangeReservation), ExtraRefusal> {
        let piece = self.next_piece()?;
        let reader = &self.source.reader;
        let provider = reader.provider_for_ranges(piece)?;
        let length = self.parallel.end_of_range(piece) - piece.range.start;
        let needed = length + 2 * self.unopened.longest_chunk() + budget::streamed_get();
        let memory = self
            .source
            .budget
            .take_spare_of_all(needed)
            .ok_or(ExtraRefusal::Memory)?;
        let Ok(connection) = reader.backends.try_reserve_connection(provider) else {
            return Err(ExtraRefusal::Connections(provider));
        };
        Ok((provider, RangeReservation { memory, connection }))
    }

    /// The provider of the next piece, if parallel ranges are likely to read it.
    fn expected_provider(&self) -> Result<BackendId, ExtraRefusal> {
        if !matches!(self.parallel.phase, Phase::Probing | Phase::Parallel) {
            return Err(ExtraRefusal::NotApplicable);
        }
        self.reserve_range().map(|(provider, _)| provider)
    }

    /// Whether the next piece should stay unopened, because a get for all of it could not be divided any more.
    pub(super) fn expects_ranges(&self) -> bool {
        self.expected_provider().is_ok()
    }

    /// Cuts the next piece where the probe's gets end.
    pub(super) fn cut_for_probe(&mut self) {
        if self.parallel.phase == Phase::Probing
            && let Err(refusal) = self.try_cut_for_probe()
        {
            self.note_refusal(refusal);
        }
    }

    fn try_cut_for_probe(&mut self) -> Result<(), ExtraRefusal> {
        let provider = self.expected_provider()?;
        let piece = self.next_piece()?;
        // A piece that the budget cannot pay for must be refused before its first byte, not in the middle.
        let whole = cost(Operation::Get, piece.length());
        let bytes = FIRST_GET * self.parallel.range - self.parallel.delivered;
        let end = self.parallel.end_of_get(piece, bytes);
        let backends = &self.source.reader.backends;
        if end == piece.range.end || !backends.affords(provider, whole) {
            return Ok(());
        }
        // The bytes are the same as without the cut.
        if let Err(refusal) = backends.debit_extra(provider, cost(Operation::Get, 0)) {
            self.parallel.phase = Phase::Off;
            return Err(refusal);
        }
        self.unopened.split_first(end);
        self.prefetch_window.note_held_back();
        Ok(())
    }

    /// Makes a range the current piece. Opens the rest again if the range has failed or given up its memory.
    pub(super) async fn claim_range(&mut self, range: BufferedRange) -> Result<(), Error> {
        let (chunks, remainder) = range.claim().await?;
        self.current.buffered = chunks;
        self.current.stream = match remainder {
            Remainder::Open(stream) => Some(*stream),
            Remainder::Unopened(piece) => {
                // Further ranges would probably be wasted too.
                self.parallel.phase = Phase::Off;
                let opened = self.open_piece(*piece).await;
                Some(opened.map_err(|error| read_failed(&error))?)
            }
            Remainder::Nothing => None,
        };
        Ok(())
    }

    /// Lets later ranges try last the replicas that the current piece has found missing or corrupt. Otherwise each
    /// range would request and report them again.
    fn avoid_bad_replicas(&mut self) {
        let Some(current) = &self.current.stream else {
            return;
        };
        let blob = current.blob();
        for address in current.bad_replicas() {
            let pieces = self.unopened.pieces.iter_mut().filter(|piece| piece.blob == blob);
            for replica in pieces.flat_map(|piece| &mut piece.replicas) {
                if replica.address() == address && replica.state == ReplicaState::Present {
                    replica.state = ReplicaState::Suspect;
                }
            }
        }
    }
}
