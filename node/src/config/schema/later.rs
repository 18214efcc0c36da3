//! Schema of sections whose feature is not implemented yet or is not needed.

use super::{ANY_COUNT, ANY_SIZE, ANY_TIME, Form, Key, POSITIVE_TIME};

pub(super) const RATE_LIMIT: Key = Key::new(
    "rate_limit",
    Form::Section(RATE_LIMIT_KEYS),
    "Per-client request rate limits.",
);

const NO_RATE_LIMIT: &str = "requests are not rate-limited yet";

const RATE_LIMIT_KEYS: &[Key] = &[
    Key::new("enabled", Form::Flag, "Enable rate limiting.").not_built(&["false"], NO_RATE_LIMIT),
    Key::new("requests_per_sec", Form::Any, "Requests per second.").no_effect(NO_RATE_LIMIT),
    Key::new("burst", ANY_COUNT, "Maximum burst of requests.").no_effect(NO_RATE_LIMIT),
    Key::new(
        "trusted_proxies",
        Form::Texts,
        "Networks whose X-Forwarded-For header is trusted.",
    )
    .no_effect(NO_RATE_LIMIT),
    Key::new(
        "scope",
        Form::Choice(&["node", "cluster"]),
        "Whether limits apply per node or across the cluster.",
    )
    .no_effect(NO_RATE_LIMIT),
    Key::new(
        "cleanup_interval",
        ANY_TIME,
        "How often idle clients are evicted.",
    )
    .no_effect(NO_RATE_LIMIT),
    Key::new(
        "cleanup_max_age",
        ANY_TIME,
        "Idle time after which a client is evicted.",
    )
    .no_effect(NO_RATE_LIMIT),
];

pub(super) const CIRCUIT_BREAKER: Key = Key::new(
    "circuit_breaker",
    Form::Section(CIRCUIT_BREAKER_KEYS),
    "Behaviour while the metadata is unavailable.",
);

const OWN_METADATA: &str = "metadata is stored on the node itself";

const CIRCUIT_BREAKER_KEYS: &[Key] = &[
    Key::new(
        "failure_threshold",
        ANY_COUNT,
        "Consecutive failures that open the breaker.",
    )
    .no_effect(OWN_METADATA),
    Key::new("open_timeout", ANY_TIME, "Time until the next attempt.").no_effect(OWN_METADATA),
    Key::new("cache_ttl", ANY_TIME, "How long an object's location is cached.").no_effect(OWN_METADATA),
    Key::new(
        "parallel_broadcast",
        Form::Flag,
        "Query all backends in parallel.",
    )
    .no_effect(OWN_METADATA),
    Key::new("degraded_reads", Form::Flag, "Serve reads from a stale replica.")
        .not_built(&["false"], "reads without a quorum are not supported"),
];

pub(super) const UI: Key = Key::new("ui", Form::Section(UI_KEYS), "The web interface.")
    .no_effect("there is no web interface yet; nothing is served at its path");

const UI_KEYS: &[Key] = &[
    Key::new("enabled", Form::Flag, "Enable the web interface."),
    Key::new("path", Form::Text, "URL path of the web interface."),
    Key::new("admin_key", Form::Secret, "Login name.").local(),
    Key::new(
        "admin_secret",
        Form::Secret,
        "Password, in plain text or as a bcrypt hash.",
    )
    .local(),
    Key::new("admin_token", Form::Secret, "Token for the admin API.").local(),
    Key::new("session_secret", Form::Secret, "Key for signing session cookies.").local(),
    Key::new(
        "force_secure_cookies",
        Form::Flag,
        "Always set the Secure attribute on cookies.",
    ),
];

pub(super) const USAGE_FLUSH: Key = Key::new(
    "usage_flush",
    Form::Section(USAGE_FLUSH_KEYS),
    "How often usage counters are persisted.",
)
.no_effect("usage is recorded with every commit; there is nothing to flush");

const USAGE_FLUSH_KEYS: &[Key] = &[
    Key::new("interval", POSITIVE_TIME, "Flush interval."),
    Key::new("adaptive_enabled", Form::Flag, "Flush more often near a limit."),
    Key::new(
        "adaptive_threshold",
        Form::Ratio,
        "Fraction of a limit at which faster flushing starts.",
    ),
    Key::new("fast_interval", POSITIVE_TIME, "Flush interval near a limit."),
];

pub(super) const REBALANCE: Key = Key::new(
    "rebalance",
    Form::Section(REBALANCE_KEYS),
    "Rebalancing of objects between backends.",
);

const NO_REBALANCE: &str = "objects are not rebalanced between backends yet";

