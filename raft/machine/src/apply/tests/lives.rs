//! New incarnations after a restore or a forced recovery.

use raft_types::commands::{
    BeginLife, BoundNode, CloseEpoch, EndQuarantine, RecordSweep, RegisterNode, SetBackendState, SweepMark,
};
use raft_types::records::{BackendState, SealCause, SweepPass};
use raft_types::{
    BackendId, Command, DiskId, Envelope, EpochId, IncarnationCounter, MillisUtc, NodeId, Outcome, Proposal,
    Refusal, Rejection,
};

use super::fixture::{Machine, Session};
use crate::queries::{self, EpochState};

pub(super) fn begin(after: u32, tag: u64, name: &str, disk: u8) -> Proposal {
    Proposal::BeginLife(BeginLife {
        after: IncarnationCounter(after),
        counter: IncarnationCounter(after + 1),
        tag,
        node: BoundNode {
            name: name.parse().unwrap(),
            disk: DiskId([disk; 16]),
        },
    })
}

fn state_of(machine: &Machine, session: &Session) -> EpochState {
    let record = queries::epoch(&machine.tables, session.epoch).unwrap().unwrap();
    queries::epoch_state(&machine.tables, &record).unwrap()
}

#[test]
fn a_new_life_knows_one_node_and_listens_to_no_earlier_session() {
    let mut machine = Machine::ready();
    let other = machine.open_session(2, 1);
    let node = machine.propose(begin(1, 9, "node-1", 1));
    assert_eq!(node, Outcome::NodeRegistered(NodeId(3)), "no id is used again");
    let identity = queries::identity(&machine.tables).unwrap().unwrap();
    assert_eq!((identity.incarnation.counter.0, identity.incarnation.tag), (2, 9));
    let nodes = queries::nodes(&machine.tables).unwrap();
    assert_eq!(nodes.len(), 1);
    for mut old in [machine.session.clone(), other] {
        let record = queries::session(&machine.tables, old.id).unwrap().unwrap();
        assert_eq!(
            record.seal.map(|seal| seal.cause),
            Some(SealCause::NewIncarnation)
        );
        let register = Command::RegisterNode(RegisterNode {
            name: "node-9".parse().unwrap(),
            disk: DiskId([9; 16]),
            address: String::new(),
        });
        assert_eq!(
            machine.send(&mut old, register),
            Outcome::Refused(Refusal::SessionSealed)
        );
    }
}

#[test]
fn a_life_begins_once_and_only_after_the_one_that_was_seen() {
    let mut machine = Machine::ready();
    assert_eq!(
        machine.propose(begin(2, 9, "node-1", 1)),
        Outcome::Rejected(Rejection::Changed)
    );
    let first = machine.propose(begin(1, 9, "node-1", 1));
    let before = machine.tables.clone();
    assert_eq!(machine.propose(begin(1, 9, "node-1", 1)), first, "a repetition");
    assert_eq!(
        machine.propose(begin(1, 8, "node-1", 1)),
        Outcome::Rejected(Rejection::Changed),
        "another restore from the same point"
    );
    assert_eq!(machine.tables, before);
    let next = machine.propose(begin(2, 8, "node-7", 7));
    assert_eq!(next, Outcome::NodeRegistered(NodeId(4)));
    let Proposal::BeginLife(mut later) = begin(3, 8, "node-8", 8) else {
        panic!()
    };
    // Others were begun on older states, and are gone.
    later.counter = IncarnationCounter(9);
    assert_eq!(
        machine.propose(Proposal::BeginLife(later.clone())),
        Outcome::NodeRegistered(NodeId(5))
    );
    later.after = IncarnationCounter(9);
    let backwards = machine.propose(Proposal::BeginLife(later));
    assert!(
        matches!(backwards, Outcome::Rejected(Rejection::Malformed(_))),
        "{backwards:?}"
    );
}

#[test]
fn a_life_does_not_begin_before_there_is_a_cluster() {
    let tables = crate::MemoryTables::new();
    let mut transaction = crate::Transaction::new(&tables);
    let at = crate::EntryContext {
        term: 1,
        index: 1,
        position: 0,
        now: MillisUtc(5),
    };
    let envelope = raft_types::Record::encode(&Envelope::new(begin(1, 9, "node-1", 1)));
    let applied = crate::apply_command(&mut transaction, &at, envelope).unwrap();
    assert_eq!(applied.outcome, Outcome::Rejected(Rejection::NotBound));
}

