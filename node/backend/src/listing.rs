//! Types for list and delete requests: pages, entries and delete targets.

use std::fmt;
use std::sync::Arc;

use raft_types::BackendName;

use crate::error::{Error, ErrorKind, Operation, Result};
use crate::key::{BackendKey, KeyError, KeyPrefix};

/// Maximum number of keys per delete, as in S3's DeleteObjects.
pub const MAX_DELETE_BATCH: usize = 1_000;

/// Maximum number of entries per page, as in S3. A backend may return fewer.
pub const MAX_PAGE: u32 = 1_000;

/// The provider's version id of a stored body, at most 1,024 bytes.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProviderVersion(Arc<str>);

/// The provider's id of an incomplete upload, or the tag of a temporary file in a directory backend.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct IncompleteId(Arc<str>);

/// A request for one page of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListRequest {
    /// What to list.
    pub listing: Listing,
    /// The prefix to list.
    pub prefix: KeyPrefix,
    /// List only entries after this position: the [`Page::next`] of an earlier page, or any other position.
    pub after: Option<Position>,
    /// Maximum number of entries, clamped to the range from 1 to [`MAX_PAGE`].
    pub limit: u32,
}

/// The kind of entries to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Listing {
    /// Current objects: at most one entry per key, without delete markers.
    Objects,
    /// All versions and delete markers. Equivalent to [`Objects`](Self::Objects) on an unversioned backend. Used by
    /// sweeps.
    Versions,
    /// Uploads that were started but neither completed nor aborted. Also used by sweeps.
    Incomplete,
}

/// A position in a listing: a key and, if the key can have several entries, the id of one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The key, as returned by the backend.
    pub key: String,
    /// A version or upload id. `None` is the position after all entries of the key.
    pub id: Option<String>,
}

/// One page of a listing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// The entries. May be empty even if more pages follow.
    pub entries: Vec<Entry>,
    /// Where the next page begins; `None` when this is the last one.
    pub next: Option<Position>,
}

/// An entry in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The key, as returned by the backend. Not validated, so callers must parse it before use.
    pub key: String,
    /// The size in bytes. For an incomplete upload, the bytes received so far, if the backend reports them.
    pub size: u64,
    /// The kind of entry.
    pub kind: EntryKind,
}

/// The kind of a listing entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryKind {
    /// A stored body, with its version on a versioned backend.
    Object(Option<ProviderVersion>),
    /// A delete marker on a versioned backend.
    DeleteMarker(ProviderVersion),
    /// An incomplete upload.
    Incomplete(IncompleteId),
}

/// The target of a delete.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Target {
    /// The key.
    pub key: BackendKey,
    /// Which entry of the key to delete.
    pub kind: TargetKind,
}

/// Which entry of a key to delete.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TargetKind {
    /// The current body. On a versioned backend this only hides it.
    Current,
    /// One version or delete marker.
    Version(ProviderVersion),
    /// One incomplete upload.
    Incomplete(IncompleteId),
}

impl ListRequest {
    /// Requests the first page, with the maximum page size.
    pub fn first(listing: Listing, prefix: KeyPrefix) -> Self {
        Self {
            listing,
            prefix,
            after: None,
            limit: MAX_PAGE,
        }
    }

    /// The page after `position`.
    #[must_use]
    pub fn after(mut self, position: Position) -> Self {
        self.after = Some(position);
        self
    }

    /// The page size, clamped to its valid range.
    pub fn bounded_limit(&self) -> usize {
        self.limit.clamp(1, MAX_PAGE) as usize
    }
}

impl Position {
    /// After all entries of `key`.
    pub fn after_key(key: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            id: None,
        }
    }
}

impl Entry {
    /// The position of this entry, for resuming a listing after it.
    pub fn position(&self) -> Position {
        let id = match &self.kind {
            EntryKind::Object(version) => version.as_ref().map(|version| version.as_str().to_owned()),
            EntryKind::DeleteMarker(version) => Some(version.as_str().to_owned()),
            EntryKind::Incomplete(upload) => Some(upload.as_str().to_owned()),
        };
        Position {
            key: self.key.clone(),
            id,
        }
    }

    /// The target that deletes exactly this entry.
    ///
    /// # Errors
    /// The key is not a valid [`BackendKey`], so Holdfast did not create it.
    pub fn target(&self) -> Result<Target, KeyError> {
        let kind = match &self.kind {
            EntryKind::Object(None) => TargetKind::Current,
            EntryKind::Object(Some(version)) | EntryKind::DeleteMarker(version) => {
                TargetKind::Version(version.clone())
            }
            EntryKind::Incomplete(upload) => TargetKind::Incomplete(upload.clone()),
        };
        Ok(Target {
            key: BackendKey::parse(&self.key)?,
            kind,
        })
    }
}

impl Target {
    /// Targets the current body of `key`, on an unversioned backend.
    pub fn current(key: BackendKey) -> Self {
        Self {
            key,
            kind: TargetKind::Current,
        }
    }

    /// Targets the body that a put stored, by version if the put returned one.
    pub fn stored(key: BackendKey, version: Option<ProviderVersion>) -> Self {
        let kind = version.map_or(TargetKind::Current, TargetKind::Version);
        Self { key, kind }
    }

    /// Refuses a batch that is longer than [`MAX_DELETE_BATCH`].
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`].
    pub(crate) fn check_batch(targets: &[Self], backend: &Arc<BackendName>) -> Result<()> {
        if targets.len() <= MAX_DELETE_BATCH {
            return Ok(());
        }
        let kind = ErrorKind::invalid(format!("too many keys in one delete request: {}", targets.len()));
        Err(Error::new(kind, Operation::Delete, backend))
    }
}

impl ProviderVersion {
    /// Wraps a provider's version id.
    pub fn new(id: impl AsRef<str>) -> Self {
        Self(Arc::from(id.as_ref()))
    }

    /// The version id.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl IncompleteId {
    /// Wraps a provider's upload id.
    pub fn new(id: impl AsRef<str>) -> Self {
        Self(Arc::from(id.as_ref()))
    }

    /// The upload id.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for ProviderVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProviderVersion({:?})", self.0)
    }
}

impl fmt::Debug for IncompleteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IncompleteId({:?})", self.0)
    }
}
