//! Histories of one bucket that alternates between standby and primary, with replicated and local writes.

use proptest::prelude::*;
use raft_types::commands::{BucketTarget, ConfigureBucket, SetVersioning};
use raft_types::history::HistoryChange;
use raft_types::pair::removals::{self, QueueEdit, QueueEdits, Removals};
use raft_types::pair::{PairChange, PairRecord, PairState, SetPair};
use raft_types::records::{BucketLock, VersionName, Versioning};
use raft_types::replication::{
    MAX_CLOCK_ERROR, Origin, Removal, Replica, ReplicaAttributes, ReplicaWrite, ReplicatedContent,
    ReplicationChange, Revisions, SiteAttributes,
};
use raft_types::{
    BucketId, ClusterId, Command, ETag, IncarnationCounter, MillisUtc, ObjectKey, Outcome, SessionId,
    VersionId,
};

use super::versions::{some_retention, some_tags};
use super::{FeatureAction, FeatureStep, weighted_steps};
use crate::model::generator::action::Action;
use crate::model::generator::choice::some_key;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;
use crate::model::replication::target_of;

/// The bucket with which every history starts.
const BUCKET: BucketId = BucketId(1);

const ACTIONS: &[(u32, FeatureAction)] = &[
    (7, FeatureAction::Core(Action::Put)),
    (2, FeatureAction::Core(Action::Copy)),
    (3, FeatureAction::Core(Action::Delete)),
    (4, FeatureAction::Core(Action::DeleteVersion)),
    (2, FeatureAction::Core(Action::SetVersioning)),
    (6, FeatureAction::Core(Action::WholeUpload)),
    (3, FeatureAction::Core(Action::Deliver)),
    (3, FeatureAction::EnableLock),
    (2, FeatureAction::AdvanceEvents),
    (6, FeatureAction::ChangeObject),
    (5, FeatureAction::Expire),
    (8, FeatureAction::SwitchRole),
    (35, FeatureAction::ReceiveVersion),
    (14, FeatureAction::ReceiveAttributes),
    (8, FeatureAction::ReceiveRemoval),
];

/// The history must begin with [`History::make_standby`].
pub(crate) fn replication_steps(number: usize) -> impl Strategy<Value = Vec<FeatureStep>> {
    weighted_steps(ACTIONS, number.into())
}

const SITE_ACTIONS: &[(u32, FeatureAction)] = &[
    (7, FeatureAction::Core(Action::Put)),
    (3, FeatureAction::Core(Action::Delete)),
    (8, FeatureAction::Core(Action::DeleteVersion)),
    (6, FeatureAction::Core(Action::WholeUpload)),
    (3, FeatureAction::Core(Action::Deliver)),
    (3, FeatureAction::EnableLock),
    (2, FeatureAction::AdvanceEvents),
    (6, FeatureAction::ChangeObject),
    (1, FeatureAction::SwitchRole),
    (35, FeatureAction::ReceiveVersion),
    (10, FeatureAction::ReceiveAttributes),
    (25, FeatureAction::ChangePair),
    (6, FeatureAction::ChangeSiteWindow),
];

/// The history must begin with [`History::make_site_standby`].
pub(crate) fn site_steps(number: usize) -> impl Strategy<Value = Vec<FeatureStep>> {
    weighted_steps(SITE_ACTIONS, number.into())
}

pub(super) fn some_window_change(dice: &mut Dice) -> Command {
    let change = if dice.once_in(8) {
        HistoryChange::ResetWindow
    } else {
        HistoryChange::EndSiteWindow
    };
    Command::history(BUCKET, change)
}

fn promotion() -> Command {
    Command::replication(BUCKET, ReplicationChange::Promote)
}

fn demotion() -> Command {
    Command::replication(BUCKET, ReplicationChange::Demote("peer".parse().unwrap()))
}

pub(super) fn some_role_switch(dice: &mut Dice) -> Command {
    if dice.once_in(3) { promotion() } else { demotion() }
}

