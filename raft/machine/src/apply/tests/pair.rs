//! The row of a site pair, and mirrored commands.

use raft_types::commands::{Mirror, PutUser};
use raft_types::pair::catalog::MirroredRecord;
use raft_types::pair::{PairChange, PairRecord, PairState, SITE_USER, SetPair};
use raft_types::records::UserRecord;
use raft_types::{Command, FeatureLevel, PrincipalName, Record, Rejection};

use super::fixture::Machine;
use crate::{pair, queries};

fn set(revision: u64, state: PairState) -> Command {
    let pair = Some(Box::new(PairRecord {
        revision: 0,
        state,
        period: 1,
        peer: None,
        keys: Vec::new(),
        excluded: Vec::new(),
        drain_until: None,
        history_millis: 0,
    }));
    PairChange::Set(SetPair { revision, pair }).command()
}

fn mirror_user(pair_revision: u64, revision: u64) -> Command {
    let put = PutUser {
        name: "a".parse().unwrap(),
        revision,
        user: Some(UserRecord::default()),
    };
    Command::Mirror(Box::new(Mirror {
        pair_revision,
        name: "user/a".to_owned(),
        record: Some(MirroredRecord::default()),
        command: Some(Command::PutUser(Box::new(put))),
    }))
}

#[test]
fn stale_commands_change_nothing() {
    let mut machine = Machine::ready_at(FeatureLevel::NEWEST);
    machine.done(set(0, PairState::Standby));
    let revision = pair::get(&machine.tables).unwrap().unwrap().revision;
    for stale in [
        set(0, PairState::Primary),
        mirror_user(0, 0),
        mirror_user(revision, 1),
    ] {
        assert_eq!(machine.rejection(stale), Rejection::Changed);
    }
    assert!(pair::mirrored(&machine.tables).unwrap().is_empty());

    machine.done(mirror_user(revision, 0));
    assert_eq!(pair::mirrored(&machine.tables).unwrap().len(), 1);
    assert_eq!(queries::users(&machine.tables).unwrap().len(), 1);
}

#[test]
fn encoding_is_stable() {
    assert_eq!(
        set(0, PairState::Standby).encode()[..],
        [0x92, 0x12, 8, 0x0a, 6, 0x12, 4, 0x10, 4, 0x18, 1]
    );
    let mirror = mirror_user(1, 0);
    assert_eq!(mirror.encode()[..2], [0x9a, 0x12]);
    assert_eq!(Command::decode(mirror.encode()).unwrap(), mirror);
    PrincipalName::new(SITE_USER).unwrap();
}
