//! An in-memory index of the buckets by owner. Updates read only the buckets that changed.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, MutexGuard};
use raft::{StatePosition, View};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::{BucketId, PrincipalName};

/// The buckets of each owner.
#[derive(Debug, Default)]
pub struct Owners(Mutex<Index>);

#[derive(Debug, Default)]
struct Index {
    position: Option<StatePosition>,
    owner_of: BTreeMap<BucketId, PrincipalName>,
    owned: BTreeSet<(PrincipalName, BucketId)>,
}

impl Owners {
    /// The logical size of the versions and parts in a user's buckets.
    pub fn used_bytes(&self, view: &View, owner: &PrincipalName) -> Result<u64, Fault> {
        let range = (owner.clone(), BucketId(0))..=(owner.clone(), BucketId(u64::MAX));
        let index = self.updated(view)?;
        let buckets: Vec<_> = index.owned.range(range).map(|(_, id)| *id).collect();
        drop(index);
        buckets.into_iter().map(|id| used_bytes(view, id)).sum()
    }

    /// Every user who owns a bucket, by name.
    pub(crate) fn all(&self, view: &View) -> Result<Vec<PrincipalName>, Fault> {
        let index = self.updated(view)?;
        let mut owners: Vec<_> = index.owned.iter().map(|(owner, _)| owner).collect();
        owners.dedup();
        Ok(owners.into_iter().cloned().collect())
    }

    /// Whether the cluster has at least `count` buckets.
    pub(crate) fn has_buckets(&self, view: &View, count: u64) -> Result<bool, Fault> {
        // Ids are sequential, so most clusters never need the index.
        Ok(queries::counters(view)?.bucket.0 >= count && self.updated(view)?.owner_of.len() as u64 >= count)
    }

    fn updated(&self, view: &View) -> Result<MutexGuard<'_, Index>, Fault> {
        let mut index = self.0.lock();
        if index.position >= Some(view.position()) {
            return Ok(index);
        }
        if let Some(changed) = view.buckets_changed_since(index.position) {
            for id in changed {
                index.set(id, queries::bucket(view, id)?.map(|record| record.owner));
            }
        } else {
            *index = Index::default();
            for (id, record) in queries::buckets_after(view, None, usize::MAX)? {
                index.set(id, Some(record.owner));
            }
        }
        index.position = Some(view.position());
        Ok(index)
    }
}

impl Index {
    fn set(&mut self, bucket: BucketId, owner: Option<PrincipalName>) {
        if let Some(old) = self.owner_of.remove(&bucket) {
            self.owned.remove(&(old, bucket));
        }
        if let Some(owner) = owner {
            self.owner_of.insert(bucket, owner.clone());
            self.owned.insert((owner, bucket));
        }
    }
}

pub(crate) fn used_bytes(tables: &impl ReadTables, bucket: BucketId) -> Result<u64, Fault> {
    let counters = queries::bucket_counters(tables, bucket)?;
    Ok(counters.bytes + counters.part_bytes)
}

#[cfg(test)]
mod tests {
    use super::Owners;
    use crate::testing::World;

    #[tokio::test]
    async fn bucket_limit_counts_only_existing_buckets() {
        let world = World::new().await;
        let owners = Owners::default();
        let has = |count| owners.has_buckets(&world.metadata.local(), count).unwrap();
        assert!(has(1) && !has(2));
        world.create_buckets("a", 2).await;
        assert!(has(3));
        world.delete_bucket().await.unwrap();
        assert!(has(2) && !has(3));
        world.finish().await;
    }
}
