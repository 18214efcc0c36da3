//! People who have signed on.

use raft_types::commands::PutPerson;
use raft_types::{Feature, Outcome, Record, Rejection, limits};

use super::{Model, No};

impl Model {
    pub(super) fn put_person(&mut self, command: &PutPerson) -> Result<Outcome, No> {
        self.require(Feature::Safeguards)?;
        if command.encoded_len() > limits::USER_RECORD {
            return Err(Rejection::RecordTooLarge.into());
        }
        self.people.remove(&command.name);
        if let Some(person) = &command.person {
            self.people.insert(command.name.clone(), person.clone());
        }
        Ok(Outcome::Done)
    }
}
