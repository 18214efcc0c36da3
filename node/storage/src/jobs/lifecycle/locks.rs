//! Keeps a lifecycle rule from lowering the redundancy of a version under Object Lock.

use std::collections::BTreeMap;

use raft::View;
use raft_machine::{Fault, queries};
use raft_types::limits::BLOB_SIZE;
use raft_types::records::{ClassSet, ObjectRecord, StorageClass};
use raft_types::{BucketId, MillisUtc};

use crate::jobs::goals;
use crate::replicas::{Backends, StoragePolicy};

/// For each class, how many lost failure domains and backends are fatal. Empty for a bucket without Object Lock.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Strengths(BTreeMap<StorageClass, (usize, usize)>);

impl Strengths {
    pub(super) fn of(
        backends: &Backends,
        view: &View,
        policy: &StoragePolicy,
        bucket: BucketId,
    ) -> Result<Self, Fault> {
        if queries::bucket(view, bucket)?.is_none_or(|record| record.lock.is_none()) {
            return Ok(Self::default());
        }
        let goals = goals(backends, view, policy)?;
        // A coded class is weakest for the blobs that it encodes.
        let strengths = StorageClass::ALL.iter().map(|&class| {
            let goal = goals.of_classes(bucket, ClassSet::of(class), BLOB_SIZE);
            (class, goal.strength(BLOB_SIZE))
        });
        Ok(Self(strengths.collect()))
    }

    /// Until when a lock keeps the version out of `class`; `None` if it may move.
    pub(super) fn blocked_until(
        &self,
        object: &ObjectRecord,
        class: StorageClass,
        lock_clock: Option<MillisUtc>,
    ) -> Option<u64> {
        let is_weaker = self.0.get(&class) < self.0.get(&object.placement);
        let attributes = object.attributes().filter(|_| is_weaker)?;
        if attributes.legal_hold {
            return Some(u64::MAX);
        }
        let retention = attributes.retention?;
        retention
            .is_binding(lock_clock, false)
            .then_some(retention.until.0)
    }
}