#[test]
fn old_incarnation_is_not_swept_until_quarantine_ends() {
    let mut machine = Machine::ready();
    let old = machine.session.clone();
    machine.put("a");
    machine.put("b");
    machine.propose(begin(1, 9, "node-1", 1));
    machine.session = machine.open_session(3, 1);
    assert_eq!(state_of(&machine, &old), EpochState::Quarantined);
    let sweep = |epoch, pass| {
        Command::RecordSweep(RecordSweep {
            epoch,
            sweeps: [1, 2]
                .map(|backend| SweepMark {
                    backend: BackendId(backend),
                    pass,
                })
                .to_vec(),
        })
    };
    assert_eq!(
        machine.rejection(sweep(old.epoch, SweepPass::First)),
        Rejection::EpochNotSweepable
    );
    // What dies by a later command is collected as always.
    assert_eq!(machine.garbage(1).len(), 0);
    machine.delete("a", None);
    assert_eq!(machine.garbage(1).len(), 1);

    let end = |counter| {
        Command::EndQuarantine(EndQuarantine {
            incarnation: IncarnationCounter(counter),
        })
    };
    assert!(matches!(machine.rejection(end(2)), Rejection::Malformed(_)));
    assert_eq!(machine.rejection(end(3)), Rejection::NoSuchRow);
    machine.done(end(1));
    let whole = newest_epoch(&machine);
    machine.done(end(1));
    assert_eq!(newest_epoch(&machine), whole, "ended once");
    assert!(matches!(state_of(&machine, &old), EpochState::Sealed(_)));
    machine.done(sweep(old.epoch, SweepPass::First));
    machine.done(sweep(old.epoch, SweepPass::Second));
    assert_eq!(queries::epoch(&machine.tables, old.epoch).unwrap(), None);

    // The life may have opened epochs of which the restored state knows nothing.
    let record = queries::epoch(&machine.tables, whole).unwrap().unwrap();
    assert!(record.whole_life);
    assert_eq!(record.incarnation, IncarnationCounter(1));
    machine.done(sweep(whole, SweepPass::First));
    machine.done(sweep(whole, SweepPass::Second));
    assert_eq!(queries::epoch(&machine.tables, whole).unwrap(), None);
}

fn newest_epoch(machine: &Machine) -> EpochId {
    queries::epochs(&machine.tables).unwrap().last().unwrap().0
}

#[test]
fn backend_removal_waits_for_sweep_of_old_incarnation() {
    let mut machine = Machine::ready();
    machine.propose(begin(1, 9, "node-1", 1));
    machine.session = machine.open_session(3, 1);
    let turn = |from, to| {
        Command::SetBackendState(SetBackendState {
            backend: BackendId(2),
            from,
            to,
        })
    };
    let (active, draining, removed) = (
        BackendState::Active,
        BackendState::Draining,
        BackendState::Removed,
    );
    machine.done(turn(active, draining));
    // Opened after the drain has begun, and yet full of what was written before.
    machine.done(Command::EndQuarantine(EndQuarantine {
        incarnation: IncarnationCounter(1),
    }));
    let whole = newest_epoch(&machine);
    for (epoch, record) in queries::epochs(&machine.tables).unwrap() {
        if epoch == whole || record.incarnation != IncarnationCounter(1) {
            continue;
        }
        let sweeps = vec![SweepMark {
            backend: BackendId(2),
            pass: SweepPass::Final,
        }];
        machine.done(Command::RecordSweep(RecordSweep { epoch, sweeps }));
    }
    // The present life gives back what it holds there.
    let epoch = machine.session.epoch;
    machine.done(Command::CloseEpoch(CloseEpoch { epoch, used: vec![] }));
    assert_eq!(
        machine.rejection(turn(draining, removed)),
        Rejection::BackendInUse
    );
    let sweeps = vec![SweepMark {
        backend: BackendId(2),
        pass: SweepPass::Final,
    }];
    machine.done(Command::RecordSweep(RecordSweep { epoch: whole, sweeps }));
    machine.done(turn(draining, removed));
}

#[test]
fn versions_and_time_go_on_after_those_of_the_earlier_life() {
    let mut machine = Machine::ready();
    machine.now = MillisUtc(9_000_000);
    let (_, before) = machine.put("a");
    // The node that recovers has a slow clock, and its log begins below what was lost.
    machine.now = MillisUtc(5);
    machine.propose(begin(1, 9, "node-1", 1));
    machine.session = machine.open_session(3, 1);
    let (_, after) = machine.put("a");
    assert!(after.version > before.version);
    assert_eq!(queries::clock(&machine.tables).unwrap(), MillisUtc(9_000_000));
}

#[test]
fn the_largest_cluster_begins_a_new_life_in_one_command() {
    let mut machine = Machine::ready();
    for number in 3..=raft_types::limits::NODES as u64 {
        let mut disk = [0xaa; 16];
        disk[..8].copy_from_slice(&number.to_be_bytes());
        let register = Command::RegisterNode(RegisterNode {
            name: format!("node-{number}").parse().unwrap(),
            disk: DiskId(disk),
            address: String::new(),
        });
        assert_eq!(machine.command(register), Outcome::NodeRegistered(NodeId(number)));
        machine.open_session(number, 1);
    }
    let one_more = Command::RegisterNode(RegisterNode {
        name: "one-more".parse().unwrap(),
        disk: DiskId([0xbb; 16]),
        address: String::new(),
    });
    assert!(matches!(machine.rejection(one_more), Rejection::Malformed(_)));
    assert!(matches!(
        machine.propose(begin(1, 9, "node-1", 1)),
        Outcome::NodeRegistered(_)
    ));
}
