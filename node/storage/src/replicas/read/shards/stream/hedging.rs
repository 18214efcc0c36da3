//! Races a shard that is slow to respond against decoding from k others.

use std::sync::Arc;

use bytes::Bytes;
use node_backend::Error;
use node_common::names;
use node_crypto::shard::BLOCK_LEN;

use super::{Failure, Segment, ShardStream};
use crate::replicas::BlobReader;

impl ShardStream {
    /// Hedges within the budget of `reader`, if it has one.
    pub(crate) fn hedged(self, reader: Arc<BlobReader>) -> Self {
        Self {
            reader: Some(reader),
            ..self
        }
    }

    /// Waits for the responses of `segment`, or replaces it with a faster one. An error comes with the position of its
    /// candidate.
    pub(super) async fn open(&mut self, segment: &mut Segment) -> Result<(), (usize, Error)> {
        let Some(reader) = self.reader.clone() else {
            return segment.open_all().await;
        };
        reader.hedges.iter().for_each(|budget| budget.deposit());
        while segment.opened < segment.cursors.len() {
            let awaited = segment.cursors[segment.opened].0;
            let attached = self.candidates[awaited].file.attached.clone();
            let Some((attached, others)) = attached.zip(self.substitutes(segment, awaited)) else {
                segment.open_next().await?;
                continue;
            };
            let gets = others.len() as u32;
            let backends: Vec<_> = others
                .iter()
                .filter_map(|&position| Some(self.candidates[position].file.attached.as_ref()?.id))
                .collect();
            let bytes = segment.left.end - segment.left.start;
            let clock = segment.cursors[segment.opened].1.clock.clone();
            let is_slow = tokio::select! {
                biased;
                opened = segment.open_next() => opened.map(|()| false)?,
                () = reader.until_late(&attached, &clock, &backends, bytes) => true,
            };
            if is_slow && let Ok(hedge) = self.decoded_segment(segment.index, others) {
                metrics::counter!(names::READ_HEDGES).increment(u64::from(gets));
                self.race(segment, hedge).await?;
            }
        }
        Ok(())
    }

    /// The next bytes of `segment`, or `None` after leaving a slow disk that other shards can replace.
    pub(super) async fn next_unless_slow(&mut self, segment: &mut Segment) -> Option<Result<Bytes, Failure>> {
        let positions: Vec<usize> = segment.cursors.iter().map(|(position, _)| *position).collect();
        let candidates = &mut self.candidates;
        let needed = self.layout.data();
        let leaves = || {
            let has_spare = candidates
                .iter()
                .filter(|candidate| !candidate.file.is_avoided)
                .count()
                > needed;
            has_spare
                && positions.iter().any(|position| {
                    let file = &mut candidates[*position].file;
                    let is_slow = !file.is_avoided
                        && file
                            .attached
                            .as_ref()
                            .is_some_and(|disk| disk.condition.suspect());
                    file.is_avoided |= is_slow;
                    is_slow
                })
        };
        self.stall.unless(leaves, segment.next()).await
    }

    /// The best k healthy candidates other than `awaited`, if there are so many.
    fn substitutes(&self, segment: &Segment, awaited: usize) -> Option<Vec<usize>> {
        let mut others = self.best(segment.left.start / BLOCK_LEN);
        others.retain(|&position| position != awaited && !self.candidates[position].file.is_avoided);
        others.truncate(self.layout.data());
        (others.len() == self.layout.data()).then_some(others)
    }

    /// Replaces `segment` if `hedge` opens before the awaited shard responds.
    async fn race(&mut self, segment: &mut Segment, mut hedge: Segment) -> Result<(), (usize, Error)> {
        let hedged = tokio::select! {
            biased;
            opened = segment.open_next() => return opened,
            hedged = hedge.open_all() => hedged,
        };
        if let Err((position, error)) = hedged {
            self.note_failure(&hedge, position, error);
            return Ok(());
        }
        let slow = segment.cursors[segment.opened].0;
        self.candidates[slow].file.is_avoided = true;
        // Decoding needs the memory of the shards that were prefetched.
        self.segments.clear();
        *segment = hedge;
        Ok(())
    }
}
