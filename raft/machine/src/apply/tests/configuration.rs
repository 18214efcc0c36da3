//! Object Lock, lifecycle expiration and the event queue.

use raft_types::commands::*;
use raft_types::records::*;
use raft_types::{Command, DeleteResult, FeatureLevel, MillisUtc, Outcome, Rejection, VersionId, limits};

use super::fixture::{Machine, key};
use crate::queries;

fn first_result(machine: &mut Machine, command: Command) -> Result<(), Rejection> {
    let Outcome::Deleted(mut deleted) = machine.command(command) else {
        panic!("not a delete")
    };
    match deleted.results.remove(0) {
        DeleteResult::Gone(_) => Ok(()),
        DeleteResult::Rejected(rejection) => Err(rejection),
    }
}

fn expire(machine: &mut Machine, version: VersionId, is_current: bool) -> Result<(), Rejection> {
    let targets = vec![ExpireTarget {
        key: key("k"),
        version,
        is_current,
        tags: Vec::new(),
    }];
    first_result(
        machine,
        Command::ExpireObjects(ExpireObjects {
            bucket: machine.bucket,
            documents_revision: 0,
            targets,
        }),
    )
}

fn change(machine: &mut Machine, version: VersionId, change: ObjectChange) -> Outcome {
    machine.command(Command::ChangeObject(Box::new(ChangeObject {
        bucket: machine.bucket,
        key: key("k"),
        version,
        change,
        bypasses_governance: true,
    })))
}

#[test]
fn compliance_retention_ends_only_by_the_lock_clock() {
    let mut machine = Machine::with_versioning(Versioning::Enabled);
    let (bucket, default) = (
        machine.bucket,
        Some(DefaultRetention {
            mode: RetentionMode::Compliance,
            days: 1,
            years: 0,
        }),
    );
    let configure = ConfigureBucket {
        bucket: BucketTarget::Existing(bucket),
        documents: Vec::new(),
        lock: Some(BucketLock { default }),
    };
    machine.done(Command::ConfigureBucket(Box::new(configure)));
    let version = machine.put("k").1.version;
    machine.put("k");
    let targets = vec![DeleteTarget {
        key: key("k"),
        version: Some(VersionName::Id(version)),
        conditions: None,
    }];
    let bypass = Command::DeleteBypassingGovernance(DeleteObjects {
        bucket,
        targets,
        owner: None,
    });
    let advance = Command::AdvanceLockClock(AdvanceLockClock {
        to: MillisUtc(u64::MAX),
    });

    machine.done(advance.clone());
    machine.now.0 += 2 * 86_400_000;
    assert_eq!(first_result(&mut machine, bypass.clone()), Err(Rejection::Locked));
    assert_eq!(expire(&mut machine, version, false), Err(Rejection::Locked));
    let governance = Retention {
        mode: RetentionMode::Governance,
        until: MillisUtc(u64::MAX),
    };
    for weaker in [ObjectChange::NoRetention, ObjectChange::Retention(governance)] {
        assert_eq!(
            change(&mut machine, version, weaker),
            Outcome::Rejected(Rejection::Locked)
        );
    }
    let suspend = Command::SetVersioning(SetVersioning {
        bucket,
        versioning: Versioning::Suspended,
    });
    assert_eq!(machine.rejection(suspend), Rejection::LockNeedsVersioning);

    machine.done(advance);
    for (is_held, result) in [(true, Err(Rejection::Locked)), (false, Ok(()))] {
        assert_eq!(
            change(&mut machine, version, ObjectChange::LegalHold(is_held)),
            Outcome::Done
        );
        assert_eq!(first_result(&mut machine, bypass.clone()), result);
    }
}

