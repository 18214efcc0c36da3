//! Queries over bucket replication. See [`raft_types::replication`].

use bytes::Bytes;
use raft_types::commands::{Acl, TagSet};
use raft_types::keys::{KeyRange, Table, VersionKey};
use raft_types::pair::PairState;
use raft_types::records::{DocumentKind, Identity, MetadataPair, VersionEntry, VersionName};
use raft_types::replication::{
    ListPosition, ListedVersion, MAX_LISTED, Origin, PendingKey, PendingRecord, Rank, ReceivedKey, Replica,
    ReplicaAttributes, Report, ReportKey, Revisions, Role, SiteKey, SiteRecord, TrackedKey, TrackedRecord,
    VersionPage,
};
use raft_types::{BucketId, Digest, ETag, MillisUtc, ObjectKey, Record, VersionId};

use crate::fault::Fault;
use crate::port::{ReadTables, StorageFault};
use crate::queries::{self, Lookup, VersionListEntry, VersionStart, VersionsQuery};
use crate::{pair, rows};

/// Noncurrent entries that are searched for the place of a late version. An even older one goes beneath these.
pub(crate) const MAX_DEPTH: usize = 1000;

/// The replication state of a bucket.
pub fn site(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<SiteRecord>, Fault> {
    let stored = rows::get(tables, &SiteKey { bucket })?;
    stored.map(|site| with_pair(tables, bucket, site)).transpose()
}

/// A covered bucket takes its role from the pair's row, so that all buckets switch in one command.
fn with_pair(tables: &impl ReadTables, bucket: BucketId, mut site: SiteRecord) -> Result<SiteRecord, Fault> {
    if site.is_covered() {
        site.role = pair::get(tables)?.map(|pair| match pair.state {
            PairState::Primary => Role::Primary,
            _ => Role::Standby,
        });
        // A restore can bring the row back without its pair.
        site.user = site.role.and(site.user);
        site.has_rule = site.role.is_some() || has_document(tables, bucket)?;
    }
    Ok(site)
}

pub(crate) fn has_document(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    Ok(queries::document(tables, bucket, DocumentKind::Replication)?.is_some())
}

/// Every bucket that has one.
pub fn sites(tables: &impl ReadTables) -> Result<Vec<(BucketId, SiteRecord)>, Fault> {
    let page = rows::page::<SiteKey>(tables, &KeyRange::of_table(Table::Sites), None, usize::MAX)?;
    page.into_iter()
        .map(|(key, site)| Ok((key.bucket, with_pair(tables, key.bucket, site)?)))
        .collect()
}

/// Whether a bucket refuses clients' writes.
pub fn is_standby(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    Ok(site(tables, bucket)?.is_some_and(|site| site.is_standby()))
}

/// The last report that a bucket received as a standby.
pub fn report(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<Report>, Fault> {
    rows::get(tables, &ReportKey { bucket })
}

fn identity(tables: &impl ReadTables) -> Result<Identity, Fault> {
    let missing = || StorageFault::new("read the cluster's identity", "its row is missing");
    Ok(queries::identity(tables)?.ok_or_else(missing)?)
}

/// Identifies a bucket until it is deleted, or its cluster is restored or rebuilt.
pub fn instance(tables: &impl ReadTables, bucket: BucketId) -> Result<String, Fault> {
    let identity = identity(tables)?;
    Ok(format!("{}/{}/{bucket}", identity.cluster, identity.incarnation))
}

/// The value of `PeerSite::first` for a bucket that was created at this time.
pub fn first_origin(tables: &impl ReadTables, created: MillisUtc) -> Result<Origin, Fault> {
    let version = VersionId {
        incarnation: identity(tables)?.incarnation.counter,
        index: 0,
        position: 0,
    };
    Ok(written_here(tables, version, created)?.origin)
}

/// Whether a comparison is due for a reason on this side, so that the pending rows may be incomplete.
pub fn is_comparing(tables: &impl ReadTables, site: &SiteRecord) -> Result<bool, Fault> {
    let due = (site.round, identity(tables)?.incarnation);
    let done = site.compared.as_ref().map(|done| (done.round, done.incarnation));
    Ok(site.has_rule && done != Some(due))
}

/// At most `limit` pending versions, by id.
pub fn pending(
    tables: &impl ReadTables,
    bucket: BucketId,
    after: Option<VersionId>,
    limit: usize,
) -> Result<Vec<(VersionId, PendingRecord)>, Fault> {
    let after = after.map(|version| PendingKey { bucket, version });
    let page = rows::page(
        tables,
        &KeyRange::under(Table::Pending, &bucket),
        after.as_ref(),
        limit,
    )?;
    Ok(page.into_iter().map(|(key, row)| (key.version, row)).collect())
}

/// The pending row of one version.
pub fn pending_version(
    tables: &impl ReadTables,
    bucket: BucketId,
    version: VersionId,
) -> Result<Option<PendingRecord>, Fault> {
    rows::get(tables, &PendingKey { bucket, version })
}

/// Whether lifecycle rules must not expire a version: it may have yet to be sent, or the primary decides that.
pub fn blocks_expiry(
    tables: &impl ReadTables,
    bucket: BucketId,
    version: VersionId,
    is_current: bool,
) -> Result<bool, Fault> {
    let Some(site) = site(tables, bucket)? else {
        return Ok(false);
    };
    if (is_current || site.is_covered()) && site.is_standby() {
        return Ok(true);
    }
    match rows::get(tables, &TrackedKey { bucket, version })? {
        Some(_) if pending_version(tables, bucket, version)?.is_some() => Ok(site.has_rule),
        Some(tracked) if tracked.remote.is_some() || tracked.received.is_some() => Ok(false),
        _ => is_comparing(tables, &site),
    }
}

/// A version or delete marker by its id, even if clients see it as `null`.
pub fn entry(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<VersionEntry>, Fault> {
    match queries::current(tables, bucket, key)? {
        Some(current) if current.version == version => Ok(Some(VersionEntry::Object(Box::new(current)))),
        _ => rows::get(
            tables,
            &VersionKey {
                bucket,
                key: key.clone(),
                version,
            },
        ),
    }
}

/// The newest of a key's entries whose ids are below `version`.
pub fn entry_before(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<VersionEntry>, Fault> {
    if let Some(current) = queries::current(tables, bucket, key)?.filter(|found| found.version < version) {
        return Ok(Some(VersionEntry::Object(Box::new(current))));
    }
    let range = VersionKey::of_object(bucket, key);
    let key = key.clone();
    let mut older = rows::page(tables, &range, Some(&VersionKey { bucket, key, version }), 1)?;
    Ok(older.pop().map(|(_, entry)| entry))
}

/// The entry beneath which a version of this rank belongs; `None` if it is the newest. Late versions beneath the same
/// entry keep the order of their arrival.
pub fn successor(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    rank: Rank,
) -> Result<Option<VersionId>, Fault> {
    let mut found = None;
    if let Some(current) = queries::current(tables, bucket, key)? {
        if tracked(tables, bucket, current.version, current.modified)?.rank() < rank {
            return Ok(None);
        }
        found = Some(current.version);
    }
    let mut entries = rows::scan::<_, VersionKey>(tables, &VersionKey::of_object(bucket, key))?;
    for _ in 0..MAX_DEPTH {
        let Some((row, entry)) = entries.take()? else {
            break;
        };
        if tracked(tables, bucket, row.version, entry.modified())?.rank() < rank {
            break;
        }
        if found.is_none() || !row.version.is_late() {
            found = Some(row.version);
        }
    }
    Ok(found)
}

/// The entry of a key that has this origin, whether it was received or written here.
pub fn entry_by_origin(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    origin: Origin,
) -> Result<Option<VersionEntry>, Fault> {
    let version =
        rows::get(tables, &ReceivedKey { bucket, origin })?.map_or(origin.position(), |row| row.version);
    match entry(tables, bucket, key, version)? {
        Some(entry) if tracked(tables, bucket, version, entry.modified())?.origin == origin => {
            Ok(Some(entry))
        }
        _ => Ok(None),
    }
}

/// The entry that a change of attributes is for.
pub fn addressed_entry(
    tables: &impl ReadTables,
    bucket: BucketId,
    new: &ReplicaAttributes,
) -> Result<Option<VersionEntry>, Fault> {
    let by_origin = entry_by_origin(tables, bucket, &new.key, new.origin)?;
    if by_origin.is_some() || new.version.is_none() {
        return Ok(by_origin);
    }
    let found = named_entry(tables, bucket, &new.key, new.version.as_ref())?;
    Ok(found.filter(|entry| new.site.as_ref().is_none_or(|site| site.etag == etag(entry))))
}

/// The entry of this name, or else the key's newest.
pub fn named_entry(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    name: Option<&VersionName>,
) -> Result<Option<VersionEntry>, Fault> {
    Ok(match queries::lookup(tables, bucket, key, name)? {
        Lookup::Object(object) => Some(VersionEntry::Object(object)),
        Lookup::DeleteMarker(marker) => Some(VersionEntry::DeleteMarker(marker)),
        Lookup::Nothing => None,
    })
}

/// The value of `x-amz-replication-status` for a version.
pub fn status(
    tables: &impl ReadTables,
    bucket: BucketId,
    version: VersionId,
) -> Result<Option<&'static str>, Fault> {
    let Some(site) = site(tables, bucket)? else {
        return Ok(None);
    };
    let pending = pending_version(tables, bucket, version)?.filter(|_| site.has_rule);
    let tracked = rows::get(tables, &TrackedKey { bucket, version })?;
    Ok(match (pending, tracked) {
        (Some(pending), _) if pending.failure.is_some() => Some("FAILED"),
        (Some(_), _) => Some("PENDING"),
        (None, Some(tracked)) if tracked.received.is_some() => Some("REPLICA"),
        (None, Some(tracked)) if tracked.remote.is_some() => Some("COMPLETED"),
        (None, _) => None,
    })
}

/// What replication knows of a version. One without a row was written here, at its date.
pub fn tracked(
    tables: &impl ReadTables,
    bucket: BucketId,
    version: VersionId,
    modified: MillisUtc,
) -> Result<TrackedRecord, Fault> {
    match rows::get(tables, &TrackedKey { bucket, version })? {
        Some(tracked) => Ok(tracked),
        None => written_here(tables, version, modified),
    }
}

pub(crate) fn written_here(
    tables: &impl ReadTables,
    version: VersionId,
    time: MillisUtc,
) -> Result<TrackedRecord, Fault> {
    let cluster = identity(tables)?.cluster;
    Ok(TrackedRecord {
        origin: Origin {
            time,
            cluster,
            version,
        },
        revisions: Revisions::default(),
        received: None,
        remote: None,
        expired: None,
    })
}

/// The identity with which an entry is sent.
#[must_use]
pub fn replica(entry: &VersionEntry, tracked: &TrackedRecord) -> Replica {
    Replica {
        origin: tracked.origin,
        modified: entry.modified(),
        revisions: tracked.revisions,
        etag: etag(entry),
        is_null: false,
        replaces_lost: false,
        expired: tracked.expired,
    }
}

/// `None` for a delete marker.
#[must_use]
pub fn etag(entry: &VersionEntry) -> Option<ETag> {
    match entry {
        VersionEntry::Object(object) => Some(object.etag),
        VersionEntry::DeleteMarker(_) => None,
    }
}

/// A page of a bucket's versions, for a comparison.
pub fn list(
    tables: &impl ReadTables,
    bucket: BucketId,
    after: Option<&ListPosition>,
) -> Result<VersionPage, Fault> {
    let start = after.map_or(VersionStart::Beginning, |after| match after.version {
        Some(version) => VersionStart::AfterVersion(after.key.clone(), VersionName::Id(version)),
        None => VersionStart::AfterKey(Bytes::copy_from_slice(after.key.as_bytes())),
    });
    let query = VersionsQuery {
        bucket,
        prefix: Bytes::new(),
        delimiter: Bytes::new(),
        start,
        limit: MAX_LISTED,
    };
    let page = queries::list_versions(tables, &query)?;
    let is_covered = pair::covering(tables, bucket)?.is_some();
    let mut versions = Vec::new();
    for item in page.entries {
        let VersionListEntry::Version { key, entry, .. } = item else {
            continue;
        };
        let (size, attributes) = match &entry {
            VersionEntry::Object(object) => (object.size, object.attributes()),
            VersionEntry::DeleteMarker(_) => (0, None),
        };
        let mut attributes = attributes.cloned().unwrap_or_default();
        if is_covered && !attributes.grants.is_empty() {
            // The ACL counts as a tag with a name that no real one has.
            let grants = attributes.grants;
            let name = String::new();
            let value = queries::revision_of(Acl { grants }.encode()).to_string();
            attributes.tags.push(MetadataPair { name, value });
        }
        versions.push(ListedVersion {
            key,
            version: entry.version(),
            is_null: entry.is_null(),
            replica: replica(
                &entry,
                &tracked(tables, bucket, entry.version(), entry.modified())?,
            ),
            size,
            tags: tags_digest(attributes.tags),
            retention: attributes.retention,
            legal_hold: attributes.legal_hold,
        });
    }
    let next = page.next.and(versions.last()).map(|last| ListPosition {
        key: last.key.clone(),
        version: Some(last.version),
    });
    Ok(VersionPage { versions, next })
}

/// The value of [`ListedVersion::tags`].
#[must_use]
pub fn tags_digest(mut tags: Vec<MetadataPair>) -> Option<Digest> {
    tags.sort_by(|a, b| a.name.cmp(&b.name));
    (!tags.is_empty()).then(|| queries::revision_of(TagSet { tags }.encode()))
}
