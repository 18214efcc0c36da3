//! The catalog of a site pair: the users, groups, policies and bucket settings that follow the primary.

use bytes::Bytes;

use crate::codec::record;
use crate::keys::row::{Row, row};
use crate::keys::table::Table;
use crate::keys::{KeyError, KeyPart, KeyReader};
use crate::{BucketId, BucketName, Digest};

row! {
    /// An entry that was sent or received. The row outlives the entry, which tells a deletion from an absence.
    MirroredKey in Mirrored {
        /// `KIND/NAME`.
        name: String,
    } holds MirroredRecord
}

impl MirroredKey {
    /// The entry of a bucket and its documents.
    #[must_use]
    pub fn of_bucket(name: &BucketName) -> Self {
        Self {
            name: format!("bucket/{name}"),
        }
    }
}

record! {
    /// The history of an entry.
    #[derive(Default)]
    pub struct MirroredRecord {
        /// A random number for each recent change, oldest first. It is committed before the change is sent.
        1 => stamps: Vec<u64>,
        /// The fingerprint of this site's entry at the last stamp; `None` if it was deleted.
        2 => digest: Option<Digest>,
        /// For a bucket, its id here, once both sites have it.
        3 => bucket: Option<BucketId>,
        /// That bucket's `documents_revision` when the sites last agreed.
        4 => documents_revision: u64,
    }
}
