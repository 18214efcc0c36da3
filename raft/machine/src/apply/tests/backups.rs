//! Backup records.

use raft_types::Command;
use raft_types::commands::{BeginBackup, CompleteBackup};
use raft_types::limits::BACKUPS_BEGUN;

use super::fixture::Machine;
use crate::queries;

/// Indices of the backups that are begun, and of the one that was made.
fn known(machine: &Machine) -> (Vec<u64>, Option<u64>) {
    let backups = queries::backups(&machine.tables).unwrap();
    let begun = backups.begun.iter().map(|mark| mark.index);
    (begun.collect(), backups.completed.map(|mark| mark.index))
}

/// Begins a backup and returns its index.
fn begin(machine: &mut Machine) -> u64 {
    machine.done(Command::BeginBackup(BeginBackup {}));
    known(machine).0.pop().unwrap()
}

fn complete(machine: &mut Machine, index: u64) {
    machine.done(Command::CompleteBackup(CompleteBackup { index }));
}

#[test]
fn a_backup_under_way_is_not_forgotten_when_another_begins_or_is_made() {
    let mut machine = Machine::ready();
    let slow = begin(&mut machine);
    let quick = begin(&mut machine);
    assert_eq!(known(&machine), (vec![slow, quick], None));
    complete(&mut machine, quick);
    assert_eq!(known(&machine), (vec![slow], Some(quick)));
    let third = begin(&mut machine);
    // Said twice, as by a client that has lost the answer.
    complete(&mut machine, quick);
    assert_eq!(known(&machine), (vec![slow, third], Some(quick)));
    complete(&mut machine, slow);
    assert_eq!(
        known(&machine),
        (vec![third], Some(quick)),
        "the one of the newer state counts"
    );
}

#[test]
fn of_too_many_that_came_to_nothing_the_oldest_is_forgotten() {
    let mut machine = Machine::ready();
    let begun: Vec<_> = (0..=BACKUPS_BEGUN).map(|_| begin(&mut machine)).collect();
    assert_eq!(known(&machine).0, begun[1..]);
}
