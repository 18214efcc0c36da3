//! Catalog entries are stored whole, and only over the row that their proposer saw.

use raft_types::commands::{Batch, Mirror, PutUser};
use raft_types::pair::catalog::MirroredRecord;
use raft_types::records::UserRecord;
use raft_types::{Command, FeatureLevel, Record, Rejection};

use super::fixture::Machine;
use crate::queries;

fn create(revision: u64, users: &[&str]) -> Command {
    let put = |name: &&str| {
        Command::PutUser(Box::new(PutUser {
            name: name.parse().unwrap(),
            revision: 0,
            user: Some(UserRecord::default()),
        }))
    };
    let commands = users.iter().map(put).collect();
    Command::Mirror(Box::new(Mirror {
        pair_revision: 0,
        name: "user/a".to_owned(),
        record: Some(MirroredRecord {
            revision,
            ..MirroredRecord::default()
        }),
        command: Some(Command::Batch(Batch { commands })),
    }))
}

#[test]
fn a_batch_runs_whole_and_once() {
    let mut machine = Machine::ready_at(FeatureLevel::NEWEST);
    machine.done(create(1, &["a", "b"]));
    assert_eq!(machine.rejection(create(1, &["c"])), Rejection::Changed);
    assert_eq!(machine.rejection(create(2, &["c", "a"])), Rejection::Changed);
    assert_eq!(queries::users(&machine.tables).unwrap().len(), 2);
    let empty = Command::Batch(Batch { commands: Vec::new() });
    assert_eq!(empty.encode()[..], [0xa2, 0x12, 0]);
}
