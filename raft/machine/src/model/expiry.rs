//! Lifecycle expiry: an ordinary delete, provided that the rules and the version are still as the job read them.

use raft_types::commands::{DeleteTarget, ExpireObjects, ExpireTarget};
use raft_types::records::{EventKind, VersionEntry};
use raft_types::{BucketId, Feature, Outcome, Rejection, limits};

use super::object::name_of;
use super::{Model, No, malformed};

impl Model {
    pub(super) fn expire_objects(&mut self, command: &ExpireObjects) -> Result<Outcome, No> {
        self.require(Feature::BucketConfiguration)?;
        if command.targets.is_empty() || command.targets.len() > limits::DELETE_KEYS {
            return malformed("a command expires 1 to 100 versions");
        }
        let bucket = command.bucket;
        if self.bucket_or_none(bucket)?.documents_revision != command.documents_revision {
            return Err(Rejection::Changed.into());
        }
        let mut results = Vec::new();
        for target in &command.targets {
            let result = match self.delete_for(bucket, target) {
                Some(delete) => self.delete_target(bucket, &delete, None, false)?,
                None => Err(Rejection::Changed),
            };
            if result.is_ok() && self.has_live_transfers() {
                self.expire_original(bucket, target);
            }
            results.push((&target.key, result));
        }
        self.track_local_versions(self.has(Feature::ReplicatedDeletes))?;
        self.finish_deletes(EventKind::Expire, bucket, results)
    }

    /// A noncurrent object was superseded before it expired.
    fn expire_original(&mut self, bucket: BucketId, target: &ExpireTarget) {
        let originals = self.origins.get_mut(&(bucket, target.key.clone()));
        for original in originals.into_iter().flatten() {
            original.is_expired |= original.version == Some(target.version)
                && (target.is_current || original.is_deleted)
                && !self.transfers[&(bucket, original.transfer)].is_committed;
        }
    }

    /// The delete that expires a target, or `None` if the target is out of date.
    fn delete_for(&self, bucket: BucketId, target: &ExpireTarget) -> Option<DeleteTarget> {
        // A standby gets its delete markers from the primary.
        if (target.is_current || self.is_covered(bucket)) && self.is_standby(bucket) {
            return None;
        }
        let entries = self.entries(bucket, &target.key);
        let entry = entries.iter().find(|entry| entry.version() == target.version)?;
        let is_newest = entries.last() == Some(entry);
        let may_expire = match entry {
            VersionEntry::Object(object) => target.is_current == is_newest && object.tags() == target.tags,
            VersionEntry::DeleteMarker(_) => {
                let hides_older = is_newest && entries.len() > 1;
                !target.is_current && !hides_older
            }
        };
        may_expire.then(|| DeleteTarget {
            key: target.key.clone(),
            version: (!target.is_current).then(|| name_of(entry)),
            conditions: None,
        })
    }
}
