//! Compares the source of an import or migration with its bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api_s3::port::{ByteRange, Error};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use node_backend::plain::{Details, History, PlainStore, ScanPage, ScanQuery, Version};
use node_backend::{Class, Reply, backoff};
use node_common::chain;
use raft_machine::queries::{self, KeyWriter, Lookup, VersionListEntry, VersionStart, VersionsQuery};
use raft_machine::{Fault, ReadTables};
use raft_types::keys::TransferKey;
use raft_types::records::{
    Content, ObjectRecord, Original, SkippedRecord, Tally, TransferSpec, VersionEntry, VersionName,
};
use raft_types::{BucketId, ObjectKey};

use super::compare::have_same_bytes;
use super::external::shown_etag;
use super::lost_copies::{LOST, is_lost};
use super::source_metadata::{check_attributes, check_headers};
use super::{old_versions, superseded};
use crate::objects::encryption::rewrite::RewriteError::{self, Impossible};
use crate::objects::encryption::rewrite::USER;
use crate::objects::extra_slots::ObjectSlots;
use crate::objects::gateway::Gateway;

const RETRIES: u32 = 6;
const LONGEST_DELAY: Duration = Duration::from_secs(30);

pub(crate) const MISSING: &str = "it is not in the bucket; run the transfer again";
pub(crate) const CHANGED: &str =
    "the bucket holds other content; `migrate --update` takes over changes of the source";
pub(crate) const OTHER_BYTES: &str =
    "its bytes differ from the bucket's; upload the right ones with an S3 client";
const MISSING_VERSION: &str =
    "the bucket lacks one of its versions or delete markers, which was not copied yet or was deleted since";
const NOT_COPIED: &str = "its bytes are only at the source; migrate again, or import with --copy";
const UNREADABLE: &str = "it cannot be read from the bucket; check the backends with `holdfast admin status`. If \
    `holdfast admin backends lost` lists it, run `migrate --update` or upload it with an S3 client, or, with \
    --versions, migrate into a new bucket";
const SAME_SIZE: &str =
    "the bucket's version has its size, but is neither newer nor known to be its copy; pass --bytes";

/// Compares the source of one transfer with its bucket, page by page.
#[derive(Debug)]
pub struct Verifier {
    pub gateway: Gateway,
    pub store: Arc<dyn PlainStore>,
    pub transfer: TransferKey,
    pub spec: TransferSpec,
    /// Whether both sides are read. Otherwise only their metadata is compared.
    pub reads_bytes: bool,
}

/// The result for one page of the source.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The versions that the bucket holds in blobs.
    pub matching: Tally,
    /// How many of them only size and time identify.
    pub unproven: u64,
    /// Keys that were overwritten or deleted in the bucket.
    pub superseded: u64,
    /// All other entries, by their names at the source.
    pub differences: Vec<SkippedRecord>,
    /// Why noncurrent versions need the source, if the migration leaves them out. Set on the last page.
    pub old_versions: Option<String>,
    /// The cursor of the next page.
    pub next: Option<String>,
}

impl Comparison {
    pub(crate) fn count(&mut self, key: String, verdict: Result<Verdict, RewriteError>) {
        match verdict {
            Ok(verdict) => {
                self.superseded += u64::from(verdict.is_superseded);
                for pair in verdict.pairs {
                    self.matching.add(pair.source.size);
                    self.unproven += u64::from(!pair.is_proven);
                }
            }
            Err(error) => self.differences.push(SkippedRecord {
                key,
                reason: chain(&error),
            }),
        }
    }
}

/// The result for a key without a difference.
#[derive(Default)]
pub(crate) struct Verdict {
    pub(crate) pairs: Vec<Pair>,
    /// Whether a client's write or delete stands in for a version of the source.
    pub(crate) is_superseded: bool,
}

/// A version at the source and its counterpart in the bucket.
pub(crate) struct Pair {
    pub(crate) source: Version,
    pub(crate) copy: Box<ObjectRecord>,
    pub(crate) is_proven: bool,
    pub(crate) is_lost: bool,
}