/// Just below `known`, equal to it, or just above.
fn near(known: u64, dice: &mut Dice) -> u64 {
    (known + dice.below(3) as u64).saturating_sub(1)
}

fn some_revisions(known: Revisions, dice: &mut Dice) -> Revisions {
    Revisions {
        tags: near(known.tags, dice),
        retention: near(known.retention, dice),
        legal_hold: near(known.legal_hold, dice),
    }
}

impl History {
    pub(crate) fn make_standby(&mut self) {
        assert_ne!(self.send_first(demotion()), Outcome::Done, "versioning is off");
        self.send_first(Command::SetVersioning(SetVersioning {
            bucket: BUCKET,
            versioning: Versioning::Enabled,
        }));
        assert_eq!(self.send_first(demotion()), Outcome::Done);
    }

    fn set_pair(&self, state: PairState) -> PairChange {
        let revision = self.model.pair.as_ref().map_or(0, |pair| pair.revision);
        let pair = Some(Box::new(PairRecord {
            revision,
            state,
            period: 1,
            peer: None,
            keys: Vec::new(),
            excluded: Vec::new(),
            drain_until: None,
            history_millis: 60_000,
        }));
        PairChange::Set(SetPair { revision, pair })
    }

    /// Converts a bucket pair.
    pub(crate) fn make_site_standby(&mut self) {
        self.make_standby();
        // A standby site refuses this, so few histories would have locks.
        let lock = Command::ConfigureBucket(Box::new(ConfigureBucket {
            bucket: BucketTarget::Existing(BUCKET),
            documents: Vec::new(),
            lock: Some(BucketLock::default()),
        }));
        assert_eq!(self.send_first(lock), Outcome::Done);
        for change in [self.set_pair(PairState::Standby), PairChange::Cover(BUCKET)] {
            assert_eq!(self.send_first(change.command()), Outcome::Done);
        }
    }

    pub(super) fn some_pair_change(&mut self, dice: &mut Dice) -> Option<PairChange> {
        use PairState::{Draining, Fenced, HandedOver, Primary, Standby};
        if dice.once_in(3) {
            let states = [
                Primary, Primary, Draining, Fenced, HandedOver, Standby, Standby, Standby,
            ];
            return Some(self.set_pair(dice.one(&states)));
        }
        let oldest = crate::pair::removals(&self.tables, None, 1).unwrap().pop();
        if let Some((row, _)) = oldest.filter(|_| dice.once_in(4)) {
            let edits = vec![QueueEdit {
                bucket: row.bucket,
                position: row.position,
                version: row.version,
                removal: None,
            }];
            return Some(PairChange::EditQueue(QueueEdits { edits }));
        }
        let mut removals = Vec::new();
        for _ in 0..2 {
            let (key, entry) = dice.pick(&self.listed_versions(BUCKET))?;
            let mut known = self.model.tracking(BUCKET, &entry).clone();
            if dice.once_in(2) {
                known.origin = self.some_replica_origin(&key, dice);
            }
            removals.push(removals::Removal {
                bucket: self.model.bucket(BUCKET)?.name,
                key,
                origin: known.origin,
                expired: known.expired,
                period: u64::from(!dice.once_in(12)),
                is_null: dice.once_in(2),
                legal_hold: near(known.revisions.legal_hold, dice),
            });
        }
        let now = self.at.now;
        Some(PairChange::Remove(Removals { removals, now }))
    }

    pub(crate) fn make_primary(&mut self) {
        assert_eq!(self.send_first(promotion()), Outcome::Done);
    }

