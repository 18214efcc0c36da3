//! Reports what a destruction makes unreadable, and what it leaves behind.

use std::collections::BTreeSet;

use node_common::human::moment;
use raft::View;
use raft_machine::queries::{self, VersionStart};
use raft_machine::{Fault, ReadTables, history, named_keys};
use raft_types::history::SnapshotName;
use raft_types::named_key::{KeyName, NamedKeyRecord, NamedKeyState};
use raft_types::records::{BucketRecord, Content, VersionEntry};
use raft_types::{BucketId, BucketName};

use crate::metadata::AgreedTime;
use crate::metadata::lock_time::lock_time;
use crate::rows;

/// The data of one bucket under a named key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUsage {
    pub bucket: BucketName,
    pub is_deleted: bool,
    /// Current and noncurrent versions.
    pub versions: u64,
    /// Their size.
    pub bytes: u64,
    /// Those under a retention or a legal hold.
    pub locked: u64,
    /// Versions that only the history has.
    pub removed_versions: u64,
    pub uploads: u64,
    pub snapshots: BTreeSet<SnapshotName>,
}

/// Scans every bucket that has used the key. Blocks.
pub fn usage(view: &View, name: &KeyName, agreed: AgreedTime) -> Result<Vec<KeyUsage>, Fault> {
    let mut all = Vec::new();
    for (bucket, record) in buckets_of(view, name)? {
        let found = scan(view, name, bucket, record.name, agreed)?;
        if found.versions + found.removed_versions + found.uploads > 0 {
            all.push(found);
        }
    }
    Ok(all)
}

pub(super) fn locked_versions(view: &View, name: &KeyName, agreed: AgreedTime) -> Result<u64, Fault> {
    let mut locked = 0;
    for (bucket, record) in buckets_of(view, name)? {
        if record.lock.is_some() {
            locked += scan(view, name, bucket, record.name, agreed)?.locked;
        }
    }
    Ok(locked)
}

fn buckets_of(view: &View, name: &KeyName) -> Result<Vec<(BucketId, BucketRecord)>, Fault> {
    let rows = named_keys::key_rows(view, None)?.into_iter();
    let rows = rows.filter(|(place, row)| named_keys::wraps(place) && row.master == name.as_str());
    let ids: BTreeSet<_> = rows.map(|(place, _)| place.bucket).collect();
    let mut buckets = Vec::new();
    for id in ids {
        buckets.extend(history::live_or_deleted_bucket(view, id)?.map(|record| (id, record)));
    }
    Ok(buckets)
}

fn scan(
    view: &View,
    name: &KeyName,
    id: BucketId,
    bucket: BucketName,
    agreed: AgreedTime,
) -> Result<KeyUsage, Fault> {
    let uses_key =
        |content: &Content| named_keys::of_content(view, content).map(|key| key.as_ref() == Some(name));
    let snapshots = history::snapshots(view, id)?;
    let clock = lock_time(view, agreed)?;
    let mut found = KeyUsage {
        bucket,
        is_deleted: queries::bucket(view, id)?.is_none(),
        versions: 0,
        bytes: 0,
        locked: 0,
        removed_versions: 0,
        uploads: 0,
        snapshots: BTreeSet::new(),
    };
    for row in rows::versions(view, id, VersionStart::Beginning) {
        if let (_, VersionEntry::Object(object)) = row?
            && uses_key(&object.content)?
        {
            found.versions += 1;
            found.bytes += object.size;
            found.locked += u64::from(object.attributes().is_some_and(|attributes| {
                attributes.legal_hold
                    || attributes
                        .retention
                        .is_some_and(|lock| lock.is_binding(clock, false))
            }));
            let later = snapshots
                .iter()
                .filter(|(_, snapshot)| object.version < snapshot.at.position);
            found.snapshots.extend(later.map(|(name, _)| name.clone()));
        }
    }
    for row in rows::removed_objects(view, id) {
        let row = row?;
        if uses_key(&row.object.content)? {
            found.removed_versions += 1;
            let holding = snapshots
                .iter()
                .filter(|(_, snapshot)| snapshot.holds(row.object.version, row.removed.position));
            found.snapshots.extend(holding.map(|(name, _)| name.clone()));
        }
    }
    for row in rows::uploads(view, id) {
        found.uploads += u64::from(uses_key(&Content::Manifest(row?.1))?);
    }
    Ok(found)
}

/// Describes what can still recover a destroyed key, and what ends that. The cluster cannot see whether an operator has
/// deleted a kit or a backup of Vault, so it never declares the erasure complete.
pub fn remaining_copies(tables: &impl ReadTables, record: &NamedKeyRecord) -> Result<Vec<String>, Fault> {
    let (NamedKeyState::Destroyed, Some(destroyed)) = (record.state, record.destruction) else {
        return Ok(Vec::new());
    };
    let time = moment(destroyed.0);
    let mut lines = vec![format!(
        "The wrapped key remains in metadata backups, data directories and keyrings written before {time}, \
         including those on dead disks."
    )];
    if queries::keyring(tables)?.is_some_and(|keyring| keyring.revision < record.index) {
        lines.push("The current keyring on the backends has not been replaced yet.".to_owned());
    }
    let masters = if record.transit_key.is_empty() {
        ""
    } else {
        ", together with the Transit key"
    };
    lines.push(format!(
        "The master keys in use until then, and recovery kits with them, can unwrap it{masters}. To end that, rotate \
         the master key after that time, and delete every copy of the earlier master keys and kits."
    ));
    if !record.transit_key.is_empty() {
        lines.push(format!(
            "Deleting Transit key {} from Vault and from Vault's backups also ends it.",
            record.transit_key
        ));
    }
    lines.push(
        "Object names, metadata, and copies that were exported or replicated are not erased.".to_owned(),
    );
    lines.push(
        "A node's read cache may keep plaintext in memory until it restarts, but serves none.".to_owned(),
    );
    Ok(lines)
}
