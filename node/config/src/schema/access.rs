//! Schema of `buckets`, `users` and `auth`: credentials and permissions.

use raft_types::records::{StorageClass, Versioning};
use raft_types::{BucketName, PrincipalName};

use super::classes::CLASS;
use super::declarations::{CorsKeys, ExpiryKeys};
use super::{ANY_COUNT, ANY_SIZE, Form, key};
use crate::schema::field::{FieldType, List};
use crate::{AllowedBuckets, BucketCreation, CredentialSettings, Secret};

section! {
    struct BucketKeys {
        /// Bucket name; must follow the S3 naming rules.
        name: Option<String> = key(Form::Text).required();
        /// Whether the entry only sets limits and placement for a bucket of this name. It then changes no rights, does not
        /// create the bucket, and lets its owner delete it.
        limits_only: Option<bool> = key(Form::Flag);
        /// Credentials with access to the objects in this bucket and to nothing else.
        credentials: List<CredentialKeys> = key(Form::Sections(CredentialKeys::KEYS));
        /// Maximum number of multipart uploads in progress; 0 means no limit. Further ones get 503 SlowDown.
        max_multipart_uploads: Option<u64> = key(ANY_COUNT);
        /// Number of replicas of this bucket's objects, instead of `replication.factor` and of the replicas or coding of
        /// the class `STANDARD`.
        replication_factor: Option<u32> = key(Form::Count(1, 16));
        /// Names of the only backends that may hold this bucket's objects. Replicas elsewhere are moved.
        backends: Option<Vec<String>> = key(Form::Texts);
        /// The class of new objects if the request names none, instead of `default_storage_class`.
        storage_class: Option<StorageClass> = key(CLASS);
        /// Whether new objects are compressed, instead of `compression.enabled`.
        compression: Option<bool> = key(Form::Flag);
        /// The layers of s3-orchestrator: `compressed`, `encrypted` and `hashed`. Sets `compression`. Encryption follows
        /// `encryption.enabled`, and all data is hashed.
        stored_form: Option<Vec<String>> = key(Form::Texts);
        /// Maximum logical size of all versions and parts; 0 means no limit. Checked when a write starts, so concurrent
        /// writes can exceed it by their size.
        quota_bytes: Option<u64> = key(ANY_SIZE);
        /// Limits `quota_bytes` to the bucket with this id, so that a later bucket of the same name has no quota. The
        /// console sets it. Without it, the quota applies to every bucket of this name.
        quota_bucket_id: Option<u64> = key(ANY_COUNT);
        /// The bucket's versioning, which clients then cannot change. Removing the key leaves it as it is.
        versioning: Option<Versioning> = key(Form::Choice(Versioning::WORDS));
        /// The bucket policy, of at most 20 KiB, which clients then cannot change. Removing the key deletes it.
        policy: Option<String> = key(Form::Json);
        /// The bucket's CORS rules, at most 100, which clients then cannot change. Removing them deletes them.
        cors: List<CorsKeys> = key(Form::Sections(CorsKeys::KEYS));
        /// The bucket's lifecycle rules, at most 1,000, which clients then cannot change. Removing them deletes them.
        lifecycle: List<ExpiryKeys> = key(Form::Sections(ExpiryKeys::KEYS));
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
        /// The only actions that the key allows: `read`, `write`, `delete` or `list`. Defaults to all.
        actions: Option<Vec<String>> = key(Form::Texts).filter();
        /// Confines the key to the objects whose keys start with this; at most 1,024 bytes.
        prefix: Option<String> = key(Form::Text).filter();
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
        /// The only actions that the key allows: `read`, `write`, `delete` or `list`. Defaults to all.
        actions: Option<Vec<String>> = key(Form::Texts).filter();
        /// Confines the key to at most 20 places, each `BUCKET` or `BUCKET/PREFIX`. A scope grants no access.
        scopes: Option<Vec<String>> = key(Form::Texts).filter();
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

section! {
    struct AuthKeys {
        /// The admin login of the console, unless `ui.admin_key` and `ui.admin_secret` are set.
        root: RootLoginKeys = key(Form::Section(RootLoginKeys::KEYS)).local().switch();
    }
}

section! {
    struct RootLoginKeys {
        /// The login name.
        access_key_id: Option<Secret> = key(Form::Secret).required().local().live();
        /// Its password.
        secret_access_key: Option<Secret> = key(Form::Secret).required().local().live();
    }
}
