//! Read-ahead: fetches blocks for the next requests of a client that reads successive ranges at a provider, as mounts do.
//!
//! A bounded table has the recent reads of each user and object (`history`). A range that continues a run starts the
//! fetch of the aligned blocks up to a fixed window beyond it (`block`). Any range that those blocks cover is served
//! from them. The window never grows, because providers bill the bytes that a client leaves unread.
//!
//! # Invariant
//! A block holds only verified bytes of one blob, which never changes. A request gets them only after it was
//! authorized, has found that blob in the object's current version and has unwrapped its data key. So overwrites,
//! deletes and revoked keys need no invalidation. SSE-C is decrypted later, so its blocks hold ciphertext.
//!
//! # Failures
//! Nothing here fails a request. If a block is refused, fails or is dropped, the request reads its own range.

mod block;
mod history;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::Operation;
use node_backend::meter::cost;
use node_common::names;
use parking_lot::Mutex;
use raft_types::records::Content;
use tokio::time::Instant;

use self::block::Block;
use self::history::ReadHistory;
use super::source::ContentSource;
use crate::metadata::RequestView;
use crate::replicas::{BlobReader, ExtraKind, ExtraRefusal, PieceRead};

/// Blocks end less than this many block lengths beyond the range that starts them.
const WINDOW_BLOCKS: u64 = 2;

/// The capacity of the table. The least recently read object is evicted.
const MAX_OBJECTS: usize = 256;

/// An object that has not been read for this long starts with a new history.
const HISTORY_LIFETIME: Duration = Duration::from_secs(60);

/// The objects of which clients have recently read ranges on this node.
#[derive(Default)]
pub(crate) struct ReadAheadTable {
    /// Least recently read first.
    entries: Mutex<VecDeque<TableEntry>>,
}

struct TableEntry {
    user: Arc<str>,
    content: Content,
    read_at: Instant,
    object: Arc<Mutex<ObjectReadAhead>>,
}

/// The read-ahead of one user in one object.
#[derive(Default)]
struct ObjectReadAhead {
    history: ReadHistory,
    /// They do not overlap.
    blocks: Vec<Block>,
}

/// A block that may be fetched.
struct PlannedBlock {
    /// Its offsets in the object.
    span: Range<u64>,
    piece: PieceRead,
}

/// Whether a read of `range`, which starts with `pieces`, may use or start blocks. Reports a provider's refusal.
pub(super) fn admit(source: &ContentSource, pieces: &VecDeque<PieceRead>, range: &Range<u64>) -> bool {
    let reader = &source.reader;
    let length = range.end - range.start;
    let qualifies = source.is_for_client() && length < source.size && length <= block_length(reader);
    if !qualifies {
        return false;
    }
    let refusal = pieces
        .iter()
        .find_map(|piece| reader.provider_for_ranges(piece).err());
    if let Some(refusal) = refusal {
        reader.backends.note_extra_refused(ExtraKind::ReadAhead, refusal);
    }
    refusal.is_none()
}

/// Records a read of `range` and reads ahead of it. Returns its bytes if blocks have all of them.
pub(super) async fn read(
    source: &mut ContentSource,
    view: &RequestView,
    pieces: &VecDeque<PieceRead>,
    range: Range<u64>,
) -> Option<Vec<Bytes>> {
    let block_length = block_length(&source.reader);
    let window = WINDOW_BLOCKS * block_length;
    let horizon = range.end + window;
    let object = source.read_ahead.entry(&source.user, &source.content);

    // Extend the window if the range continues a run.
    let is_in_run = object.lock().record(&range, horizon);
    if is_in_run {
        let upcoming = range.start..horizon.min(source.size);
        let (upcoming, _) = source.look_up(view, upcoming).await.ok()?;
        let mut planned = cut_into_blocks(&upcoming, range.start, block_length);
        // This also drops a last block that the horizon has cut short.
        planned.retain(|block| block.span.end < horizon);
        object.lock().start_blocks(source, planned, range.end, window);
    }

    // Wait for the bytes of the range.
    let mut blocks = object.lock().claim(&range)?;
    let mut chunks = Vec::new();
    for block in &mut blocks {
        if !pieces.iter().any(|piece| piece.blob == block.blob) {
            return None;
        }
        chunks.extend(block.read(&range).await?);
    }

    // A key may have become unavailable since the blocks were decrypted.
    for piece in pieces {
        let keys = source.keys.set_for_reading(&piece.content);
        let opener = keys.of(piece.content.bucket).opener();
        source.reader.open(piece.clone(), opener).ok()?;
    }

    for block in &blocks {
        block.refund(&range);
    }
    metrics::counter!(names::READ_AHEAD_HITS).increment(1);
    Some(chunks)
}

fn block_length(reader: &BlobReader) -> u64 {
    reader.backends.extra_requests().sizes().read_ahead_block
}

