//! Schema of `targets`.

use std::path::PathBuf;
use std::time::Duration;

use node_common::targets::Sasl;

use super::{Form, key, millis, seconds};
use crate::Secret;
use crate::schema::field::{FieldType, List};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TargetType {
    S3,
    Webhook,
    Nats,
    Kafka,
}

section! {
    struct TargetKeys {
        /// The name in the ARNs of rules: up to 63 lower-case letters, digits, hyphens and underscores.
        name: Option<String> = key(Form::Text).required().live();
        /// `s3` receives replicated objects. The others receive events.
        kind: Option<TargetType> = key(Form::Choice(TargetType::WORDS)).named("type").required().live();
        /// For `s3` and `webhook`: the URL. Its path and query are never shown.
        endpoint: Option<String> = key(Form::Url).live();
        /// For `s3`: the signing region. Defaults to `us-east-1`.
        region: Option<String> = key(Form::Text).live();
        /// For `s3`: use path-style addressing. Defaults to `true`.
        force_path_style: Option<bool> = key(Form::Flag).live();
        /// For `s3`: the access key ID.
        access_key_id: Option<String> = key(Form::Text).live();
        /// For `s3`: the secret access key.
        secret_access_key: Option<Secret> = key(Form::Secret).live();
        /// For `webhook`: signs each body with HMAC-SHA256, in `X-Webhook-Signature`.
        secret: Option<Secret> = key(Form::Secret).live();
        /// For `nats` and `kafka`: 1 to 16 servers, each as `host:port`.
        servers: Option<Vec<String>> = key(Form::Texts).live();
        /// The NATS subject, or an existing Kafka topic.
        topic: Option<String> = key(Form::Text).live();
        /// For `nats`: wait until a stream has stored each event. Otherwise only connected subscribers receive it, and
        /// the user must also be allowed to subscribe to the subject.
        jetstream: Option<bool> = key(Form::Flag).live();
        /// For `nats` and `kafka`: require TLS.
        tls: Option<bool> = key(Form::Flag).live();
        /// For event targets: a PEM file on every node, with the CA certificates to trust instead of the system's.
        ca_file: Option<PathBuf> = key(Form::Path).live();
        /// A webhook's bearer token, or a NATS token. Excludes `username`.
        token: Option<Secret> = key(Form::Secret).live();
        /// For event targets: the user. A webhook gets it by basic authentication.
        username: Option<String> = key(Form::Text).live();
        /// The password of `username`.
        password: Option<Secret> = key(Form::Secret).live();
        /// For `kafka`: how `username` authenticates. Defaults to `plain`.
        sasl: Option<Sasl> = key(Form::Choice(Sasl::WORDS)).live();
        /// Time limit of one request. Defaults to 10 seconds, and for `s3` to `server.backend_timeout`.
        timeout: Option<Duration> = key(Form::Time(millis(1), seconds(300))).live();
        /// The buckets that may use the target; at most 1,000 entries. A bucket must meet all conditions of one entry.
        grants: List<GrantKeys> = key(Form::Sections(GrantKeys::KEYS)).live();
    }
}

section! {
    struct GrantKeys {
        /// A bucket name. A trailing `*` matches any suffix. Required for `s3`.
        bucket: Option<String> = key(Form::Text).filter().live();
        /// The user who must own the bucket.
        user: Option<String> = key(Form::Text).filter().live();
        /// For `s3` and a single bucket: its name at the target, if that differs. No other bucket can replicate there.
        destination: Option<String> = key(Form::Text).live();
    }
}
