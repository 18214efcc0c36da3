//! A versioned bucket in memory. With a role, it notes a peer's requests and lists only `listed`.

use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::Arc;

use bytes::Bytes;
use node_backend::plain::{
    Attribute, BucketDocument, Details, Head, History, ListQuery, NewVersion, Page, PlainStore, Reread,
    ScanPage, ScanQuery, Version, VersionedStore,
};
use node_backend::{ByteRange, Error, ErrorKind, Operation, ReadBody, Reply};
use parking_lot::Mutex;
use raft_types::records::VersionName;
use raft_types::replication::{
    ExaminedPage, Finding, Gaps, ListedVersion, Origin, PeerCheck, PeerRequest, PeerResponse, PeerSite, Role,
    VersionPage,
};
use raft_types::{BackendName, ClusterId, IncarnationCounter, MillisUtc, Record, VersionId};

/// The origin of the first version of a peer's incarnation.
pub(super) fn origin(incarnation: u32) -> Origin {
    Origin {
        time: MillisUtc(1),
        cluster: ClusterId([9; 16]),
        version: VersionId {
            incarnation: IncarnationCounter(incarnation),
            index: 0,
            position: 0,
        },
    }
}

#[derive(Debug)]
pub(super) struct Destination {
    name: Arc<BackendName>,
    pub(super) state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// Oldest first. A version's id is its index.
    pub(super) keys: BTreeMap<String, Vec<(Version, NewVersion)>>,
    pub(super) role: Option<Role>,
    pub(super) incarnation: u32,
    pub(super) listed: Vec<ListedVersion>,
    pub(super) findings: Vec<Finding>,
    pub(super) unlistable_key: Option<String>,
    pub(super) peer_requests: Vec<PeerRequest>,
    /// Peer requests of any kind.
    pub(super) peer_calls: usize,
    /// Listings and HEADs.
    pub(super) reads: usize,
    /// Including the refused ones.
    pub(super) writes: usize,
    pub(super) is_suspended: bool,
    pub(super) suspends_during_upload: bool,
    pub(super) replicates_to: Option<String>,
    /// Keeps no versions of keys that end with a slash, and adds no marker to a missing key.
    pub(super) is_minio: bool,
    /// Responds to a peer's attributes as if their version was deleted.
    pub(super) has_purged: bool,
    pub(super) lists_backwards: bool,
    pub(super) loses_responses: bool,
    pub(super) is_full: bool,
    pub(super) refused_size: Option<u64>,
    pub(super) invalid_size: Option<u64>,
    pub(super) hanging_size: Option<u64>,
    pub(super) max_parts: Option<usize>,
}

impl Destination {
    pub(super) fn new() -> Arc<Self> {
        let name = Arc::new(BackendName::new("site").unwrap());
        Arc::new(Self {
            name,
            state: Mutex::default(),
        })
    }

    /// Oldest first, with 0 for a delete marker.
    pub(super) fn sizes(&self, key: &str) -> Vec<u64> {
        let versions = self.state.lock().keys.get(key).cloned().unwrap_or_default();
        versions.iter().map(|(listed, _)| listed.size).collect()
    }

    pub(super) fn version(&self, key: &str, index: usize) -> NewVersion {
        self.state.lock().keys[key][index].1.clone()
    }

    fn error(&self, kind: ErrorKind) -> Error {
        Error::new(kind, Operation::Put, &self.name)
    }

    fn add(&self, key: &str, version: NewVersion) -> Result<Option<String>, Error> {
        let mut state = self.state.lock();
        state.writes += 1;
        let head = &version.details.head;
        if state.is_full {
            return Err(self.error(ErrorKind::Full));
        }
        if state.refused_size == Some(head.size) {
            return Err(self.error(ErrorKind::Denied));
        }
        if state.invalid_size == Some(head.size) {
            return Err(self.error(ErrorKind::invalid("it has tags")));
        }
        let is_unversioned = state.is_minio && key.ends_with('/');
        if is_unversioned {
            state.keys.remove(key);
        }
        if state.is_minio && head.etag.is_none() && !state.keys.contains_key(key) {
            return Ok(None);
        }
        let versions = state.keys.entry(key.to_owned()).or_default();
        let id = (!is_unversioned).then(|| versions.len().to_string());
        let mut listed = Version::default();
        listed.id.clone_from(&id);
        listed.is_delete_marker = head.etag.is_none();
        listed.size = head.size;
        listed.tag.clone_from(&head.etag);
        listed.modified_ms = crate::jobs::now().0;
        versions.push((listed, version));
        if state.loses_responses {
            return Err(self.error(ErrorKind::Unavailable));
        }
        Ok(id)
    }
}

impl PlainStore for Destination {
    fn list<'a>(&'a self, _: &'a ListQuery) -> Reply<'a, Page> {
        unreachable!()
    }

    fn head<'a>(&'a self, _: &'a str) -> Reply<'a, Head> {
        unreachable!()
    }

