//! Rotation and deletion of keys.

use raft_types::commands::{PutMasterKey, RewrapBucketKeys, RewrapDataKeys};
use raft_types::keys::Table;
use raft_types::named_key::base_of;
use raft_types::records::{KeyState, MasterKeyRecord};
use raft_types::{BucketId, Feature, Outcome, Rejection, limits};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn newest_master(&self) -> Option<u32> {
        self.master_keys.iter().map(|key| key.version).max()
    }

    pub(super) fn put_master_key(&mut self, command: &PutMasterKey) -> Result<Outcome, No> {
        self.require(Feature::KeyRotation)?;
        let previous = self.newest_master().unwrap_or(0);
        if command.version <= previous {
            return Err(Rejection::Changed.into());
        }
        self.mark_replaced(&[previous]);
        let new = command.clone();
        self.master_keys.push(MasterKeyRecord {
            version: new.version,
            id: new.id,
            check: new.check,
            provider: new.provider,
            sealed: new.sealed,
            replaced_index: 0,
            replaced: None,
        });
        self.touch(Table::Keys);
        Ok(Outcome::Done)
    }

    fn mark_replaced(&mut self, versions: &[u32]) {
        for key in &mut self.master_keys {
            if versions.contains(&key.version) {
                key.replaced_index = self.moment.index;
                key.replaced = Some(self.now);
            }
        }
    }

    /// Bucket keys move only to the newest master key. A deleted key does not come back.
    pub(super) fn rewrap_bucket_keys(&mut self, command: &RewrapBucketKeys) -> Result<Outcome, No> {
        self.require(Feature::KeyRotation)?;
        if command.keys.len() > limits::REWRAPPED_KEYS {
            return malformed("too many keys");
        }
        for new in &command.keys {
            if new.wrapped.is_empty() {
                return malformed("a wrapped key is empty");
            }
            if let Some(key) = self.keys.get_mut(&(new.bucket, new.version)) {
                key.wrapped.clone_from(&new.wrapped);
                key.master.clone_from(&new.master);
            }
        }
        if self.newest_master() != Some(command.master) {
            return Err(Rejection::Changed.into());
        }
        self.mark_replaced(&command.replaced);
        self.touch(Table::Keys);
        Ok(Outcome::Done)
    }

    /// A data key moves only to a newer, active key of its own bucket. Any other move is skipped.
    pub(super) fn rewrap_data_keys(&mut self, command: &RewrapDataKeys) -> Result<Outcome, No> {
        self.require(Feature::KeyRotation)?;
        if command.keys.len() > limits::REWRAPPED_KEYS {
            return malformed("too many keys");
        }
        for new in &command.keys {
            if new.wrapped.is_empty() {
                return malformed("a wrapped key is empty");
            }
            let Some(content) = self
                .blobs
                .get_mut(&new.blob)
                .and_then(|blob| blob.content.as_mut())
            else {
                continue;
            };
            let key = self.keys.get(&(content.bucket, new.key_version));
            if let Some(sealing) = &mut content.frame.sealing
                && sealing.key_version < new.key_version
                && base_of(sealing.key_version) == base_of(new.key_version)
                && key.is_some_and(|key| key.state == KeyState::Active)
            {
                sealing.key_version = new.key_version;
                sealing.wrapped.clone_from(&new.wrapped);
            }
        }
        Ok(Outcome::Done)
    }

    /// The first command deactivates the key. A later one deletes all versions, once the bucket has no encrypted blob.
    pub(super) fn clear_bucket_key(&mut self, id: BucketId) -> Result<Outcome, No> {
        self.require(Feature::KeyRotation)?;
        let is_needed = self
            .blobs
            .values()
            .filter_map(|blob| blob.content.as_ref())
            .filter(|content| content.bucket == id)
            .filter_map(|content| content.frame.sealing.as_ref())
            .any(|sealing| base_of(sealing.key_version).is_none());
        let newest = self.bucket_keys(Some(id)).last().map(|(key, _)| key.version);
        let bucket = self.bucket_mut(id)?;
        if bucket.key_version.is_some() {
            bucket.key_version = None;
        } else if !is_needed {
            bucket.deleted_key_version = bucket.deleted_key_version.max(newest);
            self.keys
                .retain(|(of, version), _| *of != id || base_of(*version).is_some());
        }
        self.touch(Table::Keys);
        self.touch(Table::Buckets);
        Ok(Outcome::Done)
    }
}