impl Verifier {
    /// Fails only if the source cannot be listed. An object that cannot be read is a difference.
    pub async fn page(&self, cursor: &str) -> node_backend::Result<Comparison> {
        if let Some(cursor) = cursor.strip_prefix(old_versions::CURSOR) {
            return Ok(self.find_old_versions(cursor, Comparison::default()).await);
        }
        let limit = if self.reads_bytes { 100 } else { 1000 };
        let query = ScanQuery::new(self.spec.prefix.as_str(), cursor, limit);
        let page: ScanPage<History> = if self.spec.copies_versions {
            retried(|| self.store.scan_versions(&query)).await?
        } else {
            retried(|| self.store.scan(&query)).await?.into()
        };
        let slots = self.slots();
        let mut checks = Vec::new();
        for history in &page.entries {
            checks.push(self.check_in_slot(&slots, history).boxed());
        }
        let verdicts: Vec<_> = stream::iter(checks)
            .buffered(ObjectSlots::PENDING)
            .collect()
            .await;

        let mut comparison = Comparison {
            next: page.next,
            ..Comparison::default()
        };
        for skipped in page.skipped {
            comparison.differences.push(SkippedRecord {
                key: skipped.key,
                reason: skipped.reason,
            });
        }
        for (history, verdict) in page.entries.into_iter().zip(verdicts) {
            comparison.count(history.key, verdict);
        }
        let omits_versions =
            self.spec.backend.is_none() && !self.spec.copies_versions && !self.store.is_local();
        if comparison.next.is_none() && omits_versions {
            return Ok(self.find_old_versions("", comparison).await);
        }
        Ok(comparison)
    }

    fn slots(&self) -> ObjectSlots {
        ObjectSlots::new(&self.gateway, Some(&self.spec.store))
    }

    async fn check_in_slot(&self, slots: &ObjectSlots, history: &History) -> Result<Verdict, RewriteError> {
        let bytes = if self.reads_bytes {
            Version::total_size(&history.versions)
        } else {
            0
        };
        let size = (!self.store.is_local()).then_some(bytes);
        slots
            .run(size, is_transient, |may_retry| {
                self.check(history, may_retry).boxed()
            })
            .await
    }

    /// Like [`retried`], and each retry shrinks the congestion window.
    async fn request<'a, T>(
        &self,
        may_retry: bool,
        send: impl Fn() -> Reply<'a, T>,
    ) -> node_backend::Result<T> {
        if !may_retry {
            return send().await;
        }
        let is_retry = AtomicBool::new(false);
        let counted = || {
            if is_retry.swap(true, Ordering::Relaxed) {
                self.slots().record_failure();
            }
            send()
        };
        retried(counted).await
    }

    pub(crate) async fn check(&self, history: &History, may_retry: bool) -> Result<Verdict, RewriteError> {
        let name = history.key.strip_prefix(self.spec.prefixes().1);
        // The folder marker of a stripped prefix stands for the bucket itself.
        if name == Some("") && history.versions.iter().all(|version| version.size == 0) {
            return Ok(Verdict::default());
        }
        let key: ObjectKey = name
            .and_then(|name| name.parse().ok())
            .ok_or(Impossible("it is not a valid S3 key"))?;
        let mut versions = history.versions.clone();
        for version in &mut versions {
            if version.tag.is_none() && !version.is_delete_marker {
                let id = version.id.as_deref();
                let details = self
                    .request(may_retry, || self.store.describe(&history.key, id))
                    .await?;
                version.tag = Some(details.head.tag);
            }
        }
        let matcher = Matcher {
            transfer: self.transfer.clone(),
            key: key.clone(),
            with_versions: self.spec.copies_versions,
            accepts_size: self.reads_bytes,
        };
        let mut verdict = matcher.run(&self.gateway, versions).await?;
        for pair in &mut verdict.pairs {
            if pair.is_lost {
                return Err(Impossible(LOST));
            }
            if self.reads_bytes {
                // Bytes first, so that a difference in the metadata does not mask damage.
                let details = self.check_bytes(&key, pair, may_retry).await?;
                self.check_metadata(&key, &details, &pair.copy)?;
                pair.is_proven = true;
            } else if self.store.is_local() {
                // The tag of a file is its size and time.
                pair.is_proven = false;
            } else {
                let id = pair.source.id.as_deref();
                let details = self
                    .request(may_retry, || self.store.describe(&history.key, id))
                    .await?;
                self.check_metadata(&key, &details, &pair.copy)?;
            }
        }
        Ok(verdict)
    }

    fn check_metadata(
        &self,
        key: &ObjectKey,
        source: &Details,
        copy: &ObjectRecord,
    ) -> Result<(), RewriteError> {
        // A file has no tags and no lock.
        if !self.store.is_local() {
            check_attributes(source, copy, self.gateway.parts.metadata.expiry_now())?;
        }
        check_headers(key, &source.head, copy)
    }

    /// Returns the source's metadata if both sides have the same bytes.
    pub(crate) async fn check_bytes(
        &self,
        key: &ObjectKey,
        pair: &Pair,
        may_retry: bool,
    ) -> Result<Details, RewriteError> {
        match Box::pin(self.read_both(key, pair, may_retry)).await {
            Err(RewriteError::Failed(_)) => Err(Impossible(UNREADABLE)),
            result => result,
        }
    }

    async fn read_both(
        &self,
        key: &ObjectKey,
        pair: &Pair,
        may_retry: bool,
    ) -> Result<Details, RewriteError> {
        let store_key = self.spec.store_key(key.as_str());
        let source = self
            .request(may_retry, || {
                self.store.open_object(&store_key, pair.source.id.as_deref())
            })
            .await?;
        let metadata = &self.gateway.parts.metadata;
        let view = metadata.view(metadata.barrier()).await?;
        let bucket = self.transfer.bucket;
        let name = VersionName::of(pair.copy.version, pair.copy.is_null);
        let Lookup::Object(object) = queries::lookup(view.tables(), bucket, key, Some(&name))? else {
            return Err(Impossible(MISSING));
        };
        let size = object.size;
        let range = ByteRange {
            offset: 0,
            length: size,
        };
        let handle = self
            .gateway
            .handle_of(view, &USER.into(), (bucket, key, *object))?;
        let copy = handle.open(range).await?;
        let is_same = source.body.length() == size && have_same_bytes(source.body, copy, None).await?;
        if is_same {
            Ok(source.details)
        } else {
            Err(Impossible(OTHER_BYTES))
        }
    }
}

