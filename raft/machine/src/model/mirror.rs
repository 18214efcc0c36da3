//! Commands that contain others. A standby site admits them, and one rejection takes back the whole.

use raft_types::commands::{Batch, Mirror};
use raft_types::{Feature, Outcome, Rejection};

use super::{Model, No};

impl Model {
    pub(super) fn mirror(&mut self, seq: u64, floor: u64, mirror: &Mirror) -> Result<Outcome, No> {
        self.require(Feature::SitePairs)?;
        if mirror.pair_revision != self.pair.as_ref().map_or(0, |pair| pair.revision) {
            return Err(Rejection::Changed.into());
        }
        let old = self.mirrored.remove(&mirror.name);
        if let Some(new) = &mirror.record {
            if new.revision != 0 && old.is_some_and(|old| new.revision <= old.revision) {
                return Err(Rejection::Changed.into());
            }
            self.mirrored.insert(mirror.name.clone(), new.clone());
        }
        match &mirror.command {
            Some(command) => self.perform(seq, floor, command),
            None => Ok(Outcome::Done),
        }
    }

    pub(super) fn batch(&mut self, seq: u64, floor: u64, batch: &Batch) -> Result<Outcome, No> {
        self.require(Feature::SitePairs)?;
        let mut commands = batch.commands.iter();
        commands.try_fold(Outcome::Done, |_, command| self.perform(seq, floor, command))
    }
}
