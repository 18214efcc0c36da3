use crate::codec::extensible;

extensible! {
    numbered;
    /// A configuration document of a bucket.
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
        /// The options of its encryption rule. Needs [`Feature::EncryptionRules`](crate::current::Feature::EncryptionRules).
        8 => Encryption,
    }
    added {
        /// Notification rules.
        9 => Notification,
        /// Replication rules.
        10 => Replication,
        /// The website configuration.
        11 => Website,
    }
}
