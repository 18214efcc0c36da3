//! Replication between two clusters, with the test as the sender.

mod covered;
mod ids;

use std::collections::BTreeSet;

use proptest::prelude::*;
use raft_types::commands::{
    BindCluster, BucketTarget, ChangeObject, ConfigureBucket, DeleteBucket, ExpireObjects, ExpireTarget,
    ObjectChange, PutBucketKey, SetBucketOwner, SetVersioning,
};
use raft_types::document::PutDocument;
use raft_types::named_key::{KeyName, MIN_WAIT, NAMED_BIT, NamedKeyChange, NamedVersion, SECRETS};
use raft_types::records::{
    BucketLock, DocumentKind, ObjectAttributes, Retention, RetentionMode, VersionName, Versioning,
};
use raft_types::replication::{
    ListedVersion, MAX_AHEAD, MAX_CLOCK_ERROR, Mark, Marks, Origin, Progress, Removal, ReplicaAttributes,
    ReplicaWrite, ReplicatedContent, ReplicationChange, SiteRecord,
};
use raft_types::{
    ClusterId, Command, DeleteResult, FeatureLevel, KeyVersion, MillisUtc, Outcome, Rejection, VersionId,
};

use super::fixture::{Machine, bind, key};
use super::keys::{activate, keyring, sealed};
use crate::{history, named_keys, replication};

const KEY: &str = "key";

fn rule(machine: &Machine, text: &str) -> Command {
    Command::PutDocument(Box::new(PutDocument {
        bucket: machine.bucket,
        kind: DocumentKind::Replication,
        text: text.to_owned(),
        seen: None,
    }))
}

/// A cluster whose bucket has Object Lock and a rule.
fn cluster(id: u8) -> Machine {
    cluster_at(id, bind().feature_level)
}

fn cluster_at(id: u8, feature_level: Option<FeatureLevel>) -> Machine {
    let mut machine = Machine::founded(BindCluster {
        cluster: ClusterId([id; 16]),
        feature_level,
        ..bind()
    });
    machine.session = machine.open_session(1, 1);
    machine.attach_active("one");
    machine.attach_active("two");
    machine.bucket = machine.create_bucket("bucket");
    machine.set_versioning(Versioning::Enabled);
    machine.done(Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(machine.bucket),
        documents: Vec::new(),
        lock: Some(BucketLock::default()),
    })));
    machine.done(rule(&machine, "rule"));
    machine
}

fn pair() -> (Machine, Machine) {
    let mut standby = cluster(2);
    demote(&mut standby);
    (cluster(1), standby)
}

fn change(machine: &mut Machine, change: ReplicationChange) -> Outcome {
    machine.command(Command::replication(machine.bucket, change))
}

fn demote(machine: &mut Machine) {
    assert_eq!(
        change(machine, ReplicationChange::Demote("peer".parse().unwrap())),
        Outcome::Done
    );
}

fn site(machine: &Machine) -> SiteRecord {
    replication::site(&machine.tables, machine.bucket)
        .unwrap()
        .unwrap()
}

/// Newest first.
fn versions(machine: &Machine) -> Vec<ListedVersion> {
    replication::list(&machine.tables, machine.bucket, None)
        .unwrap()
        .versions
}

fn origins(machine: &Machine) -> Vec<Origin> {
    versions(machine)
        .iter()
        .map(|version| version.replica.origin)
        .collect()
}

fn put(machine: &mut Machine) -> ListedVersion {
    machine.put(KEY);
    versions(machine).remove(0)
}

fn edit(machine: &mut Machine, change: ObjectChange) -> ListedVersion {
    let version = versions(machine)[0].version;
    machine.done(Command::ChangeObject(Box::new(ChangeObject {
        bucket: machine.bucket,
        key: key(KEY),
        version,
        change,
        bypasses_governance: false,
    })));
    versions(machine).remove(0)
}

