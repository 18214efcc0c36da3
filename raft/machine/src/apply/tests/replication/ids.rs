//! The version ids that users see.

use raft_types::commands::{AdvanceEvents, RaiseFeatureLevel};
use raft_types::feed::FeedChange;

use super::*;
use crate::apply::recovery::RecoveryStep;
use crate::apply::tests::history::{HOUR, expire, set_window};
use crate::apply::undelete::Undelete;
use crate::{feed, public_ids, queries};

fn pair_at(level: FeatureLevel) -> (Machine, Machine) {
    let mut primary = cluster_at(1, Some(level));
    change(&mut primary, ReplicationChange::Promote);
    let mut standby = cluster_at(2, Some(level));
    demote(&mut standby);
    (primary, standby)
}

fn upgrade(machine: &mut Machine) {
    let peer = machine.open_session(2, 1);
    let raise = RaiseFeatureLevel {
        level: FeatureLevel(8),
        known_to: vec![machine.session.id, peer.id],
    };
    machine.done(Command::RaiseFeatureLevel(raise));
}

/// Newest first.
fn ids(machine: &Machine) -> Vec<VersionId> {
    let id = |listed: ListedVersion| public_ids::of(&machine.tables, machine.bucket, listed.version).unwrap();
    versions(machine).into_iter().map(id).collect()
}

/// The origin of the version that a read of this id returns.
fn read(machine: &Machine, id: VersionId) -> Option<Origin> {
    let name = public_ids::resolve_for_read(&machine.tables, machine.bucket, &key(KEY), VersionName::Id(id))
        .unwrap();
    let found = versions(machine)
        .into_iter()
        .find(|listed| VersionName::Id(listed.version) == name);
    found.map(|listed| listed.replica.origin)
}

#[test]
fn both_sites_show_one_id_in_outcomes_and_events() {
    let (mut primary, mut standby) = pair_at(FeatureLevel(8));
    for machine in [&mut primary, &mut standby] {
        let bucket = machine.bucket;
        machine.done(FeedChange::Lease.command(bucket));
        machine.done(Command::AdvanceEvents(AdvanceEvents {
            add: vec!["hook".to_owned()],
            advance: Vec::new(),
            remove: Vec::new(),
            max_bytes: None,
        }));
    }
    let upload = primary.create_upload(KEY);
    primary.put_part(&upload, 1, 10);
    let complete = Command::CompleteUpload(Box::new(primary.complete(&upload, &[1])));
    let id = primary.committed(complete.clone()).version;
    assert_eq!(primary.committed(complete).version, id);
    let original = versions(&primary).remove(0);
    send(&mut standby, &original, false);
    change(&mut standby, ReplicationChange::Promote);
    for mut machine in [primary, standby] {
        let position = versions(&machine)[0].version;
        assert_eq!(ids(&machine), [id]);
        assert_eq!(read(&machine, id), Some(original.replica.origin));
        assert_eq!(read(&machine, position), None);
        let name = Some(VersionName::Id(id));
        let result = machine.delete(KEY, Some(VersionName::Id(position)));
        assert!(matches!(result, DeleteResult::Gone(gone) if gone.removed == name));
        for number in 0..2 {
            let event = feed::event(&machine.tables, machine.bucket, number).unwrap();
            assert_eq!(event.unwrap().version, name);
            let row = queries::events(&machine.tables, number).unwrap();
            assert_eq!(row.unwrap().events[0].version, name);
        }
    }
}

#[test]
fn a_pair_from_level_7_keeps_its_ids() {
    let (mut primary, mut standby) = pair_at(FeatureLevel(7));
    // Each replica gets the position that its successor has at the primary.
    let old = [100, 200, 300, 500].map(|index| {
        primary.index = index;
        put(&mut primary)
    });
    for (version, index) in old.iter().zip([200, 300]) {
        standby.index = index;
        send(&mut standby, version, false);
    }
    assert_eq!(ids(&standby), [old[2].version, old[1].version]);
    upgrade(&mut primary);
    upgrade(&mut standby);
    let new = put(&mut primary);
    for version in [&old[2], &new, &old[3]] {
        send(&mut standby, version, false);
    }
    assert_eq!(ids(&standby)[..2], ids(&primary)[..2]);
    assert_eq!(ids(&standby)[3..], [old[2].version, old[1].version]);
    for (version, meaning) in old.iter().zip([0, 0, 1, 3]) {
        assert_eq!(read(&primary, version.version), Some(version.replica.origin));
        assert_eq!(read(&standby, version.version), Some(old[meaning].replica.origin));
    }
    assert_eq!(read(&standby, ids(&standby)[2]), Some(old[2].replica.origin));
    let collides = |listed: ListedVersion| {
        public_ids::collides(&standby.tables, standby.bucket, &key(KEY), listed.version).unwrap()
    };
    let found: Vec<_> = versions(&standby).into_iter().map(collides).collect();
    assert_eq!(found, [false, false, true, true, false]);
}

#[test]
fn an_id_lasts_in_the_history_and_returns_with_its_version() {
    let (mut machine, _) = pair_at(FeatureLevel(8));
    let bucket = machine.bucket;
    set_window(&mut machine, false);
    machine.delete(KEY, None);
    let position = versions(&machine)[0].version;
    let entry = replication::entry(&machine.tables, bucket, &key(KEY), position).unwrap();
    let id = ids(&machine)[0];
    machine.delete(KEY, Some(VersionName::Id(position)));
    let removed = public_ids::removed(&machine.tables, bucket, &key(KEY), id);
    assert_eq!(removed.unwrap(), Some(position));
    let step = |row| RecoveryStep::Undelete(Box::new(row));
    let (_, tables) = machine.recover_copy([step(Undelete::Removed(bucket, key(KEY), position))]);
    assert_eq!(public_ids::of(&tables, bucket, position).unwrap(), id);

    machine.now.0 += 2 * HOUR;
    machine.command(expire(&machine, false));
    assert_eq!(
        public_ids::of(&machine.tables, bucket, position).unwrap(),
        position
    );
    let rows = [
        Undelete::PublicId(bucket, position, id),
        Undelete::Version(bucket, key(KEY), entry.unwrap()),
    ];
    let (_, tables) = machine.recover_copy(rows.map(step));
    assert_eq!(
        public_ids::live(&tables, bucket, &key(KEY), id).unwrap(),
        Some(position)
    );
}
