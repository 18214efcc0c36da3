//! Histories in which `Mirror` and `Batch` create, change and delete buckets.

use proptest::prelude::*;
use raft_types::commands::{Batch, Mirror};
use raft_types::pair::catalog::MirroredRecord;
use raft_types::{Command, SessionId};

use super::{FeatureAction, FeatureStep, weighted_steps};
use crate::model::generator::action::Action;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

const ACTIONS: &[(u32, FeatureAction)] = &[
    (6, FeatureAction::Core(Action::Put)),
    (3, FeatureAction::Core(Action::DeleteVersion)),
    (2, FeatureAction::Core(Action::DeleteBucket)),
    (2, FeatureAction::Core(Action::Deliver)),
    (20, FeatureAction::Mirror),
];

/// No batch undoes its own change, because the model finds changed tables by comparing them.
const BATCHES: &[&[Action]] = &[
    &[],
    &[Action::CreateBucket],
    &[Action::SetVersioning],
    &[Action::DeleteBucket],
    &[Action::SetVersioning, Action::DeleteBucket],
    &[Action::DeleteBucket, Action::CreateBucket],
];

pub(crate) fn mirror_steps(number: usize) -> impl Strategy<Value = Vec<FeatureStep>> {
    weighted_steps(ACTIONS, number.into())
}

impl History {
    pub(super) fn some_mirror(&mut self, session: SessionId, dice: &mut Dice) -> Option<Command> {
        let mut commands = Vec::new();
        for &action in dice.one(BATCHES) {
            commands.push(self.object_command(action, session, dice)?);
        }
        let batch = Command::Batch(Batch { commands });
        if dice.once_in(4) {
            return Some(batch);
        }
        let pair_revision = self.model.pair.as_ref().map_or(0, |pair| pair.revision);
        let record = MirroredRecord {
            revision: dice.below(4) as u64,
            ..MirroredRecord::default()
        };
        Some(Command::Mirror(Box::new(Mirror {
            pair_revision: pair_revision + u64::from(dice.once_in(8)),
            name: dice.one(&["bucket/one", "bucket/two"]).to_owned(),
            record: (!dice.once_in(4)).then_some(record),
            command: (!dice.once_in(8)).then_some(batch),
        })))
    }
}
