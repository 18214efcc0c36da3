//! The kinds of bucket documents, and the table that stores each.
//!
//! Kinds 1 to 8 share one row per bucket in `bucket_documents`. Every other kind has a row of its own in `documents`.

use crate::codec::numbered;

numbered! {
    /// A configuration document of a bucket, in either table.
    pub enum DocumentKind {
        /// Its tags.
        1 => Tagging,
        /// CORS rules.
        2 => Cors,
        /// Lifecycle rules.
        3 => Lifecycle,
        /// The bucket policy.
        4 => Policy,
        /// The public access block.
        5 => PublicAccessBlock,
        /// Ownership controls.
        6 => Ownership,
        /// The bucket's ACL.
        7 => Acl,
        /// The options of its encryption rule. Needs [`Feature::EncryptionRules`](crate::Feature::EncryptionRules).
        8 => Encryption,
        /// Notification rules.
        9 => Notification,
        /// Replication rules.
        10 => Replication,
        /// The website configuration.
        11 => Website,
    }
}

numbered! {
    /// The kinds that share a bucket's row in `bucket_documents`, with the numbers of [`DocumentKind`].
    ///
    /// Add no kind here. Only this type keeps the others out of `ConfigureBucket` and of declarations: apply has no such
    /// check, and a node halts on a number that it cannot decode.
    pub enum BucketDocumentKind {
        /// Its tags.
        1 => Tagging,
        /// CORS rules.
        2 => Cors,
        /// Lifecycle rules.
        3 => Lifecycle,
        /// The bucket policy.
        4 => Policy,
        /// The public access block.
        5 => PublicAccessBlock,
        /// Ownership controls.
        6 => Ownership,
        /// The bucket's ACL.
        7 => Acl,
        /// The options of its encryption rule. Needs [`Feature::EncryptionRules`](crate::Feature::EncryptionRules).
        8 => Encryption,
    }
}

impl DocumentKind {
    /// The same kind if it is stored in `bucket_documents`; `None` if it has its own row in `documents`.
    #[must_use]
    pub const fn in_bucket_documents(self) -> Option<BucketDocumentKind> {
        BucketDocumentKind::from_number(self.number())
    }
}

impl From<BucketDocumentKind> for DocumentKind {
    fn from(kind: BucketDocumentKind) -> Self {
        match kind {
            BucketDocumentKind::Tagging => Self::Tagging,
            BucketDocumentKind::Cors => Self::Cors,
            BucketDocumentKind::Lifecycle => Self::Lifecycle,
            BucketDocumentKind::Policy => Self::Policy,
            BucketDocumentKind::PublicAccessBlock => Self::PublicAccessBlock,
            BucketDocumentKind::Ownership => Self::Ownership,
            BucketDocumentKind::Acl => Self::Acl,
            BucketDocumentKind::Encryption => Self::Encryption,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::Record;
    use crate::document::KINDS;
    use crate::records::BucketDocument;

    #[test]
    fn bucket_document_rejects_kinds_9_to_11() {
        let decode = |number: u8| BucketDocument::decode(Bytes::from(vec![0x08, number, 0x12, 1, b'x']));
        for number in 1..=8 {
            assert_eq!(decode(number).unwrap().kind.number(), number);
        }
        for number in 9..=11 {
            assert!(DocumentKind::from_number(number).is_some(), "{number}");
            assert!(decode(number).is_err(), "{number}");
        }
    }

    #[test]
    fn every_kind_is_stored_in_exactly_one_table() {
        for &kind in DocumentKind::ALL {
            let has_own_row = KINDS.iter().any(|(listed, _)| *listed == kind);
            let shared = kind.in_bucket_documents().map(DocumentKind::from);
            assert_eq!(shared, (!has_own_row).then_some(kind));
        }
    }
}
