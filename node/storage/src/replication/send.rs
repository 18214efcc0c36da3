//! Sends one pending version.

use std::sync::Arc;

use api_s3::documents::replication::ReplicationRule;
use api_s3::port;
use node_backend::plain::{NewVersion, Part};
use raft_machine::{Fault, ReadTables, named_keys, queries, replication};
use raft_types::named_key::{DEFAULT_KEY, NamedKeyState};
use raft_types::records::{MetadataPair, ObjectAttributes, ObjectRecord, VersionEntry};
use raft_types::replication::{
    MAX_TEXT, PeerMarker, PeerRequest, PeerResponse, Progress, REPLICA_HEADER, Replica, ReplicaAttributes,
    Revisions, SiteAttributes, TrackedRecord,
};
use raft_types::{BucketId, Feature, ObjectKey, Record, VersionId, reserved};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::failure::{DESTROYED_KEY, LOST, UNVERSIONED_KEY};
use super::plain::is_folder;
use super::{Error, Link, Scope};
use crate::keys::named::{self, NamedKeyError};
use crate::metadata::RequestView;
use crate::objects::{RewriteError, export, is_lost, state_fault};

/// Limits concurrent uploads, and so their memory. Small objects never wait for large ones.
#[derive(Debug)]
pub(crate) struct UploadSlots {
    small: Semaphore,
    large: Semaphore,
}

impl UploadSlots {
    pub(crate) fn new(small: usize, large: usize) -> Self {
        Self {
            small: Semaphore::new(small),
            large: Semaphore::new(large),
        }
    }

    pub(crate) async fn take(&self, size: u64) -> Option<SemaphorePermit<'_>> {
        let slots = if size > Part::LARGEST_BUFFERED {
            &self.large
        } else {
            &self.small
        };
        slots.acquire().await.ok()
    }
}

/// A pending version, with the view that keeps its bytes.
pub(crate) struct OutgoingVersion {
    pub(crate) view: RequestView,
    pub(super) key: ObjectKey,
    pub(crate) entry: VersionEntry,
    pub(crate) tracked: TrackedRecord,
    /// Whether an earlier try may have stored it.
    pub(crate) is_in_doubt: bool,
    /// The remote id of its predecessor, if that has just been added to the destination.
    pub(crate) follows: Option<String>,
}

impl OutgoingVersion {
    /// The bytes that the destination lacks.
    pub(crate) fn size(&self) -> u64 {
        match &self.entry {
            VersionEntry::Object(object) if self.tracked.remote.is_none() => object.size,
            _ => 0,
        }
    }

    pub(super) fn is_revised(&self) -> bool {
        self.tracked.revisions != Revisions::default()
    }
}

impl Link {
    /// `None` if the version is gone.
    pub(crate) async fn read(
        &self,
        key: ObjectKey,
        version: VersionId,
    ) -> Result<Option<OutgoingVersion>, Error> {
        // Only a leader sends, and a change that this view lacks keeps the version pending.
        let view = self.gateway.parts.metadata.unconfirmed_view();
        let bucket = self.bucket;
        let found = view.query(key, move |view, key| {
            let read = || -> Result<_, Fault> {
                let Some(entry) = read_entry(view.tables(), bucket, key, version)? else {
                    return Ok(None);
                };
                let tracked = replication::tracked(view.tables(), bucket, version, entry.modified())?;
                Ok(Some((entry, tracked)))
            };
            read().map_err(state_fault)
        });
        let (key, found) = found.await?;
        Ok(found.map(|(entry, tracked)| OutgoingVersion {
            view,
            key,
            entry,
            tracked,
            is_in_doubt: false,
            follows: None,
        }))
    }

    pub(crate) async fn send(&self, item: &OutgoingVersion) -> Result<Progress, Error> {
        let Some(rule) = self.rule_for(&item.key, &item.entry, false) else {
            return Ok(Progress::Skipped);
        };
        let sent = if self.peer.is_some() {
            Box::pin(self.send_to_peer(item, rule)).await
        } else {
            Box::pin(self.send_to_plain(item, rule)).await
        };
        Box::pin(self.repeat_removal(item)).await?;
        match sent {
            Err(error) if error.is_full => {
                Box::pin(self.record_full_standby(item)).await?;
                Err(error)
            }
            Err(error) if error.scope == Scope::Gone && item.tracked.remote.is_some() => {
                Ok(Progress::Skipped)
            }
            sent => sent,
        }
    }