/// Cuts consecutive `pieces`, which start at `offset` of their object, at multiples of `length` in each blob.
fn cut_into_blocks(pieces: &[PieceRead], mut offset: u64, length: u64) -> Vec<PlannedBlock> {
    let mut blocks = Vec::new();
    for piece in pieces {
        let mut start = piece.range.start;
        while start < piece.range.end {
            let end = (start + 1).next_multiple_of(length).min(piece.range.end);
            blocks.push(PlannedBlock {
                span: offset..offset + (end - start),
                piece: PieceRead {
                    range: start..end,
                    ..piece.clone()
                },
            });
            offset += end - start;
            start = end;
        }
    }
    blocks
}

/// The number of bytes that are in both ranges.
fn overlap(a: &Range<u64>, b: &Range<u64>) -> u64 {
    a.end.min(b.end).saturating_sub(a.start.max(b.start))
}

impl ReadAheadTable {
    /// Finds or adds the entry, and makes it the most recently read.
    fn entry(&self, user: &Arc<str>, content: &Content) -> Arc<Mutex<ObjectReadAhead>> {
        let mut entries = self.entries.lock();
        let now = Instant::now();
        let expired = entries.partition_point(|entry| entry.read_at + HISTORY_LIFETIME < now);
        entries.drain(..expired);

        let position = entries
            .iter()
            .rposition(|entry| entry.content == *content && entry.user == *user);
        let known = position.and_then(|position| entries.remove(position));
        let object = known.map(|entry| entry.object).unwrap_or_default();
        if entries.len() == MAX_OBJECTS {
            entries.pop_front();
        }
        entries.push_back(TableEntry {
            user: Arc::clone(user),
            content: content.clone(),
            read_at: now,
            object: Arc::clone(&object),
        });
        object
    }
}

impl std::fmt::Debug for ReadAheadTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadAheadTable").finish_non_exhaustive()
    }
}

impl ObjectReadAhead {
    /// Records a read, and keeps the blocks from there to `horizon` alive. Returns whether to read ahead of it.
    fn record(&mut self, range: &Range<u64>, horizon: u64) -> bool {
        self.blocks.retain(Block::is_held);
        let mut fetched = 0;
        for block in &self.blocks {
            fetched += overlap(&block.span, range);
            if overlap(&block.span, &(range.start..horizon)) > 0 {
                block.keep_alive();
            }
        }
        self.history.record(range, fetched)
    }

    /// Starts the `planned` blocks that are missing, up to the first that is refused. The client has requested the
    /// bytes before `requested_end`.
    fn start_blocks(
        &mut self,
        source: &ContentSource,
        planned: Vec<PlannedBlock>,
        requested_end: u64,
        window: u64,
    ) {
        for block in planned {
            if self
                .blocks
                .iter()
                .any(|held| overlap(&held.span, &block.span) > 0)
            {
                continue;
            }
            let unrequested = overlap(&block.span, &(requested_end..u64::MAX));
            if let Err(refusal) = self.try_start(source, block, unrequested, window) {
                // A smaller window is no refusal.
                if self.blocks.is_empty() {
                    source
                        .reader
                        .backends
                        .note_extra_refused(ExtraKind::ReadAhead, refusal);
                }
                break;
            }
        }
    }

    fn try_start(
        &mut self,
        source: &ContentSource,
        mut block: PlannedBlock,
        unrequested: u64,
        window: u64,
    ) -> Result<(), ExtraRefusal> {
        let backends = &source.reader.backends;
        let provider = source.reader.provider_for_ranges(&block.piece)?;
        if !self.history.allows_unread(unrequested, window) {
            return Err(ExtraRefusal::NotApplicable);
        }
        let memory = block::reserve(source, &block.piece).ok_or(ExtraRefusal::Memory)?;
        let debit =
            backends.debit_extra(provider, cost(Operation::Get, block.span.end - block.span.start))?;
        source.reader.restrict_failover(&mut block.piece, provider);
        self.history.add_unread(unrequested);
        self.blocks.push(Block::start(source, block, memory, debit));
        backends.note_extra_used(ExtraKind::ReadAhead, &[provider]);
        Ok(())
    }

    /// The blocks of `range` in order, if they cover it. Removes those whose end it reaches.
    fn claim(&mut self, range: &Range<u64>) -> Option<Vec<Block>> {
        let is_used = |block: &Block| overlap(&block.span, range) > 0;
        let used = self.blocks.iter_mut().filter(|block| is_used(block));
        let mut used = Vec::from_iter(used.map(Block::claim));
        used.sort_by_key(|block| block.span.start);
        self.blocks
            .retain(|block| !is_used(block) || block.span.end > range.end);
        let covered: u64 = used.iter().map(|block| overlap(&block.span, range)).sum();
        (covered == range.end - range.start).then_some(used)
    }
}
