//! Stores of objects under their plain keys: the sources of imports and migrations, and the targets of exports.
//!
//! Unlike a [`Backend`](crate::Backend), such a store takes any S3 key, keeps metadata, and may be changed by other
//! programs. Keys with a `.holdfast` segment are never listed.

mod directory;

use std::collections::BTreeMap;
use std::fmt::Debug;

use raft_types::address::FOLDER;

pub use directory::Directory;

use crate::download::{ByteRange, ReadBody};
use crate::port::Reply;

/// A store of objects under their plain keys. Each call makes one try.
///
/// [`NotFound`](crate::ErrorKind::NotFound) means that the object is missing or has another tag, and
/// [`Invalid`](crate::ErrorKind::Invalid) that the store cannot hold it.
pub trait PlainStore: Debug + Send + Sync {
    /// Up to `limit` entries after the name `after`, in order.
    fn list<'a>(&'a self, query: &'a ListQuery) -> Reply<'a, Page>;

    /// An object's metadata.
    fn head<'a>(&'a self, key: &'a str) -> Reply<'a, Head>;

    /// The length of the first part of an object that was uploaded in parts, if the store tells it.
    fn part_size<'a>(&'a self, _key: &'a str) -> Reply<'a, Option<u64>> {
        Box::pin(async { Ok(None) })
    }

    /// Reads a range of an object if it still has this tag.
    fn get<'a>(&'a self, key: &'a str, tag: &'a str, range: ByteRange) -> Reply<'a, ReadBody>;

    /// Replaces an object atomically, and verifies what was stored. The tag of `head` is ignored.
    fn put<'a>(&'a self, key: &'a str, head: &'a Head, body: ReadBody) -> Reply<'a, ()>;

    /// Deletes an object. The provider is asked to check the tag, but not all do, so the caller must check it first.
    fn delete<'a>(&'a self, key: &'a str, tag: &'a str) -> Reply<'a, ()>;

    /// Makes earlier puts durable.
    fn flush(&self) -> Reply<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Whether other nodes may see other content under the same name.
    fn is_local(&self) -> bool {
        false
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
    /// User metadata, without `x-amz-meta-`.
    pub metadata: BTreeMap<String, String>,
}

/// A name that sorts after the keys under `prefix`, and before all later ones.
pub fn past(prefix: &str) -> String {
    format!("{prefix}{}", char::MAX)
}

/// The `.holdfast/` folder that a key is in.
pub fn own_folder(key: &str) -> Option<&str> {
    let mut folders = key.match_indices('/').map(|(slash, _)| &key[..=slash]);
    folders.find(|folder| folder.rsplit('/').nth(1) == Some(FOLDER))
}
