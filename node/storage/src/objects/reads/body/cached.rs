//! Serves a read from the chunk store, before any get is planned.
//!
//! The piece whose turn has come is read from the store uncut, so a hit takes no step of a slow start, no debit for
//! extra requests and no provider connection. At the first miss the rest becomes unopened again, and is cut and
//! requested as if the read began there. Parallel ranges and prefetched pieces ask the store themselves.

use std::sync::Arc;

use api_s3::port::Error;

use super::reading::Reading;
use crate::metadata::RequestView;
use crate::objects::errors::read_failed;
use crate::replicas::{CachedPrefix, PieceRead, ReadError};

/// A shorter piece gains too little from larger batches.
const LONG_PIECE: u64 = 2 << 20;

impl Reading {
    /// Whether the chunk store may have one of the pieces that were looked up.
    pub(super) fn may_find_chunks(&self) -> bool {
        let is_stored = |piece: &PieceRead| self.source.reader.stores_chunks_of(piece);
        self.chunks.is_some() && self.unopened.pieces.iter().any(is_stored)
    }

    /// Makes the first unopened piece the current one if the chunk store has its start. Returns whether it did.
    pub(super) async fn open_cached_prefix(&mut self) -> Result<bool, Error> {
        // The memory tier asks the store when it loads an entry.
        if self.has_missed || self.uses_cache {
            return Ok(false);
        }
        let reader = Arc::clone(&self.source.reader);
        let first = self.unopened.pieces.front();
        let piece = first.filter(|piece| reader.stores_chunks_of(piece)).cloned();
        let (Some(piece), Some(chunks)) = (piece, self.chunks.clone()) else {
            return Ok(false);
        };
        let length = piece.length();
        let keys = self.keys_for(&piece);
        let opener = keys.of(piece.content.bucket).opener();
        let opened = reader.open_cached_prefix(piece, opener, &chunks).await;
        let Some(mut prefix) = opened.map_err(|error| read_failed(&ReadError::Open(error)))? else {
            self.has_missed = true;
            return Ok(false);
        };
        if length >= LONG_PIECE
            && let Some(memory) = self
                .source
                .budget
                .take_for_read_ahead(CachedPrefix::LARGE_BUFFERS)
        {
            prefix.use_large_buffers(memory);
        }
        self.unopened.pieces.pop_front();
        self.current.cached = Some(prefix);
        Ok(true)
    }

    /// Returns the part of the current piece that the chunk store lacks to the unopened ones.
    pub(super) fn close_cached_prefix(&mut self) {
        if let Some(rest) = self.current.cached.take().and_then(CachedPrefix::into_rest) {
            self.unopened.pieces.push_front(rest);
            self.has_missed = true;
        }
    }

    /// Keeps a download off the chunk store if it is cached in part and its provider is down. It then fails with a
    /// status that clients retry, instead of a broken body.
    pub(super) async fn avoid_partial_hit_in_outage(&mut self, view: &RequestView) -> Result<(), Error> {
        let backends = &self.source.reader.backends;
        let is_down = |piece: &PieceRead| !piece.replicas.iter().any(|file| backends.is_usable(file.backend));
        let is_at_risk =
            self.source.is_for_client() && !self.uses_cache && self.unopened.pieces.iter().any(is_down);
        if is_at_risk && !self.is_fully_cached(view).await? {
            self.chunks = None;
        }
        Ok(())
    }

    /// Whether the caches have all unopened bytes. This reads them from the chunk store, so it is only for a read that no
    /// backend could finish.
    pub(super) async fn is_fully_cached(&mut self, view: &RequestView) -> Result<bool, Error> {
        let mut pieces = Vec::from(self.unopened.pieces.clone());
        let mut rest = self.unopened.unresolved.clone();
        loop {
            for piece in pieces {
                if !self.is_piece_cached(piece).await? {
                    return Ok(false);
                }
            }
            if rest.is_empty() {
                return Ok(true);
            }
            let (next, end) = self.source.look_up(view, rest.clone()).await?;
            pieces = next;
            rest.start = end;
        }
    }

    async fn is_piece_cached(&mut self, piece: PieceRead) -> Result<bool, Error> {
        let reader = Arc::clone(&self.source.reader);
        if piece.range.is_empty() || (self.uses_cache && reader.is_cached(&piece)) {
            return Ok(true);
        }
        let Some(chunks) = self.chunks.clone() else {
            return Ok(false);
        };
        let keys = self.keys_for(&piece);
        let opener = keys.of(piece.content.bucket).opener();
        let found = reader.has_all_chunks(piece, opener, &chunks).await;
        found.map_err(|error| read_failed(&ReadError::Open(error)))
    }
}
