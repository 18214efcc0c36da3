//! Sends to a plain destination, where every write becomes its key's current version.

use std::sync::Arc;

use api_s3::documents::replication::ReplicationRule;
use bytes::Bytes;
use futures_util::TryStreamExt;
use node_backend::plain::{Attribute, Retention};
use node_backend::{ErrorKind, Operation, ReadBody};
use raft_machine::queries::{self, VersionListEntry, VersionStart, VersionsQuery};
use raft_machine::{Fault, ReadTables, replication};
use raft_types::records::{ObjectRecord, VersionEntry};
use raft_types::replication::{MAX_AHEAD, MAX_TEXT, Progress};
use raft_types::{BackendName, MillisUtc, ObjectKey, VersionId, reserved};

use super::failure::{BEHIND, HIDDEN, RENAMED, SUPERSEDED, may_overtake};
use super::listing::RemoteVersion;
use super::send::{OutgoingVersion, new_version};
use super::{Error, Link, Scope};
use crate::objects::{export, state_fault};

/// Only AWS is known to keep empty segments. Stores that map keys to paths drop them.
fn may_rename(destination: &str, key: &str) -> bool {
    (key.starts_with('/') || key.contains("//")) && !destination.contains("s3.amazonaws.com")
}

/// MinIO keeps only the current version of a folder, as the null version.
pub(super) fn is_folder(key: &ObjectKey, size: u64) -> bool {
    size == 0 && key.as_str().ends_with('/')
}

impl Link {
    pub(super) async fn send_to_plain(
        &self,
        item: &OutgoingVersion,
        rule: &ReplicationRule,
    ) -> Result<Progress, Error> {
        if let Some(id) = &item.tracked.remote {
            if let VersionEntry::Object(object) = &item.entry {
                self.update_attributes(item, object, id).await?;
            }
            return Ok(Progress::Sent(id.clone()));
        }
        if may_rename(&self.goal.destination, item.key.as_str()) {
            return Err(Error::new(Scope::Version, RENAMED));
        }
        if let Some(id) = self.check_top(item).await? {
            return Ok(Progress::Outdated(id));
        }
        let VersionEntry::Object(object) = &item.entry else {
            // Without versioning, the same request would destroy the object.
            self.check_versioning().await?;
            let id = self.writer()?.put_marker(item.key.as_str()).await?;
            // A store may add no marker to a key that it does not have.
            return Ok(id
                .filter(|id| id.len() <= MAX_TEXT)
                .map_or(Progress::Skipped, Progress::Sent));
        };
        let mut version = new_version(self, item, object, rule).await?;
        if version.parts.len() > self.writer()?.max_parts() {
            version.parts.clear();
        }
        if version.parts.is_empty() || reserved::get(&object.metadata, reserved::KMS_KEY).is_some() {
            export::note_etag(&mut version.details.head);
        }
        // An empty body has no piece for `require_versioning` to hold back.
        if object.size == 0 {
            self.check_versioning().await?;
        }
        let id = self.upload(item, object, &version).await?;
        if self.omits_retention(item, object, &version) {
            return Ok(Progress::Outdated(id));
        }
        Ok(Progress::Sent(id))
    }

    /// Holds back a body's last piece until a plain destination confirms that versioning is enabled. Without versioning,
    /// the upload would replace the key's null version. An upload can take hours, so a check at its start is not enough.
    pub(super) fn require_versioning(&self, body: ReadBody, store: &Arc<BackendName>) -> ReadBody {
        if self.peer.is_some() {
            return body;
        }
        let mut left = body.length();
        let mut unchecked = Some((self.clone(), Arc::clone(store)));
        let check = move |piece: Bytes| {
            left = left.saturating_sub(piece.len() as u64);
            let due = unchecked.take_if(|_| left == 0);
            async move {
                if let Some((link, store)) = due
                    && let Err(cause) = link.check_versioning().await
                {
                    let error = node_backend::Error::new(ErrorKind::Unavailable, Operation::Put, &store);
                    return Err(error.with_source(cause));
                }
                Ok(piece)
            }
        };
        body.map_stream(|pieces| Box::pin(pieces.and_then(check)))
    }

