//! The sizes of an object's parts, which map plaintext offsets to stored ones.
//!
//! Nothing can be stored when an upload is completed, so the sizes are read from the prefix of each part. No part can
//! be skipped: parts with the same stored total can differ in their number of chunks, and so in their plaintext total.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use api_s3::s3::proxy::Failure;
use futures_util::future::try_join_all;
use node_crypto::envelope::{CHUNK, OVERHEAD, Part};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::DAMAGED;

/// The most concurrent probes of one search.
const MAX_PROBES: u64 = 16;
/// The cache is emptied at this many entries and runs, which take about 20 MB.
const CACHED: usize = 200_000;

/// Runs of consecutive parts of equal size: the first part and their number.
#[derive(Debug)]
pub(super) struct Layout(Vec<(Part, u64)>);

/// Where a plaintext byte is.
pub(super) struct Location {
    pub(super) part: Part,
    pub(super) index: u64,
    /// The stored bytes of its chunk.
    pub(super) chunk: Range<u64>,
    /// Its offset in the chunk's plaintext.
    pub(super) skip: usize,
}

impl Layout {
    pub(super) fn single(part: Part) -> Self {
        Self(vec![(part, 1)])
    }

    /// For an object whose bytes cannot be read. The size is exact if all parts but the last consist of full chunks,
    /// and is never too small.
    pub(super) fn estimate(stored: u64) -> Self {
        let length = stored.saturating_sub(stored.div_ceil(CHUNK + OVERHEAD) * OVERHEAD);
        Self::single(Part { number: 1, length })
    }

    /// `probe` returns the part that the bytes at a stored offset claim to start.
    ///
    /// Within a run of equal parts it reads ahead, but uses a result only if the previous part ends at its offset.
    pub(super) async fn search<F>(stored: u64, probe: impl Fn(u64) -> F) -> Result<Self, Failure>
    where
        F: Future<Output = Result<Option<Part>, Failure>>,
    {
        let mut layout = Self(Vec::new());
        let mut offset = 0;
        while offset < stored {
            let offsets = layout.likely_starts(offset, stored);
            let probes: Vec<_> = offsets.iter().copied().map(&probe).collect();
            let found = try_join_all(probes).await?;
            for (start, part) in offsets.into_iter().zip(found) {
                if start == offset {
                    let part = part.ok_or(DAMAGED)?;
                    layout.push(part)?;
                    offset += part.stored_length();
                }
            }
        }
        if offset == stored && stored > 0 {
            Ok(layout)
        } else {
            Err(DAMAGED)
        }
    }

    /// Where the next parts start if the last run continues at `offset`.
    fn likely_starts(&self, offset: u64, stored: u64) -> Vec<u64> {
        let Some(&(part, count)) = self.0.last() else {
            return vec![offset];
        };
        (0..count.min(MAX_PROBES))
            .map(|nth| offset + nth * part.stored_length())
            .filter(|start| *start < stored)
            .collect()
    }

    fn push(&mut self, part: Part) -> Result<(), Failure> {
        let number = u64::from(part.number);
        let next = self
            .0
            .last()
            .map_or(1, |(first, count)| u64::from(first.number) + count);
        if number < next {
            return Err(DAMAGED);
        }
        match self.0.last_mut() {
            Some((first, count)) if number == next && first.length == part.length => *count += 1,
            _ => self.0.push((part, 1)),
        }
        Ok(())
    }

    /// The part that follows `part`.
    pub(super) fn after(&self, part: Part) -> Option<Part> {
        let number = part.number.checked_add(1)?;
        let run = self
            .0
            .partition_point(|(first, count)| u64::from(first.number) + count <= u64::from(number));
        let (first, _) = self.0.get(run)?;
        Some(Part {
            number: number.max(first.number),
            length: first.length,
        })
    }

    pub(super) fn size(&self) -> u64 {
        self.0.iter().map(|(part, count)| part.length * count).sum()
    }

    /// Each part with its plaintext offset and its stored offset.
    pub(super) fn parts(&self) -> impl Iterator<Item = (Part, u64, u64)> {
        let parts = self.0.iter().flat_map(|&(first, count)| {
            (0..count as u16).map(move |nth| Part {
                number: first.number + nth,
                ..first
            })
        });
        parts.scan((0, 0), |next, part| {
            let (offset, stored) = *next;
            *next = (offset + part.length, stored + part.stored_length());
            Some((part, offset, stored))
        })
    }

    /// Offset 0 of an empty object is in its only chunk.
    pub(super) fn locate(&self, offset: u64) -> Result<Location, Failure> {
        let is_empty = self.size() == 0;
        let (part, start, stored) = self
            .parts()
            .find(|(part, start, _)| offset < start + part.length || is_empty)
            .ok_or(DAMAGED)?;
        let index = (offset - start) / CHUNK;
        let stored = stored + index * (CHUNK + OVERHEAD);
        let chunk = stored..stored + part.chunk_length(index) as u64 + OVERHEAD;
        Ok(Location {
            part,
            index,
            chunk,
            skip: ((offset - start) % CHUNK) as usize,
        })
    }
}

/// Identifies the stored bytes of an object.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ObjectId([u8; 32]);

impl ObjectId {
    pub(super) fn new(bucket: &str, key: &str, etag: &str, stored: u64) -> Self {
        Self(Sha256::digest(format!("{bucket} {stored} {} {key}", etag.trim_matches('"'))).into())
    }
}

/// The layouts of recently seen objects; `None` for one that is not encrypted.
#[derive(Default)]
pub(super) struct Layouts(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    layouts: HashMap<ObjectId, Option<Arc<Layout>>>,
    weight: usize,
}

impl Layouts {
    pub(super) fn get(&self, id: ObjectId) -> Option<Option<Arc<Layout>>> {
        self.0.lock().layouts.get(&id).cloned()
    }

    pub(super) fn insert(&self, id: ObjectId, layout: Option<Arc<Layout>>) {
        let mut cached = self.0.lock();
        if cached.weight >= CACHED {
            *cached = Cached::default();
        }
        cached.weight += 1 + layout.as_ref().map_or(0, |layout| layout.0.len());
        cached.layouts.insert(id, layout);
    }
}
