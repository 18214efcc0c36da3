//! Describes a named key, what it encrypts, and what can recover it.

use api_admin::proto::{NamedKey, NamedKeyReport, NamedKeyUsage};
use node_storage::keys::named;
use node_storage::metadata::AgreedTime;
use raft::View;
use raft_machine::{Fault, history, queries};
use raft_types::BucketId;
use raft_types::named_key::{DEFAULT_KEY, KeyName, NamedKeyRecord, NamedKeyState};

const NOT_ERASED: &str = "A destruction does not erase object names and metadata, exports, replicas at other sites, or \
    copies under another key.";
const IN_VAULT: &str = "To delete an earlier master key from Vault, raise min_decryption_version of its Transit key, \
    trim the older versions, and delete Vault's backups of them.";

pub(super) fn summary(tables: &View, name: &KeyName, record: &NamedKeyRecord) -> Result<NamedKey, Fault> {
    let mut key = NamedKey {
        name: name.to_string(),
        state: match record.state {
            NamedKeyState::Scheduled => "scheduled".to_owned(),
            other => other.name().to_owned(),
        },
        versions: record.versions,
        transit_key: (!record.transit_key.is_empty()).then(|| record.transit_key.clone()),
        users: record.users.iter().map(ToString::to_string).collect(),
        ..NamedKey::default()
    };
    for &bucket in &record.buckets {
        key.buckets.push(bucket_label(tables, bucket)?);
    }
    key.is_default = name.as_str() == DEFAULT_KEY;
    key.created_ms = record.created.0;
    key.destruction_ms = record.destruction.map(|time| time.0);
    Ok(key)
}

/// The name of a bucket, or its id once it is gone.
pub(super) fn bucket_label(tables: &View, id: BucketId) -> Result<String, Fault> {
    let bucket = history::live_or_deleted_bucket(tables, id)?;
    Ok(bucket.map_or_else(|| id.to_string(), |bucket| bucket.name.to_string()))
}

/// Blocks on the disk.
pub(super) fn full(
    tables: &View,
    name: &KeyName,
    record: &NamedKeyRecord,
    agreed: AgreedTime,
) -> Result<NamedKeyReport, Fault> {
    let mut report = NamedKeyReport {
        key: Some(summary(tables, name, record)?),
        ..NamedKeyReport::default()
    };
    for found in named::usage(tables, name, agreed)? {
        let usage = NamedKeyUsage {
            bucket: found.bucket.to_string(),
            is_deleted: found.is_deleted,
            versions: found.versions,
            bytes: found.bytes,
            locked: found.locked,
            removed_versions: found.removed_versions,
            uploads: found.uploads,
            snapshots: found.snapshots.iter().map(ToString::to_string).collect(),
        };
        report.usage.push(usage);
    }
    if name.as_str() != DEFAULT_KEY {
        report.recovery = match record.state {
            NamedKeyState::Destroyed => named::remaining_copies(tables, record)?,
            _ => vec![forecast(record), NOT_ERASED.to_owned()],
        };
        if let Some(peer) = raft_machine::pair::get(tables)?.and_then(|pair| pair.peer) {
            let copy = format!("The site {} has its own key. Destroy that too.", peer.endpoint);
            report.recovery.push(copy);
        }
        if queries::master_keys(tables)?
            .iter()
            .any(|master| !master.sealed.is_empty())
        {
            report.recovery.push(IN_VAULT.to_owned());
        }
    }
    Ok(report)
}

/// What could recover a key that is not destroyed yet.
fn forecast(record: &NamedKeyRecord) -> String {
    let end = match record.transit_key.as_str() {
        "" => "you then rotate the master key, and delete every earlier master key and the recovery kits that hold one".to_owned(),
        transit => format!("you then delete the Transit key {transit} and its backups in Vault"),
    };
    format!(
        "After a destruction, earlier metadata backups, keyrings and metadata disks can still recover the key. That \
         ends when {end}."
    )
}