    /// Fails unless the version belongs on top at the destination. Returns its id if an earlier try has put it there.
    async fn check_top(&self, item: &OutgoingVersion) -> Result<Option<String>, Error> {
        let version = item.entry.version();
        let mut previous = item.follows.clone();
        if previous.is_none() {
            let link = self.clone();
            let found = item.view.query_on_disk(item.key.clone(), move |view, key| {
                predecessor(&link, view.tables(), key, version).map_err(state_fault)
            });
            previous = found
                .await?
                .1
                .map_err(|reason| Error::new(Scope::Version, reason))?;
        }
        // A change of attributes clears the failure that a comparison has recorded.
        if !item.is_in_doubt && !item.is_revised() {
            return Ok(None);
        }
        let top = self.history(item.key.as_str()).await?.pop();
        let Some(top) = top.filter(|top| previous.as_ref() != Some(&top.id)) else {
            return Ok(None);
        };
        let is_same = match (&item.entry, &top.content) {
            (VersionEntry::Object(object), Some((_, size))) if *size == object.size => {
                let there = self.store.describe(item.key.as_str(), Some(&top.id)).await?;
                export::is_current(&there.head, &export::details_of(object)?.head)
            }
            (VersionEntry::DeleteMarker(_), None) => true,
            _ => false,
        };
        if !is_same && self.is_superseded(version, item.entry.modified(), &top) {
            return Err(Error::new(Scope::Version, SUPERSEDED));
        }
        // A null version with this content is no replica, because an unversioned write would replace it.
        let is_replica = top.id != "null" || top.content.is_none() || is_folder(&item.key, item.size());
        Ok((is_same && is_replica).then_some(top.id))
    }

    /// Whether `top`, which this cluster does not know, may be newer than a version that predates the rules or a
    /// recovery. After a recovery that is likely, so the clocks may differ by as much as signatures allow.
    pub(super) fn is_superseded(&self, version: VersionId, modified: MillisUtc, top: &RemoteVersion) -> bool {
        if version.incarnation < self.goal.incarnation.counter || modified < self.recovered {
            return top.modified.0.saturating_add(MAX_AHEAD) > modified.0;
        }
        version < self.since && top.modified > modified
    }

    /// An attribute that no client has changed since the last recovery may be outdated, so it only fills a gap.
    async fn update_attributes(
        &self,
        item: &OutgoingVersion,
        object: &ObjectRecord,
        id: &str,
    ) -> Result<(), Error> {
        let key = item.key.as_str();
        let here = export::details_of(object)?;
        let there = self.store.describe(key, Some(id)).await?;
        let revisions = item.tracked.revisions;
        let is_changed = |revision: u64| revision > self.recovered.0;
        let store = self.writer()?;
        if is_changed(revisions.legal_hold) || (here.legal_hold && !there.legal_hold) {
            store
                .put_attribute(key, id, Attribute::LegalHold(here.legal_hold))
                .await?;
        }
        if is_changed(revisions.tags) || (there.tags.is_empty() && !here.tags.is_empty()) {
            store.put_attribute(key, id, Attribute::Tags(here.tags)).await?;
        }
        let mut now = self.gateway.parts.metadata.agreed_now();
        if here
            .retention
            .is_some_and(|held| !export::is_in_force(&held, now))
        {
            // Agreed time may be ahead. If the store refuses the date, it is retried until the lock clock passes it.
            now = self.gateway.lock_time(item.view.tables())?.unwrap_or(now);
        }
        if let Some(change) = retention_change(
            here.retention,
            there.retention,
            is_changed(revisions.retention),
            now,
        ) {
            store.put_attribute(key, id, change).await?;
        }
        Ok(())
    }
}

