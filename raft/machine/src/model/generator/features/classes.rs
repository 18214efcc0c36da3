//! Writes in a storage class, transitions and relabelling.

use raft_types::commands::{RelabelParts, SetClass};
use raft_types::records::StorageClass;
use raft_types::{Command, SessionId};

use crate::model::generator::action::Action;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

fn some_class(dice: &mut Dice) -> StorageClass {
    dice.one(&[
        StorageClass::Glacier,
        StorageClass::StandardIa,
        StorageClass::Standard,
    ])
}

impl History {
    pub(super) fn upload_in_some_class(&mut self, dice: &mut Dice, asking: &Dice) {
        self.upload_class = if self.model.has_classes() {
            some_class(dice)
        } else {
            StorageClass::Standard
        };
        self.act(Action::WholeUpload, *dice, *asking);
        self.upload_class = StorageClass::Standard;
    }

    pub(super) fn some_classed_write(&mut self, session: SessionId, dice: &mut Dice) -> Option<Command> {
        let class = some_class(dice);
        let action = dice.one(&[Action::Copy, Action::Copy, Action::Put]);
        let mut command = self.object_command(action, session, dice)?;
        match &mut command {
            Command::CommitObject(put) => put.object.placement = class,
            Command::CopyReference(copy) => copy.object.placement = class,
            _ => {}
        }
        Some(command)
    }

    pub(super) fn some_transition(&self, dice: &mut Dice) -> Option<Command> {
        let class = some_class(dice);
        let Command::ExpireObjects(seen) = self.some_expiry(dice)? else {
            return None;
        };
        let command = SetClass::new(seen.bucket, seen.documents_revision, class, seen.targets);
        Some(Command::SetClass(command))
    }

    pub(super) fn some_relabel(&self, dice: &mut Dice) -> Option<Command> {
        let manifest = match self.model.next_relabel(None) {
            Some(queued) => queued,
            None => dice.pick(&self.targets)?.upload,
        };
        let limit = dice.one(&[0, 1, 2, 8]);
        Some(Command::RelabelParts(RelabelParts::new(manifest, limit)))
    }
}