    async fn send_to_peer(&self, item: &OutgoingVersion, rule: &ReplicationRule) -> Result<Progress, Error> {
        let remote = item.tracked.remote.as_deref();
        // A received version is usually still at its origin. A mirror has compared both sides, and knows.
        if remote.is_some() || (item.tracked.received.is_some() && !self.is_mirror()) {
            match self.store_at_peer(attributes(self, item, remote)).await {
                Err(error) if error.scope == Scope::Gone && remote.is_none() => {}
                updated => return updated.map(Progress::Sent),
            }
        }
        let mut replica = replication::replica(&item.entry, &item.tracked);
        replica.is_null = self.pair.is_some() && item.entry.is_null();
        let VersionEntry::Object(object) = &item.entry else {
            return self.send_marker(&item.key, replica).await.map(Progress::Sent);
        };
        let mut version = new_version(self, item, object, rule).await?;
        export::add_checksum(&mut version, object);
        version
            .request_headers
            .push((REPLICA_HEADER, hex::encode(replica.encode())));
        let id = self.upload(item, object, &version).await?;
        let has_acl = self.pair.is_some() && object.attributes().is_some_and(|all| !all.grants.is_empty());
        // The peer ignores a repeated upload, even one with newer attributes.
        let is_outdated = has_acl || item.is_revised() || self.omits_retention(item, object, &version);
        if is_outdated
            && self
                .store_at_peer(attributes(self, item, Some(&id)))
                .await
                .is_err()
        {
            // The next try sends only the attributes, and reports their failure.
            return Ok(Progress::Outdated(id));
        }
        Ok(Progress::Sent(id))
    }

    /// Whether the upload lacks a retention that has ended only by agreed time, which may be ahead.
    pub(super) fn omits_retention(
        &self,
        item: &OutgoingVersion,
        object: &ObjectRecord,
        upload: &NewVersion,
    ) -> bool {
        let held = object.attributes().and_then(|attributes| attributes.retention);
        // If the lock clock cannot be read, the retention counts as binding.
        let now = || self.gateway.lock_time(item.view.tables()).unwrap_or_default();
        upload.details.retention.is_none() && held.is_some_and(|held| held.is_binding(now(), false))
    }

    async fn send_marker(&self, key: &ObjectKey, replica: Replica) -> Result<String, Error> {
        let key = key.clone();
        self.store_at_peer(PeerRequest::Marker(PeerMarker { key, replica }))
            .await
    }

    async fn store_at_peer(&self, request: PeerRequest) -> Result<String, Error> {
        match self.call(request).await? {
            PeerResponse::Stored(name) => Ok(name.to_string()),
            _ => Err(Error::unexpected_response()),
        }
    }

    /// Returns the remote id.
    pub(super) async fn upload(
        &self,
        item: &OutgoingVersion,
        object: &ObjectRecord,
        version: &NewVersion,
    ) -> Result<String, Error> {
        let store = self.writer()?;
        check_key(self, item.view.tables(), object)?;
        let upload = |throttle| {
            let source = (self.bucket, &item.key, object.clone());
            let link = self.clone();
            let name = Arc::clone(store.store_name());
            let guard = move |body| link.require_versioning(body, &name);
            self.gateway
                .export_version(item.view.clone(), source, store, version, throttle, guard)
        };
        let id = match Box::pin(self.gateway.parts.backends.pace().run(upload)).await {
            // Lost content reads like an outage, for which the key's later versions would wait. The metadata is asked
            // only after a failed read, because a suspect replica may still be readable.
            Err(RewriteError::Failed(port::Error::Unavailable { .. } | port::Error::Internal))
                if is_lost(item.view.tables(), object)? =>
            {
                return Err(Error::new(Scope::Version, LOST));
            }
            uploaded => uploaded?,
        };
        if let Some(id) = id.filter(|id| id.len() <= MAX_TEXT && (self.peer.is_some() || id != "null")) {
            return Ok(id);
        }
        if is_folder(&item.key, object.size) || (self.pair.is_some() && object.is_null) {
            return Ok("null".to_owned());
        }
        let record = queries::bucket(item.view.tables(), self.bucket)?;
        let name = record.map_or_else(|| "BUCKET".to_owned(), |record| record.name.to_string());
        // A store can exempt single keys from versioning, which must not hold up the others.
        Err(Error::new(
            Scope::Version,
            format!("{UNVERSIONED_KEY}, and run `holdfast admin buckets replication verify {name} --repair`"),
        ))
    }
}

