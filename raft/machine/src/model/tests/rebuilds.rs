//! Random histories that include a rebuild. They are separate because a rebuild blocks most commands until it is
//! accepted.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_types::commands::{
    AcceptRebuild, Adopt, AdoptBackend, AdoptBucket, BeginRebuild, ForgetRebuild, NewFinding, PutBucketKey,
};
use raft_types::limits::FINDINGS_FORGOTTEN;
use raft_types::records::{FindingKind, FindingRecord, Versioning};
use raft_types::{
    BackendId, BucketId, Command, DiskId, Envelope, FeatureLevel, Incarnation, IncarnationCounter,
    KeyVersion, Outcome, Proposal, Rejection, Released,
};

use super::{Step, check, config, live, steps};
use crate::model::generator::dice::{Dice, WORDS};
use crate::model::generator::features::feature_steps;
use crate::model::generator::history::{History, attach};
use crate::queries;

/// What happens before the backup, what is lost with the nodes, what is tried before the rebuild is accepted, what
/// happens afterwards, and the choices of the rebuild.
type Plot = (Vec<Step>, Vec<Step>, Vec<Step>, Vec<Step>, [u64; WORDS]);

fn plot() -> impl Strategy<Value = Plot> {
    (
        steps(0..30),
        steps(40),
        steps(10),
        steps(10),
        any::<[u64; WORDS]>(),
    )
}

impl History {
    fn adopt(&mut self, step: Adopt) -> Outcome {
        self.advance(10);
        let outcome = self.apply(&Envelope::new(Proposal::Adopt(step)), &mut Dice::first());
        assert_eq!(queries::rebuild(&self.tables).unwrap(), self.model.rebuild());
        outcome
    }

    fn begin_rebuild(&mut self) {
        let identity = self.model.identity().unwrap();
        let begin = Adopt::Begin(BeginRebuild {
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            domain: identity.domain,
            feature_level: FeatureLevel::NEWEST,
            backup_index: Some(self.at.index),
        });
        assert_eq!(self.adopt(begin), Outcome::Done);
        self.begin_life("node-1", DiskId([1; 16]));
    }
}

fn finding(kind: FindingKind) -> Adopt {
    let record = FindingRecord::default();
    Adopt::Finding(NewFinding { kind, record })
}

/// The step that brings back what a lost command did or tried; any step where it has left nothing on a backend.
fn step_for(lost: Command, dice: &mut Dice) -> Adopt {
    let number = 1 + dice.below(4) as u32;
    match (lost, dice.below(8)) {
        (Command::CommitObject(command), _) => Adopt::Object(command),
        (Command::CreateUpload(command), _) => Adopt::Upload(command),
        (Command::CommitPart(command), _) => Adopt::Part(command),
        (Command::AddReplica(command), _) => Adopt::Replica(command),
        (Command::MarkSuspect(command), _) => Adopt::Suspect(command),
        (_, 1) => Adopt::Life(Incarnation {
            counter: IncarnationCounter(number),
            tag: dice.one(&[42, 43]),
        }),
        (_, 2) => {
            let Command::AttachBackend(attach) = attach(dice.one(&["one", "two", "found"])) else {
                panic!("no backend")
            };
            Adopt::Backend(AdoptBackend {
                backend: BackendId(number),
                attach,
            })
        }
        (_, 3) => Adopt::Bucket(AdoptBucket {
            bucket: BucketId(number.into()),
            name: dice.one(&["bucket", "found"]).parse().unwrap(),
            owner: "alice".parse().unwrap(),
            versioning: dice.one(Versioning::ALL),
        }),
        (_, 4) => Adopt::Key(PutBucketKey {
            bucket: BucketId(number.into()),
            version: KeyVersion(dice.one(&[1, 2])),
            wrapped: Bytes::from_static(b"wrapped"),
            master: "master".to_owned(),
        }),
        _ => finding(dice.one(FindingKind::ALL)),
    }
}

