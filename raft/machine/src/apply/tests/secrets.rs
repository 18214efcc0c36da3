//! Key replacements, revocations and accepted settings files.

use bytes::Bytes;
use raft_types::commands::{IssueToken, ProposeDeclarations, ProposeSettings, SettingsProposal};
use raft_types::secrets::{
    ChangeSecrets, Credential, Participant, Phase, Plan, REVOKED_AT_ONCE, Replacement, ReplacementKind,
    ReportFile, Revoke, Step,
};
use raft_types::{Command, Digest, FeatureLevel, NodeId, Outcome, Rejection, TokenId};

use super::fixture::Machine;
use crate::{queries, secrets};

fn begin(id: u8, kind: ReplacementKind) -> Command {
    let member = |name: &str| Participant {
        name: name.parse().unwrap(),
        public_key: Digest([0; 32]),
    };
    let plan = Plan {
        id: Digest([id; 32]),
        kind,
        members: vec![member("a"), member("b")],
        lost: Vec::new(),
    };
    ChangeSecrets::Begin(plan).command()
}

fn step(change: fn(Step) -> ChangeSecrets, phase: Phase, node: &str) -> Command {
    change(Step {
        id: Digest([1; 32]),
        phase,
        node: node.parse().unwrap(),
    })
    .command()
}

fn row(machine: &Machine) -> Replacement {
    secrets::replacement(&machine.tables).unwrap().unwrap()
}

#[test]
fn a_replacement_needs_level_8() {
    let mut machine = Machine::ready_at(FeatureLevel(7));
    let rejection = machine.rejection(begin(1, ReplacementKind::ShutOut));
    assert!(matches!(rejection, Rejection::Malformed(_)));
}

#[test]
fn phases_wait_for_every_member() {
    for &kind in ReplacementKind::ALL {
        let mut machine = Machine::ready();
        machine.done(begin(1, kind));
        for &phase in kind.phases().iter().filter(|phase| **phase < Phase::Done) {
            if phase.is_per_member() {
                for node in ["a", "a", "stranger"] {
                    machine.done(step(ChangeSecrets::Complete, phase, node));
                }
            }
            assert_eq!(row(&machine).phase, phase);
            let last = step(ChangeSecrets::Complete, phase, "b");
            machine.done(last.clone());
            assert_eq!(machine.rejection(last), Rejection::Changed);
        }
        assert_eq!(row(&machine).phase, Phase::Done);
        assert_eq!(machine.rejection(begin(1, kind)), Rejection::Changed);
        machine.done(begin(2, kind));
    }
}

#[test]
fn exclusion_skips_neither_the_kit_nor_the_last_member() {
    let mut machine = Machine::ready();
    machine.done(begin(1, ReplacementKind::MasterKey));
    machine.done(step(ChangeSecrets::Complete, Phase::Distribute, "a"));
    machine.done(step(ChangeSecrets::Exclude, Phase::Distribute, "b"));
    machine.done(step(ChangeSecrets::Exclude, Phase::Kit, "b"));
    let rejection = machine.rejection(step(ChangeSecrets::Exclude, Phase::Kit, "a"));
    assert!(matches!(rejection, Rejection::Malformed(_)));
    machine.done(step(ChangeSecrets::Complete, Phase::Kit, "a"));
    let too_late = step(ChangeSecrets::Cancel, Phase::Switch, "a");
    assert_eq!(machine.rejection(too_late), Rejection::Changed);
}

