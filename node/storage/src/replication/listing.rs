//! Walks both sides key by key.

use std::collections::VecDeque;

use node_backend::plain::{MAX_VERSIONS, ScanQuery, Version};
use raft::View;
use raft_machine::queries::{self, Lookup};
use raft_machine::{Fault, replication};
use raft_types::records::VersionName;
use raft_types::replication::{
    ExaminedPage, Kind, ListPosition, ListVersions, ListedVersion, PeerRequest, PeerResponse, PendingRecord,
    TrackedRecord,
};
use raft_types::{MillisUtc, ObjectKey};

use super::{Error, Link, Scope, Verification};
use crate::objects::retried;

/// An ETag and a size; `None` for a delete marker.
pub(super) type Content = Option<(String, u64)>;

pub(super) fn content_of(listed: &ListedVersion) -> Content {
    listed.replica.etag.map(|etag| (etag.to_string(), listed.size))
}

/// A version in this cluster.
pub(super) struct LocalVersion {
    pub(super) listed: ListedVersion,
    pub(super) tracked: TrackedRecord,
    pub(super) pending: Option<PendingRecord>,
    pub(super) is_selected: bool,
}

/// A version at the destination.
pub(super) struct RemoteVersion {
    pub(super) id: String,
    pub(super) content: Content,
    pub(super) modified: MillisUtc,
    /// Only from a peer.
    pub(super) listed: Option<ListedVersion>,
    pub(super) finding: Option<Kind>,
}

impl From<Version> for RemoteVersion {
    fn from(version: Version) -> Self {
        Self {
            id: version.id.unwrap_or_else(|| VersionName::Null.to_string()),
            content: (!version.is_delete_marker).then_some((version.tag.unwrap_or_default(), version.size)),
            modified: MillisUtc(version.modified_ms),
            listed: None,
            finding: None,
        }
    }
}

impl From<ListedVersion> for RemoteVersion {
    fn from(listed: ListedVersion) -> Self {
        Self {
            id: VersionName::of(listed.version, listed.is_null).to_string(),
            content: content_of(&listed),
            modified: listed.replica.modified,
            listed: Some(listed),
            finding: None,
        }
    }
}

/// The versions of one key on each side, oldest first.
pub(super) struct Histories {
    pub(super) key: ObjectKey,
    pub(super) here: Vec<LocalVersion>,
    pub(super) there: Vec<RemoteVersion>,
    /// Why the lists are incomplete.
    pub(super) problem: Option<String>,
}

/// The unread versions of a listing: by key, and each key's newest first.
struct Side<T> {
    page: VecDeque<T>,
    after: Option<ListPosition>,
    has_more: bool,
}

impl<T> Side<T> {
    fn new(after: Option<ObjectKey>) -> Self {
        let after = after.map(|key| ListPosition { key, version: None });
        Self {
            page: VecDeque::new(),
            after,
            has_more: true,
        }
    }

    fn needs_page(&self) -> bool {
        self.page.is_empty() && self.has_more
    }

    fn fill(&mut self, page: Vec<T>, next: Option<ListPosition>) {
        self.page = page.into();
        self.has_more = next.is_some();
        self.after = next;
    }
}

pub(super) struct PairedListing<'a> {
    link: &'a Link,
    /// Older than every remote page, so a version that it shows as sent must be listed.
    pub(super) view: View,
    here: Side<LocalVersion>,
    there: Side<(String, RemoteVersion)>,
    /// Whether a plain destination has listed all keys in order so far. Some stores have another order.
    is_sorted: bool,
    last_listed: String,
    /// Whether to ask a peer for its findings too.
    pub(super) examines: bool,
    /// The walk itself adds the versions of keys that this side lacks.
    pub(super) found: Verification,
}

impl<'a> PairedListing<'a> {
    pub(super) fn new(link: &'a Link, after: Option<ObjectKey>) -> Self {
        Self {
            link,
            view: link.gateway.parts.metadata.local(),
            is_sorted: after.is_none(),
            here: Side::new(after.clone()),
            there: Side::new(after),
            last_listed: String::new(),
            examines: false,
            found: Verification::default(),
        }
    }

    /// The next key of this side.
    pub(super) async fn next_key(&mut self) -> Result<Option<Histories>, Error> {
        self.read_here().await?;
        let Some(key) = self.here.page.front().map(|first| first.listed.key.clone()) else {
            return Ok(None);
        };
        let mut here = Vec::new();
        while let Some(local) = self.here.page.pop_front_if(|next| next.listed.key == key) {
            push_limited(&mut here, local);
            self.read_here().await?;
        }
        here.reverse();
        let mut there = self.take_there(Some(&key)).await?;
        let mut problem = (here.len().max(there.len()) > MAX_VERSIONS)
            .then(|| format!("its key has more than {MAX_VERSIONS} versions; delete some"));
        if there.is_empty() && self.link.peer.is_none() && (self.there.has_more || !self.is_sorted) {
            match self.link.history(key.as_str()).await {
                Err(error) if error.is_refusal() => problem = Some(error.to_string()),
                history => there = history?,
            }
        }
        Ok(Some(Histories {
            key,
            here,
            there,
            problem,
        }))
    }