    fn get<'a>(&'a self, _: &'a str, _: &'a str, _: ByteRange) -> Reply<'a, ReadBody> {
        unreachable!()
    }

    fn put<'a>(&'a self, _: &'a str, _: &'a Head, _: ReadBody) -> Reply<'a, ()> {
        unreachable!()
    }

    fn delete<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, ()> {
        unreachable!("replication never deletes")
    }

    /// One key on each page.
    fn scan_versions<'a>(&'a self, query: &'a ScanQuery) -> Reply<'a, ScanPage<History>> {
        let mut state = self.state.lock();
        state.reads += 1;
        if state.unlistable_key.as_ref() == Some(&query.prefix) {
            return Box::pin(ready(Err(self.error(ErrorKind::Denied))));
        }
        let mut keys = Vec::from_iter(
            state
                .keys
                .keys()
                .filter(|key| key.starts_with(&query.prefix))
                .cloned(),
        );
        if state.lists_backwards {
            keys.reverse();
        }
        let index = keys
            .iter()
            .position(|key| *key == query.cursor)
            .map_or(0, |last| last + 1);
        let history = keys.get(index).map(|key| {
            let versions = state.keys[key].iter().map(|(listed, _)| listed.clone());
            History::new(key.clone(), versions.collect())
        });
        let next = keys.get(index).filter(|_| index + 1 < keys.len()).cloned();
        Box::pin(ready(Ok(ScanPage::new(Vec::from_iter(history), next))))
    }

    fn describe<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> Reply<'a, Details> {
        self.state.lock().reads += 1;
        let index = match version.unwrap() {
            "null" => 0,
            id => id.parse().unwrap(),
        };
        Box::pin(ready(Ok(self.version(key, index).details)))
    }

    fn document(&self, document: BucketDocument) -> Reply<'_, Option<Bytes>> {
        let state = self.state.lock();
        let text = match document {
            BucketDocument::Versioning if state.is_suspended => Some("<Status>Suspended</Status>".to_owned()),
            BucketDocument::Versioning => Some("<Status>Enabled</Status>".to_owned()),
            _ => state
                .replicates_to
                .as_ref()
                .map(|name| format!("<Bucket>arn:aws:s3:::{name}</Bucket>")),
        };
        Box::pin(ready(Ok(text.map(Bytes::from))))
    }

    fn versioned(&self) -> Option<&dyn VersionedStore> {
        Some(self)
    }
}

impl VersionedStore for Destination {
    fn store_name(&self) -> &Arc<BackendName> {
        &self.name
    }

    fn max_parts(&self) -> usize {
        self.state.lock().max_parts.unwrap_or(usize::MAX)
    }

    fn put_version<'a>(
        &'a self,
        key: &'a str,
        version: &'a NewVersion,
        body: ReadBody,
        _: Option<Reread>,
    ) -> Reply<'a, Option<String>> {
        if self.state.lock().suspends_during_upload {
            self.state.lock().is_suspended = true;
        }
        if self.state.lock().hanging_size == Some(body.length()) {
            return Box::pin(pending());
        }
        Box::pin(async move {
            let content = body.collect().await?;
            assert_eq!(content, crate::testing::bytes(1, content.len()));
            self.add(key, version.clone())
        })
    }

    fn put_marker<'a>(&'a self, key: &'a str) -> Reply<'a, Option<String>> {
        Box::pin(ready(self.add(key, NewVersion::default())))
    }

    fn put_attribute<'a>(&'a self, key: &'a str, version: &'a str, attribute: Attribute) -> Reply<'a, ()> {
        let mut state = self.state.lock();
        let index: usize = version.parse().unwrap();
        let details = &mut state.keys.get_mut(key).unwrap()[index].1.details;
        match attribute {
            Attribute::Tags(tags) => details.tags = tags,
            Attribute::Retention { retention, .. } => details.retention = retention,
            Attribute::LegalHold(is_on) => details.legal_hold = is_on,
        }
        Box::pin(ready(Ok(())))
    }

    fn call_peer(&self, request: Bytes) -> Reply<'_, Bytes> {
        let mut state = self.state.lock();
        if state.role.is_none() {
            return Box::pin(ready(Err(self.error(ErrorKind::Denied))));
        }
        state.peer_calls += 1;
        let request = PeerRequest::decode(request).unwrap();
        let response = match request {
            PeerRequest::Describe => PeerResponse::Site(PeerSite {
                role: state.role,
                instance: state.incarnation.to_string(),
                first: origin(state.incarnation),
                is_granted: true,
                has_lock: false,
                pending: 0,
                is_comparing: false,
            }),
            PeerRequest::List(_) => PeerResponse::Versions(VersionPage {
                versions: state.listed.clone(),
                next: None,
            }),
            PeerRequest::Sealed(_) => unreachable!("a bucket pair seals nothing"),
            PeerRequest::Examine(_) => PeerResponse::Examined(ExaminedPage {
                page: VersionPage {
                    versions: state.listed.clone(),
                    next: None,
                },
                findings: state.findings.clone(),
            }),
            PeerRequest::Check(_) => PeerResponse::Checked(PeerCheck::default()),
            PeerRequest::Report(_) => PeerResponse::Gaps(Gaps {
                users: Vec::new(),
                documents: Vec::new(),
            }),
            PeerRequest::Attributes(new)
                if state.has_purged && !state.keys.contains_key(new.key.as_str()) =>
            {
                return Box::pin(ready(Err(self.error(ErrorKind::NotFound))));
            }
            PeerRequest::Remove(_) => {
                state.peer_requests.push(request);
                PeerResponse::Done
            }
            PeerRequest::Marker(_) | PeerRequest::Attributes(_) => {
                state.peer_requests.push(request);
                PeerResponse::Stored(VersionName::Null)
            }
        };
        Box::pin(ready(Ok(response.encode())))
    }
}
