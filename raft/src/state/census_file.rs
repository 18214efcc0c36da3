//! `state/CENSUS`: the counts at the last clean stop, which save the next start a scan.
//!
//! The file is a cache. It is ignored unless it is intact and names exactly the state's incarnation and last entry.

use std::io;
use std::path::Path;

use prost::Message;
use raft_machine::census::{Census, CodedShards, Layout, Placement, Totals};
use raft_machine::{Fault, queries};
use raft_types::records::{ClassSet, StorageClass};
use raft_types::{BackendId, BlobId, BucketId};

use super::view::View;
use crate::consensus::StoredLogId;
use crate::directory::files;

pub(super) const FILE: &str = "CENSUS";
/// Part of the checksum. Raise it when the encoding or the way of counting changes.
const FORMAT: u32 = 1;

#[derive(Message)]
struct StoredCensus {
    #[prost(message, optional, tag = "1")]
    state: Option<StateId>,
    #[prost(message, repeated, tag = "2")]
    placements: Vec<StoredPlacement>,
    #[prost(message, repeated, tag = "3")]
    pending: Vec<StoredPending>,
}

#[derive(PartialEq, Message)]
struct StateId {
    #[prost(string, optional, tag = "1")]
    incarnation: Option<String>,
    #[prost(message, optional, tag = "2")]
    applied: Option<StoredLogId>,
}

#[derive(Message)]
struct StoredPlacement {
    #[prost(uint64, tag = "1")]
    bucket: u64,
    #[prost(bytes = "vec", tag = "2")]
    classes: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    whole: Option<StoredBackends>,
    #[prost(message, repeated, tag = "4")]
    codings: Vec<StoredCoding>,
    #[prost(uint64, tag = "5")]
    blobs: u64,
    #[prost(uint64, tag = "6")]
    coded_blobs: u64,
    #[prost(uint64, tag = "7")]
    logical_bytes: u64,
    #[prost(uint64, tag = "8")]
    stored_bytes: u64,
}

#[derive(Message)]
struct StoredCoding {
    #[prost(uint64, tag = "1")]
    needed: u64,
    #[prost(message, repeated, tag = "2")]
    shards: Vec<StoredBackends>,
}

#[derive(Message)]
struct StoredBackends {
    #[prost(uint32, repeated, tag = "1")]
    ids: Vec<u32>,
}

#[derive(Message)]
struct StoredPending {
    #[prost(bytes = "vec", tag = "1")]
    blob: Vec<u8>,
    #[prost(uint64, tag = "2")]
    attempts: u64,
}

/// Saves the counts of `view`.
pub(super) fn write(folder: &Path, census: &Census, view: &View) -> io::Result<()> {
    let placements = census.placements.iter();
    let pending = census.pending.iter().map(|(blob, attempts)| StoredPending {
        blob: blob.0.to_vec(),
        attempts: *attempts,
    });
    let stored = StoredCensus {
        state: Some(StateId::of(view).map_err(io::Error::other)?),
        placements: placements
            .map(|(placement, totals)| StoredPlacement::of(placement, totals))
            .collect(),
        pending: pending.collect(),
    };
    let body = stored.encode_to_vec();
    let checksum = files::versioned_checksum(FORMAT, &body).to_le_bytes();
    files::replace_file(folder, FILE, &[&checksum[..], &body].concat())
}

/// The saved counts, if they are those of `view`.
pub(super) fn read(folder: &Path, view: &View) -> Option<Census> {
    let bytes = std::fs::read(folder.join(FILE)).ok()?;
    let (checksum, body) = bytes.split_first_chunk::<4>()?;
    if files::versioned_checksum(FORMAT, body) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let stored = StoredCensus::decode(body).ok()?;
    if stored.state? != StateId::of(view).ok()? {
        return None;
    }
    let mut census = Census::default();
    for entry in stored.placements {
        let (placement, totals) = entry.into_counts()?;
        census.placements.insert(placement, totals);
    }
    for entry in stored.pending {
        census
            .pending
            .insert(BlobId(entry.blob.try_into().ok()?), entry.attempts);
    }
    Some(census)
}

impl StateId {
    fn of(view: &View) -> Result<Self, Fault> {
        Ok(Self {
            incarnation: queries::identity(view)?.map(|identity| identity.incarnation.to_string()),
            applied: Some(view.last_applied()?),
        })
    }
}