    /// Reads the destination up to `key`, or to its end, and returns that key's versions.
    pub(super) async fn take_there(&mut self, key: Option<&ObjectKey>) -> Result<Vec<RemoteVersion>, Error> {
        let mut versions = Vec::new();
        loop {
            while self.there.needs_page() {
                self.read_there().await?;
            }
            let next = self
                .there
                .page
                .pop_front_if(|next| key.is_none_or(|key| next.0.as_str() <= key.as_str()));
            let Some((found, remote)) = next else { break };
            if key.is_some_and(|key| key.as_str() == found) {
                push_limited(&mut versions, remote);
            } else if let Ok(found) = ObjectKey::new(found)
                && (self.is_sorted
                    || queries::lookup(&self.view, self.link.bucket, &found, None)? == Lookup::Nothing)
            {
                self.link.add_extra(&self.view, &mut self.found, &remote);
            }
        }
        versions.reverse();
        Ok(versions)
    }

    async fn read_here(&mut self) -> Result<(), Error> {
        if self.here.needs_page() {
            let link = self.link.clone();
            let view = self.view.for_scan();
            let after = self.here.after.clone();
            let read = move || link.local_page(&view, after.as_ref());
            let (page, next) = raft_time::spawn_blocking(read).await??;
            self.here.fill(page, next);
        }
        Ok(())
    }

    async fn peer_page(&mut self, list: ListVersions) -> Result<ExaminedPage, Error> {
        if self.examines {
            return match self.link.call(PeerRequest::Examine(list)).await? {
                PeerResponse::Examined(page) => Ok(page),
                _ => Err(Error::unexpected_response()),
            };
        }
        let findings = Vec::new();
        match self.link.call(PeerRequest::List(list)).await? {
            PeerResponse::Versions(page) => Ok(ExaminedPage { page, findings }),
            _ => Err(Error::unexpected_response()),
        }
    }

    async fn read_there(&mut self) -> Result<(), Error> {
        let link = self.link;
        let after = self.there.after.clone();
        let mut versions = Vec::new();
        let next = if self.link.peer.is_some() {
            let ExaminedPage { page, findings } = self.peer_page(ListVersions { after }).await?;
            for listed in page.versions {
                let key = listed.key.as_str().to_owned();
                let finding = findings.iter().find(|one| one.version == listed.version);
                let mut remote = RemoteVersion::from(listed);
                remote.finding = finding.map(|one| one.kind);
                versions.push((key, remote));
            }
            page.next
        } else {
            let query = ScanQuery::new("", after.as_ref().map_or("", |after| after.key.as_str()), 1000);
            let mut page = retried(|| link.store.scan_versions(&query)).await?;
            page.entries.sort_by(|one, other| one.key.cmp(&other.key));
            self.is_sorted &= page.skipped.is_empty();
            for history in page.entries {
                self.is_sorted &= self.last_listed < history.key;
                for version in history.versions.into_iter().rev() {
                    versions.push((history.key.clone(), RemoteVersion::from(version)));
                }
                self.last_listed = history.key;
            }
            let next = page
                .next
                .map(ObjectKey::new)
                .transpose()
                .map_err(|_| Error::unexpected_response())?;
            next.map(|key| ListPosition { key, version: None })
        };
        if next.is_some() && next == self.there.after {
            return Err(Error::unexpected_response());
        }
        self.there.fill(versions, next);
        Ok(())
    }
}

/// Keeps one version beyond the limit, which shows that there are too many.
fn push_limited<T>(versions: &mut Vec<T>, version: T) {
    if versions.len() <= MAX_VERSIONS {
        versions.push(version);
    }
}

impl Link {
    fn local_page(
        &self,
        view: &View,
        after: Option<&ListPosition>,
    ) -> Result<(Vec<LocalVersion>, Option<ListPosition>), Fault> {
        let page = replication::list(view, self.bucket, after)?;
        let mut versions = Vec::new();
        for listed in page.versions {
            let tracked = replication::tracked(view, self.bucket, listed.version, listed.replica.modified)?;
            let pending = replication::pending_version(view, self.bucket, listed.version)?;
            let entry = super::send::read_entry(view, self.bucket, &listed.key, listed.version)?;
            // A change of the rules does not turn their backlog into existing versions.
            let is_existing = listed.version < self.since && pending.is_none();
            let is_selected =
                entry.is_some_and(|entry| self.rule_for(&listed.key, &entry, is_existing).is_some());
            versions.push(LocalVersion {
                listed,
                tracked,
                pending,
                is_selected,
            });
        }
        Ok((versions, page.next))
    }

    /// The versions of one key at a plain destination, oldest first.
    pub(super) async fn history(&self, key: &str) -> Result<Vec<RemoteVersion>, Error> {
        let query = ScanQuery::new(key, "", 100);
        let page = match retried(|| self.store.scan_versions(&query)).await {
            // MinIO refuses to list a key that it cannot store.
            Err(error) if error.s3_code().unwrap_or_default().starts_with("XMinioInvalid") => {
                return Ok(Vec::new());
            }
            page => page?,
        };
        if let Some(skipped) = page.skipped.iter().find(|skipped| skipped.key == key) {
            let text = format!("cannot list key {key:?} at the destination: {}", skipped.reason);
            return Err(Error::new(Scope::Version, text));
        }
        let histories = page.entries.into_iter().filter(|history| history.key == key);
        Ok(histories
            .flat_map(|history| history.versions)
            .map(RemoteVersion::from)
            .collect())
    }
}

/// When a version was written. A lifecycle marker's origin has the time of the version beneath it.
pub(super) fn written_at(listed: &ListedVersion) -> MillisUtc {
    let replica = &listed.replica;
    match replica.etag {
        Some(_) => replica.origin.time,
        None => replica.origin.time.max(replica.modified),
    }
}
