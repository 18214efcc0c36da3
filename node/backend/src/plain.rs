//! Stores of objects under their plain keys: the sources of imports and migrations, and the targets of exports.
//!
//! Unlike a [`Backend`](crate::Backend), such a store takes any S3 key, keeps metadata, and may be changed by other
//! programs. Keys with a `.holdfast` segment are never listed; a scan reports those that Holdfast did not write.

mod details;
mod directory;
mod location;
mod scan;
mod versions;
mod walk;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use raft_types::address::FOLDER;

pub use details::{BucketDocument, Details, Opened, Retention};
pub use directory::Directory;
pub use location::Location;
pub use scan::{History, MAX_VERSIONS, ScanPage, ScanQuery, Skipped, Version};
pub(crate) use scan::{NOT_UTF8, RESERVED, own_data};
pub use versions::{Attribute, NewVersion, Part, Reread, VersionedStore};

use crate::download::{ByteRange, ReadBody};
use crate::port::Reply;

/// A store of objects under their plain keys. Each call makes one try.
///
/// [`NotFound`](crate::ErrorKind::NotFound) means that the object is missing or has another tag, and
/// [`Invalid`](crate::ErrorKind::Invalid) that the store cannot hold it or cannot return its bytes.
pub trait PlainStore: Debug + Send + Sync {
    /// Up to `limit` entries after the name `after`. Each page is sorted, but a provider with an unknown order may
    /// have earlier names on later pages. Use [`scan`](Self::scan) to visit every key.
    fn list<'a>(&'a self, query: &'a ListQuery) -> Reply<'a, Page>;

    /// An object's metadata.
    fn head<'a>(&'a self, key: &'a str) -> Reply<'a, Head>;

    /// Like [`head`](Self::head), but fails for an archived object, whose bytes cannot be read.
    fn head_readable<'a>(&'a self, key: &'a str) -> Reply<'a, Head> {
        self.head(key)
    }

    /// The length of the first part of an object that was uploaded in parts, if the store tells it.
    fn part_size<'a>(&'a self, _key: &'a str) -> Reply<'a, Option<u64>> {
        Box::pin(async { Ok(None) })
    }