    /// A new origin, often next to one of the key's; or one that the key has already.
    fn some_replica_origin(&mut self, key: &ObjectKey, dice: &mut Dice) -> Origin {
        let ahead = dice.one(&[0, 0, 0, 0, 0, 5000, MAX_CLOCK_ERROR, MAX_CLOCK_ERROR + 1]);
        let fresh = Origin {
            time: self.at.now.plus_millis(ahead),
            // On either side of this cluster's id.
            cluster: ClusterId([dice.one(&[0, 2]); 16]),
            version: VersionId {
                incarnation: IncarnationCounter(1),
                index: self.draw(),
                position: 0,
            },
        };
        let Some(entry) = dice.pick(self.model.entries(BUCKET, key)) else {
            return fresh;
        };
        let known = self.model.tracking(BUCKET, &entry).origin;
        match dice.below(5) {
            0 => fresh,
            1 => known,
            _ => Origin {
                time: MillisUtc(near(known.time.0, dice)),
                ..fresh
            },
        }
    }

    fn some_replicated_content(&mut self, session: SessionId, dice: &mut Dice) -> Option<ReplicatedContent> {
        let command = match dice.below(3) {
            0 => return Some(ReplicatedContent::Marker(some_key(dice))),
            1 => self.some_put_with_attributes(session, dice)?,
            _ => self.object_command(Action::Complete, session, dice)?,
        };
        match command {
            Command::CommitObject(commit) => Some(ReplicatedContent::Object(commit)),
            Command::CompleteUpload(complete) => Some(ReplicatedContent::Upload(complete)),
            _ => None,
        }
    }

    pub(super) fn some_replicated_write(&mut self, session: SessionId, dice: &mut Dice) -> Option<Command> {
        let content = self.some_replicated_content(session, dice)?;
        let origin_key = if dice.once_in(6) {
            some_key(dice)
        } else {
            target_of(BUCKET, &content).1.clone()
        };
        let origin = self.some_replica_origin(&origin_key, dice);
        let is_expiry =
            matches!(content, ReplicatedContent::Marker(_)) && origin.version.index.is_multiple_of(2);
        let expired = self
            .model
            .entries(BUCKET, &origin_key)
            .first()
            .filter(|_| is_expiry);
        let replica = Replica {
            origin,
            modified: origin.time,
            revisions: some_revisions(Revisions::default(), dice),
            etag: dice.once_in(2).then(|| ETag::of_whole([6; 16])),
            is_null: self.model.pair.is_some() && dice.once_in(3),
            replaces_lost: self.model.pair.is_some() && dice.once_in(2),
            expired: expired.map(|entry| self.model.tracking(BUCKET, entry).origin),
        };
        let write = ReplicaWrite { replica, content };
        Some(Command::replication(BUCKET, ReplicationChange::Write(write)))
    }

    pub(super) fn some_replicated_removal(&self, dice: &mut Dice) -> Option<Command> {
        let (key, entry) = dice.pick(&self.listed_versions(BUCKET))?;
        let newest = dice.pick(self.model.entries(BUCKET, &key))?;
        let removal = Removal {
            key,
            origin: self.model.tracking(BUCKET, &entry).origin,
            newest: Some(self.model.tracking(BUCKET, &newest).origin),
        };
        Some(Command::replication(BUCKET, ReplicationChange::Remove(removal)))
    }

    pub(super) fn some_replicated_attributes(&mut self, dice: &mut Dice) -> Option<Command> {
        let (key, entry) = dice.pick(&self.listed_versions(BUCKET))?;
        let known = self.model.tracking(BUCKET, &entry).clone();
        let origin = if dice.once_in(3) {
            self.some_replica_origin(&key, dice)
        } else {
            known.origin
        };
        let new = ReplicaAttributes {
            key,
            origin,
            version: dice.once_in(2).then(|| VersionName::Id(entry.version())),
            revisions: some_revisions(known.revisions, dice),
            tags: some_tags(dice),
            retention: dice.once_in(2).then(|| some_retention(self.at.now, dice)),
            legal_hold: dice.once_in(3),
            site: self.model.pair.is_some().then(|| SiteAttributes {
                grants: Vec::new(),
                etag: crate::replication::etag(&entry).filter(|_| !dice.once_in(4)),
            }),
        };
        Some(Command::replication(BUCKET, ReplicationChange::Attributes(new)))
    }
}
