//! An entry's *baseline*: its rights when the sites last agreed. It tells a revocation from any other edit.
//!
//! The row `baseline/KIND/NAME` has the stamps that those rights derive from, with the agreed one first, their digest,
//! and a digest for each access key. It is checked against the entry's own stamps, so a lost write only causes narrowing.

use node_crypto::Purpose;
use raft_types::commands::Mirror;
use raft_types::pair::catalog::{Entry, MirroredRecord};
use raft_types::records::{AccessKeyRecord, Versioning};
use raft_types::teams::EntityRecord;
use raft_types::{Digest, MillisUtc, Record};
use serde_json::{Value as Json, json};

use super::export::{Catalog, Item, keys};
use super::narrow::is_right;
use super::store::{Site, execute};
use crate::base::error::Error;

/// The missing baselines that one exchange writes. More would delay the next revocation.
const MAX_BACKFILLED: usize = 100;

pub(super) fn row_name(entry: &str) -> String {
    format!("baseline/{entry}")
}

/// The entry without its access keys, and without what gives no access.
pub(super) fn rights(entry: &Entry) -> Entry {
    let of_entity = |entity: EntityRecord| EntityRecord {
        groups: entity.groups,
        attached: entity.attached,
        grants: entity.grants,
        documents: entity.documents,
        default_version: entity.default_version,
        ..EntityRecord::default()
    };
    let mut entry = entry.clone();
    match &mut entry {
        Entry::User(entry) => {
            entry.user.keys.clear();
            entry.user.quota_bytes = 0;
            entry.user.request_rate = 0;
            entry.entity = Some(of_entity(entry.entity.take().unwrap_or_default()));
        }
        Entry::Entity(entity) => **entity = of_entity(std::mem::take(&mut **entity)),
        Entry::Role(text) => {
            if let Ok((Json::Object(mut role), url)) = serde_json::from_str::<(Json, Json)>(text) {
                role.retain(|key, _| key != "quota_bytes" && key != "request_rate");
                *text = json!([role, url]).to_string();
            }
        }
        Entry::Bucket(bucket) => {
            bucket.versioning = Versioning::Off;
            bucket.lock = None;
            bucket.documents.retain(|document| is_right(document.kind));
        }
        Entry::FormerName(_) | Entry::Key(_) => {}
    }
    entry
}

impl Catalog {
    fn rights_digest(&self, entry: Option<&Entry>) -> Option<Digest> {
        self.digest(entry.map(rights).as_ref())
    }

    fn key_digest(&self, key: &AccessKeyRecord) -> String {
        let key = AccessKeyRecord {
            created: MillisUtc(0),
            description: String::new(),
            ..key.clone()
        };
        hex::encode(self.secret.mac(Purpose::Fingerprints, &key.encode()))
    }

    /// Whether the entry has the rights and the keys of its baseline.
    pub(super) fn matches_baseline(&self, item: &Item) -> bool {
        let is_unchanged = |key: &AccessKeyRecord| item.baseline.keys.contains(&self.key_digest(key));
        item.baseline.digest == self.rights_digest(item.entry.as_ref())
            && keys(item.entry.as_ref()).len() == item.baseline.keys.len()
            && keys(item.entry.as_ref()).iter().all(is_unchanged)
    }

    /// Whether the other site's entry, which has `stamps`, reflects every revocation that this site has made.
    pub(super) fn is_reflected(&self, item: &Item, stamps: &[u64], other: Option<&Entry>) -> bool {
        let undoes_nothing =
            |theirs: &AccessKeyRecord| match keys(item.entry.as_ref()).iter().find(|own| own.id == theirs.id)
            {
                Some(own) => own == theirs || item.baseline.keys.contains(&self.key_digest(own)),
                None => !item.row.keys.contains(&theirs.id),
            };
        item.shares_baseline(stamps)
            && item.baseline.digest == self.rights_digest(item.entry.as_ref())
            && keys(other).iter().all(undoes_nothing)
    }
}

impl Item {
    /// Whether the baseline is the last state that this entry has in common with one that has `stamps`. A restored site
    /// lacks its stamps. A later common state may have had a right that this site has taken back since.
    pub(super) fn shares_baseline(&self, stamps: &[u64]) -> bool {
        let common = self.row.stamps.iter().rfind(|stamp| stamps.contains(stamp));
        common.is_some()
            && common == self.baseline.stamps.first()
            && self.baseline.stamps.iter().all(|stamp| stamps.contains(stamp))
    }
}

impl Site<'_> {
    /// Records that both sites have `entry` under the item's last stamp. Returns whether that was news.
    pub(super) async fn agree(
        self,
        catalog: &Catalog,
        item: &Item,
        entry: Option<&Entry>,
    ) -> Result<bool, Error> {
        let stamps = Vec::from_iter(item.row.stamps.last().copied());
        Box::pin(self.store_baseline(catalog, item, stamps, entry)).await
    }

    /// Records baselines for equal entries that lack one, as they do after an upgrade.
    pub(super) async fn backfill(self, catalog: &Catalog, equal: &[Item]) -> Result<(), Error> {
        let mut written = 0;
        for item in equal {
            written += usize::from(self.agree(catalog, item, item.entry.as_ref()).await?);
            if written == MAX_BACKFILLED {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the row differed.
    pub(super) async fn store_baseline(
        self,
        catalog: &Catalog,
        item: &Item,
        stamps: Vec<u64>,
        entry: Option<&Entry>,
    ) -> Result<bool, Error> {
        let mut row = MirroredRecord {
            revision: item.baseline.revision,
            ..MirroredRecord::default()
        };
        if entry.is_some() {
            row.stamps = stamps;
            row.digest = catalog.rights_digest(entry);
            row.keys = keys(entry).iter().map(|key| catalog.key_digest(key)).collect();
        }
        if !catalog.has_level_9 || row == *item.baseline {
            return Ok(false);
        }
        row.revision += 1;
        let mirror = Mirror {
            pair_revision: self.pair.revision,
            name: row_name(&item.name),
            record: Some(row),
            command: None,
        };
        match execute(self.service, mirror).await {
            // The next exchange repeats what has lost against a concurrent change.
            Ok(_) | Err(Error::Changed(_)) => Ok(true),
            Err(error) => Err(error),
        }
    }
}
