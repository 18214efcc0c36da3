//! Managed users and logouts.

use raft_types::MillisUtc;
use raft_types::commands::{LogOut, PutUser};
use raft_types::current::{Command, Rejection};
use raft_types::records::UserRecord;

use super::fixture::Machine;
use crate::queries;

fn put(revision: u64, user: Option<UserRecord>) -> Command {
    Command::PutUser(Box::new(PutUser {
        name: "ann".parse().unwrap(),
        revision,
        user,
    }))
}

#[test]
fn a_change_based_on_an_old_revision_is_rejected() {
    let mut machine = Machine::ready();
    let user = Some(UserRecord::default());
    machine.done(put(0, user.clone()));
    let revision = queries::users(&machine.tables).unwrap()[0].1.revision;
    assert_eq!(machine.rejection(put(0, user.clone())), Rejection::Changed);
    machine.done(put(revision, None));
    machine.done(put(0, user.clone()));
    assert_eq!(machine.rejection(put(revision, user)), Rejection::Changed);
}

#[test]
fn a_logout_is_kept_until_its_session_has_expired() {
    let mut machine = Machine::ready();
    let sessions = [
        (MillisUtc(1), 1),
        (MillisUtc(u64::MAX), 2),
        (MillisUtc(u64::MAX), 3),
    ];
    for (expires, id) in sessions {
        machine.done(Command::LogOut(LogOut { expires, id }));
    }
    let kept = sessions.map(|(expires, id)| queries::is_logged_out(&machine.tables, expires, id).unwrap());
    assert_eq!(kept, [false, true, true]);
}