    /// Reads a range of an object if it still has this tag.
    fn get<'a>(&'a self, key: &'a str, tag: &'a str, range: ByteRange) -> Reply<'a, ReadBody>;

    /// Replaces an object atomically, and verifies what was stored. The tag of `head` is ignored.
    fn put<'a>(&'a self, key: &'a str, head: &'a Head, body: ReadBody) -> Reply<'a, ()>;

    /// Deletes an object if it still has this tag. In a versioned bucket, deletes that version for good and leaves
    /// older ones behind a delete marker.
    fn delete<'a>(&'a self, key: &'a str, tag: &'a str) -> Reply<'a, ()>;

    /// The backend identity at the store's path, if it is a directory. A backend keeps its root open, so it can still
    /// read its identity when another directory has taken that path.
    fn identity_at_path(&self) -> Reply<'_, Option<crate::identity::Found>> {
        Box::pin(async { Ok(None) })
    }

    /// Whether the nearest existing folder above the key is empty, as the mount point of an absent disk is.
    fn is_below_empty_folder<'a>(&'a self, _key: &'a str) -> Reply<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// Makes earlier puts durable.
    fn flush(&self) -> Reply<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Whether other nodes may see other content under the same name.
    fn is_local(&self) -> bool {
        false
    }

    /// A page of all objects in the store's own order, and the entries that cannot be read as objects.
    ///
    /// Empty folders and Holdfast's own data are left out. So are the keys under `a/` at MinIO if it also has an
    /// object `a`: none of its listings shows them.
    fn scan<'a>(&'a self, query: &'a ScanQuery) -> Reply<'a, ScanPage> {
        Box::pin(async move {
            let query = ListQuery {
                prefix: query.prefix.clone(),
                delimiter: String::new(),
                after: query.cursor.clone(),
                limit: query.limit,
            };
            let page = self.list(&query).await?;
            Ok(ScanPage::new(page.entries, page.next))
        })
    }

    /// Like [`scan`](Self::scan), with old versions and delete markers, and with its own cursors. All versions of a
    /// key are on one page, even if they exceed the limit.
    fn scan_versions<'a>(&'a self, query: &'a ScanQuery) -> Reply<'a, ScanPage<History>> {
        Box::pin(async move { self.scan(query).await.map(Into::into) })
    }

    /// All metadata of an object, or of a version that [`scan_versions`](Self::scan_versions) has listed.
    fn describe<'a>(&'a self, key: &'a str, _version: Option<&'a str>) -> Reply<'a, Details> {
        Box::pin(async move { self.head(key).await.map(Details::from) })
    }

    /// Starts to read an object or version whole.
    fn open_object<'a>(&'a self, key: &'a str, version: Option<&'a str>) -> Reply<'a, Opened> {
        Box::pin(async move {
            let details = self.describe(key, version).await?;
            let body = match ByteRange::new(0, details.head.size) {
                Some(range) => self.get(key, &details.head.tag, range).await?,
                None => ReadBody::from_bytes(Bytes::new()),
            };
            Ok(Opened { details, body })
        })
    }

    /// Like [`part_size`](Self::part_size), for a version.
    fn version_part_size<'a>(&'a self, key: &'a str, _version: Option<&'a str>) -> Reply<'a, Option<u64>> {
        self.part_size(key)
    }

    /// Where the keys that start with `prefix` are stored, if that is known.
    fn location<'a>(&'a self, _prefix: &'a str) -> Reply<'a, Option<Location>> {
        Box::pin(async { Ok(None) })
    }

    /// The names of the account's buckets, sorted; `None` if the store is not at a provider.
    fn buckets(&self) -> Reply<'_, Option<Vec<String>>> {
        Box::pin(async { Ok(None) })
    }

    /// Whether the server is MinIO, whose listings omit the keys under `a/` while it has an object `a`.
    /// Finds out by listing `prefix`.
    fn hides_nested_keys<'a>(&'a self, _prefix: &'a str) -> Reply<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// The name of its bucket, if it is at a provider.
    fn bucket_name(&self) -> Option<&str> {
        None
    }

    /// Whether it names no bucket, and so stands for all [`buckets`](Self::buckets).
    fn is_account(&self) -> bool {
        false
    }

    /// Another bucket of the same account, with the same connection pool; `None` if the store is not at a provider.
    /// Sends no request.
    fn sibling<'a>(&'a self, _bucket: &'a str) -> Reply<'a, Option<Arc<dyn PlainStore>>> {
        Box::pin(async { Ok(None) })
    }

    /// Its writes of versions; `None` if the store is not at a provider.
    fn versioned(&self) -> Option<&dyn VersionedStore> {
        None
    }

    /// A configuration document as the provider returns it; `None` if it is not set or not supported.
    fn document(&self, _document: BucketDocument) -> Reply<'_, Option<Bytes>> {
        Box::pin(async { Ok(None) })
    }
}

/// What to list.
#[derive(Clone, Debug, Default)]
pub struct ListQuery {
    /// Only keys that start with this.
    pub prefix: String,
    /// If not empty, the store may roll keys up into common prefixes.
    pub delimiter: String,
    /// Only later names.
    pub after: String,
    /// At most 1,000.
    pub limit: usize,
}

/// A page of a listing. It can be empty although more follow.
#[derive(Debug, Default)]
pub struct Page {
    /// Objects and common prefixes, in order.
    pub entries: Vec<Entry>,
    /// The `after` of the next page; `None` at the end.
    pub next: Option<String>,
}

/// An object, or a common prefix with only its name.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// Its length in bytes.
    pub size: u64,
    /// See [`Head::tag`]. Some stores list none.
    pub tag: Option<String>,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: u64,
}

/// An object's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// Its length in bytes.
    pub size: u64,
    /// Changes whenever the object does.
    pub tag: String,
    /// Its S3 ETag, unless that is unknown or known not to derive from the bytes.
    pub etag: Option<String>,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: u64,
    /// `content-type` and the other headers that S3 stores, by their lower-case names.
    pub headers: BTreeMap<String, String>,
    /// User metadata, without `x-amz-meta-`. Values are text: RFC 2047 words are decoded. The entry
    /// `:website-redirect` holds `x-amz-website-redirect-location`.
    pub metadata: BTreeMap<String, String>,
}

/// A name that sorts after the keys under `prefix`, and before all later ones.
pub fn past(prefix: &str) -> String {
    format!("{prefix}{}", char::MAX)
}

/// The `.holdfast/` folder that a key is in.
pub(crate) fn own_folder(key: &str) -> Option<&str> {
    let mut folders = key.match_indices('/').map(|(slash, _)| &key[..=slash]);
    folders.find(|folder| folder.rsplit('/').nth(1) == Some(FOLDER))
}