/// Whether congestion may be the cause, so that the error is no difference yet.
fn is_transient(error: &RewriteError) -> bool {
    match error {
        RewriteError::Store(cause) => cause.class() == Class::Retry,
        RewriteError::Failed(_) | RewriteError::Wait(_) => true,
        Impossible(reason) => *reason == UNREADABLE,
    }
}

/// Finds the bucket's counterparts of the source's versions of one key.
pub(crate) struct Matcher {
    pub(crate) transfer: TransferKey,
    pub(crate) key: ObjectKey,
    pub(crate) with_versions: bool,
    /// Whether the same size is enough, because the caller checks the content.
    pub(crate) accepts_size: bool,
}

impl Matcher {
    pub(crate) async fn run(
        self,
        gateway: &Gateway,
        versions: Vec<Version>,
    ) -> Result<Verdict, RewriteError> {
        let view = gateway.parts.metadata.local();
        let matching = raft_time::spawn_blocking(move || self.pair_up(&view, versions));
        matching.await.map_err(|_| Error::Internal)?
    }

    /// `versions` is ordered oldest first.
    fn pair_up(&self, tables: &impl ReadTables, versions: Vec<Version>) -> Result<Verdict, RewriteError> {
        let TransferKey { bucket, transfer } = self.transfer;
        let exists = versions.last().is_some_and(|newest| !newest.is_delete_marker);
        if exists && superseded::is_expired(tables, bucket, &self.key)? {
            return Err(Impossible(superseded::EXPIRED));
        }
        let origin = queries::origin(tables, bucket, self.key.as_str())?.unwrap_or_default();
        let original = origin.of(transfer);
        let is_clients = queries::key_writer(tables, bucket, &self.key)? == KeyWriter::Client
            && !superseded::is_recreated(tables, &self.transfer, &self.key)?;
        let is_contested = match versions.last() {
            Some(newest) if is_clients => {
                superseded::is_too_old(tables, bucket, &self.key, newest.modified_ms, !exists)?
            }
            _ => false,
        };
        let is_superseded = is_clients && !is_contested;
        let held = if self.with_versions {
            all_versions(tables, bucket, &self.key)?
        } else {
            let current = queries::current(tables, bucket, &self.key)?;
            Vec::from_iter(current.map(|object| VersionEntry::Object(Box::new(object))))
        };
        if is_superseded && !self.with_versions {
            return Ok(Verdict {
                is_superseded,
                pairs: Vec::new(),
            });
        }
        let mismatch = match (held.is_empty(), self.with_versions) {
            (true, _) => MISSING,
            (false, true) => MISSING_VERSION,
            (false, false) => CHANGED,
        };
        let mut verdict = Verdict::default();
        let mut older = held.as_slice();
        for (age, source) in versions.into_iter().rev().enumerate() {
            let Some(position) = self.find(&source, older, original) else {
                // A client's write replaces no version of a history. A missing delete marker loses no data.
                let may_be_missing = is_clients && (source.is_delete_marker || source.id.is_none());
                if !may_be_missing {
                    return Err(Impossible(mismatch));
                }
                if is_contested && age == 0 {
                    return Err(Impossible(conflict(&source, &held)));
                }
                verdict.is_superseded = true;
                continue;
            };
            if age == 0 && position > 0 && !is_superseded {
                return Err(Impossible("its newest version is not the newest in the bucket"));
            }
            let entry = &older[position];
            older = &older[position + 1..];
            if let VersionEntry::Object(object) = entry {
                if matches!(object.content, Content::External(_)) {
                    return Err(Impossible(NOT_COPIED));
                }
                verdict.pairs.push(Pair {
                    is_proven: has_same_tag(&source, entry, original),
                    is_lost: is_lost(tables, object)?,
                    copy: object.clone(),
                    source,
                });
            }
        }
        Ok(verdict)
    }

