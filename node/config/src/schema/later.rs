//! Schema of sections whose feature is not implemented yet or is not needed.

use super::{ANY_COUNT, ANY_SIZE, ANY_TIME, Form, Key, POSITIVE_TIME, key};

const NO_RATE_LIMIT: &str = "requests are not rate-limited yet";
const OWN_METADATA: &str = "metadata is stored on the node itself";
const NO_REBALANCE: &str = "objects are not rebalanced between backends yet";
const ALWAYS_VERIFIED: &str = "all data is always verified on write and on read";
const NO_SCRUB: &str = "there is no background scrubbing yet";
const STREAMED: &str = "bodies are always verified while streaming, without buffering";

pub(super) const RATE_LIMIT: &[Key] = keys! {
    /// Enable rate limiting.
    enabled = key(Form::Flag).not_built(&["false"], NO_RATE_LIMIT);
    /// Requests per second.
    requests_per_sec = key(Form::Any).no_effect(NO_RATE_LIMIT);
    /// Maximum burst of requests.
    burst = key(ANY_COUNT).no_effect(NO_RATE_LIMIT);
    /// Networks whose X-Forwarded-For header is trusted.
    trusted_proxies = key(Form::Texts).no_effect(NO_RATE_LIMIT);
    /// Whether limits apply per node or across the cluster.
    scope = key(Form::Choice(&["node", "cluster"])).no_effect(NO_RATE_LIMIT);
    /// How often idle clients are evicted.
    cleanup_interval = key(ANY_TIME).no_effect(NO_RATE_LIMIT);
    /// Idle time after which a client is evicted.
    cleanup_max_age = key(ANY_TIME).no_effect(NO_RATE_LIMIT);
};

pub(super) const CIRCUIT_BREAKER: &[Key] = keys! {
    /// Consecutive failures that open the breaker.
    failure_threshold = key(ANY_COUNT).no_effect(OWN_METADATA);
    /// Time until the next attempt.
    open_timeout = key(ANY_TIME).no_effect(OWN_METADATA);
    /// How long an object's location is cached.
    cache_ttl = key(ANY_TIME).no_effect(OWN_METADATA);
    /// Query all backends in parallel.
    parallel_broadcast = key(Form::Flag).no_effect(OWN_METADATA);
    /// Serve reads from a stale replica.
    degraded_reads = key(Form::Flag).not_built(&["false"], "reads without a quorum are not supported");
};

pub(super) const UI: &[Key] = keys! {
    /// Enable the web interface.
    enabled = key(Form::Flag);
    /// URL path of the web interface.
    path = key(Form::Text);
    /// Login name.
    admin_key = key(Form::Secret).local();
    /// Password, in plain text or as a bcrypt hash.
    admin_secret = key(Form::Secret).local();
    /// Token for the admin API.
    admin_token = key(Form::Secret).local();
    /// Key for signing session cookies.
    session_secret = key(Form::Secret).local();
    /// Always set the Secure attribute on cookies.
    force_secure_cookies = key(Form::Flag);
};

pub(super) const USAGE_FLUSH: &[Key] = keys! {
    /// Flush interval.
    interval = key(POSITIVE_TIME);
    /// Flush more often near a limit.
    adaptive_enabled = key(Form::Flag);
    /// Fraction of a limit at which faster flushing starts.
    adaptive_threshold = key(Form::Ratio);
    /// Flush interval near a limit.
    fast_interval = key(POSITIVE_TIME);
};

pub(super) const REBALANCE: &[Key] = keys! {
    /// Enable rebalancing.
    enabled = key(Form::Flag).not_built(&["false"], NO_REBALANCE);
    /// Placement strategy.
    strategy = key(Form::Choice(&["pack", "spread"])).no_effect(NO_REBALANCE);
    /// Interval between runs.
    interval = key(POSITIVE_TIME).no_effect(NO_REBALANCE);
    /// Objects per batch.
    batch_size = key(ANY_COUNT).no_effect(NO_REBALANCE);
    /// Imbalance that triggers rebalancing.
    threshold = key(Form::Ratio).no_effect(NO_REBALANCE);
    /// Objects moved concurrently.
    concurrency = key(ANY_COUNT).no_effect(NO_REBALANCE);
};

pub(super) const CLEANUP_QUEUE: &[Key] = keys! {
    /// Concurrent deletions.
    concurrency = key(ANY_COUNT).no_effect("deletions are batched by backend");
    /// Age at which an incomplete upload is aborted.
    multipart_stale_timeout =
        key(POSITIVE_TIME).not_built(&[], "incomplete uploads are not aborted by age yet");
};

pub(super) const INTEGRITY: &[Key] = keys! {
    /// Enable background scrubbing.
    enabled = key(Form::Flag).not_built(&["false"], NO_SCRUB);
    /// Verify data on read.
    verify_on_read = key(Form::Flag).no_effect(ALWAYS_VERIFIED);
    /// Verify data on replication.
    verify_on_replicate = key(Form::Flag).no_effect(ALWAYS_VERIFIED);
    /// Interval between scrub runs.
    scrubber_interval = key(ANY_TIME).not_built(&["0s"], NO_SCRUB);
    /// Objects per scrub run.
    scrubber_batch_size = key(ANY_COUNT).no_effect(NO_SCRUB);
};

pub(super) const CACHE: &[Key] = keys! {
    /// Enable the cache.
    enabled = key(Form::Flag);
    /// Total cache size.
    max_size = key(ANY_SIZE);
    /// Largest object that is cached.
    max_object_size = key(ANY_SIZE);
    /// How long an object stays cached.
    ttl = key(ANY_TIME);
};

pub(super) const RECONCILE: &[Key] = keys! {
    /// Enable reconciliation.
    enabled = key(Form::Flag).not_built(&["false"], "metadata is not reconciled with backends yet");
    /// Interval between runs.
    interval = key(POSITIVE_TIME).no_effect("metadata is not reconciled with backends yet");
};

pub(super) const SECURITY: &[Key] = keys! {
    /// Verify bodies against the signed hash.
    verify_content_integrity = key(Form::Flag).no_effect(STREAMED);
    /// Largest body that is verified.
    max_verify_body_size = key(ANY_SIZE).no_effect(STREAMED);
};
