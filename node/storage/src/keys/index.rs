//! An in-memory index of the key rows, by master key and by state. Updates read only the buckets that changed.

use std::collections::{BTreeMap, BTreeSet};

use node_crypto::keys::MasterEntry;
use raft::{StatePosition, View};
use raft_machine::queries;
use raft_types::records::KeyState;
use raft_types::{BucketId, KeyVersion};

use super::contents::{self, ContentsError};

type Versions = BTreeSet<(BucketId, KeyVersion)>;

#[derive(Default)]
pub(super) struct KeyIndex {
    position: Option<StatePosition>,
    /// Nodes that create a cluster's first keys concurrently store different check values for one master version.
    by_master: Vec<(MasterEntry, Versions)>,
    pub(super) pending: Versions,
}

impl KeyIndex {
    /// After an error, the next call reloads everything.
    pub(super) fn update(&mut self, view: &View) -> Result<(), ContentsError> {
        if let Some(changed) = view.buckets_changed_since(self.position.take()) {
            for bucket in changed {
                self.remove(bucket);
                self.load(view, Some(bucket))?;
            }
        } else {
            *self = Self::default();
            self.load(view, None)?;
        }
        self.by_master.retain(|(_, keys)| !keys.is_empty());
        self.by_master.sort_by_key(|(_, keys)| keys.first().copied());
        self.position = Some(view.position());
        Ok(())
    }

    /// The master versions in use, oldest first, and how many keys each wraps.
    pub(super) fn masters(&self) -> Result<Vec<(MasterEntry, u64)>, ContentsError> {
        let mut masters = BTreeMap::new();
        for (entry, keys) in &self.by_master {
            let (known, count) = masters
                .entry(entry.version.0)
                .or_insert_with(|| (entry.clone(), 0_u64));
            contents::check_same_master(known, entry)?;
            *count += keys.len() as u64;
        }
        Ok(masters.into_values().collect())
    }

    fn remove(&mut self, bucket: BucketId) {
        let range = (bucket, KeyVersion(0))..=(bucket, KeyVersion(u32::MAX));
        let sets = self.by_master.iter_mut().map(|(_, keys)| keys);
        for keys in sets.chain([&mut self.pending]) {
            while let Some(key) = keys.range(range.clone()).next().copied() {
                keys.remove(&key);
            }
        }
    }

    fn load(&mut self, view: &View, bucket: Option<BucketId>) -> Result<(), ContentsError> {
        for (place, row) in queries::bucket_keys(view, bucket)? {
            let key = (place.bucket, place.version);
            let master = contents::decode(&place, &row)?.master;
            if let Some((_, keys)) = self.by_master.iter_mut().find(|(entry, _)| *entry == master) {
                keys.insert(key);
            } else {
                self.by_master.push((master, Versions::from([key])));
            }
            if row.state == KeyState::Pending {
                self.pending.insert(key);
            }
        }
        Ok(())
    }
}
