//! Schema of `buckets` and `users`: credentials and permissions.

use raft_types::{BucketName, PrincipalName};

use super::{ANY_COUNT, Form, key};
use crate::field::List;
use crate::{AllowedBuckets, BucketCreation, CredentialSettings, Secret};

section! {
    struct BucketKeys {
        /// Bucket name; must follow the S3 naming rules.
        name: Option<String> = key(Form::Text).required();
        /// Credentials with full access to the objects in this bucket and to nothing else.
        credentials: List<CredentialKeys> = key(Form::Sections(CredentialKeys::KEYS));
        /// Maximum number of multipart uploads in progress; 0 means no limit.
        max_multipart_uploads =
            key(ANY_COUNT).not_built(&["0"], "the number of multipart uploads cannot be limited yet");
    }

    /// A bucket defined in the configuration.
    #[derive(Clone, Debug)]
    pub struct BucketSettings {
        /// Bucket name.
        pub name: BucketName,
        /// Credentials that can access only this bucket.
        pub credentials: Vec<CredentialSettings>,
    }
}

section! {
    struct CredentialKeys {
        /// Access key ID; must be unique in the file.
        access_key_id: Option<String> = key(Form::Text).aliases(&["access_key"]).required();
        /// Secret access key.
        secret_access_key: Option<Secret> = key(Form::Secret).aliases(&["secret_key"]).required();
        /// A token for the X-Proxy-Token header.
        token = key(Form::Secret).not_built(&[], "requests are authenticated by signatures only");
    }
}

section! {
    struct UserKeys {
        /// User name, used in logs and as the owner of buckets. Defaults to the access key ID.
        name: Option<String> = key(Form::Text);
        /// Access key ID; must be unique in the file.
        access_key_id: Option<String> = key(Form::Text).aliases(&["access_key"]).required();
        /// Secret access key.
        secret_access_key: Option<Secret> = key(Form::Secret).aliases(&["secret_key"]).required();
        /// Buckets the user can access, regardless of their owner. Case-insensitive; `*` means all buckets.
        allowed_buckets: Option<Vec<String>> = key(Form::Texts);
        /// Whether the user can create buckets. A user owns the buckets it creates and can delete only those.
        /// Defaults to true if `allowed_buckets` has `*`, otherwise false.
        create_buckets: Option<bool> = key(Form::Flag);
    }

    /// A user defined in the configuration.
    #[derive(Clone, Debug)]
    pub struct UserSettings {
        /// User name; defaults to the access key ID.
        pub name: PrincipalName,
        /// The user's access key.
        pub credential: CredentialSettings,
        /// Buckets the user can access in addition to its own.
        pub allowed: AllowedBuckets,
        /// Whether the user can create buckets.
        pub creation: BucketCreation,
    }
}
