//! Named keys: their states, and the locks that delay a destruction.

use std::time::Duration;

use raft_types::commands::PutBucketKey;
use raft_types::keys::Table;
use raft_types::named_key::NamedKeyState::{Destroyed, Disabled, Enabled, Scheduled};
use raft_types::named_key::{
    DEFAULT_KEY, Grantee, KeyName, MAX_WAIT, MIN_WAIT, NamedKeyChange as Change, NamedKeyRecord,
    NamedVersion, SECRETS, base_of,
};
use raft_types::records::{Content, KeyRecord, KeyState, ObjectRecord, Retention};
use raft_types::{BucketId, Feature, KeyVersion, Outcome, Rejection, VersionId};

use super::{Model, No, malformed};

impl Model {
    /// The limits on keys, versions and grants are not modelled.
    pub(super) fn change_named_key(&mut self, name: &KeyName, change: &Change) -> Result<Outcome, No> {
        self.require(Feature::NamedKeys)?;
        let mut key = match (self.named_keys.get(name), change) {
            (None, Change::Create(first)) => self.new_named_key(first)?,
            (None, _) => return Err(Rejection::NoSuchRow.into()),
            (Some(key), _) => NamedKeyRecord {
                changed: self.now.max(key.changed.plus_millis(1)),
                ..key.clone()
            },
        };
        if !self.allows_key_change(&key, change) {
            return Err(Rejection::Changed.into());
        }
        match change {
            Change::Create(new) | Change::Rotate(new) => {
                key.versions += 1;
                key.rotated = self.now;
                key.share.clone_from(&new.share);
                self.insert_key_row(&new.secret, &new.secret.master, KeyState::Active)?;
            }
            Change::AddBucketKey(new) => {
                self.bucket_or_none(new.bucket)?;
                return self.insert_key_row(new, name.as_str(), KeyState::Pending);
            }
            Change::Grant(grantee) | Change::Revoke(grantee) => {
                key.users.retain(|user| Grantee::User(user.clone()) != *grantee);
                key.buckets.retain(|bucket| Grantee::Bucket(*bucket) != *grantee);
            }
            Change::Enable => key.state = Enabled,
            Change::Disable | Change::Cancel => (key.state, key.destruction) = (Disabled, None),
            Change::Schedule(_) if name.as_str() == DEFAULT_KEY => return malformed("the default key stays"),
            Change::Schedule(wait) if (MIN_WAIT..=MAX_WAIT).contains(&Duration::from_millis(*wait)) => {
                (key.state, key.destruction) = (Scheduled, Some(self.now.plus_millis(*wait)));
            }
            Change::Schedule(_) => return malformed("an invalid waiting period"),
            Change::Destroy(_) => {
                (key.state, key.destruction) = (Destroyed, Some(self.now));
                key.share.clear();
                self.keys
                    .retain(|(of, version), _| *of != SECRETS || base_of(*version) != Some(key.base));
            }
        }
        if let Change::Grant(grantee) = change {
            match grantee {
                Grantee::User(user) => key.users.push(user.clone()),
                Grantee::Bucket(bucket) => key.buckets.push(*bucket),
            }
            key.buckets.retain(|bucket| {
                let history = self.histories.get(bucket);
                self.buckets.contains_key(bucket)
                    || history.is_some_and(|past| past.settings.deleted.is_some())
            });
        }
        key.index = self.moment.index;
        self.named_keys.insert(name.clone(), key);
        self.touch(Table::Keys);
        Ok(Outcome::Done)
    }

    fn allows_key_change(&self, key: &NamedKeyRecord, change: &Change) -> bool {
        let is_next =
            |new: &NamedVersion| new.secret.bucket == SECRETS && new.secret.version.0 == key.newest().0 + 1;
        match change {
            Change::Create(new) => key.versions == 0 && is_next(new),
            Change::Rotate(new) => key.state < Scheduled && is_next(new),
            Change::Enable | Change::Disable | Change::Schedule(_) => key.state < Scheduled,
            Change::Grant(_) | Change::Revoke(_) => key.state != Destroyed,
            Change::AddBucketKey(new) => key.state != Destroyed && new.version == key.newest(),
            Change::Cancel => key.state == Scheduled,
            Change::Destroy(seen) => {
                key.state == Scheduled && key.destruction <= Some(self.now) && *seen == key.index
            }
        }
    }

