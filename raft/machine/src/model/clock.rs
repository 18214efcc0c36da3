//! Rewinds of cluster time. The model expects every bucket's merge before any other command; `apply/tests` covers the
//! commands in between.

use raft_types::commands::{ClockRewind, RewindClock};
use raft_types::rules::JobRow;
use raft_types::{BucketId, Feature, Outcome, Record, Rejection};

use super::{Model, No};

impl Model {
    fn last_rewind(&self) -> Option<ClockRewind> {
        ClockRewind::decode(self.jobs.get(&JobRow::LatestRewind.name())?.cursor.clone()).ok()
    }

    pub(super) fn rewind_clock(&mut self, RewindClock { from, to }: RewindClock) -> Result<Outcome, No> {
        self.require(Feature::ClockRewind)?;
        let cursor = self.job(&JobRow::ExpiryClock.name()).cursor;
        let expiry = <[u8; 8]>::try_from(&cursor[..]).map_or(0, u64::from_be_bytes);
        if from != self.moment.previous_time || to >= from || to.0 < expiry {
            return Err(Rejection::Changed.into());
        }
        let rewind = ClockRewind {
            to,
            position: self.point().position,
            highest: self.last_rewind().map_or(from, |last| from.max(last.highest)),
        };
        self.jobs.entry(JobRow::LatestRewind.name()).or_default().cursor = rewind.encode();
        self.now = to;
        self.lock_clock = self.lock_clock.min(Some(to));
        Ok(Outcome::Done)
    }

    pub(super) fn merge_time_marks(&mut self, bucket: BucketId) -> Result<Outcome, No> {
        self.require(Feature::ClockRewind)?;
        if let Some(rewind) = self.last_rewind()
            && let Some(history) = self.histories.get_mut(&bucket)
        {
            for change in &mut history.changes {
                if change.position < rewind.position {
                    change.time = change.time.min(rewind.to);
                }
            }
            if history.settings.complete_from > self.now.plus_millis(1) {
                history.settings.complete_from = rewind.to.plus_millis(1);
            }
        }
        Ok(Outcome::Done)
    }
}
