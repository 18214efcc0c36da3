//! Names the later changes that a recovery takes back, or their kinds if no later state shows them.

use std::collections::BTreeSet;

use node_config::Config;
use node_crypto::ClusterSecret;
use node_storage::lock_text::lock_of;
use node_storage::rows;
use raft::View;
use raft_machine::Fault;
use raft_machine::queries::{self, VersionStart};
use raft_types::BucketId;
use raft_types::keys::Table;
use raft_types::records::{DocumentKind, VersionEntry};
use raft_types::rules::recovery::{Carried, OnRebuild, OnRestore, RolledBack};

use super::facts::{self, Describe, Facts};
use super::{restore_rules, settings};
use crate::rebuild::history::same_version;

/// Lists the differences from `later` that remain after carrying over. `is_branch` says that `later` does not
/// descend from the recovered state, as when a restore is undone, so a difference need not be a later change.
pub(super) fn list(
    recovered: &View,
    later: &View,
    config: &Config,
    secret: Option<&ClusterSecret>,
    is_branch: bool,
) -> Result<Vec<String>, Fault> {
    let compare = if is_branch {
        facts::differences
    } else {
        facts::changes
    };
    let changes = |describe: Describe| compare(recovered, later, describe);
    let mut lines = Vec::new();
    for rule in restore_rules() {
        lines.extend(match rule {
            OnRestore::Carried(Carried::NamedKeys) => changes(Facts::named_keys)?,
            OnRestore::Carried(Carried::WebsiteHosts) => changes(Facts::website_hosts)?,
            OnRestore::Carried(Carried::ReplicationRoles) => changes(Facts::replication_roles)?,
            OnRestore::Carried(Carried::Users) => changes(Facts::users)?,
            OnRestore::Carried(Carried::Settings) => {
                let subject = if is_branch {
                    "setting"
                } else {
                    "the change of setting"
                };
                let keys = settings::changed_keys(recovered, later, secret, &config.cluster)?;
                keys.iter()
                    .map(|key| format!("{subject} {key}"))
                    .collect::<Vec<_>>()
            }
            OnRestore::Carried(Carried::JoinTokens) => changes(Facts::join_tokens)?,
            OnRestore::Carried(Carried::Objects) => objects(recovered, later, is_branch)?,
            OnRestore::Carried(Carried::Buckets) => changes(Facts::buckets)?,
            OnRestore::Carried(Carried::Documents) => changes(Facts::documents)?,
            OnRestore::RolledBack(RolledBack::History) => changes(Facts::history)?,
            OnRestore::RolledBack(RolledBack::Snapshots) => changes(Facts::snapshots)?,
            OnRestore::RolledBack(RolledBack::Uploads) => changes(Facts::uploads)?,
            OnRestore::RolledBack(RolledBack::Cluster) => changes(Facts::cluster)?,
            OnRestore::RolledBack(RolledBack::BucketKeys) => changes(Facts::bucket_keys)?,
            OnRestore::RolledBack(RolledBack::Backends) => changes(Facts::backends)?,
            OnRestore::RolledBack(RolledBack::Jobs) => changes(Facts::jobs)?,
            OnRestore::RolledBack(RolledBack::Transfers) => changes(Facts::transfers)?,
            OnRestore::RolledBack(RolledBack::FormerNames) => changes(Facts::former_names)?,
            OnRestore::RolledBack(RolledBack::Usage) => {
                // Every request changes the usage, but only a budget depends on it.
                if !settings::has_budgets(recovered, secret, &config.cluster)? {
                    continue;
                }
                changes(Facts::usage)?
            }
            // Every later logout and revocation is carried over.
            OnRestore::Carried(Carried::Logouts | Carried::Revoked)
            | OnRestore::Bookkeeping
            | OnRestore::Reset => continue,
        });
    }
    Ok(lines)
}