/// Never weakens a compliance retention, and a governance retention only if `may_weaken`.
pub(super) fn retention_change(
    wanted: Option<Retention>,
    held: Option<Retention>,
    may_weaken: bool,
    now: MillisUtc,
) -> Option<Attribute> {
    let mut wanted = wanted.filter(|wanted| export::is_in_force(wanted, now));
    let held = held.filter(|held| export::is_in_force(held, now));
    if let Some(held) = held.filter(|held| held.is_compliance || !may_weaken) {
        let wanted = wanted.get_or_insert(held);
        wanted.is_compliance |= held.is_compliance;
        wanted.until_ms = wanted.until_ms.max(held.until_ms);
    }
    // Some stores keep whole seconds.
    let end = |retention: Option<Retention>| retention.map(|retention| retention.until_ms / 1000);
    let mode = |retention: Option<Retention>| retention.map(|retention| retention.is_compliance);
    let changes_mode = mode(wanted) != mode(held);
    (changes_mode || end(wanted) != end(held)).then_some(Attribute::Retention {
        retention: wanted,
        bypasses_governance: held.is_some() && (changes_mode || end(wanted) < end(held)),
    })
}

/// The remote id of the key's newest sent version, or why `version` must not follow it.
fn predecessor(
    link: &Link,
    tables: &impl ReadTables,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Result<Option<String>, &'static str>, Fault> {
    let bucket = link.bucket;
    let prefix = Bytes::copy_from_slice(key.as_bytes());
    let mut query = VersionsQuery {
        bucket,
        prefix,
        delimiter: Bytes::new(),
        start: VersionStart::Beginning,
        limit: 8,
    };
    loop {
        let page = queries::list_versions(tables, &query)?;
        for listed in page.entries {
            let other = match listed {
                VersionListEntry::Version {
                    key: found, entry, ..
                } if found == *key => entry,
                _ => return Ok(Ok(None)),
            };
            let is_older = other.version() < version;
            let remote = replication::tracked(tables, bucket, other.version(), other.modified())?.remote;
            if remote.is_some() {
                return Ok(if is_older { Ok(remote) } else { Err(SUPERSEDED) });
            }
            if is_older
                && let Some(row) = replication::pending_version(tables, bucket, other.version())?
                && !row.failure.as_deref().is_some_and(may_overtake)
            {
                return Ok(Err(BEHIND));
            }
            // A store may add no marker to a key that it lacks, so a marker can be sent and have no remote id. An older
            // version that followed it would make the deleted object readable there.
            if other.version() > version
                && matches!(other, VersionEntry::DeleteMarker(_))
                && link.rule_for(key, &other, false).is_some()
                && replication::pending_version(tables, bucket, other.version())?.is_none()
            {
                return Ok(Err(HIDDEN));
            }
        }
        let Some(next) = page.next else {
            return Ok(Ok(None));
        };
        query.start = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clients_change_weakens_governance() {
        let lock = |is_compliance, shift: u32| {
            Some(Retention {
                is_compliance,
                until_ms: 1 << shift,
            })
        };
        let set = |retention, bypasses_governance| {
            Some(Attribute::Retention {
                retention,
                bypasses_governance,
            })
        };
        for (wanted, held, may_weaken, expected) in [
            (lock(false, 44), None, false, set(lock(false, 44), false)),
            (lock(false, 45), lock(true, 44), true, set(lock(true, 45), false)),
            (lock(false, 44), lock(false, 45), false, None),
            (None, lock(false, 44), true, set(None, true)),
            (None, lock(true, 44), true, None),
            (None, lock(false, 1), true, None),
            (lock(true, 1), None, false, None),
            (lock(true, 3), None, false, set(lock(true, 3), false)),
        ] {
            assert_eq!(retention_change(wanted, held, may_weaken, MillisUtc(4)), expected);
        }
    }
}
