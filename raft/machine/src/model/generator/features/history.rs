//! Commands of bucket history. Their steps have their own weights, so the other seeded histories do not change.

use proptest::collection::SizeRange;
use proptest::strategy::Strategy;
use raft_types::commands::{DeleteBucket, DeleteObjects, DeleteTarget};
use raft_types::document::PutDocument;
use raft_types::history::{
    CreateSnapshot, DeleteSnapshot, EvictHistory, ExpireHistory, HistoryChange, MAX_WINDOW, RestoreTarget,
    RestoreTargets, Schedule, VersionTarget, VersionTargets, Window,
};
use raft_types::records::DocumentKind;
use raft_types::{BucketId, Command, MillisUtc};

use super::{FeatureAction, FeatureStep, weighted_steps};
use crate::model::generator::action::{Action, BUCKETS};
use crate::model::generator::choice::some_key;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

const ACTIONS: &[(u32, FeatureAction)] = &[
    (16, FeatureAction::Core(Action::Put)),
    (5, FeatureAction::Core(Action::Copy)),
    (6, FeatureAction::Core(Action::Delete)),
    (5, FeatureAction::Core(Action::DeleteVersion)),
    (4, FeatureAction::Core(Action::SetVersioning)),
    (4, FeatureAction::Core(Action::WholeUpload)),
    (1, FeatureAction::Core(Action::WholeKey)),
    (4, FeatureAction::Core(Action::Release)),
    (4, FeatureAction::Core(Action::Deliver)),
    (2, FeatureAction::Core(Action::CreateBucket)),
    (1, FeatureAction::Core(Action::DeleteBucket)),
    (2, FeatureAction::Configure),
    (1, FeatureAction::EnableLock),
    (2, FeatureAction::AdvanceEvents),
    (6, FeatureAction::PutWithAttributes),
    (3, FeatureAction::ChangeObject),
    (2, FeatureAction::Bypass),
    (2, FeatureAction::Expire),
    (5, FeatureAction::Rewrite),
    (3, FeatureAction::Transfer),
    (1, FeatureAction::TakeOver),
    (2, FeatureAction::ClassedUpload),
    (4, FeatureAction::ClassedWrite),
    (2, FeatureAction::Transition),
    (1, FeatureAction::Relabel),
    (60, FeatureAction::ChangeHistory),
    (3, FeatureAction::RemoveBucket),
];

pub(crate) fn history_steps(number: impl Into<SizeRange>) -> impl Strategy<Value = Vec<FeatureStep>> {
    weighted_steps(ACTIONS, number.into())
}

impl History {
    pub(super) fn some_history_change(&self, dice: &mut Dice) -> Option<Command> {
        let buckets: Vec<_> = self.model.histories.keys().copied().collect();
        // The first one holds the default window.
        let skipped = usize::from(!dice.once_in(4));
        let bucket = dice.pick(&buckets[skipped..])?;
        let is_deleted = self.model.histories[&bucket].settings.deleted.is_some();
        let time = MillisUtc(self.at.now.0 + 1 - dice.one(&[1, 1_000, 4_000, 15_000, 0]));
        let kind = if is_deleted && dice.once_in(2) {
            0
        } else {
            dice.below(24)
        };
        let change = match kind {
            0 => HistoryChange::RestoreBucket(dice.one(&BUCKETS).parse().unwrap()),
            1 | 2 => HistoryChange::SetWindow(Window {
                millis: dice.one(&[20_000, 3_000, 0, MAX_WINDOW, MAX_WINDOW + 1]),
                is_protected: dice.once_in(3),
            }),
            3 => HistoryChange::ResetWindow,
            4 => HistoryChange::FollowDefault,
            5 => HistoryChange::SetSchedule(Schedule {
                daily: dice.one(&[0, 7]),
                ..Schedule::default()
            }),
            6..10 => HistoryChange::CreateSnapshot(CreateSnapshot {
                name: dice.one(&["one", "two", "three"]).parse().unwrap(),
                at: dice.once_in(2).then_some(time),
                expires: dice.once_in(2).then_some(time),
                is_scheduled: dice.once_in(2),
            }),
            10 | 11 => {
                let mut delete = dice.pick(&self.snapshot_deletions(bucket))?;
                delete.position.index += u64::from(dice.once_in(5));
                HistoryChange::DeleteSnapshot(delete)
            }
            12..15 => HistoryChange::Expire(ExpireHistory {
                before: time,
                for_space: dice.once_in(3),
            }),
            15..19 => HistoryChange::Restore(self.some_restore_targets(bucket, dice)),
            19 => HistoryChange::DeleteCurrent(self.some_version_targets(bucket, dice)),
            20 | 21 => {
                let rows: Vec<_> = self.model.histories[&bucket].removed.values().collect();
                let row = dice.pick(&rows)?;
                HistoryChange::Evict(EvictHistory {
                    time: if dice.once_in(5) { time } else { row.removed.time },
                    position: row.removed.position,
                    version: row.entry.version(),
                })
            }
            _ => HistoryChange::Purge(self.some_version_targets(bucket, dice)),
        };
        Some(Command::history(bucket, change))
    }

