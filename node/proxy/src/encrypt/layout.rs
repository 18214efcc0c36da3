//! The sizes of an object's parts, which map plaintext offsets to stored ones.
//!
//! Nothing can be stored when an upload is completed, so the sizes are read from the first chunk of each part. After
//! two parts of equal size, the search guesses that the others up to the last have that size too, and checks only
//! the last. A wrong guess has the right total, and is noticed by the first read that it misplaces.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use api::s3::proxy::Failure;
use node_crypto::envelope::{CHUNK, OVERHEAD, Part};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::DAMAGED;

/// How many wrong guesses a search makes before it reads every part.
const GUESSES: u32 = 3;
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

    /// `probe` returns the part whose authentic first chunk is at a stored offset.
    pub(super) async fn search<F>(
        stored: u64,
        may_guess: bool,
        probe: impl Fn(u64) -> F,
    ) -> Result<Self, Failure>
    where
        F: Future<Output = Result<Option<Part>, Failure>>,
    {
        let (mut runs, mut offset, mut guesses) =
            (Vec::<(Part, u64)>::new(), 0, if may_guess { GUESSES } else { 0 });
        let mut part = probe(0).await?.ok_or(DAMAGED)?;
        while offset + part.stored_length() < stored {
            let (stride, mut next) = (part.stored_length(), None);
            let farthest = (stored - 1 - offset) / stride;
            if guesses > 0 && runs.last().is_some_and(|(last, _)| last.length == part.length) {
                guesses -= 1;
                // Some clients add the remainder to the last part.
                for count in [farthest, farthest - 1] {
                    if count > 1 && next.is_none() {
                        let found = probe(offset + count * stride).await?;
                        next = found
                            .filter(|found| u64::from(found.number) == u64::from(part.number) + count)
                            .zip(Some(count));
                    }
                }
            }
            let (next, count) = match next {
                Some(guessed) => guessed,
                None => (
                    probe(offset + stride)
                        .await?
                        .filter(|next| next.number > part.number)
                        .ok_or(DAMAGED)?,
                    1,
                ),
            };
            runs.push((part, count));
            (offset, part) = (offset + count * stride, next);
        }
        runs.push((part, 1));
        if offset + part.stored_length() == stored {
            Ok(Self(runs))
        } else {
            Err(DAMAGED)
        }
    }

    /// Whether every part has been read.
    pub(super) fn is_exact(&self) -> bool {
        self.0.iter().all(|(_, count)| *count == 1)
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
        let (part, start, stored) = self
            .parts()
            .find(|(part, start, _)| offset < start + part.length.max(1))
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