fn send(to: &mut Machine, version: &ListedVersion, in_parts: bool) -> Outcome {
    let replica = version.replica;
    let content = if replica.etag.is_none() {
        ReplicatedContent::Marker(key(KEY))
    } else if in_parts {
        let upload = to.create_upload(KEY);
        to.put_part(&upload, 1, version.size);
        ReplicatedContent::Upload(Box::new(to.complete(&upload, &[1])))
    } else {
        let written = to.written(version.size);
        ReplicatedContent::Object(Box::new(to.commit(KEY, written)))
    };
    change(to, ReplicationChange::Write(ReplicaWrite { replica, content }))
}

fn send_attributes(to: &mut Machine, version: &ListedVersion, remote: Option<VersionId>) {
    let new = ReplicaAttributes {
        key: key(KEY),
        origin: version.replica.origin,
        version: remote.map(VersionName::Id),
        revisions: version.replica.revisions,
        tags: Vec::new(),
        retention: version.retention,
        legal_hold: version.legal_hold,
        site: None,
    };
    to.committed(Command::replication(
        to.bucket,
        ReplicationChange::Attributes(new),
    ));
}

fn sent(machine: &Machine, version: &ListedVersion) -> Command {
    let marks = vec![Mark {
        key: key(KEY),
        version: version.version,
        seen: version.replica.revisions,
        progress: Progress::Sent("remote".to_owned()),
    }];
    let round = site(machine).round;
    Command::replication(machine.bucket, ReplicationChange::Mark(Marks { round, marks }))
}