    /// Live and removed entries, occasionally under the wrong key.
    fn some_version_targets(&self, bucket: BucketId, dice: &mut Dice) -> VersionTargets {
        let live = self.listed_versions(bucket).into_iter();
        let mut all: Vec<_> = live.map(|(key, entry)| (key, entry.version())).collect();
        all.extend(self.model.histories[&bucket].removed.keys().cloned());
        let mut targets = Vec::new();
        for _ in 0..=dice.below(3) {
            if let Some((key, version)) = dice.pick(&all) {
                let key = if dice.once_in(10) { some_key(dice) } else { key };
                targets.push(VersionTarget { key, version });
            }
        }
        VersionTargets { targets }
    }

    fn some_restore_targets(&self, bucket: BucketId, dice: &mut Dice) -> RestoreTargets {
        let mut targets = Vec::new();
        for VersionTarget { key, version } in self.some_version_targets(bucket, dice).targets {
            let seen = self.model.current(bucket, &key).filter(|_| !dice.once_in(8));
            targets.push(RestoreTarget {
                key,
                version,
                replaces: seen.map(|object| object.version),
                drops_acl: dice.once_in(2),
            });
        }
        RestoreTargets { targets }
    }

    pub(crate) fn snapshot_deletions(&self, bucket: BucketId) -> Vec<DeleteSnapshot> {
        let history = self.model.histories.get(&bucket);
        let snapshots = history.into_iter().flat_map(|history| &history.snapshots);
        snapshots
            .map(|(name, snapshot)| DeleteSnapshot {
                name: name.clone(),
                position: snapshot.at.position,
            })
            .collect()
    }

    /// Empties a bucket, changes its rules and deletes it, mostly after its snapshots.
    pub(super) fn remove_some_bucket(&mut self, place: usize, dice: &mut Dice, asking: &mut Dice) {
        let bucket = self.some_bucket(dice);
        let targets = self.versions(bucket).into_iter().map(|(key, name)| DeleteTarget {
            key,
            version: Some(name),
            conditions: None,
        });
        let delete = DeleteObjects {
            bucket,
            targets: targets.collect(),
            owner: None,
        };
        self.send_now(place, Command::DeleteBypassingGovernance(delete), asking);
        if !dice.once_in(4) {
            for delete in self.snapshot_deletions(bucket) {
                self.send_now(
                    place,
                    Command::history(bucket, HistoryChange::DeleteSnapshot(delete)),
                    asking,
                );
            }
        }
        for kind in [DocumentKind::Website, DocumentKind::Notification] {
            let put = PutDocument {
                bucket,
                kind,
                text: dice.one(&["", "rules"]).to_owned(),
                seen: None,
            };
            self.send_now(place, Command::PutDocument(Box::new(put)), asking);
        }
        self.send_now(place, Command::DeleteBucket(DeleteBucket { bucket }), asking);
    }
}
