//! The stamps of single sign-on roles.

use bytes::Bytes;
use raft_types::commands::{ProposeDeclarations, ProposeSettings, RevokeRoleSessions, SettingsProposal};
use raft_types::records::SettingsRecord;
use raft_types::{Command, Digest, NodeId, Outcome, Rejection, SettingsVerdict, limits};

use super::fixture::Machine;
use crate::queries;

const FIRST: Digest = Digest([1; 32]);
const SECOND: Digest = Digest([2; 32]);

fn offer(content: u8, roles: &[Digest]) -> Command {
    let settings = ProposeSettings {
        node: NodeId(1),
        content: Bytes::from(vec![content]),
        fingerprint: Digest([content; 32]),
        proposal: SettingsProposal::Offer,
    };
    let mut command = ProposeDeclarations::new(settings, Vec::new());
    command.roles = roles.to_vec();
    Command::ProposeDeclarations(Box::new(command))
}

fn enable(machine: &mut Machine, content: u8, roles: &[Digest]) -> SettingsRecord {
    let outcome = machine.command(offer(content, roles));
    assert_eq!(outcome, Outcome::SettingsTaken(SettingsVerdict::Taken));
    queries::settings(&machine.tables).unwrap().unwrap()
}

fn revoke(role: Digest) -> Command {
    Command::RevokeRoleSessions(RevokeRoleSessions::new(role))
}

#[test]
fn returning_role_gets_a_new_stamp() {
    let mut machine = Machine::ready();
    let before = enable(&mut machine, 1, &[FIRST, SECOND]);
    enable(&mut machine, 2, &[SECOND]);
    assert_eq!(machine.rejection(revoke(FIRST)), Rejection::Changed);
    let after = enable(&mut machine, 1, &[FIRST, SECOND]);
    assert_ne!(after.roles[0], before.roles[0]);
    assert_eq!(after.roles[1], before.roles[1]);
}

#[test]
fn revocation_renews_one_stamp() {
    let mut machine = Machine::ready();
    let before = enable(&mut machine, 1, &[FIRST, SECOND]);
    machine.done(revoke(FIRST));
    let after = queries::settings(&machine.tables).unwrap().unwrap();
    assert_ne!(after.roles[0], before.roles[0]);
    assert_eq!(after.roles[1], before.roles[1]);
    assert_eq!(after.fingerprint, before.fingerprint);
    assert!(after.revision > before.revision);
}

#[test]
fn too_many_roles_are_rejected() {
    let mut machine = Machine::ready();
    machine.rejection(offer(1, &[FIRST; limits::ROLES + 1]));
    assert_eq!(queries::settings(&machine.tables).unwrap(), None);
}