fn expires(machine: &mut Machine, version: VersionId, is_current: bool) -> bool {
    let targets = vec![ExpireTarget {
        key: key(KEY),
        version,
        is_current,
        tags: Vec::new(),
    }];
    match machine.command(Command::ExpireObjects(ExpireObjects {
        bucket: machine.bucket,
        documents_revision: 0,
        targets,
    })) {
        Outcome::Deleted(deletions) => matches!(deletions.results[0], DeleteResult::Gone(_)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn replication_needs_level_7_and_versioning() {
    let outcome = change(
        &mut Machine::ready_at(FeatureLevel(6)),
        ReplicationChange::Promote,
    );
    assert!(matches!(outcome, Outcome::Rejected(Rejection::Malformed(_))));
    let mut machine = Machine::ready();
    assert_eq!(
        machine.rejection(rule(&machine, "rule")),
        Rejection::ReplicationNeedsVersioning
    );
    machine.set_versioning(Versioning::Enabled);
    machine.done(rule(&machine, "rule"));
    let suspend = Command::SetVersioning(SetVersioning {
        bucket: machine.bucket,
        versioning: Versioning::Suspended,
    });
    assert_eq!(
        machine.rejection(suspend.clone()),
        Rejection::ReplicationNeedsVersioning
    );
    machine.done(rule(&machine, ""));
    machine.done(suspend);
}

#[test]
fn outdated_progress_leaves_a_version_pending() {
    let mut machine = cluster(1);
    let first = put(&mut machine);
    let held = edit(&mut machine, ObjectChange::LegalHold(true));
    machine.done(sent(&machine, &first));
    let under_old_rule = sent(&machine, &held);
    machine.done(rule(&machine, "other"));
    assert_eq!(machine.rejection(under_old_rule), Rejection::Changed);
    assert_eq!(site(&machine).pending, 1);
    machine.done(sent(&machine, &held));
    let status = replication::status(&machine.tables, machine.bucket, held.version);
    assert_eq!(status.unwrap(), Some("COMPLETED"));
}

#[test]
fn expiry_waits_until_a_version_is_sent() {
    let mut machine = Machine::ready();
    let null = put(&mut machine);
    machine.set_versioning(Versioning::Enabled);
    machine.done(rule(&machine, "rule"));
    let pending = put(&mut machine);
    put(&mut machine);
    for version in [null, pending] {
        assert!(!expires(&mut machine, version.version, false));
        machine.done(sent(&machine, &version));
        assert!(expires(&mut machine, version.version, false));
    }
}

#[test]
fn expiry_hides_no_write_of_the_other_site() {
    for level in [7, 8] {
        let mut returning = cluster_at(1, Some(FeatureLevel(level)));
        let old = put(&mut returning);
        returning.done(sent(&returning, &old));
        let mut other = cluster(2);
        other.now = returning.now.plus_millis(1000);
        let new = put(&mut other);
        returning.now.0 += 5000;
        assert!(expires(&mut returning, old.version, true));
        assert!(origins(&returning)[0] > old.replica.origin);
        // 0.4.0 must be able to read the rows of level 7.
        let expired = versions(&returning)[0].replica.expired;
        assert_eq!(expired, (level == 8).then_some(old.replica.origin));
        demote(&mut returning);
        send(&mut returning, &new, false);
        assert_eq!(origins(&returning)[0] == new.replica.origin, level == 8);
    }
}

#[test]
fn expiry_hides_no_write_after_a_future_origin() {
    for (id, is_rewound) in [(1, false), (3, false), (1, true), (3, true)] {
        let mut writer = cluster(id);
        let right = writer.now;
        if is_rewound {
            writer.now.0 += 2 * MAX_AHEAD;
            put(&mut writer);
            super::rewinds::rewind(&mut writer, right);
        } else {
            let mut ahead = cluster(4);
            ahead.now.0 += 5000;
            demote(&mut writer);
            send(&mut writer, &put(&mut ahead), false);
            change(&mut writer, ReplicationChange::Promote);
        }
        let [old, unsent] = [(); 2].map(|()| put(&mut writer));
        let (_, mut other) = pair();
        send(&mut other, &old, false);
        change(&mut other, ReplicationChange::Promote);
        let stored = versions(&other).remove(0);
        other.done(sent(&other, &stored));
        assert!(expires(&mut other, stored.version, true));
        demote(&mut other);
        send(&mut other, &unsent, false);
        assert_eq!(origins(&other)[0], unsent.replica.origin);
    }
}

#[test]
fn a_marker_cannot_rank_above_its_origin() {
    let (mut primary, mut standby) = pair();
    primary.delete(KEY, None);
    let mut marker = versions(&primary).remove(0);
    let newer = put(&mut primary);
    marker.replica.expired = Some(put(&mut primary).replica.origin);
    send(&mut standby, &newer, false);
    send(&mut standby, &marker, false);
    assert_eq!(origins(&standby), [newer.replica.origin, marker.replica.origin]);
}

#[test]
fn a_removal_uncovers_only_the_senders_current_version() {
    let (mut primary, mut standby) = pair();
    let [old, new] = [(); 2].map(|()| put(&mut primary).replica.origin);
    primary.delete(KEY, None);
    let marker = origins(&primary)[0];
    for version in versions(&primary).iter().rev() {
        send(&mut standby, version, false);
    }
    for (origin, newest, left) in [
        (old, Some(new), 3),
        (marker, None, 3),
        (marker, Some(old), 3),
        (marker, Some(marker), 3),
        (marker, Some(new), 2),
        (marker, Some(new), 2),
    ] {
        let key = key(KEY);
        let remove = ReplicationChange::Remove(Removal { key, origin, newest });
        assert_eq!(change(&mut standby, remove), Outcome::Done);
        assert_eq!(versions(&standby).len(), left);
    }
    assert_eq!(origins(&standby), [new, old]);
}

#[test]
fn a_queued_removal_outlasts_its_marker_but_not_its_bucket() {
    for level in [7, 8] {
        let mut machine = cluster_at(1, Some(FeatureLevel(level)));
        change(&mut machine, ReplicationChange::Promote);
        put(&mut machine);
        machine.delete(KEY, None);
        for version in versions(&machine) {
            machine.delete(KEY, Some(VersionName::Id(version.version)));
            machine.done(sent(&machine, &version));
        }
        assert_eq!(site(&machine).pending, u64::from(level == 8));
        let bucket = machine.bucket;
        machine.done(Command::DeleteBucket(DeleteBucket { bucket }));
        assert!(
            replication::pending(&machine.tables, bucket, None, 1)
                .unwrap()
                .is_empty()
        );
    }
}

#[test]
fn a_standby_takes_no_local_write() {
    let (mut primary, mut standby) = pair();
    send(&mut standby, &put(&mut primary), false);
    let written = standby.written(1);
    let commit = standby.commit(KEY, written);
    assert_eq!(
        standby.rejection(Command::CommitObject(Box::new(commit))),
        Rejection::Standby
    );
    let version = versions(&standby)[0].version;
    assert!(!expires(&mut standby, version, true));
}

#[test]
fn an_empty_standby_cannot_be_deleted() {
    let (_, mut standby) = pair();
    let delete = Command::DeleteBucket(DeleteBucket {
        bucket: standby.bucket,
    });
    assert_eq!(standby.rejection(delete), Rejection::Standby);
}

#[test]
fn expiry_waits_for_a_version_that_a_primary_wrote_without_a_rule() {
    let mut machine = cluster(1);
    change(&mut machine, ReplicationChange::Promote);
    machine.done(rule(&machine, ""));
    let [old, _] = [(); 2].map(|()| put(&mut machine));
    machine.done(rule(&machine, "rule"));
    assert!(!expires(&mut machine, old.version, false));
}

#[test]
fn a_late_version_makes_no_event() {
    let (mut primary, mut standby) = pair();
    standby.done(raft_types::feed::FeedChange::Lease.command(standby.bucket));
    let [old, new] = [(); 2].map(|()| put(&mut primary));
    send(&mut standby, &new, false);
    send(&mut standby, &old, false);
    let events = crate::feed::events(&standby.tables, standby.bucket, 0..u64::MAX);
    assert_eq!((versions(&standby).len(), events.unwrap().len()), (2, 1));
}

#[test]
fn a_duplicate_is_discarded() {
    let (mut primary, mut standby) = pair();
    standby.now.0 += 5000;
    let version = put(&mut primary);
    let first = send(&mut standby, &version, true);
    assert_eq!(send(&mut standby, &version, false), first);
    assert_eq!(standby.garbage(1).len(), 1);
    assert_eq!(send(&mut standby, &version, true), first);
    assert_eq!(standby.releases().len(), 1);
    assert_eq!(versions(&standby)[0].replica, version.replica);
}

#[test]
fn late_versions_keep_their_order_and_leave_the_past_alone() {
    let (mut primary, mut standby) = pair();
    let written = [(); 4].map(|()| put(&mut primary));
    for index in [0, 3, 1, 2] {
        send(&mut standby, &written[index], false);
    }
    assert_eq!(origins(&standby), origins(&primary));
    let stored = versions(&standby);
    let before_newest = history::object_at(&standby.tables, standby.bucket, &key(KEY), stored[0].version);
    assert_eq!(before_newest.unwrap().unwrap().record.version, stored[3].version);
}

#[test]
fn a_version_too_far_ahead_is_rejected() {
    for (level, limit) in [(7, MAX_AHEAD), (8, MAX_CLOCK_ERROR)] {
        let mut primary = cluster(1);
        let mut standby = cluster_at(2, Some(FeatureLevel(level)));
        demote(&mut standby);
        primary.now.0 += limit + 1;
        assert_eq!(
            send(&mut standby, &put(&mut primary), false),
            Outcome::Rejected(Rejection::AheadOfClock)
        );
    }
}

#[test]
fn attributes_never_go_back_or_weaken_compliance() {
    let (mut primary, mut standby) = pair();
    send(&mut standby, &put(&mut primary), false);
    let retention = Retention {
        mode: RetentionMode::Compliance,
        until: MillisUtc(9_000_000),
    };
    edit(&mut primary, ObjectChange::Retention(retention));
    let released = edit(&mut primary, ObjectChange::LegalHold(false));
    let mut weakened = edit(&mut primary, ObjectChange::LegalHold(true));
    weakened.retention = None;
    weakened.replica.revisions.retention += 1;
    for version in [&released, &weakened, &released] {
        send_attributes(&mut standby, version, None);
    }
    let stored = versions(&standby).remove(0);
    assert_eq!(stored.retention, Some(retention));
    assert!(stored.legal_hold);
}

/// A standby's retention after it has received `first` and then `second`, each with its revision.
fn retention_after(first: (Retention, u64), second: (Retention, u64)) -> Retention {
    let (mut primary, mut standby) = pair();
    let mut version = put(&mut primary);
    send(&mut standby, &version, false);
    for (retention, revision) in [first, second] {
        version.retention = Some(retention);
        version.replica.revisions.retention = revision;
        send_attributes(&mut standby, &version, None);
    }
    let stored = versions(&standby).remove(0);
    assert_eq!(stored.replica.revisions.retention, first.1.max(second.1));
    stored.retention.unwrap()
}

#[test]
fn conflicting_retentions_converge_in_either_order() {
    let retention = |mode, until| Retention {
        mode,
        until: MillisUtc(until),
    };
    let compliance = |until| retention(RetentionMode::Compliance, until);
    let governance = |until| retention(RetentionMode::Governance, until);
    for (winner, loser) in [
        ((compliance(9_000_000), 1), (compliance(8_000_000), 2)),
        ((compliance(8_000_000), 1), (governance(9_000_000), 2)),
        ((governance(8_000_000), 2), (governance(9_000_000), 1)),
        ((governance(9_000_000), 0), (governance(8_000_000), 0)),
    ] {
        assert_eq!(retention_after(winner, loser), winner.0);
        assert_eq!(retention_after(loser, winner), winner.0);
    }
    let successor = governance(9_000_000);
    assert_eq!(retention_after((successor, 2), (compliance(1), 1)), successor);
}

#[test]
fn a_matched_copy_does_not_outrank_its_successor() {
    let mut primary = cluster(1);
    let [first, second] = [(); 2].map(|()| put(&mut primary));
    let mut standby = cluster(2);
    standby.now.0 += 5000;
    let copy = put(&mut standby);
    demote(&mut standby);
    send_attributes(&mut standby, &first, Some(copy.version));
    send(&mut standby, &second, false);
    assert_eq!(origins(&standby), origins(&primary));
}

#[test]
fn rows_go_with_their_version_and_bucket() {
    let (mut primary, mut standby) = pair();
    send(&mut standby, &put(&mut primary), false);
    change(&mut standby, ReplicationChange::Promote);
    for mut machine in [primary, standby] {
        let version = versions(&machine)[0].version;
        machine.delete(KEY, Some(VersionName::Id(version)));
        machine.done(Command::DeleteBucket(DeleteBucket {
            bucket: machine.bucket,
        }));
        assert!(replication::sites(&machine.tables).unwrap().is_empty());
    }
}

/// The reference model of one side: a set of origins, of which the greatest is current.
#[derive(Default)]
struct Side {
    is_standby: bool,
    origins: BTreeSet<Origin>,
    written: u64,
}

impl Side {
    fn assert_matches(&self, machine: &Machine) {
        let mut stored = origins(machine);
        assert_eq!(stored.first(), self.origins.last());
        stored.sort();
        assert_eq!(stored, Vec::from_iter(self.origins.iter().copied()));
        assert_eq!(site(machine).pending, self.written);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Roles change freely, clocks drift, and any version can arrive anywhere, at any time and again.
    #[test]
    fn both_sides_converge(steps in prop::collection::vec((0..2_usize, 0..5_u8, 0..100_usize), 0..30)) {
        converge(steps);
    }
}

fn converge(steps: Vec<(usize, u8, usize)>) {
    let mut sides = [1, 2].map(|id| (cluster(id), Side::default()));
    let mut written: Vec<ListedVersion> = Vec::new();
    for (side, action, number) in steps {
        let (machine, model) = &mut sides[side];
        machine.now.0 += number as u64;
        match action {
            0 if model.is_standby => {
                change(machine, ReplicationChange::Promote);
                model.is_standby = false;
            }
            0 => {
                demote(machine);
                model.is_standby = true;
            }
            1..=3 if !model.is_standby => {
                if action == 1 {
                    machine.delete(KEY, None);
                } else {
                    machine.put(KEY);
                }
                let version = versions(machine).remove(0);
                model.origins.insert(version.replica.origin);
                model.written += 1;
                written.push(version);
            }
            _ if written.is_empty() => {}
            _ => {
                let version = &written[number % written.len()];
                let outcome = send(machine, version, action == 2);
                if model.is_standby {
                    model.origins.insert(version.replica.origin);
                } else {
                    assert_eq!(outcome, Outcome::Rejected(Rejection::NotStandby));
                }
            }
        }
        model.assert_matches(machine);
    }
    for (machine, model) in &mut sides {
        demote(machine);
        for version in &written {
            send(machine, version, false);
            model.origins.insert(version.replica.origin);
        }
        model.assert_matches(machine);
    }
}

/// Creates a named key that is scheduled for destruction, and returns its name and version.
fn scheduled_key(standby: &mut Machine) -> (KeyName, u32) {
    let name = KeyName::new("k").unwrap();
    let version = NAMED_BIT + 1;
    let row = |bucket| PutBucketKey {
        bucket,
        version: KeyVersion(version),
        wrapped: "wrapped".into(),
        master: "m".to_owned(),
    };
    let first = NamedVersion {
        secret: row(SECRETS),
        transit_key: String::new(),
        share: "".into(),
        check: "".into(),
    };
    standby.done(NamedKeyChange::Create(first).command(&name));
    standby.done(NamedKeyChange::AddBucketKey(row(standby.bucket)).command(&name));
    standby.done(keyring(standby));
    standby.done(activate(standby.bucket, version));
    standby.done(NamedKeyChange::Schedule(MIN_WAIT.as_millis() as u64).command(&name));
    (name, version)
}

#[test]
fn destroyed_key_accepts_no_lock() {
    let (mut primary, mut standby) = pair();
    let (name, version) = scheduled_key(&mut standby);
    let replica = put(&mut primary).replica;
    let written = sealed(&mut standby, version);
    let content = ReplicatedContent::Object(Box::new(standby.commit(KEY, written)));
    let write = ReplicationChange::Write(ReplicaWrite { replica, content });
    standby.committed(Command::replication(standby.bucket, write));
    let record = named_keys::get(&standby.tables, &name).unwrap().unwrap();
    standby.now = record.destruction.unwrap();
    standby.done(NamedKeyChange::Destroy(record.index).command(&name));

    let held = edit(&mut primary, ObjectChange::LegalHold(true));
    send_attributes(&mut standby, &held, None);
    assert!(!versions(&standby)[0].legal_hold);

    change(&mut standby, ReplicationChange::Promote);
    let hold = Command::ChangeObject(Box::new(ChangeObject {
        bucket: standby.bucket,
        key: key(KEY),
        version: versions(&standby)[0].version,
        change: ObjectChange::LegalHold(true),
        bypasses_governance: false,
    }));
    assert_eq!(standby.rejection(hold), Rejection::NoSuchKeyVersion);
    edit(&mut standby, ObjectChange::LegalHold(false));
}

#[test]
fn replicated_locks_invalidate_the_scan_before_a_key_destruction() {
    let (mut primary, mut standby) = pair();
    let (name, version) = scheduled_key(&mut standby);
    let index = |machine: &Machine| named_keys::get(&machine.tables, &name).unwrap().unwrap().index;

    let [late, current, unlocked] = [(); 3].map(|()| put(&mut primary).replica);
    for (replica, legal_hold) in [(current, true), (late, true), (unlocked, false)] {
        let before = index(&standby);
        let written = sealed(&mut standby, version);
        let mut commit = standby.commit(KEY, written);
        let attributes = ObjectAttributes {
            legal_hold,
            ..ObjectAttributes::default()
        };
        commit.object.headers.get_or_insert_default().attributes = legal_hold.then(|| Box::new(attributes));
        let content = ReplicatedContent::Object(Box::new(commit));
        let write = ReplicationChange::Write(ReplicaWrite { replica, content });
        standby.committed(Command::replication(standby.bucket, write));
        assert_eq!(index(&standby) > before, legal_hold);
    }
    let before = index(&standby);
    send_attributes(
        &mut standby,
        &edit(&mut primary, ObjectChange::LegalHold(true)),
        None,
    );
    assert!(index(&standby) > before);
}

#[test]
fn only_a_standby_keeps_its_rule_under_another_owner() {
    let (mut source, mut standby) = pair();
    let keeps_rule = |machine: &mut Machine| {
        let change = SetBucketOwner::new(machine.bucket, "heir".parse().unwrap());
        machine.done(Command::SetBucketOwner(change));
        site(machine).has_rule
    };
    assert!(keeps_rule(&mut standby));
    assert!(!keeps_rule(&mut source));
    source.done(rule(&source, "rule"));
    assert!(keeps_rule(&mut source), "the owner is the same");
}

#[test]
fn after_a_rewind_a_write_outranks_only_its_own_key() {
    let mut machine = cluster(1);
    let right = machine.now;
    machine.now.0 += 2 * MAX_AHEAD;
    let during = put(&mut machine);
    super::rewinds::rewind(&mut machine, right);
    assert!(put(&mut machine).replica.origin > during.replica.origin);
    let other = machine.put("other").1.version;
    let tracked = replication::tracked(&machine.tables, machine.bucket, other, MillisUtc(0)).unwrap();
    assert_eq!(tracked.origin.time, right);
}

#[test]
fn a_future_version_arrives_and_hides_no_later_write() {
    for is_deleted in [false, true] {
        let (mut primary, mut standby) = pair();
        let right = primary.now;
        primary.now.0 += 2 * MAX_AHEAD;
        let during = put(&mut primary);
        super::rewinds::rewind(&mut primary, right);
        send(&mut standby, &during, false);
        primary.done(sent(&primary, &during));
        if is_deleted {
            primary.delete(KEY, Some(VersionName::Id(during.version)));
        }
        let after = put(&mut primary);
        send(&mut standby, &after, false);
        assert_eq!(origins(&standby), [after.replica.origin, during.replica.origin]);
        change(&mut standby, ReplicationChange::Promote);
        assert!(put(&mut standby).replica.origin > after.replica.origin);
    }
}

#[test]
fn a_standby_that_is_ahead_takes_a_stronger_retention() {
    for level in [7, 8] {
        let mut standby = cluster_at(2, Some(FeatureLevel(level)));
        demote(&mut standby);
        let mut version = put(&mut cluster(1));
        send(&mut standby, &version, false);
        let until = standby.now.plus_millis(MAX_AHEAD);
        standby.now.0 += 2 * MAX_AHEAD;
        for mode in [RetentionMode::Governance, RetentionMode::Compliance] {
            version.retention = Some(Retention { mode, until });
            send_attributes(&mut standby, &version, None);
            assert_eq!(
                versions(&standby)[0].retention,
                version.retention.filter(|_| level == 8)
            );
        }
    }
}
