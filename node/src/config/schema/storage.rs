//! `backends`, `encryption`, `replication`: where bytes lie, and in what form.

use super::{ANY_COUNT, ANY_SIZE, Form, Key, POSITIVE_TIME};

const BUDGETS: &str = "monthly budgets are not enforced yet";
const S3_ONLY: &str = "belongs to a backend of type s3";

pub(super) const BACKEND: &[Key] = &[
    Key::new("name", Form::Text, "Name of the backend, unique; objects remember it, so it never changes.").required(),
    Key::new("type", Form::Choice(&["fs", "s3", "memory"]), "`fs` is a directory. `memory` keeps nothing beyond the process, for tests. `s3` is a bucket at a provider. A backend with an `endpoint` is `s3`, one with a `path` is `fs`."),
    Key::new("path", Form::Path, "The directory of an `fs` backend. It is not made: one that is missing may be a disk that is not mounted. While it is, the node does without this backend; without any it does not start."),
    Key::new("shared", Form::Flag, "Whether every node sees the same directory under `path`. Only a cluster of one may use one that is not.")
        .default("false"),
    Key::new("endpoint", Form::Text, "URL of the provider, with its scheme; only `http://` makes it plain HTTP.").goes_with(S3_ONLY),
    Key::new("region", Form::Text, "Region that signatures name; `us-east-1` unless given.").goes_with(S3_ONLY),
    Key::new("bucket", Form::Text, "Bucket at the provider, which must exist.").goes_with(S3_ONLY),
    Key::new("access_key_id", Form::Text, "Access key at the provider. Each node has its own, and takes a new one over at a reload.").local().goes_with(S3_ONLY),
    Key::new("secret_access_key", Form::Secret, "Secret at the provider.").local().goes_with(S3_ONLY),
    Key::new("force_path_style", Form::Flag, "Name the bucket in the path instead of the host.").goes_with(S3_ONLY),
    Key::new("unsigned_payload", Form::Flag, "Signatures do not cover bodies. Unless given, true over TLS and false without.").goes_with(S3_ONLY),
    Key::new("disable_checksum", Form::Flag, "Send no `x-amz-checksum-*`; writes are verified by their ETag.").goes_with(S3_ONLY),
    Key::new("strip_sdk_headers", Form::Flag, "Send neither the headers nor the parameter by which the AWS SDK speaks of itself.").goes_with(S3_ONLY),
    Key::new("prefix", Form::Text, "Prefix of every key on the backend; fixed once it is attached.").goes_with(S3_ONLY),
    Key::new("domain", Form::Text, "Failure domain: backends that may be lost together bear the same name. Copies share a domain only where there is no other. Without one the backend is a domain of its own.").live(),
    Key::new("quota_bytes", ANY_SIZE, "Most bytes on the backend, 0 for no limit. Counts what is stored, waits for its deletion or is reserved for writes."),
    Key::new("api_request_limit", ANY_COUNT, "Most requests in a month, 0 for no limit.").not_built(&["0"], BUDGETS),
    Key::new("egress_byte_limit", ANY_SIZE, "Most bytes read in a month, 0 for no limit.").not_built(&["0"], BUDGETS),
    Key::new("ingress_byte_limit", ANY_SIZE, "Most bytes written in a month, 0 for no limit.").not_built(&["0"], BUDGETS),
];

pub(super) const ENCRYPTION: &[Key] = &[
    Key::new("enabled", Form::Flag, "Whether bodies and footers are encrypted before they leave the node. Must be said once a key is configured. A bucket that has a key keeps it: `false` holds for buckets without one, and the master key stays needed as long as there are others.")
        .default("false"),
    Key::new("master_key", Form::Secret, "The master key: base64 of 32 random bytes (`openssl rand -base64 32`).").local(),
    Key::new("master_key_file", Form::Path, "File with the master key, 32 raw bytes or their base64; refused when others may read it.")
        .local(),
    Key::new("chunk_size", Form::Size(1 << 12, 1 << 20), "Bytes that are sealed together, a power of two. A range read fetches whole chunks.")
        .default("64KiB"),
    Key::new("previous_keys", Form::Any, "Earlier master keys.").not_built(&[], "master keys cannot be rotated yet"),
    Key::new("vault", Form::Any, "A master key held by Vault Transit.").not_built(&[], "Vault is not built yet; use master_key_file"),
];

pub(super) const REPLICATION: &[Key] = &[
    Key::new("factor", Form::Count(1, 16), "Copies of every object, each on another backend.").default("1").live(),
    Key::new("write_copies", Form::Count(1, 16), "Copies that are verified before a write is acknowledged; at most `factor`. Unless it is given: 2, or 1 where `factor` is.").live(),
    Key::new("write_copies_strict", Form::Flag, "Whether a write is answered 503 when fewer backends are usable than `write_copies`. Otherwise it is acknowledged with those that there are, and repaired later.")
        .default("false")
        .live(),
    Key::new("worker_interval", POSITIVE_TIME, "How often copies that could not be made or moved are tried again.").default("5m").live(),
    Key::new("batch_size", Form::Count(1, 10_000), "Blobs that repair plans at a time.").default("50").live(),
    Key::new("concurrency", Form::Count(1, 256), "Copies that repair makes at a time.").default("5").live(),
    Key::new("unhealthy_threshold", POSITIVE_TIME, "How long a backend may be away before its copies are made anew.").default("10m").live(),
];

pub(super) const BREAKER: &[Key] = &[
    Key::new("enabled", Form::Flag, "Whether failures and latencies of backends are observed. Without that every request tries them in a fixed order, and one that fails never counts as away.")
        .default("true")
        .live(),
    Key::new("failure_threshold", Form::Count(1, 1_000_000), "Failures in a row after which a backend is used only where no other can serve.").default("5").live(),
    Key::new("open_timeout", POSITIVE_TIME, "Time between the probes of such a backend, with up to a quarter more at random.").default("15s").live(),
];