impl StoredPlacement {
    fn of(placement: &Placement, totals: &Totals) -> Self {
        let codings = placement.layout.codings.iter().map(|coding| StoredCoding {
            needed: coding.needed as u64,
            shards: coding
                .shards
                .iter()
                .map(Vec::as_slice)
                .map(StoredBackends::of)
                .collect(),
        });
        Self {
            bucket: placement.bucket.0,
            classes: placement.classes.iter().map(StorageClass::number).collect(),
            whole: Some(StoredBackends::of(&placement.layout.whole)),
            codings: codings.collect(),
            blobs: totals.blobs,
            coded_blobs: totals.coded_blobs,
            logical_bytes: totals.logical_bytes,
            stored_bytes: totals.stored_bytes,
        }
    }

    fn into_counts(self) -> Option<(Placement, Totals)> {
        let classes: Option<Vec<_>> = self.classes.into_iter().map(StorageClass::from_number).collect();
        let codings = self.codings.into_iter().map(|coding| CodedShards {
            needed: coding.needed as usize,
            shards: coding.shards.into_iter().map(StoredBackends::into_ids).collect(),
        });
        let placement = Placement {
            bucket: BucketId(self.bucket),
            classes: classes?.into_iter().map(ClassSet::of).reduce(ClassSet::union)?,
            layout: Layout {
                whole: self.whole?.into_ids(),
                codings: codings.collect(),
            },
        };
        let totals = Totals {
            blobs: self.blobs,
            coded_blobs: self.coded_blobs,
            logical_bytes: self.logical_bytes,
            stored_bytes: self.stored_bytes,
        };
        Some((placement, totals))
    }
}

impl StoredBackends {
    fn of(backends: &[BackendId]) -> Self {
        Self {
            ids: backends.iter().map(|backend| backend.0).collect(),
        }
    }

    fn into_ids(self) -> Vec<BackendId> {
        self.ids.into_iter().map(BackendId).collect()
    }
}

#[cfg(test)]
mod tests {
    use raft_types::Record;
    use raft_types::keys::{IdentityKey, RowKey};

    use super::*;
    use crate::state::StateStore;
    use crate::testing::{blank, filled, open};

    /// Counts that no scan of the test's state finds.
    fn planted() -> Census {
        let coding = CodedShards {
            needed: 2,
            shards: vec![vec![BackendId(2)], vec![BackendId(3), BackendId(4)]],
        };
        let placement = Placement {
            bucket: BucketId(9),
            classes: ClassSet::STANDARD.union(ClassSet::of(StorageClass::ExpressOnezone)),
            layout: Layout {
                whole: vec![BackendId(1)],
                codings: vec![coding],
            },
        };
        let totals = Totals {
            blobs: 2,
            coded_blobs: 1,
            logical_bytes: 30,
            stored_bytes: 40,
        };
        Census {
            placements: [(placement, totals)].into(),
            pending: [(BlobId([7; 16]), 2)].into(),
        }
    }

    /// The census after saving, `change` and a restart.
    async fn restarted(change: impl FnOnce(&StateStore)) -> Census {
        let folder = tempfile::tempdir().unwrap();
        let store = filled(folder.path(), 2..3).await;
        store.state.generation().census.restore(planted());
        store.state.save_census().unwrap();
        change(&store.state);
        drop(store);
        let store = open(folder.path());
        let (census, _) = store.state.census(|| true).unwrap().unwrap();
        Census::clone(&census)
    }

    #[tokio::test]
    async fn a_clean_restart_needs_no_scan() {
        assert_eq!(restarted(|_| {}).await, planted());
    }

    #[tokio::test]
    async fn counts_of_another_position_are_ignored() {
        let census = restarted(|state| state.apply_offline(vec![blank(1, 3)]).unwrap());
        assert!(census.await.is_empty());
    }

    #[tokio::test]
    async fn counts_of_another_incarnation_are_ignored() {
        let census = restarted(|state| {
            let mut identity = queries::identity(&state.view()).unwrap().unwrap();
            identity.incarnation.tag += 1;
            state
                .generation()
                .db
                .put(IdentityKey.to_bytes(), Record::encode(&identity))
                .unwrap();
        });
        assert!(census.await.is_empty());
    }

    #[tokio::test]
    async fn a_damaged_file_is_ignored() {
        let census = restarted(|state| {
            let path = state.folder().join(FILE);
            let mut bytes = std::fs::read(&path).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            std::fs::write(path, bytes).unwrap();
        });
        assert!(census.await.is_empty());
    }
}
