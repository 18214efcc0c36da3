//! Feature levels: raised only by an operator, and only once every node supports the new level.

use raft_types::commands::{BindCluster, EndQuarantine, RaiseFeatureLevel};
use raft_types::{
    Command, Envelope, FeatureLevel, IncarnationCounter, NodeId, Outcome, Proposal, Rejection, UnknownLevel,
};

use super::fixture::{Machine, Session, bind};
use crate::{Fault, Halt, queries};

const LATER: FeatureLevel = FeatureLevel(FeatureLevel::NEWEST.0 + 1);

fn raise(level: FeatureLevel, known_to: &[&Session]) -> Command {
    let known_to = known_to.iter().map(|session| session.id).collect();
    Command::RaiseFeatureLevel(RaiseFeatureLevel { level, known_to })
}

fn level(machine: &Machine) -> FeatureLevel {
    queries::identity(&machine.tables).unwrap().unwrap().feature_level
}

/// Two nodes with a session each, of a cluster that began with this level.
fn at(feature_level: Option<FeatureLevel>) -> (Machine, Session) {
    let mut machine = Machine::founded(BindCluster {
        feature_level,
        ..bind()
    });
    machine.session = machine.open_session(1, 1);
    let other = machine.open_session(2, 1);
    (machine, other)
}

#[test]
fn raising_the_level_needs_every_current_session() {
    let (mut machine, other) = at(Some(FeatureLevel::OLDEST));
    let own = machine.session.clone();
    let newest = FeatureLevel::NEWEST;
    assert_eq!(
        machine.rejection(raise(newest, &[&own])),
        Rejection::LevelUnknownTo(NodeId(2))
    );
    // Started again, perhaps by another release.
    let again = machine.open_session(2, 2);
    assert_eq!(
        machine.rejection(raise(newest, &[&own, &other])),
        Rejection::LevelUnknownTo(NodeId(2))
    );
    assert_eq!(level(&machine), FeatureLevel::OLDEST);
    machine.done(raise(newest, &[&own, &again]));
    assert_eq!(level(&machine), newest);
    // It never falls.
    machine.done(raise(FeatureLevel::OLDEST, &[]));
    assert_eq!(level(&machine), newest);
}

#[test]
fn unknown_level_halts_node_only_if_the_raise_is_accepted() {
    let (mut machine, other) = at(None);
    assert_eq!(level(&machine), FeatureLevel::UNNAMED);
    let own = machine.session.clone();
    assert!(matches!(
        machine.rejection(raise(LATER, &[&own])),
        Rejection::LevelUnknownTo(_)
    ));
    let Session { id, next, .. } = machine.session;
    let before = machine.tables.clone();
    let stopped = machine.apply(&Envelope::numbered(id, next, next, raise(LATER, &[&own, &other])));
    assert!(
        matches!(
            &stopped,
            Err(Halt::Fault(Fault::Level(UnknownLevel::Above(LATER))))
        ),
        "{stopped:?}"
    );
    assert!(machine.tables == before);
}

#[test]
fn a_cluster_that_begins_with_a_later_level_is_none_for_this_release() {
    let tables = crate::MemoryTables::new();
    let mut transaction = crate::Transaction::new(&tables);
    let bind = BindCluster {
        feature_level: Some(LATER),
        ..bind()
    };
    let envelope = Envelope::new(Proposal::BindCluster(bind));
    let at = crate::EntryContext {
        term: 1,
        index: 1,
        position: 0,
        now: raft_types::MillisUtc(1),
    };
    let stopped = crate::apply_command(&mut transaction, &at, raft_types::Record::encode(&envelope));
    assert!(
        matches!(stopped, Err(Halt::Fault(Fault::Level(_)))),
        "{stopped:?}"
    );
}

/// What earlier releases have applied is applied as they did.
#[test]
fn ending_quarantine_adds_no_epoch_row_at_the_old_level() {
    for (began, rows) in [(FeatureLevel::UNNAMED, 0), (FeatureLevel::NEWEST, 1)] {
        let (mut machine, _) = at(Some(began));
        machine.propose(super::lives::begin(1, 9, "node-1", 1));
        machine.session = machine.open_session(3, 1);
        machine.attach_active("one");
        let end = EndQuarantine {
            incarnation: IncarnationCounter(1),
        };
        assert_eq!(machine.command(Command::EndQuarantine(end)), Outcome::Done);
        let epochs = queries::epochs(&machine.tables).unwrap();
        let whole = epochs.iter().filter(|(_, epoch)| epoch.whole_life).count();
        assert_eq!(whole, rows, "{began}");
    }
}
