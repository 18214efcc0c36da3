//! The unwrapped keys of all buckets, as a copy-on-write tree of small tables. A change reloads one table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node_crypto::KeyRef;
use node_crypto::keys::MasterKey;
use raft::View;
use raft_machine::named_keys;
use raft_types::BucketId;
use raft_types::records::BlobContent;

use super::contents::{self, ContentsError};
use super::inventory::KeyInventory;
use super::make::KeysError;
use super::masters::MasterKeys;
use crate::replicas::KeyTable;

const BUCKETS_PER_TABLE: u64 = 16;
const TABLES_PER_PAGE: u64 = 64;

/// Each table, and how many of its keys the inventory lists as locked.
type Page = BTreeMap<u64, (Arc<KeyTable>, usize)>;

/// A snapshot of this node's bucket keys.
#[derive(Debug, Clone)]
pub struct KeySet {
    pages: BTreeMap<u64, Arc<Page>>,
    empty: Arc<KeyTable>,
    locked: usize,
    /// The shares that the tables were unlocked with, by the base of their named key.
    pub(super) shares: Arc<BTreeMap<u32, MasterKey>>,
}

impl KeySet {
    pub(super) fn load(view: &View, masters: &MasterKeys) -> Result<Self, KeysError> {
        let nothing = contents::read_buckets(view, &masters.identity, [])?;
        let set = Self {
            pages: BTreeMap::new(),
            empty: Arc::new(KeyTable::unlock(&nothing, &[])?),
            locked: 0,
            shares: Arc::new(masters.shares.held()),
        };
        let keys = named_keys::key_rows(view, None).map_err(ContentsError::from)?;
        let buckets: BTreeSet<_> = keys.into_iter().map(|(place, _)| place.bucket).collect();
        set.reloaded(view, masters, &buckets)
    }

    /// A copy in which the keys of `buckets` are those of `view`.
    pub(super) fn reloaded(
        &self,
        view: &View,
        masters: &MasterKeys,
        buckets: &BTreeSet<BucketId>,
    ) -> Result<Self, KeysError> {
        let held = masters.held();
        let in_use = masters.in_use()?;
        let numbers: BTreeSet<_> = buckets
            .iter()
            .map(|bucket| bucket.0 / BUCKETS_PER_TABLE)
            .collect();
        let mut set = self.clone();
        for number in numbers {
            let ids = (0..BUCKETS_PER_TABLE).map(|offset| BucketId(number * BUCKETS_PER_TABLE + offset));
            let mut contents = contents::read_buckets(view, &masters.identity, ids)?;
            // All tables must identify a master version by the same check value.
            for entry in &mut contents.masters {
                if let Some((known, _)) = in_use.iter().find(|(known, _)| known.version == entry.version) {
                    entry.check = known.check;
                }
            }
            let page = Arc::make_mut(set.pages.entry(number / TABLES_PER_PAGE).or_default());
            set.locked -= page.remove(&number).map_or(0, |(_, locked)| locked);
            if !contents.keys.is_empty() {
                let shares = contents
                    .masters
                    .iter()
                    .filter_map(|entry| self.shares.get(&entry.version.0));
                let parents: Vec<_> = held.iter().chain(shares).cloned().collect();
                let table = KeyTable::unlock(&contents, &parents)?;
                let locked = KeyInventory::of(&contents, table.keyring()).locked.len();
                set.locked += locked;
                page.insert(number, (Arc::new(table), locked));
            }
        }
        set.pages.retain(|_, page| !page.is_empty());
        Ok(set)
    }

    /// The table that holds the bucket's keys, if it has any.
    pub(crate) fn of(&self, bucket: BucketId) -> &Arc<KeyTable> {
        let number = bucket.0 / BUCKETS_PER_TABLE;
        let page = self.pages.get(&(number / TABLES_PER_PAGE));
        page.and_then(|page| page.get(&number))
            .map_or(&self.empty, |(table, _)| table)
    }

    /// See [`KeyTable::knows`].
    pub(crate) fn knows(&self, content: &BlobContent) -> bool {
        self.of(content.bucket).knows(content)
    }

    /// The table that has this key, for a blob whose bucket is unknown. Looks through all tables.
    pub(crate) fn holding(&self, key: KeyRef) -> Option<&Arc<KeyTable>> {
        let tables = self.pages.values().flat_map(|page| page.values());
        tables
            .map(|(table, _)| table)
            .find(|table| table.keyring().state(key).is_some())
    }

    /// The number of key versions. The secret of a named key counts once in each table that needs it.
    pub(super) fn count(&self) -> u64 {
        let tables = self.pages.values().flat_map(|page| page.values());
        tables.map(|(table, _)| table.count() as u64).sum()
    }

    pub(super) fn locked(&self) -> usize {
        self.locked
    }
}
