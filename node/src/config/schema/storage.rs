//! Schema of `backends`, `encryption`, `replication` and the backend circuit breaker.

use super::{ANY_COUNT, ANY_SIZE, Form, Key, POSITIVE_TIME};

const BUDGETS: &str = "monthly budgets are not enforced yet";
const S3_ONLY: &str = "applies only to backends of type s3";

pub(super) const BACKEND: &[Key] = &[
    Key::new("name", Form::Text, "Unique backend name. Objects refer to it, so it cannot be changed.").required(),
    Key::new("type", Form::Choice(&["fs", "s3", "memory"]), "`fs` is a directory, `s3` is a bucket at a provider, and `memory` is non-persistent, for tests. Defaults to `s3` if `endpoint` is set and to `fs` if `path` is set."),
    Key::new("path", Form::Path, "Directory of an `fs` backend. It is not created automatically, because a missing directory may be an unmounted disk. While it is missing the node runs without this backend; with no usable backend the node does not start."),
    Key::new("shared", Form::Flag, "Whether `path` is the same shared directory on every node. Must be true in a multi-node cluster.")
        .default("false"),
    Key::new("endpoint", Form::Text, "Provider URL, including the scheme. TLS is used unless the scheme is `http://`.").goes_with(S3_ONLY),
    Key::new("region", Form::Text, "Signing region; defaults to `us-east-1`.").goes_with(S3_ONLY),
    Key::new("bucket", Form::Text, "Bucket at the provider; must already exist.").goes_with(S3_ONLY),
    Key::new("access_key_id", Form::Text, "Access key ID for the provider. Set per node; a new key takes effect on reload.").local().goes_with(S3_ONLY),
    Key::new("secret_access_key", Form::Secret, "Secret access key for the provider.").local().goes_with(S3_ONLY),
    Key::new("force_path_style", Form::Flag, "Use path-style instead of virtual-hosted-style addressing.").goes_with(S3_ONLY),
    Key::new("unsigned_payload", Form::Flag, "Exclude bodies from request signatures. Defaults to true over TLS and false over plain HTTP.").goes_with(S3_ONLY),
    Key::new("disable_checksum", Form::Flag, "Do not send `x-amz-checksum-*` headers; writes are verified by ETag.").goes_with(S3_ONLY),
    Key::new("strip_sdk_headers", Form::Flag, "Omit the headers and query parameter that identify the AWS SDK.").goes_with(S3_ONLY),
    Key::new("prefix", Form::Text, "Prefix for every key on the backend; cannot be changed once the backend is attached.").goes_with(S3_ONLY),
    Key::new("domain", Form::Text, "Failure domain: give the same name to backends that can fail together. Replicas share a domain only if no other is available. If unset, the backend is its own domain.").live(),
    Key::new("quota_bytes", ANY_SIZE, "Storage quota in bytes; 0 means no limit. Counts stored data, pending deletions and reservations for writes."),
    Key::new("api_request_limit", ANY_COUNT, "Maximum requests per month; 0 means no limit.").not_built(&["0"], BUDGETS),
    Key::new("egress_byte_limit", ANY_SIZE, "Maximum bytes read per month; 0 means no limit.").not_built(&["0"], BUDGETS),
    Key::new("ingress_byte_limit", ANY_SIZE, "Maximum bytes written per month; 0 means no limit.").not_built(&["0"], BUDGETS),
];

pub(super) const ENCRYPTION: &[Key] = &[
    Key::new("enabled", Form::Flag, "Encrypt bodies and footers before they leave the node. Must be set explicitly if a master key is configured. A bucket that already has a key stays encrypted: `false` affects only buckets without one, and the master key is required as long as encrypted buckets exist.")
        .default("false"),
    Key::new("master_key", Form::Secret, "Master key: 32 random bytes in base64 (`openssl rand -base64 32`).").local(),
    Key::new("master_key_file", Form::Path, "File containing the master key: 32 bytes, raw or base64. Rejected if other users can read it.")
        .local(),
    Key::new("chunk_size", Form::Size(1 << 12, 1 << 20), "Size of each encrypted chunk; must be a power of two. Range reads fetch whole chunks.")
        .default("64KiB"),
    Key::new("previous_keys", Form::Any, "Previous master keys.").not_built(&[], "master keys cannot be rotated yet"),
    Key::new("vault", Form::Any, "A master key held by Vault Transit.").not_built(&[], "Vault is not supported; use master_key_file"),
];

pub(super) const REPLICATION: &[Key] = &[
    Key::new("factor", Form::Count(1, 16), "Number of replicas of each object, each on a different backend.").default("1").live(),
    Key::new("write_copies", Form::Count(1, 16), "Number of replicas verified before a write is acknowledged; at most `factor`. Defaults to 2, or 1 if `factor` is 1.").live(),
    Key::new("write_copies_strict", Form::Flag, "Fail writes with 503 when fewer than `write_copies` backends are usable. If false, such writes are acknowledged with fewer replicas and repaired later.")
        .default("false")
        .live(),
    Key::new("worker_interval", POSITIVE_TIME, "Retry interval for replicas that could not be created or moved.").default("5m").live(),
    Key::new("batch_size", Form::Count(1, 10_000), "Number of blobs that repair plans per batch.").default("50").live(),
    Key::new("concurrency", Form::Count(1, 256), "Number of replicas that repair creates concurrently.").default("5").live(),
    Key::new("unhealthy_threshold", POSITIVE_TIME, "How long a backend can be unavailable before its replicas are re-created elsewhere.").default("10m").live(),
];

pub(super) const BREAKER: &[Key] = &[
    Key::new("enabled", Form::Flag, "Track backend failures and latency. If false, every request tries backends in a fixed order and a failing backend is never considered unavailable.")
        .default("true")
        .live(),
    Key::new("failure_threshold", Form::Count(1, 1_000_000), "Consecutive failures that open the breaker. The backend is then used only as a last resort.").default("5").live(),
    Key::new("open_timeout", POSITIVE_TIME, "Interval between probes of a backend whose breaker is open, plus up to 25% jitter.").default("15s").live(),
];