#[test]
fn only_a_shut_out_supersedes_and_deletes_tokens() {
    let mut machine = Machine::ready();
    machine.done(Command::IssueToken(IssueToken {
        id: TokenId([1; 16]),
        secret: Digest([1; 32]),
        name: None,
        uses: 1,
        lifetime_millis: 3_600_000,
    }));
    machine.done(begin(1, ReplacementKind::MasterKey));
    assert_eq!(
        machine.rejection(begin(2, ReplacementKind::MasterKey)),
        Rejection::Changed
    );
    machine.done(step(ChangeSecrets::Cancel, Phase::Distribute, "a"));
    machine.done(begin(2, ReplacementKind::MasterKey));
    assert_eq!(queries::tokens(&machine.tables).unwrap().len(), 1);
    machine.done(begin(1, ReplacementKind::ShutOut));
    assert!(row(&machine).is_fenced());
    assert!(queries::tokens(&machine.tables).unwrap().is_empty());
    let cancel = step(ChangeSecrets::Cancel, Phase::Fence, "a");
    assert_eq!(machine.rejection(cancel), Rejection::Changed);
}

#[test]
fn a_revocation_covers_one_name() {
    let mut machine = Machine::ready();
    let ids = vec![Credential::Admin("ann").id()];
    machine.done(ChangeSecrets::Revoke(Revoke { ids }).command());
    assert!(secrets::is_revoked(&machine.tables, Credential::Admin("ann")).unwrap());
    assert!(!secrets::is_revoked(&machine.tables, Credential::Admin("anna")).unwrap());
}

#[test]
fn an_oversized_revocation_revokes_nothing() {
    let revoke = |count: usize| {
        let ids = (0..count).map(|number| Credential::Admin(&number.to_string()).id());
        ChangeSecrets::Revoke(Revoke { ids: ids.collect() }).command()
    };
    let mut machine = Machine::ready();
    assert_eq!(
        machine.rejection(revoke(REVOKED_AT_ONCE + 1)),
        Rejection::TooLarge
    );
    assert_eq!(machine.incidents(), 1);
    assert!(!secrets::is_revoked(&machine.tables, Credential::Admin("0")).unwrap());
    machine.done(revoke(REVOKED_AT_ONCE));
    assert!(secrets::is_revoked(&machine.tables, Credential::Admin("0")).unwrap());
}

fn report(file: u8, proposal: Option<SettingsProposal>) -> Command {
    let node = NodeId(1);
    let fingerprint = Digest([file; 32]);
    let content = Bytes::from(vec![file]);
    let settings = proposal.map(|proposal| ProposeSettings {
        node,
        content: content.clone(),
        fingerprint,
        proposal,
    });
    let report = ReportFile {
        node,
        fingerprint,
        content: settings.is_some().then_some(content),
        settings: settings.map(|settings| ProposeDeclarations::new(settings, Vec::new())),
    };
    ChangeSecrets::ReportFile(Box::new(report)).command()
}

#[test]
fn a_file_is_accepted_with_its_settings_unless_stale() {
    let replacing = |settings: u8| Some(SettingsProposal::Replace(Digest([settings; 32])));
    let mut machine = Machine::ready();
    machine.done(report(1, Some(SettingsProposal::Offer)));
    assert_eq!(machine.rejection(report(2, replacing(9))), Rejection::Changed);
    machine.done(report(2, replacing(1)));
    let register = Command::RegisterNode(raft_types::commands::RegisterNode {
        name: "other".parse().unwrap(),
        disk: raft_types::DiskId([9; 16]),
        address: String::new(),
    });
    let Outcome::NodeRegistered(node) = machine.command(register) else {
        panic!("the node was not registered");
    };
    machine.done(report(1, None));
    // It counts only while a node has it.
    assert!(secrets::settings_file(&machine.tables).unwrap().is_none());
    let seen = ReportFile {
        node,
        fingerprint: Digest([2; 32]),
        content: None,
        settings: None,
    };
    machine.done(ChangeSecrets::ReportFile(Box::new(seen)).command());
    assert_eq!(machine.rejection(report(3, replacing(2))), Rejection::Changed);
    let file = secrets::settings_file(&machine.tables).unwrap().unwrap();
    let settings = queries::settings(&machine.tables).unwrap().unwrap();
    assert_eq!([file.fingerprint, settings.fingerprint], [Digest([2; 32]); 2]);
}
