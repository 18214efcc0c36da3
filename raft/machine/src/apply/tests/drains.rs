//! Draining and abandoning backends.

use bytes::Bytes;
use raft_types::commands::{AbandonReplicas, AddReplica, DrainBackend, MarkSuspect, SetBackendState};
use raft_types::records::{BackendState, DrainGoal, VersionName, Versioning, WorkKind};
use raft_types::{BackendId, BlobId, Command, Rejection};

use super::fixture::{Machine, key, replica, written_of};
use crate::queries;

const ONE: BackendId = BackendId(1);

fn drain(backend: u32, goal: DrainGoal) -> Command {
    Command::DrainBackend(DrainBackend {
        backend: BackendId(backend),
        goal,
        keep: 1,
    })
}

fn end_drain(to: BackendState) -> Command {
    Command::SetBackendState(SetBackendState {
        backend: ONE,
        from: BackendState::Draining,
        to,
    })
}

fn abandon(blobs: &[BlobId]) -> Command {
    Command::AbandonReplicas(AbandonReplicas {
        backend: ONE,
        blobs: blobs.to_vec(),
    })
}

fn put_on(machine: &mut Machine, key: &str, backends: &[u32]) -> BlobId {
    let new = machine.new_blob(10, backends);
    let blob = new.blob;
    let commit = machine.commit(key, written_of(vec![new]));
    machine.committed(Command::CommitObject(Box::new(commit)));
    blob
}

fn lost(machine: &Machine) -> usize {
    queries::work(&machine.tables, WorkKind::Lost, None, usize::MAX)
        .unwrap()
        .len()
}

#[test]
fn two_drains_do_not_count_on_each_other() {
    let mut machine = Machine::ready();
    machine.done(drain(1, DrainGoal::Empty));
    assert_eq!(
        machine.rejection(drain(2, DrainGoal::Empty)),
        Rejection::TooFewBackends
    );
    machine.done(end_drain(BackendState::Active));
    machine.done(drain(2, DrainGoal::Empty));
}

#[test]
fn last_replica_is_dropped_only_by_abandoning_its_backend() {
    let mut machine = Machine::ready();
    let blobs = [
        put_on(&mut machine, "only", &[1]),
        put_on(&mut machine, "both", &[1, 2]),
    ];
    machine.done(drain(1, DrainGoal::Remove));
    assert_eq!(machine.rejection(abandon(&blobs)), Rejection::Changed);

    machine.done(drain(1, DrainGoal::Fence));
    machine.done(drain(1, DrainGoal::Abandon));
    let closed = Rejection::BackendClosed(ONE);
    assert_eq!(machine.rejection(end_drain(BackendState::Active)), closed);
    assert_eq!(
        machine.rejection(end_drain(BackendState::Removed)),
        Rejection::BackendInUse
    );
    machine.done(abandon(&blobs));
    assert!(machine.garbage(1).is_empty(), "nothing would delete the bytes");
    assert!(machine.current("only").is_some());
    assert_eq!(lost(&machine), 1);

    let written = machine.written(10);
    let late = machine.commit("late", written);
    assert_eq!(machine.rejection(Command::CommitObject(Box::new(late))), closed);
    machine.collect();
    machine.done(end_drain(BackendState::Removed));
    machine.delete("only", None);
    assert_eq!((lost(&machine), machine.blob(blobs[0])), (0, None));
}

#[test]
fn a_backend_is_given_up_only_behind_a_fence_that_stops_writes_under_way() {
    let mut machine = Machine::ready();
    machine.done(drain(1, DrainGoal::Fence));
    let written = machine.written(10);
    let late = machine.commit("late", written);
    assert_eq!(
        machine.rejection(Command::CommitObject(Box::new(late))),
        Rejection::BackendClosed(ONE)
    );
    machine.done(end_drain(BackendState::Active));
    assert_eq!(
        machine.rejection(drain(1, DrainGoal::Abandon)),
        Rejection::Changed
    );
}

#[test]
fn a_copy_that_was_under_way_ends_a_loss() {
    let mut machine = Machine::ready();
    let blob = put_on(&mut machine, "only", &[1]);
    machine.done(drain(1, DrainGoal::Fence));
    machine.done(drain(1, DrainGoal::Abandon));
    machine.done(abandon(&[blob]));
    let stored = machine.blob(blob).unwrap().content.unwrap().stored;
    let replica = replica(2, machine.session.epoch, 9);
    machine.done(Command::AddReplica(AddReplica {
        blob,
        replica,
        stored,
    }));
    assert_eq!(lost(&machine), 0);
}

#[test]
fn losses_are_found_among_versions_and_uploads_with_pages_of_any_size() {
    let mut machine = Machine::with_versioning(Versioning::Enabled);
    put_on(&mut machine, "current", &[1]);
    put_on(&mut machine, "earlier", &[1]);
    put_on(&mut machine, "earlier", &[2]);
    put_on(&mut machine, "safe", &[1, 2]);
    let upload = machine.create_upload("a-upload");
    // Its other copy cannot be counted on.
    let blob = machine.put_part(&upload, 1, 10);
    let address = machine.blob(blob).unwrap().replicas[1].address();
    machine.done(Command::MarkSuspect(MarkSuspect { blob, address }));

    for budget in 0..12 {
        let (mut found, mut next) = (Vec::new(), Some(Bytes::new()));
        while let Some(from) = next {
            let page = queries::losses(&machine.tables, &[ONE], &from, budget).unwrap();
            found.extend(page.losses.into_iter().map(|loss| (loss.key, loss.bytes)));
            next = page.next;
        }
        assert_eq!(
            found,
            ["a-upload", "current", "earlier"].map(|name| (key(name), 10)),
            "{budget}"
        );
    }
    assert_eq!(
        queries::losses(&machine.tables, &[], &[], 100).unwrap().losses,
        []
    );
}

#[test]
fn an_upload_that_is_completed_between_two_pages_is_among_the_losses() {
    let gone = [ONE, BackendId(2)];
    let mut machine = Machine::ready();
    put_on(&mut machine, "object", &[1]);
    machine.create_upload("another");
    let upload = machine.create_upload("completed");
    machine.put_part(&upload, 1, 10);

    let first = queries::losses(&machine.tables, &gone, &[], 1).unwrap();
    let complete = machine.complete(&upload, &[1]);
    machine.committed(Command::CompleteUpload(Box::new(complete)));
    let rest = queries::losses(&machine.tables, &gone, &first.next.unwrap(), 100).unwrap();
    let found: Vec<_> = first
        .losses
        .into_iter()
        .chain(rest.losses)
        .map(|loss| loss.key)
        .collect();
    assert_eq!(found, ["completed", "object"].map(key));
}

#[test]
fn a_version_promoted_between_two_pages_is_among_the_losses() {
    for budget in 1..8 {
        let mut machine = Machine::with_versioning(Versioning::Enabled);
        put_on(&mut machine, "a", &[1]);
        put_on(&mut machine, "a", &[2]);
        put_on(&mut machine, "b", &[2]);
        put_on(&mut machine, "c", &[2]);
        let mut page = queries::losses(&machine.tables, &[ONE], &[], budget).unwrap();
        let current = machine.current("a").unwrap().version;
        machine.delete("a", Some(VersionName::Id(current)));
        let rest = queries::losses(&machine.tables, &[ONE], &page.next.unwrap(), 100).unwrap();
        page.losses.extend(rest.losses);
        assert_eq!(
            page.losses.into_iter().map(|loss| loss.key).collect::<Vec<_>>(),
            [key("a")],
            "{budget}"
        );
    }
}
