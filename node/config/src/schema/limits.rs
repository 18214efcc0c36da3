//! Schema of `rate_limit` and `circuit_breaker`: how a node behaves under overload and without a quorum.

use std::time::Duration;

use super::{ANY_COUNT, ANY_TIME, Form, POSITIVE_TIME, key};

const EVICTED: &str = "idle clients are evicted whenever the table is full";
const OWN_METADATA: &str = "metadata is stored on the node itself";

section! {
    struct RateLimitKeys {
        /// Limit requests per client address (per /64 for IPv6). Excess requests get 429 with `Retry-After`.
        enabled: bool = key(Form::Flag).default("false").local().live();
        /// Sustained requests per second, per client and node; 0 means the default.
        requests_per_sec: f64 = key(Form::Decimal).default("100").local().live();
        /// Requests that a client may send at once; 0 means the default.
        burst: u64 = key(ANY_COUNT).default("200").local().live();
        /// Addresses and networks (`10.0.0.0/8`) whose `X-Forwarded-For` and PROXY headers are believed.
        trusted_proxies: Option<Vec<String>> = key(Form::Texts).local().live();
        /// Whether limits apply per node or across the cluster.
        scope = key(Form::Choice(&["node", "cluster"])).no_effect("limits apply per node");
        /// How often idle clients are evicted.
        cleanup_interval = key(ANY_TIME).no_effect(EVICTED);
        /// Idle time after which a client is evicted.
        cleanup_max_age = key(ANY_TIME).no_effect(EVICTED);
    }
}

section! {
    struct DegradedKeys {
        /// Consecutive failures that open the breaker.
        failure_threshold = key(ANY_COUNT).no_effect(OWN_METADATA);
        /// Time until the next attempt.
        open_timeout = key(ANY_TIME).no_effect(OWN_METADATA);
        /// How long an object's location is cached.
        cache_ttl = key(ANY_TIME).no_effect(OWN_METADATA);
        /// Query all backends in parallel.
        parallel_broadcast = key(Form::Flag).no_effect(OWN_METADATA);
        /// Serve reads and listings from this node's metadata while it has no quorum. They may return deleted or
        /// overwritten objects and accept revoked keys, and carry the header `x-holdfast-stale-seconds`.
        degraded_reads: bool = key(Form::Flag).default("false").local();
        /// The name that s3-orchestrator has for `degraded_reads`.
        degraded_reads_enabled: Option<bool> = key(Form::Flag).local();
        /// How long after the last contact with a quorum such reads are served.
        max_staleness: Duration = key(POSITIVE_TIME).default("5m").local();
        /// How many backends are queried at once.
        degraded_broadcast_parallelism = key(ANY_COUNT).no_effect(OWN_METADATA);
    }
}
