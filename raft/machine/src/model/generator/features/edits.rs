//! Compare-and-set edits, and the records of people.

use raft_types::commands::{Edit, IfUnchanged, PutPerson, SetBucketOwner};
use raft_types::records::PersonRecord;
use raft_types::{Command, Digest, limits};

use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

impl History {
    /// Mostly names the current revision, which a delayed delivery can still make stale.
    pub(super) fn some_checked_edit(&self, dice: &mut Dice) -> Option<Command> {
        let edit = self.some_edit(dice)?;
        let seen = if dice.once_in(4) {
            Digest([7; 32])
        } else {
            self.model.replaced_revision(&edit)
        };
        Some(Command::IfUnchanged(Box::new(IfUnchanged::new(seen, edit))))
    }

    fn some_edit(&self, dice: &mut Dice) -> Option<Edit> {
        if dice.once_in(6) {
            let bucket = self.some_bucket(dice);
            let owner = dice.one(&["alice", "bob"]);
            return Some(Edit::Owner(SetBucketOwner::new(bucket, owner.parse().unwrap())));
        }
        let plain = if dice.once_in(3) {
            self.some_configuration(dice)
        } else {
            self.some_object_change(dice)?
        };
        match plain {
            Command::ConfigureBucket(command) => Some(Edit::Bucket(command)),
            Command::ChangeObject(command) => Some(Edit::Object(command)),
            _ => None,
        }
    }
}

pub(super) fn some_person(dice: &mut Dice) -> Command {
    let name = dice.one(&["corp:ann", "corp:bob"]);
    let person = PersonRecord {
        display_name: "x".repeat(dice.one(&[0, 1, 2, limits::USER_RECORD])),
        roles: vec!["reader".to_owned(); dice.below(2)],
        ..PersonRecord::default()
    };
    let record = (!dice.once_in(3)).then_some(person);
    Command::PutPerson(Box::new(PutPerson::new(name.parse().unwrap(), record)))
}
