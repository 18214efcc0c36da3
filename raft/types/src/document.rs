//! The bucket documents of the kinds that [`BucketDocument`](crate::records::BucketDocument) cannot hold.

use crate::Feature;
use crate::codec::record;
use crate::digest::Digest;
use crate::ids::{BucketId, VersionId};
use crate::keys::{KeyError, KeyPart, KeyReader, row_key};
use crate::records::DocumentKind;

/// The kinds in `documents`, each with the feature that it needs.
pub const KINDS: &[(DocumentKind, Feature)] = &[
    (DocumentKind::Notification, Feature::Targets),
    (DocumentKind::Replication, Feature::Targets),
    (DocumentKind::Website, Feature::Websites),
];

impl KeyPart for DocumentKind {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.number());
    }

    fn read(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
        let number = reader.byte()?;
        Self::from_number(number).ok_or(KeyError::Range(u64::from(number)))
    }
}

row_key! {
    /// A document of a bucket.
    DocumentKey in Documents {
        /// Its kind.
        kind: DocumentKind,
        /// The bucket.
        bucket: BucketId,
    } holds DocumentRecord
}

record! {
    /// A document in the form of the S3 API. The state machine does not read it.
    pub struct DocumentRecord {
        /// The XML.
        1 => text: String,
        /// The position of the command that stored this text. Later versions have greater ids.
        2 => since: VersionId,
    }
}

record! {
    /// Stores or deletes a document.
    pub struct PutDocument {
        /// The bucket.
        1 => bucket: BucketId,
        /// One of [`KINDS`].
        2 => kind: DocumentKind,
        /// An empty text deletes the document.
        3 => text: String,
        /// If set, the SHA-256 that the replaced text must have.
        4 => seen: Option<Digest>,
    }
}
