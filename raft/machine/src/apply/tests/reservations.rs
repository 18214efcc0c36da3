//! Quota reservations.

use raft_types::commands::{BindCluster, GiveUpAttempts, RecordSweep, Reserve, SweepMark, TrimReservation};
use raft_types::records::SweepPass;
use raft_types::{BackendId, Command, EpochId, FeatureLevel, Outcome, Rejection};

use super::fixture::{Machine, attempt, bind};
use crate::queries;

const BACKEND: BackendId = BackendId(1);
const FULL: Outcome = Outcome::Rejected(Rejection::QuotaExceeded(BACKEND));

/// Under a quota of 1,000 bytes, of which each of the two nodes gets an eighth of what is left to spare.
fn request(epoch: EpochId, serial: u64, claimed: u64) -> Reserve {
    Reserve {
        backend: BACKEND,
        epoch,
        serial,
        claimed,
        spare: u64::MAX,
        limit: 1_000,
        settings: 0,
    }
}

fn reserve(epoch: EpochId, serial: u64, claimed: u64) -> Command {
    Command::Reserve(request(epoch, serial, claimed))
}

fn trim(epoch: EpochId, serial: u64, claimed: u64) -> Command {
    Command::TrimReservation(TrimReservation {
        backend: BACKEND,
        epoch,
        serial,
        claimed,
    })
}

/// The first session has claimed 200 bytes and holds 100 more.
fn holding() -> (Machine, EpochId) {
    let mut machine = Machine::ready();
    let epoch = machine.session.epoch;
    assert_eq!(machine.command(reserve(epoch, 1, 200)), Outcome::Reserved(300));
    (machine, epoch)
}

fn used_and_reserved(machine: &Machine) -> (u64, u64) {
    let occupancy = queries::occupancy(&machine.tables, BACKEND).unwrap();
    (occupancy.used, occupancy.reserved)
}

#[test]
fn reserved_bytes_become_used_until_collected() {
    let (mut machine, epoch) = holding();
    machine.put("key");
    assert_eq!(used_and_reserved(&machine), (110, 190));
    let attempts = vec![attempt(machine.blob_id(), 1, epoch, 7)];
    for _ in 0..2 {
        machine.done(Command::GiveUpAttempts(GiveUpAttempts {
            attempts: attempts.clone(),
        }));
        assert_eq!(used_and_reserved(&machine), (160, 140));
    }
    let mut written = machine.written(10);
    written.wanted = 0;
    // Its bytes may still come, so it stays reserved.
    written.running = vec![attempt(written.blobs[0].blob, 1, epoch, 8)];
    let commit = machine.commit("rejected", written);
    machine.rejection(Command::CommitObject(Box::new(commit)));
    machine.delete("key", None);
    assert_eq!(used_and_reserved(&machine), (270, 30));
    machine.collect();
    assert_eq!(used_and_reserved(&machine), (0, 30));
}

#[test]
fn idle_reservation_is_recalled_and_granted_in_full() {
    let (mut machine, first) = holding();
    let mut other = machine.open_session(2, 1);
    let second = other.epoch;
    assert_eq!(machine.send(&mut other, reserve(second, 1, 801)), FULL);
    assert_eq!(machine.send(&mut other, reserve(second, 2, u64::MAX)), FULL);
    let recalled = machine.send(&mut other, reserve(second, 3, 800));
    assert_eq!(recalled, Outcome::Recalled(machine.index));
    assert_eq!(used_and_reserved(&machine), (0, 300), "asking takes nothing");
    let foreign = machine.send(&mut other, trim(first, 9, 0));
    assert_eq!(foreign, Outcome::Rejected(Rejection::EpochNotOpen(first)));
    // Its holder has begun another attempt meanwhile.
    machine.done(trim(first, 2, 230));
    assert_eq!(machine.send(&mut other, reserve(second, 4, 771)), FULL);
    assert_eq!(
        machine.send(&mut other, reserve(second, 5, 770)),
        Outcome::Reserved(770)
    );
}

#[test]
fn crashed_node_reservation_counts_until_second_sweep() {
    let (mut machine, crashed) = holding();
    machine.session = machine.open_session(1, 2);
    let epoch = machine.session.epoch;
    for pass in [SweepPass::First, SweepPass::Second] {
        assert_eq!(machine.command(reserve(epoch, 1, 701)), FULL, "before {pass:?}");
        let sweeps = vec![SweepMark {
            backend: BACKEND,
            pass,
        }];
        machine.done(Command::RecordSweep(RecordSweep {
            epoch: crashed,
            sweeps,
        }));
    }
    // The other backend is not swept, which does not concern this one.
    assert_eq!(
        machine.command(reserve(epoch, 1, 1_000)),
        Outcome::Reserved(1_000)
    );
}

#[test]
fn a_trim_that_was_overtaken_takes_nothing_from_a_later_grant() {
    let (mut machine, epoch) = holding();
    assert_eq!(machine.command(reserve(epoch, 3, 600)), Outcome::Reserved(650));
    assert_eq!(machine.rejection(trim(epoch, 2, 200)), Rejection::Changed);
    assert_eq!(used_and_reserved(&machine), (0, 650));
}

#[test]
fn nothing_is_granted_by_the_quota_of_other_settings() {
    let (mut machine, epoch) = holding();
    let stale = Reserve {
        settings: 1,
        ..request(epoch, 2, 400)
    };
    assert_eq!(machine.rejection(Command::Reserve(stale)), Rejection::Changed);
}

#[test]
fn nothing_is_reserved_below_the_feature_level_of_quotas() {
    let mut machine = Machine::founded(BindCluster {
        feature_level: Some(FeatureLevel(3)),
        ..bind()
    });
    machine.session = machine.open_session(1, 1);
    machine.attach_active("one");
    let refused = machine.rejection(reserve(machine.session.epoch, 1, 1));
    assert!(matches!(refused, Rejection::Malformed(_)), "{refused:?}");
}
