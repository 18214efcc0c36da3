//! Buckets that a site pair covers.

mod windows;

use raft_types::commands::Acl;
use raft_types::history::{HistoryChange, Window};
use raft_types::pair::removals::Removals;
use raft_types::pair::{PairChange, PairRecord, PairState, SetPair};
use raft_types::records::{AclGrant, AclPermission, Grantee};
use raft_types::replication::SiteAttributes;

use super::*;

const WINDOW: Window = Window {
    millis: 60_000,
    is_protected: true,
};

fn enter(machine: &mut Machine, state: Option<PairState>) {
    let revision = crate::pair::get(&machine.tables)
        .unwrap()
        .map_or(0, |pair| pair.revision);
    let pair = state.map(|state| {
        Box::new(PairRecord {
            revision,
            state,
            period: 1,
            peer: None,
            keys: Vec::new(),
            excluded: Vec::new(),
            drain_until: None,
            history_millis: WINDOW.millis,
        })
    });
    machine.done(PairChange::Set(SetPair { revision, pair }).command());
}

/// A primary and a former primary. Their bucket has Object Lock, or else no versioning.
fn sites(has_lock: bool) -> [Machine; 2] {
    [(1, PairState::Primary), (2, PairState::Standby)].map(|(id, state)| {
        let mut machine = cluster_at(id, Some(FeatureLevel::NEWEST));
        demote(&mut machine);
        if !has_lock {
            machine.bucket = machine.create_bucket("unversioned");
        }
        enter(&mut machine, Some(PairState::Primary));
        machine.done(PairChange::Cover(machine.bucket).command());
        enter(&mut machine, Some(state));
        machine
    })
}

fn write(machine: &mut Machine) -> ListedVersion {
    let mut version = put(machine);
    version.replica.is_null = version.is_null;
    version
}

fn queued(machine: &Machine) -> Removals {
    let rows = crate::pair::removals(&machine.tables, None, 10).unwrap();
    Removals {
        removals: rows.into_iter().map(|(_, removal)| removal).collect(),
        now: MillisUtc(0),
    }
}

fn follow(machine: &mut Machine, batch: Removals) -> Outcome {
    machine.command(PairChange::Remove(batch).command())
}

#[test]
fn null_versions_follow_into_protected_history() {
    let [mut primary, mut standby] = sites(false);
    let [first, second, _unsent] = [(); 3].map(|()| write(&mut primary));
    assert!(queued(&primary).removals.is_empty());
    for version in [&first, &second, &first] {
        assert!(matches!(
            send(&mut standby, version, false),
            Outcome::Committed(_)
        ));
    }
    assert_eq!(origins(&standby), [second.replica.origin]);

    primary.delete(KEY, None);
    follow(&mut standby, queued(&primary));
    assert!(versions(&standby).is_empty());
    let bucket = standby.bucket;
    let kept = history::record(&standby.tables, bucket).unwrap();
    assert_eq!((kept.versions, kept.window()), (2, WINDOW));

    // A repeated removal spares a later write, and the window stays as the admin sets it.
    let short = Window {
        millis: 1000,
        ..WINDOW
    };
    standby.done(Command::history(bucket, HistoryChange::SetWindow(short)));
    send(&mut standby, &write(&mut primary), true);
    follow(&mut standby, queued(&primary));
    assert_eq!(origins(&standby), origins(&primary));
    assert_eq!(history::record(&standby.tables, bucket).unwrap().window(), short);

    primary.delete(KEY, None);
    primary.done(Command::DeleteBucket(DeleteBucket { bucket }));
    follow(&mut standby, queued(&primary));
    assert!(versions(&standby).is_empty());
}

#[test]
fn only_a_version_that_leaves_unsent_makes_a_gap() {
    let [mut primary, _] = sites(false);
    let first = write(&mut primary);
    primary.done(sent(&primary, &first));
    write(&mut primary);
    assert_eq!(site(&primary).gap_end, None);
    let successor = write(&mut primary);
    let replaced = site(&primary).gap_end;
    assert!(replaced > Some(successor.version));
    primary.delete(KEY, None);
    assert!(site(&primary).gap_end > replaced);
}

