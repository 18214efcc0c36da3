//! Storage classes.

use raft_types::commands::{ExpireTarget, RelabelParts, SetClass};
use raft_types::keys::PartKey;
use raft_types::records::StorageClass::{self, Glacier, Standard, StandardIa};
use raft_types::records::{ClassSet, ObjectRecord, VersionEntry, Versioning};
use raft_types::{BlobId, Command, FeatureLevel, Outcome, PartNumber, Rejection, Released, UploadId, limits};

use super::copies::copy;
use super::fixture::{MIB, Machine, create_upload, key, written_of};
use crate::apply::Undelete;
use crate::apply::recovery::RecoveryStep;
use crate::{invariants, queries};

fn classes(machine: &Machine, blob: BlobId) -> Vec<StorageClass> {
    machine.blob(blob).unwrap().classes().iter().collect()
}

fn seen(machine: &Machine, name: &str) -> ExpireTarget {
    ExpireTarget {
        key: key(name),
        version: machine.current(name).unwrap().version,
        is_current: true,
        tags: Vec::new(),
    }
}

fn step(machine: &mut Machine, command: Command) -> Released {
    match machine.command(command) {
        Outcome::Released(released) => released,
        other => panic!("{other:?}"),
    }
}

fn set_class(machine: &mut Machine, target: &ExpireTarget, class: StorageClass) -> u64 {
    let command = SetClass::new(machine.bucket, 0, class, vec![target.clone()]);
    step(machine, Command::SetClass(command)).after
}

fn relabel(machine: &mut Machine, manifest: UploadId, limit: u32) -> bool {
    step(machine, Command::RelabelParts(RelabelParts::new(manifest, limit))).finished
}

fn copy_as(machine: &mut Machine, source: &str, target: &str, class: StorageClass) {
    let mut command = copy(machine, source, seen(machine, source).version, target);
    command.object.placement = class;
    machine.committed(Command::CopyReference(Box::new(command)));
}

#[test]
fn transition_changes_only_the_class() {
    let mut machine = Machine::ready();
    let (blob, _) = machine.put("a");
    let expected = ObjectRecord {
        placement: Glacier,
        storage_class: Some("GLACIER".to_owned()),
        ..machine.current("a").unwrap()
    };
    let target = seen(&machine, "a");
    assert_eq!(set_class(&mut machine, &target, Glacier), 1);
    assert_eq!(machine.current("a"), Some(expected));
    assert_eq!(classes(&machine, blob), [Glacier]);
    assert!(
        queries::bucket_classes(&machine.tables, machine.bucket)
            .unwrap()
            .contains(Glacier)
    );
    machine.delete("a", None);
    assert!(
        !queries::bucket_classes(&machine.tables, machine.bucket)
            .unwrap()
            .contains(Glacier)
    );
}

#[test]
fn transition_skips_a_stale_target() {
    let mut machine = Machine::with_versioning(Versioning::Enabled);
    let (old, _) = machine.put("a");
    let mut target = seen(&machine, "a");
    let (new, _) = machine.put("a");
    assert_eq!(set_class(&mut machine, &target, Glacier), 0);
    target.is_current = false;
    assert_eq!(set_class(&mut machine, &target, Glacier), 1);
    assert_eq!(classes(&machine, old), [Glacier]);
    assert_eq!(classes(&machine, new), [Standard]);
}

#[test]
fn shared_blobs_have_the_classes_of_all_copies() {
    let mut machine = Machine::ready();
    let blobs = vec![machine.new_blob(10, &[1]), machine.new_blob(20, &[2])];
    let blob = blobs[0].blob;
    let commit = machine.commit("a", written_of(blobs));
    machine.committed(Command::CommitObject(Box::new(commit)));
    copy_as(&mut machine, "a", "b", Glacier);
    assert_eq!(classes(&machine, blob), [Standard, Glacier]);
    copy_as(&mut machine, "a", "a", StandardIa);
    assert_eq!(classes(&machine, blob), [StandardIa, Glacier]);
    machine.delete("a", None);
    machine.release_all(1);
    assert_eq!(classes(&machine, blob), [Glacier]);
}

