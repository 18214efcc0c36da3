//! Schema of `master_credentials` and `pass_through`.

use node_backend::s3::Endpoint;

use super::{Form, key};
use crate::Secret;

section! {
    struct AccountKeys {
        /// URL of the provider, such as `https://s3.example.com`.
        endpoint: Option<String> = key(Form::Url).required().local();
        /// Region for signing.
        pub region: String = key(Form::Text).default("us-east-1").local();
        /// Access key ID at the provider.
        pub access_key: String = key(Form::Text).aliases(&["access_key_id"]).required().local();
        /// Its secret.
        pub secret_key: Secret = key(Form::Secret).aliases(&["secret_access_key"]).required().local();
        /// Session token of a temporary key.
        pub session_token: Option<Secret> = key(Form::Secret).local();
    }

    /// The provider account of pass-through buckets.
    #[derive(Clone, Debug)]
    pub struct AccountConfig {
        /// Where it is.
        pub endpoint: Endpoint,
    }
}

section! {
    struct PassThroughKeys {
        /// The buckets that are passed through. Required beside `backends`; otherwise all by default.
        pub buckets: Option<Vec<String>> = key(Form::Texts).local();
        /// Names of the users who may change policies, ACLs, replication, lifecycle and other settings that could
        /// expose a bucket, and bypass governance retention.
        pub access_admins: Option<Vec<String>> = key(Form::Texts).local();
        /// Also accept requests that are signed with `master_credentials`, for all buckets.
        pub accept_master_credentials: bool = key(Form::Flag).default("false").local();
        /// Serve every request, signed or not. Anyone who reaches the port can read and change the buckets.
        pub allow_any_client: bool = key(Form::Flag).default("false").local();
        /// Encrypt objects under a key derived from this string. Use `openssl rand -base64 32`.
        pub encryption_key: Option<Secret> = key(Form::Secret).local();
        /// Earlier values of `encryption_key`, for reading.
        pub previous_keys: Option<Secret> = key(Form::Secrets).local();
        /// Refuse to serve objects that are not encrypted.
        pub refuse_unencrypted: bool = key(Form::Flag).default("false").local();
        /// The metadata name under which s3proxy stored data keys.
        pub s3proxy_key_tag: String = key(Form::Text).default("isec").local();
        /// The one under which it stored the key version; by default the former with `-kek-ver`.
        pub s3proxy_version_tag: Option<String> = key(Form::Text).local();
        /// Also read objects that s3proxy wrote under an all-zero key. Anyone can forge those.
        pub s3proxy_zero_key: bool = key(Form::Flag).default("false").local();
    }

    /// Pass-through buckets.
    #[derive(Clone, Debug)]
    pub struct PassThroughConfig {
        /// Their provider account.
        pub account: AccountConfig,
    }
}