/// Lives a plot through, and says which kinds of step happened.
fn rebuild((before, lost, tried, after, words): Plot) -> BTreeSet<String> {
    let mut history = live(before.clone());
    let mut whole = live([before, lost].concat());
    let lost = whole.log.split_off(history.log.len());
    (history.drawn, history.targets) = (whole.drawn, whole.targets);
    history.begin_rebuild();
    let mut dice = Dice::new(words);
    let mut happened = BTreeSet::new();
    for (_, envelope) in lost {
        let Proposal::Numbered(numbered) = envelope.proposal else {
            continue;
        };
        let step = step_for(numbered.command, &mut dice);
        let name: String = format!("{step:?}")
            .chars()
            .take_while(|c| c.is_alphabetic())
            .collect();
        if !matches!(history.adopt(step), Outcome::Rejected(_)) {
            happened.insert(name);
        }
    }
    for &kind in FindingKind::ALL {
        let found = queries::findings(&history.tables, kind, None, usize::MAX).unwrap();
        assert_eq!(found, history.model.findings(kind));
    }
    let names = history.model.versions.clone();
    history.go_on(tried);
    assert_eq!(history.model.versions, names, "read-only");
    // Whatever was tried may have ended all sessions. A recovery accepts nothing.
    history.begin_life("node-1", DiskId([1; 16]));
    assert!(queries::rebuild_pending(&history.tables).unwrap());
    assert_eq!(
        history.send_first(Command::AcceptRebuild(AcceptRebuild {})),
        Outcome::Done
    );
    let late = history.adopt(finding(FindingKind::Object));
    assert_eq!(late, Outcome::Rejected(Rejection::NoSuchRow));
    history.go_on(after);
    history.end();
    history.replay(&mut dice);
    happened
}

proptest! {
    #![proptest_config(config(8))]

    #[test]
    fn the_machine_rebuilds_as_the_model_does(plot in plot()) {
        rebuild(plot);
    }

    #[test]
    fn rebuild_keeps_locks_and_documents(before in feature_steps(60), tried in feature_steps(30)) {
        let mut history = History::at_the_newest_level();
        history.run_features(before);
        history.begin_rebuild();
        let versions = history.model.versions.clone();
        for (bucket, record) in history.model.buckets_after(None, usize::MAX) {
            let step = Adopt::Bucket(AdoptBucket {
                bucket,
                name: record.name,
                owner: record.owner,
                versioning: Versioning::Suspended,
            });
            assert_eq!(history.adopt(step), Outcome::Done);
            let adopted = queries::bucket(&history.tables, bucket).unwrap().unwrap();
            assert_eq!(adopted.lock, record.lock);
            assert_eq!(adopted.documents_revision, record.documents_revision);
        }
        history.run_features(tried);
        assert_eq!(history.model.versions, versions, "read-only");
    }
}

#[test]
fn random_rebuilds_come_by_every_step() {
    let steps = [
        "Backend", "Bucket", "Finding", "Key", "Life", "Object", "Part", "Replica", "Suspect", "Upload",
    ];
    let mut missing: BTreeSet<_> = steps.map(str::to_owned).into();
    let mut runner = TestRunner::deterministic();
    for _ in 0..100 {
        missing = &missing - &rebuild(plot().new_tree(&mut runner).unwrap().current());
        if missing.is_empty() {
            return;
        }
    }
    panic!("never: {missing:?}");
}

#[test]
fn findings_are_forgotten_in_bounded_steps_and_only_once_accepted() {
    let mut history = History::new(check);
    history.begin_rebuild();
    for _ in 0..=FINDINGS_FORGOTTEN {
        history.adopt(finding(FindingKind::Part));
    }
    let forget = || Command::ForgetRebuild(ForgetRebuild {});
    assert_eq!(
        history.send_first(forget()),
        Outcome::Rejected(Rejection::RebuildPending)
    );
    history.send_first(Command::AcceptRebuild(AcceptRebuild {}));
    for finished in [false, true] {
        assert_eq!(
            history.send_first(forget()),
            Outcome::Released(Released { finished, after: 0 })
        );
        assert_eq!(queries::rebuild(&history.tables).unwrap().is_none(), finished);
    }
}