#[test]
fn relabelling_restarts_after_another_change() {
    let mut machine = Machine::ready();
    let target = machine.target("a");
    let mut create = create_upload(target.clone());
    create.placement = StandardIa;
    machine.done(Command::CreateUpload(Box::new(create)));
    let first = machine.put_part(&target, 1, 5 * MIB);
    let last = machine.put_part(&target, 2, 1);
    let complete = machine.complete(&target, &[1, 2]);
    machine.committed(Command::CompleteUpload(Box::new(complete)));
    assert_eq!(queries::next_relabel(&machine.tables, None).unwrap(), None);

    copy_as(&mut machine, "a", "b", Glacier);
    assert!(!relabel(&mut machine, target.upload, 1));
    assert_eq!(classes(&machine, first), [StandardIa, Glacier]);
    assert_eq!(classes(&machine, last), [StandardIa]);

    machine.delete("a", None);
    assert!(relabel(&mut machine, target.upload, 2));
    assert_eq!(classes(&machine, first), [Glacier]);
    assert_eq!(classes(&machine, last), [Glacier]);
}

#[test]
fn relabelling_stays_within_the_row_limit() {
    let mut machine = Machine::ready();
    let target = machine.create_upload("a");
    let numbers: Vec<u16> = (1..=16).collect();
    for &number in &numbers {
        let mut part = machine.part(&target, number, limits::INLINE_BLOBS as u64 * MIB);
        let blobs = (0..limits::INLINE_BLOBS).map(|_| machine.new_blob(MIB, &[1]));
        part.written = written_of(blobs.collect());
        machine.done(Command::CommitPart(Box::new(part)));
    }
    let complete = machine.complete(&target, &numbers);
    machine.committed(Command::CompleteUpload(Box::new(complete)));
    copy_as(&mut machine, "a", "a", Glacier);
    assert!(!relabel(&mut machine, target.upload, u32::MAX));
    assert!(relabel(&mut machine, target.upload, u32::MAX));
}

#[test]
fn placement_needs_level_6() {
    let mut machine = Machine::ready_at(FeatureLevel(5));
    let written = machine.written(10);
    let mut put = machine.commit("a", written);
    put.object.placement = Glacier;
    let mut create = create_upload(machine.target("a"));
    create.placement = Glacier;
    for command in [
        Command::CommitObject(Box::new(put)),
        Command::CreateUpload(Box::new(create)),
    ] {
        assert!(matches!(machine.rejection(command), Rejection::Malformed { .. }));
    }
}

#[test]
fn undelete_counts_the_class_again() {
    let mut machine = Machine::ready();
    let target = machine.create_upload("a");
    let blob = machine.put_part(&target, 1, 1);
    let complete = machine.complete(&target, &[1]);
    machine.committed(Command::CompleteUpload(Box::new(complete)));
    copy_as(&mut machine, "a", "a", Glacier);
    let upload = target.upload;
    assert!(relabel(&mut machine, upload, 1));
    let number = PartNumber::MIN;
    let part = queries::part(&machine.tables, upload, number).unwrap().unwrap();
    let manifest = queries::manifest(&machine.tables, upload).unwrap().unwrap();
    let version = VersionEntry::Object(Box::new(machine.current("a").unwrap()));
    let content = machine.blob(blob).unwrap().content.unwrap();
    let rows = [
        Undelete::Blob(blob, content, Vec::new()),
        Undelete::Part(PartKey { upload, number }, part),
        Undelete::Manifest(upload, manifest),
        Undelete::Version(machine.bucket, key("a"), version),
    ];
    machine.delete("a", None);
    machine.release_all(1);

    let steps = rows.map(|row| RecoveryStep::Undelete(Box::new(row)));
    let (outcomes, tables) = machine.recover_copy(steps);
    assert_eq!(outcomes, [const { Outcome::Done }; 4]);
    let record = queries::blob(&tables, blob).unwrap().unwrap();
    assert_eq!(record.classes(), ClassSet::of(Glacier));
    let mut violations = invariants::violations(&tables).unwrap();
    // References, counters and parts. The blob came back without replicas.
    violations.retain(|violation| ["I1", "I3", "I8"].contains(&violation.id));
    assert_eq!(violations, vec![]);
}