#[test]
fn an_unsent_write_of_a_deleted_key_leaves_the_queue() {
    let [mut former, mut promoted] = sites(false);
    let [old, unsent] = [(); 2].map(|()| write(&mut former));
    send(&mut promoted, &old, false);
    enter(&mut promoted, Some(PairState::Primary));
    promoted.delete(KEY, None);
    enter(&mut former, Some(PairState::Standby));
    // A repeated request has the same result.
    for _ in 0..2 {
        let Outcome::Deleted(deletions) = follow(&mut former, queued(&promoted)) else {
            panic!("the removal was rejected");
        };
        assert_eq!(deletions.results, [DeleteResult::Rejected(Rejection::Changed)]);
        assert_eq!(origins(&former), [unsent.replica.origin]);
        assert_eq!(site(&former).pending, 0);
    }
}

#[test]
fn only_the_pair_decides_the_role() {
    let [mut primary, mut standby] = sites(true);
    let [old, new] = [(); 2].map(|()| write(&mut primary));
    primary.delete(KEY, Some(VersionName::Id(old.version)));
    for state in [PairState::Primary, PairState::Draining, PairState::Fenced] {
        enter(&mut standby, Some(state));
        let refused = Outcome::Rejected(Rejection::NotStandby);
        assert_eq!(send(&mut standby, &old, false), refused);
        assert_eq!(follow(&mut standby, queued(&primary)), refused);
        assert_eq!(site(&standby).is_standby(), state != PairState::Primary);
    }
    enter(&mut standby, Some(PairState::Standby));
    send(&mut standby, &old, false);
    send(&mut standby, &new, false);
    let noncurrent = versions(&standby)[1].version;
    assert!(!expires(&mut standby, noncurrent, false));
    let mut stale = queued(&primary);
    stale.removals[0].period = 0;
    assert_eq!(follow(&mut standby, stale), Outcome::Rejected(Rejection::Changed));
    for own in [ReplicationChange::Promote, ReplicationChange::Unpair] {
        assert_eq!(change(&mut standby, own), Outcome::Rejected(Rejection::Covered));
    }
    assert_eq!(standby.rejection(rule(&standby, "rule")), Rejection::Covered);

    primary.done(PairChange::Uncover(primary.bucket).command());
    enter(&mut standby, None);
    for machine in [&mut primary, &mut standby] {
        put(machine);
        assert_eq!((site(machine).role, site(machine).has_rule), (None, false));
    }
}

#[test]
fn a_removal_carries_the_end_of_a_legal_hold() {
    let [mut primary, mut standby] = sites(true);
    send(&mut standby, &write(&mut primary), false);
    send_attributes(
        &mut standby,
        &edit(&mut primary, ObjectChange::LegalHold(true)),
        None,
    );
    edit(&mut primary, ObjectChange::LegalHold(false));
    primary.delete(KEY, None);
    send(&mut standby, &versions(&primary)[0], false);
    for version in versions(&primary).iter().rev() {
        primary.delete(KEY, Some(VersionName::Id(version.version)));
    }
    let mut held = queued(&primary);
    held.removals[0].legal_hold = 0;
    follow(&mut standby, held);
    assert_eq!(
        versions(&standby).len(),
        2,
        "the marker must still hide the version"
    );
    follow(&mut standby, queued(&primary));
    assert!(versions(&standby).is_empty());
}

#[test]
fn lost_content_is_replaced_in_place() {
    let [mut primary, mut standby] = sites(true);
    let mut version = write(&mut primary);
    send(&mut standby, &version, false);
    version.replica.replaces_lost = true;
    let mut before = standby.current(KEY).unwrap();
    assert_eq!(
        send(&mut standby, &version, true),
        Outcome::Rejected(Rejection::Changed),
        "its ETag is only stated"
    );
    assert_eq!(standby.current(KEY).unwrap(), before);
    send(&mut standby, &version, false);
    let after = standby.current(KEY).unwrap();
    assert_ne!(after.content, before.content);
    before.content = after.content.clone();
    assert_eq!(after, before);
    version.size += 1;
    assert_eq!(
        send(&mut standby, &version, false),
        Outcome::Rejected(Rejection::Changed)
    );
}

