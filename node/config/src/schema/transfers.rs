//! Schema of `remotes` and `reconcile`.

use std::path::PathBuf;
use std::time::Duration;

use super::{Form, POSITIVE_TIME, key};
use crate::Secret;

section! {
    struct RemoteKeys {
        /// The name by which `admin transfers migrate` and `admin transfers export` refer to it.
        name: Option<String> = key(Form::Text).required().local().live();
        /// A directory, which must exist. In a cluster the leader writes exports; a migration needs it on every node.
        path: Option<PathBuf> = key(Form::Path).local().live();
        /// URL of an S3 endpoint, instead of `path`.
        endpoint: Option<String> = key(Form::Url).local().live();
        /// The bucket there. Without it, `admin transfers migrate` needs `--source-bucket` or `--all-buckets`.
        bucket: Option<String> = key(Form::Text).local().live();
        /// Signing region.
        region: String = key(Form::Text).default("us-east-1").local().live();
        /// Access key ID.
        access_key_id: Option<String> = key(Form::Text).local().live();
        /// Secret access key.
        secret_access_key: Option<Secret> = key(Form::Secret).local().live();
        /// Session token of a temporary access key.
        session_token: Option<Secret> = key(Form::Secret).local().live();
        /// Use path-style instead of virtual-hosted-style addressing.
        force_path_style: bool = key(Form::Flag).default("true").local().live();
    }
}

section! {
    struct ReconcileKeys {
        /// Repeat each `admin transfers import`, to adopt the objects that other programs have added or changed since. The
        /// leader's value applies.
        enabled: bool = key(Form::Flag).default("false").local();
        /// Interval between runs.
        interval: Duration = key(POSITIVE_TIME).default("24h").local();
    }
}
