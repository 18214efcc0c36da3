//! Managed users, people, owners and logouts.

use raft_types::commands::{
    ControlJob, Edit, IfUnchanged, JobChange, LogOut, MoveCursor, PutPerson, PutUser, SetBucketOwner,
};
use raft_types::records::{PersonRecord, UserRecord};
use raft_types::rules::JobRow;
use raft_types::{Command, FeatureLevel, MillisUtc, PrincipalName, Rejection};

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

#[test]
fn logouts_are_pruned_by_the_expiry_clock_from_level_8() {
    for (level, expected) in [(7, [false, false]), (8, [false, true])] {
        let mut machine = Machine::ready_at(FeatureLevel(level));
        machine.done(Command::ControlJob(ControlJob {
            job: JobRow::ExpiryClock.name(),
            change: JobChange::MoveCursor(MoveCursor {
                from: bytes::Bytes::new(),
                to: 5_u64.to_be_bytes().to_vec().into(),
            }),
        }));
        for expires in [4, 6, 7].map(MillisUtc) {
            machine.done(Command::LogOut(LogOut { expires, id: 1 }));
        }
        let is_kept = |expires| queries::is_logged_out(&machine.tables, MillisUtc(expires), 1).unwrap();
        assert_eq!([4, 6].map(is_kept), expected);
    }
}

#[test]
fn an_edit_of_a_changed_setting_is_rejected() {
    let mut machine = Machine::ready();
    let bucket = machine.create_bucket("team");
    let give_to = |user: &str| Edit::Owner(SetBucketOwner::new(bucket, user.parse().unwrap()));
    let seen = queries::replaced_revision(&machine.tables, &give_to("ann")).unwrap();
    let checked = |edit| Command::IfUnchanged(Box::new(IfUnchanged::new(seen, edit)));
    machine.done(checked(give_to("ann")));
    assert_eq!(machine.rejection(checked(give_to("bob"))), Rejection::Changed);
    let record = queries::bucket(&machine.tables, bucket).unwrap().unwrap();
    assert_eq!(record.owner.as_str(), "ann");
}

#[test]
fn a_person_is_recorded_and_removed() {
    let mut machine = Machine::ready();
    let name: PrincipalName = "corp:ann".parse().unwrap();
    for person in [Some(PersonRecord::default()), None] {
        machine.done(Command::PutPerson(Box::new(PutPerson::new(
            name.clone(),
            person.clone(),
        ))));
        assert_eq!(queries::person(&machine.tables, &name).unwrap(), person);
    }
}