#[test]
fn an_acl_follows_only_to_its_own_version() {
    let [mut primary, mut standby] = sites(false);
    send(&mut standby, &write(&mut primary), false);
    let grants = vec![AclGrant {
        grantee: Grantee::AllUsers,
        permission: AclPermission::Read,
    }];
    let public = edit(
        &mut primary,
        ObjectChange::Acl(Acl {
            grants: grants.clone(),
        }),
    );
    assert!(public.replica.revisions.tags > 0);
    let unknown = write(&mut primary).replica.origin;
    for origin in [unknown, public.replica.origin] {
        assert_ne!(versions(&standby)[0].tags, public.tags);
        let new = ReplicaAttributes {
            key: key(KEY),
            origin,
            version: Some(VersionName::Null),
            revisions: public.replica.revisions,
            tags: Vec::new(),
            retention: None,
            legal_hold: false,
            site: Some(SiteAttributes {
                grants: grants.clone(),
                etag: None,
            }),
        };
        change(&mut standby, ReplicationChange::Attributes(new));
    }
    assert_eq!(versions(&standby)[0].tags, public.tags);
}

#[test]
fn expiry_hides_no_successor_of_a_future_version() {
    use Versioning::{Enabled, Suspended};
    for (first, is_deleted, second) in [
        (Suspended, false, Suspended),
        (Enabled, false, Suspended),
        (Suspended, true, Suspended),
        (Enabled, true, Enabled),
    ] {
        // The cluster ids break ties.
        for writing in 0..2 {
            let mut both = sites(false);
            both.swap(0, writing);
            for machine in &mut both {
                enter(machine, Some(PairState::Primary));
                machine.set_versioning(first);
            }
            let [mut writer, mut other] = both;
            let right = writer.now;
            writer.now.0 += 2 * MAX_AHEAD;
            let old = write(&mut writer);
            crate::apply::tests::rewinds::rewind(&mut writer, right);
            if is_deleted {
                writer.delete(KEY, Some(VersionName::of(old.version, old.is_null)));
            }
            writer.set_versioning(second);
            let unsent = write(&mut writer);

            enter(&mut other, Some(PairState::Standby));
            send(&mut other, &old, false);
            enter(&mut other, Some(PairState::Primary));
            let stored = versions(&other)[0].version;
            assert!(expires(&mut other, stored, true));
            enter(&mut other, Some(PairState::Standby));
            send(&mut other, &unsent, false);
            assert_eq!(origins(&other)[0], unsent.replica.origin);
        }
    }
}

#[test]
fn expiry_hides_no_write_of_the_same_millisecond() {
    use Versioning::{Enabled, Suspended};
    // The cluster ids break ties between origins.
    for (versioning, writing) in [(Enabled, 0), (Enabled, 1), (Suspended, 0), (Suspended, 1)] {
        let mut both = sites(false);
        both.swap(0, writing);
        for machine in &mut both {
            enter(machine, Some(PairState::Primary));
            machine.set_versioning(versioning);
        }
        let [mut writer, mut other] = both;
        let [old, unsent] = [(); 2].map(|()| write(&mut writer));
        assert_eq!(old.replica.origin.time, unsent.replica.origin.time);

        enter(&mut other, Some(PairState::Standby));
        send(&mut other, &old, false);
        enter(&mut other, Some(PairState::Primary));
        let stored = versions(&other)[0].version;
        assert!(expires(&mut other, stored, true));
        let mut marker = versions(&other).remove(0);
        marker.replica.is_null = marker.is_null;
        assert!(marker.replica.rank() > old.replica.rank());

        for (machine, entry) in [(&mut writer, &marker), (&mut other, &unsent)] {
            enter(machine, Some(PairState::Standby));
            assert!(matches!(send(machine, entry, false), Outcome::Committed(_)));
            assert_eq!(origins(machine)[0], unsent.replica.origin);
        }
        assert_eq!(origins(&writer), origins(&other));
    }
}

#[test]
fn removing_a_null_expiry_marker_spares_a_later_write() {
    let [mut writer, mut other] = sites(false);
    let [old, unsent] = [(); 2].map(|()| write(&mut writer));
    send(&mut other, &old, false);
    enter(&mut other, Some(PairState::Primary));
    other.set_versioning(Versioning::Suspended);
    let stored = versions(&other)[0].version;
    assert!(expires(&mut other, stored, true));
    other.delete(KEY, Some(VersionName::Null));
    assert_eq!(queued(&other).removals.len(), 1);

    enter(&mut writer, Some(PairState::Standby));
    assert!(matches!(follow(&mut writer, queued(&other)), Outcome::Deleted(_)));
    assert_eq!(origins(&writer), [unsent.replica.origin]);
}