#[test]
fn expiration_spares_what_has_changed_since_the_scan() {
    let mut machine = Machine::with_versioning(Versioning::Enabled);
    let (old, new) = (machine.put("k").1.version, machine.put("k").1.version);
    assert_eq!(expire(&mut machine, old, true), Err(Rejection::Changed));
    assert_eq!(expire(&mut machine, new, false), Err(Rejection::Changed));
    assert_eq!(expire(&mut machine, new, true), Ok(()));
    let Ok(queries::Lookup::DeleteMarker(marker)) =
        queries::lookup(&machine.tables, machine.bucket, &key("k"), None)
    else {
        panic!("no marker")
    };
    assert_eq!(
        expire(&mut machine, marker.version, false),
        Err(Rejection::Changed),
        "it hides versions"
    );
    let tags = vec![MetadataPair {
        name: "keep".into(),
        value: String::new(),
    }];
    change(&mut machine, old, ObjectChange::Tags(TagSet { tags }));
    assert_eq!(expire(&mut machine, old, false), Err(Rejection::Changed));
}

#[test]
fn events_stay_until_every_endpoint_has_them_or_the_queue_is_full() {
    let mut machine = Machine::ready_at(FeatureLevel(10));
    let queue = |machine: &Machine| queries::event_queue(&machine.tables).unwrap();
    machine.put("before");
    machine.done(Command::AdvanceEvents(AdvanceEvents {
        add: vec!["a".into(), "b".into()],
        ..Default::default()
    }));
    machine.put("k");
    machine.delete("k", None);
    for (endpoint, next, left) in [("a", 2, 2), ("b", 1, 1)] {
        let advance = vec![EventCursor {
            endpoint: endpoint.into(),
            next,
        }];
        machine.done(Command::AdvanceEvents(AdvanceEvents {
            advance,
            ..Default::default()
        }));
        assert_eq!(queue(&machine).events, left);
    }
    assert_eq!(
        queries::events(&machine.tables, 1).unwrap().unwrap().kind,
        EventKind::Delete
    );

    let targets = vec![
        DeleteTarget {
            key: key(&"k".repeat(1024)),
            version: None,
            conditions: None
        };
        100
    ];
    while queue(&machine).dropped == 0 {
        machine.command(Command::DeleteObjects(DeleteObjects {
            bucket: machine.bucket,
            targets: targets.clone(),
            owner: None,
        }));
    }
    assert!(queue(&machine).bytes <= limits::EVENT_QUEUE);
    assert_eq!(queue(&machine).dropped_at, None);

    // From level 11, only a command drops events.
    let drop_all = Command::AdvanceEvents(AdvanceEvents {
        max_bytes: Some(0),
        ..Default::default()
    });
    machine.rejection(drop_all.clone());
    let peer = machine.open_session(2, 1);
    machine.done(Command::RaiseFeatureLevel(RaiseFeatureLevel {
        level: FeatureLevel(11),
        known_to: vec![machine.session.id, peer.id],
    }));
    let dropped = queue(&machine).dropped;
    for _ in 0..2 {
        machine.command(Command::DeleteObjects(DeleteObjects {
            bucket: machine.bucket,
            targets: targets.clone(),
            owner: None,
        }));
    }
    let full = queue(&machine);
    assert!(full.bytes > limits::EVENT_QUEUE);
    assert_eq!(full.dropped, dropped);
    machine.done(drop_all);
    let empty = queue(&machine);
    assert_eq!((empty.events, empty.dropped), (0, dropped + full.events));
    assert!(empty.dropped_at.is_some());
}

#[test]
fn an_encryption_rule_needs_level_6() {
    for (level, is_stored) in [(5, false), (6, true)] {
        let mut machine = Machine::ready_at(FeatureLevel(level));
        let outcome = machine.command(Command::ConfigureBucket(Box::new(ConfigureBucket {
            bucket: BucketTarget::Existing(machine.bucket),
            documents: vec![BucketDocument {
                kind: BucketDocumentKind::Encryption,
                text: "rule".to_owned(),
            }],
            lock: None,
        })));
        assert_eq!(outcome == Outcome::Done, is_stored);
    }
}