const REBALANCE_KEYS: &[Key] = &[
    Key::new("enabled", Form::Flag, "Enable rebalancing.").not_built(&["false"], NO_REBALANCE),
    Key::new(
        "strategy",
        Form::Choice(&["pack", "spread"]),
        "Placement strategy.",
    )
    .no_effect(NO_REBALANCE),
    Key::new("interval", POSITIVE_TIME, "Interval between runs.").no_effect(NO_REBALANCE),
    Key::new("batch_size", ANY_COUNT, "Objects per batch.").no_effect(NO_REBALANCE),
    Key::new("threshold", Form::Ratio, "Imbalance that triggers rebalancing.").no_effect(NO_REBALANCE),
    Key::new("concurrency", ANY_COUNT, "Objects moved concurrently.").no_effect(NO_REBALANCE),
];

pub(super) const CLEANUP_QUEUE: Key = Key::new(
    "cleanup_queue",
    Form::Section(CLEANUP_QUEUE_KEYS),
    "Queue of pending deletions.",
);

const CLEANUP_QUEUE_KEYS: &[Key] = &[
    Key::new("concurrency", ANY_COUNT, "Concurrent deletions.").no_effect("deletions are batched by backend"),
    Key::new(
        "multipart_stale_timeout",
        POSITIVE_TIME,
        "Age at which an incomplete upload is aborted.",
    )
    .not_built(&[], "incomplete uploads are not aborted by age yet"),
];

pub(super) const INTEGRITY: Key = Key::new(
    "integrity",
    Form::Section(INTEGRITY_KEYS),
    "Integrity checks of stored data.",
);

const ALWAYS_VERIFIED: &str = "all data is always verified on write and on read";
const NO_SCRUB: &str = "there is no background scrubbing yet";

const INTEGRITY_KEYS: &[Key] = &[
    Key::new("enabled", Form::Flag, "Enable background scrubbing.").not_built(&["false"], NO_SCRUB),
    Key::new("verify_on_read", Form::Flag, "Verify data on read.").no_effect(ALWAYS_VERIFIED),
    Key::new("verify_on_replicate", Form::Flag, "Verify data on replication.").no_effect(ALWAYS_VERIFIED),
    Key::new("scrubber_interval", ANY_TIME, "Interval between scrub runs.").not_built(&["0s"], NO_SCRUB),
    Key::new("scrubber_batch_size", ANY_COUNT, "Objects per scrub run.").no_effect(NO_SCRUB),
];

pub(super) const CACHE: Key = Key::new("cache", Form::Section(CACHE_KEYS), "In-memory object cache.")
    .no_effect("there is no object cache yet");

const CACHE_KEYS: &[Key] = &[
    Key::new("enabled", Form::Flag, "Enable the cache."),
    Key::new("max_size", ANY_SIZE, "Total cache size."),
    Key::new("max_object_size", ANY_SIZE, "Largest object that is cached."),
    Key::new("ttl", ANY_TIME, "How long an object stays cached."),
];

pub(super) const LIFECYCLE: Key =
    Key::new("lifecycle", Form::Any, "Object expiration rules.").not_built(&[], "objects do not expire yet");

pub(super) const RECONCILE: Key = Key::new(
    "reconcile",
    Form::Section(RECONCILE_KEYS),
    "Reconciliation of metadata with backends.",
);

const RECONCILE_KEYS: &[Key] = &[
    Key::new("enabled", Form::Flag, "Enable reconciliation.")
        .not_built(&["false"], "metadata is not reconciled with backends yet"),
    Key::new("interval", POSITIVE_TIME, "Interval between runs.")
        .no_effect("metadata is not reconciled with backends yet"),
];

pub(super) const NOTIFICATIONS: Key =
    Key::new("notifications", Form::Any, "Webhooks.").not_built(&[], "notifications are not sent yet");

pub(super) const SECURITY: Key = Key::new(
    "security",
    Form::Section(SECURITY_KEYS),
    "Verification of request bodies.",
);

const STREAMED: &str = "bodies are always verified while streaming, without buffering";

const SECURITY_KEYS: &[Key] = &[
    Key::new(
        "verify_content_integrity",
        Form::Flag,
        "Verify bodies against the signed hash.",
    )
    .no_effect(STREAMED),
    Key::new("max_verify_body_size", ANY_SIZE, "Largest body that is verified.").no_effect(STREAMED),
];

pub(super) const MASTER_CREDENTIALS: Key = Key::new(
    "master_credentials",
    Form::Any,
    "Pass-through to a provider account, exposing all its buckets under their own names.",
)
.not_built(
    &[],
    "accounts cannot be passed through yet; configure a bucket under backends",
);

pub(super) const BACKUP: Key = Key::new("backup", Form::Any, "Scheduled metadata backups.").not_built(
    &[],
    "backups cannot be scheduled yet; run `holdfast admin backup`",
);

const NO_DATABASE: &str =
    "Holdfast needs no database: it stores its metadata in data_dir. Remove this section";

pub(super) const DATABASE: Key = Key::new("database", Form::Any, "An external database.").gone(NO_DATABASE);

pub(super) const REDIS: Key = Key::new("redis", Form::Any, "A shared cache of counters.")
    .gone("Holdfast needs no Redis: nodes share state directly. Remove this section");
