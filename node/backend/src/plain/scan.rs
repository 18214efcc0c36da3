//! Scans: listings in the store's own order that account for every entry.

use raft_types::ClusterId;

use super::{Entry, own_folder};

pub(crate) const NOT_UTF8: &str = "its name is not UTF-8; rename it";
pub(crate) const RESERVED: &str = "the key has a `.holdfast` segment, which is reserved; rename it";

/// The most versions of one key that a scan holds in memory. A key with more is skipped.
pub const MAX_VERSIONS: usize = 100_000;

/// The file or folder directly under `.holdfast/` that a key belongs to, if a backend or an export has written it.
pub(crate) fn own_data(key: &str) -> Option<&str> {
    let home = own_folder(key)?;
    let name = key[home.len()..].split_inclusive('/').next()?;
    let holds_blobs = name
        .split_once('-')
        .is_some_and(|(cluster, _)| cluster.parse::<ClusterId>().is_ok());
    let is_own = holds_blobs
        || name.starts_with(".identity.")
        || matches!(
            name,
            "identity" | "keyring/" | "marker/" | "backups/" | "probe/" | "metadata/" | "tmp/"
        );
    is_own.then_some(&key[..home.len() + name.len()])
}

/// What to scan.
#[derive(Clone, Debug, Default)]
pub struct ScanQuery {
    /// Only keys that start with this.
    pub prefix: String,
    /// Empty at the start, then [`ScanPage::next`].
    pub cursor: String,
    /// The page size, at most 1,000. A store may return 2 entries for a limit of 1.
    pub limit: usize,
}

impl ScanQuery {
    /// The page after `cursor`.
    pub fn new(prefix: impl Into<String>, cursor: impl Into<String>, limit: usize) -> Self {
        Self {
            prefix: prefix.into(),
            cursor: cursor.into(),
            limit,
        }
    }
}

/// A page of a scan. It can be empty although more follow.
#[derive(Clone, Debug)]
pub struct ScanPage<T = Entry> {
    /// In the store's order.
    pub entries: Vec<T>,
    /// The entries that cannot be read as objects.
    pub skipped: Vec<Skipped>,
    /// The opaque cursor of the next page; `None` at the end. It is never empty, and stays valid after a restart.
    pub next: Option<String>,
}

impl<T> ScanPage<T> {
    /// A page on which nothing was skipped.
    pub fn new(entries: Vec<T>, next: Option<String>) -> Self {
        Self {
            entries,
            skipped: Vec::new(),
            next,
        }
    }
}

/// An entry that a scan passed over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// Its name at the store, with U+FFFD for bytes that are not UTF-8. A folder's ends with `/`.
    pub key: String,
    /// The cause and the remedy.
    pub reason: String,
}

impl Skipped {
    /// An entry and why it was skipped.
    pub fn new(key: impl Into<String>, reason: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            reason: reason.into(),
        }
    }
}

/// All versions of a key.
#[derive(Clone, Debug)]
pub struct History {
    /// The key.
    pub key: String,
    /// At least one, oldest first.
    pub versions: Vec<Version>,
}

impl History {
    /// A key with its versions, oldest first.
    pub fn new(key: String, versions: Vec<Version>) -> Self {
        Self { key, versions }
    }
}

impl From<Entry> for History {
    fn from(entry: Entry) -> Self {
        let only = Version {
            id: None,
            is_delete_marker: false,
            size: entry.size,
            tag: entry.tag,
            modified_ms: entry.modified_ms,
        };
        Self::new(entry.key, vec![only])
    }
}

impl From<ScanPage> for ScanPage<History> {
    fn from(page: ScanPage) -> Self {
        Self {
            entries: page.entries.into_iter().map(History::from).collect(),
            skipped: page.skipped,
            next: page.next,
        }
    }
}

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// `None` at a store without versions. The version `null` can be overwritten.
    pub id: Option<String>,
    /// Whether it is a delete marker.
    pub is_delete_marker: bool,
    /// Its length in bytes.
    pub size: u64,
    /// See [`Head::tag`](super::Head::tag). Some stores list none.
    pub tag: Option<String>,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: u64,
}

impl Version {
    /// The bytes of all these versions.
    #[must_use]
    pub fn total_size(versions: &[Self]) -> u64 {
        versions
            .iter()
            .map(|version| version.size)
            .fold(0, u64::saturating_add)
    }
}