    fn new_named_key(&self, first: &NamedVersion) -> Result<NamedKeyRecord, No> {
        let base = base_of(first.secret.version).ok_or(Rejection::Changed)?;
        let conflicts = |other: &NamedKeyRecord| {
            other.base == base || (!first.transit_key.is_empty() && other.transit_key == first.transit_key)
        };
        if self.named_keys.values().any(conflicts) {
            return Err(Rejection::Changed.into());
        }
        Ok(NamedKeyRecord {
            base,
            state: Enabled,
            versions: 0,
            transit_key: first.transit_key.clone(),
            share: first.share.clone(),
            check: first.check.clone(),
            users: Vec::new(),
            buckets: Vec::new(),
            created: self.now,
            rotated: self.now,
            destruction: None,
            changed: self.now,
            index: 0,
        })
    }

    fn insert_key_row(&mut self, new: &PutBucketKey, master: &str, state: KeyState) -> Result<Outcome, No> {
        let record = KeyRecord {
            wrapped: new.wrapped.clone(),
            master: master.to_owned(),
            state,
            proved: Vec::new(),
            put_index: self.moment.index,
            put: self.now,
        };
        match self.keys.insert((new.bucket, new.version), record) {
            Some(_) => Err(Rejection::Changed.into()),
            None => Ok(Outcome::Done),
        }
    }

    pub(super) fn is_destroyed(&self, version: KeyVersion) -> bool {
        self.named_keys
            .values()
            .any(|key| Some(key.base) == base_of(version) && key.state == Destroyed)
    }

    /// A bucket's key versions under named keys.
    pub(super) fn named_versions(&self, bucket: BucketId) -> Vec<KeyVersion> {
        let rows = self
            .keys
            .keys()
            .filter(|(of, version)| *of == bucket && base_of(*version).is_some());
        rows.map(|(_, version)| *version).collect()
    }

    /// Admits every lock that the command has added or changed.
    pub(super) fn admit_new_locks(&mut self, before: &Model) -> Result<(), No> {
        for key in before.named_keys.values() {
            let known = before.locks_under(key.base);
            if self
                .locks_under(key.base)
                .iter()
                .any(|lock| !known.contains(lock))
            {
                self.admit_lock(Some(key.base))?;
            }
        }
        Ok(())
    }

    /// A scheduled key records the last entry that set a lock under it. A destroyed key accepts none.
    pub(super) fn admit_lock(&mut self, base: Option<u32>) -> Result<(), No> {
        for key in self.named_keys.values_mut().filter(|key| Some(key.base) == base) {
            match key.state {
                Destroyed => return Err(Rejection::NoSuchKeyVersion.into()),
                Scheduled => key.index = self.moment.index,
                _ => {}
            }
        }
        Ok(())
    }

    /// `None` stands for a legal hold.
    fn locks_under(&self, base: u32) -> Vec<(VersionId, Option<Retention>)> {
        let mut locks = Vec::new();
        for (.., object) in self.objects() {
            if let Some(attributes) = object.attributes()
                && self.base_of_object(object) == Some(base)
            {
                locks.extend(attributes.legal_hold.then_some((object.version, None)));
                locks.extend(attributes.retention.map(|lock| (object.version, Some(lock))));
            }
        }
        locks
    }

    pub(super) fn base_of_object(&self, object: &ObjectRecord) -> Option<u32> {
        let blob = match &object.content {
            Content::Blob(blob) => *blob,
            Content::Blobs(list) => list.pieces.first()?.blob,
            Content::Manifest(upload) => self.parts.get(upload)?.values().next()?.pieces.first()?.blob,
            Content::External(_) => return None,
        };
        let content = self.blobs.get(&blob)?.content.as_ref()?;
        base_of(content.frame.sealing.as_ref()?.key_version)
    }
}
