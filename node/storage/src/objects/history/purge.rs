//! Finds everything that a bucket holds of one key.

use std::collections::BTreeSet;
use std::time::Duration;

use api_s3::port::Error;
use raft::View;
use raft_machine::{Fault, history, queries};
use raft_types::history::{RemovedVersionKey, SnapshotName, SnapshotRecord};
use raft_types::records::{Content, VersionEntry};
use raft_types::{BucketId, ObjectKey, VersionId};

use crate::metadata::AgreedTime;
use crate::metadata::lock_time::lock_time;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::transfers::verify::all_versions;

const ROWS_AT_ONCE: usize = 1000;

/// The live and removed versions of a key.
#[derive(Debug, Default)]
pub struct KeyVersions {
    /// Oldest first, with delete markers.
    pub versions: Vec<VersionId>,
    pub bytes: u64,
    /// The snapshots that hold any of them.
    pub snapshots: BTreeSet<SnapshotName>,
    /// A version that Object Lock protects.
    pub locked: Option<VersionId>,
    /// Whether the bytes of a version are at another store.
    pub has_external: bool,
}

impl KeyVersions {
    /// Blocks on the disk.
    pub fn read(tables: &View, bucket: BucketId, key: &ObjectKey, agreed: AgreedTime) -> Result<Self, Fault> {
        let snapshots = history::snapshots(tables, bucket)?;
        let now = lock_time(tables, agreed)?;
        let mut found = Self::default();
        for entry in all_versions(tables, bucket, key)? {
            found.add(&entry, history::PRESENT, &snapshots);
            if let VersionEntry::Object(object) = &entry
                && let Some(lock) = object.attributes()
                && (lock.legal_hold
                    || lock
                        .retention
                        .is_some_and(|retention| retention.is_binding(now, false)))
            {
                found.locked = Some(object.version);
            }
        }
        let range = RemovedVersionKey::of_object(bucket, key);
        let mut after = None;
        loop {
            let page = history::removed_versions(tables, &range, after.as_ref(), ROWS_AT_ONCE)?;
            if page.is_empty() {
                found.versions.sort_unstable();
                return Ok(found);
            }
            for (row_key, row) in page {
                found.add(&row.entry, row.removed.position, &snapshots);
                after = Some(row_key);
            }
        }
    }

    /// One removed version, if the bucket has it. Blocks on the disk.
    pub fn removed(
        tables: &View,
        bucket: BucketId,
        key: &ObjectKey,
        version: VersionId,
    ) -> Result<Self, Fault> {
        let mut found = Self::default();
        if let Some(row) = history::removed_version(tables, bucket, key, version)? {
            found.add(
                &row.entry,
                row.removed.position,
                &history::snapshots(tables, bucket)?,
            );
        }
        Ok(found)
    }

    fn add(
        &mut self,
        entry: &VersionEntry,
        removed: VersionId,
        snapshots: &[(SnapshotName, SnapshotRecord)],
    ) {
        self.versions.push(entry.version());
        let VersionEntry::Object(object) = entry else {
            return;
        };
        self.bytes = self.bytes.saturating_add(object.size);
        self.has_external |= matches!(object.content, Content::External(_));
        let holders = snapshots
            .iter()
            .filter(|(_, snapshot)| snapshot.holds(object.version, removed));
        self.snapshots.extend(holders.map(|(name, _)| name.clone()));
    }
}

impl Gateway {
    /// Checks that the cluster takes writes, and updates the lock clock so that an ended retention does not count.
    pub async fn prepare_purge(&self) -> Result<(), Error> {
        let view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
        self.check_writable(&view).await?;
        let stored = view.query((), |view, ()| {
            queries::lock_clock(view.tables()).map_err(state_fault)
        });
        let ((), stored) = stored.await?;
        match self.observe_lock_clock(stored, Duration::ZERO) {
            Some(command) => self.execute(command).await,
            None => Ok(()),
        }
    }
}