/// The warning for changes that no state at hand has recorded.
pub(super) fn unknown_changes() -> String {
    format!(
        "any changes after the last known state are taken back too; check {}",
        list_subjects(|_| true)
    )
}

/// The warning of a rebuild that has no backup.
pub fn lost_without_backup() -> String {
    let lost = list_subjects(|source| source == OnRebuild::BackupOnly);
    format!(
        "without a backup, deleted objects can return, and these are lost: {lost}; set them again before clients connect"
    )
}

/// Lists the subjects whose tables are all selected, and the selected document kinds.
fn list_subjects(is_selected: impl Fn(OnRebuild) -> bool) -> String {
    let others = Table::ALL.iter().filter(|table| !is_selected(table.on_rebuild()));
    let others: BTreeSet<_> = others.map(|table| table.on_restore()).collect();
    let rules = restore_rules();
    let subjects: Vec<_> = rules
        .difference(&others)
        .filter_map(|rule| rule.description())
        .collect();
    let documents = DocumentKind::ALL
        .iter()
        .filter(|kind| is_selected(kind.on_rebuild()));
    let documents: Vec<_> = documents.map(|kind| kind.description()).collect();
    format!(
        "{}, and each bucket's {}",
        subjects.join(", "),
        documents.join(", ")
    )
}

/// Describes the differences in objects as counts per bucket, because there may be millions.
fn objects(recovered: &View, later: &View, is_branch: bool) -> Result<Vec<String>, Fault> {
    let mut lines = Vec::new();
    for (bucket, record) in queries::buckets_after(recovered, None, usize::MAX)? {
        let name = &record.name;
        let theirs = queries::bucket_by_name(later, name)?.map_or(bucket, |(id, _)| id);
        let mut returning = 0_u64;
        let mut changed = 0_u64;
        for row in rows::versions(recovered, bucket, VersionStart::Beginning) {
            let (key, VersionEntry::Object(object)) = row? else {
                continue;
            };
            let current = queries::current(later, theirs, &key)?;
            // By ETag, because a rebuild gives a recovered write a new version id.
            if current.is_none_or(|current| current.etag != object.etag) {
                let ours = queries::current(recovered, bucket, &key)?;
                returning += u64::from(ours.is_some_and(|ours| ours.version == object.version));
            }
            let same = same_version(later, bucket, &key, &object)?;
            changed += u64::from(same.is_some_and(|same| same.attributes() != object.attributes()));
        }
        if returning > 0 {
            let what = if is_branch {
                "keys that are current again"
            } else {
                "deletions and overwrites"
            };
            lines.push(format!("{what} in bucket {name} (objects: {returning})"));
        }
        if changed > 0 {
            lines.push(format!(
                "changes of tags, ACLs or locks in bucket {name} (versions: {changed})"
            ));
        }
    }
    // A rebuild recovers later writes, and has its own report of them.
    if !queries::rebuild_pending(recovered)? {
        for (bucket, record) in queries::buckets_after(later, None, usize::MAX)? {
            let (versions, locked) = count_absent(recovered, later, bucket)?;
            if versions > 0 {
                let name = record.name;
                let what = if is_branch {
                    "data that is now absent from"
                } else {
                    "writes to"
                };
                lines.push(format!(
                    "{what} bucket {name} (versions: {versions}, locked: {locked})"
                ));
            }
        }
    }
    Ok(lines)
}

/// The versions that only `later` has, and how many of them are locked.
fn count_absent(recovered: &View, later: &View, bucket: BucketId) -> Result<(u64, u64), Fault> {
    let mut versions = 0;
    let mut locked = 0;
    for row in rows::versions(later, bucket, VersionStart::Beginning) {
        if let (key, VersionEntry::Object(object)) = row?
            && same_version(recovered, bucket, &key, &object)?.is_none()
        {
            versions += 1;
            locked += u64::from(lock_of(&object).is_some());
        }
    }
    Ok((versions, locked))
}