/// Reads an entry, and adds the named key of its blobs, which the metadata of a rebuilt version may lack.
pub(super) fn read_entry(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<VersionEntry>, Fault> {
    let mut entry = replication::entry(tables, bucket, key, version)?;
    if let Some(VersionEntry::Object(object)) = &mut entry
        && reserved::get(&object.metadata, reserved::KMS_KEY).is_none()
        && let Some(name) = named_keys::of_object(tables, object)?
    {
        object.metadata.push(MetadataPair {
            name: reserved::KMS_KEY.to_owned(),
            value: name.to_string(),
        });
    }
    Ok(entry)
}

/// Tenants set the rules, so replication reads with the grants of the bucket and its owner. A site pair needs none.
fn check_key(link: &Link, tables: &impl ReadTables, object: &ObjectRecord) -> Result<(), Error> {
    let Some(name) = named_keys::of_object(tables, object)? else {
        return Ok(());
    };
    // Before the grant, which a destroyed key can never get.
    if named_keys::get(tables, &name)?.is_some_and(|key| key.state == NamedKeyState::Destroyed) {
        return Err(Error::new(Scope::Version, DESTROYED_KEY));
    }
    let record = queries::bucket(tables, link.bucket)?;
    let owner = record.as_ref().map(|record| record.owner.as_str());
    match named::authorize(tables, &name, owner, link.bucket) {
        Ok(_) => Ok(()),
        Err(NamedKeyError::NotGranted(_)) if link.pair.is_some() => Ok(()),
        Err(error) => Err(Error::new(
            Scope::Version,
            format!("its named key cannot be used at this site: {error}"),
        )),
    }
}

fn attributes(link: &Link, item: &OutgoingVersion, remote: Option<&str>) -> PeerRequest {
    let attributes = match &item.entry {
        VersionEntry::Object(object) => object.attributes().cloned().unwrap_or_default(),
        VersionEntry::DeleteMarker(_) => ObjectAttributes::default(),
    };
    PeerRequest::Attributes(ReplicaAttributes {
        key: item.key.clone(),
        origin: item.tracked.origin,
        version: remote.and_then(|id| id.parse().ok()),
        revisions: item.tracked.revisions,
        tags: attributes.tags,
        retention: attributes.retention,
        legal_hold: attributes.legal_hold,
        site: link.pair.is_some().then_some(SiteAttributes {
            grants: attributes.grants,
            etag: replication::etag(&item.entry),
        }),
    })
}

pub(super) async fn new_version(
    link: &Link,
    item: &OutgoingVersion,
    object: &ObjectRecord,
    rule: &ReplicationRule,
) -> Result<NewVersion, Error> {
    let kms_key = reserved::get(&object.metadata, reserved::KMS_KEY);
    let kms_context = reserved::get(&object.metadata, reserved::KMS_CONTEXT);
    let is_peer = link.peer.is_some();
    // Another store has its own name for its default key.
    let own_key = kms_key.filter(|name| is_peer || *name != DEFAULT_KEY);
    let replica_key = kms_key.and(rule.replica_key()).or(own_key);
    // A standby can refuse the encryption or the class, so a pair states them only once its upgrade is finalized.
    let keeps_form = is_peer && queries::has_feature(item.view.tables(), Feature::PublicVersionIds)?;
    let encryption = match kms_key {
        Some(_) => Some("aws:kms"),
        None if keeps_form && export::is_encrypted(&item.view, link.bucket, object)? => Some("AES256"),
        None => None,
    };
    let own_class = object.storage_class.as_deref().filter(|_| keeps_form);
    let headers = [
        ("x-amz-storage-class", rule.storage_class().or(own_class)),
        ("x-amz-server-side-encryption", encryption),
        ("x-amz-server-side-encryption-aws-kms-key-id", replica_key),
        ("x-amz-server-side-encryption-context", kms_context),
    ];
    let parts = export::parts_of(&item.view, object).await?;
    let headers = headers
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?.to_owned())));
    let mut details = export::details_of(object)?;
    let now = link.gateway.parts.metadata.agreed_now();
    // Stores refuse a date in the past.
    details.retention = details.retention.filter(|held| export::is_in_force(held, now));
    // Clients get this type for an object without one. The SDK would send another.
    let content_type = details.head.headers.entry("content-type".to_owned());
    content_type.or_insert_with(|| "binary/octet-stream".to_owned());
    Ok(NewVersion {
        details,
        parts,
        object_headers: headers.collect(),
        request_headers: Vec::new(),
    })
}