    /// The position of the best candidate in `held`.
    fn find(&self, source: &Version, held: &[VersionEntry], original: Option<&Original>) -> Option<usize> {
        let same_size = |entry: &VersionEntry| match entry {
            VersionEntry::Object(object) => !source.is_delete_marker && object.size == source.size,
            VersionEntry::DeleteMarker(_) => source.is_delete_marker,
        };
        let same_tag = |entry: &VersionEntry| same_size(entry) && has_same_tag(source, entry, original);
        let same_time =
            |entry: &VersionEntry| same_size(entry) && entry.modified().0 / 1000 == source.modified_ms / 1000;
        let exact = held.iter().position(|entry| same_time(entry) && same_tag(entry));
        match exact.or_else(|| held.iter().position(same_tag)) {
            // Only the tag of the newest version is recorded, and an opaque ETag changes in a copy.
            None if self.with_versions => held.iter().position(same_time),
            None if self.accepts_size => held.iter().position(same_size),
            found => found,
        }
    }
}

/// The reason to report if the source's newest entry is neither matched nor superseded by `held`.
fn conflict(source: &Version, held: &[VersionEntry]) -> &'static str {
    match held.first() {
        Some(VersionEntry::Object(object)) if !source.is_delete_marker && object.size == source.size => {
            SAME_SIZE
        }
        _ => superseded::NEWER_AT_SOURCE,
    }
}

/// Whether the entry has the source's ETag, or was copied from an original with its tag. Delete markers are all alike.
pub(crate) fn has_same_tag(source: &Version, entry: &VersionEntry, original: Option<&Original>) -> bool {
    let VersionEntry::Object(object) = entry else {
        return true;
    };
    let tag = source.tag.as_deref().unwrap_or_default();
    let is_recorded = original.is_some_and(|original| {
        original.is_adopted && original.tag == tag && original.version == Some(object.version)
    });
    is_recorded || shown_etag(Some(tag), tag) == object.etag
}

/// The versions and delete markers of a key, newest first.
pub(crate) fn all_versions(
    tables: &impl ReadTables,
    bucket: BucketId,
    wanted: &ObjectKey,
) -> Result<Vec<VersionEntry>, Fault> {
    let mut all = Vec::new();
    let mut next = Some(VersionStart::Beginning);
    while let Some(start) = next {
        let query = VersionsQuery {
            bucket,
            prefix: Bytes::copy_from_slice(wanted.as_str().as_bytes()),
            delimiter: Bytes::new(),
            start,
            limit: 16,
        };
        let page = queries::list_versions(tables, &query)?;
        for listed in page.entries {
            match listed {
                VersionListEntry::Version { key, entry, .. } if key == *wanted => all.push(entry),
                _ => return Ok(all),
            }
        }
        next = page.next;
    }
    Ok(all)
}

/// Repeats a request to a store after throttling and other transient errors.
pub async fn retried<'a, T>(request: impl Fn() -> Reply<'a, T>) -> node_backend::Result<T> {
    for failures in 0..RETRIES {
        let asked = match request().await {
            Err(error) if error.is_transient() => error.retry_after(),
            result => return result,
        };
        let delay = asked.unwrap_or_else(|| backoff::delay(failures));
        tokio::time::sleep(delay.min(LONGEST_DELAY)).await;
    }
    request().await
}
