//! The metric catalogue. Tests check that it has every recorded metric and that the reference page matches
//! it.

#![allow(missing_docs, reason = "each name is described in the catalogue")]

use http::Method;

/// One metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Its name.
    pub name: &'static str,
    /// Metric type.
    pub kind: Kind,
    /// Its labels.
    pub labels: &'static [&'static str],
    /// Help text.
    pub help: &'static str,
}

/// Metric type.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// Only grows.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Counts values in these buckets.
    Histogram(&'static [f64]),
}

/// Labels of methods; those that S3 does not know share the last one.
pub const METHODS: [&str; 6] = ["GET", "HEAD", "PUT", "POST", "DELETE", "other"];

/// Index into [`METHODS`].
pub fn method_index(method: &Method) -> usize {
    let position = METHODS.iter().position(|name| *name == method.as_str());
    position.unwrap_or(METHODS.len() - 1)
}

/// What the decorator of every backend records.
pub const BACKEND_METRICS: node_backend::observe::MetricNames = node_backend::observe::MetricNames {
    requests: "s3o_backend_requests_total",
    failures: "s3o_backend_errors_total",
    seconds: "s3o_backend_duration_seconds",
    bytes_stored: "s3o_backend_stored_bytes_total",
    bytes_read: "s3o_backend_read_bytes_total",
};

pub const BUILD_INFO: &str = "s3o_build_info";
pub const REQUESTS: &str = "s3o_requests_total";
pub const REQUEST_DURATION: &str = "s3o_request_duration_seconds";
pub const REQUEST_FIRST_BYTE: &str = "s3o_request_first_byte_seconds";
pub const REQUEST_SIZE: &str = "s3o_request_size_bytes";
pub const RESPONSE_SIZE: &str = "s3o_response_size_bytes";
pub const INFLIGHT_REQUESTS: &str = "s3o_inflight_requests";
pub const OPERATIONS: &str = "s3o_operations_total";
pub const AUTH_ERRORS: &str = "s3o_auth_errors_total";
pub const ERRORS: &str = "s3o_errors_total";
pub const ACCESS_DENIED: &str = "s3o_access_denied_total";
pub const TRANSFER_BYTES: &str = "s3o_transfer_bytes_total";
pub const CLIENT_REQUESTS: &str = "s3o_client_requests_total";
pub const CLIENT_REQUEST_DURATION: &str = "s3o_client_request_duration_seconds";
pub(crate) const ENCRYPT_DURATION: &str = "s3o_encrypt_duration_seconds";
pub(crate) const DECRYPT_DURATION: &str = "s3o_decrypt_duration_seconds";
pub const ENCRYPTED_EXISTING: &str = "s3o_encrypt_existing_objects_total";
pub const DECRYPTED_EXISTING: &str = "s3o_decrypt_existing_objects_total";
pub const SPANS_EXPORTED: &str = "s3o_trace_spans_exported_total";
pub const SPANS_DROPPED: &str = "s3o_trace_spans_dropped_total";
pub const PASS_THROUGH_READS: &str = "s3o_pass_through_reads_total";
pub const BACKUP_LAG: &str = "s3o_backup_lag_seconds";
pub const BACKUP_WRITTEN: &str = "s3o_backup_last_write_timestamp_seconds";
pub const READY: &str = "s3o_ready";
pub const QUORUM: &str = "holdfast_raft_quorum";
pub const STATUS_PROBLEMS: &str = "holdfast_status_problems";
pub const STATUS_FINDINGS: &str = "holdfast_status_findings";
pub const SURVIVABLE_FAILURES: &str = "holdfast_survivable_failures";
pub const DISK_USABLE: &str = "holdfast_disk_usable_bytes";
pub const DATA_DIR_FREE: &str = "s3o_data_dir_free_bytes";
pub const DATA_DIR_SIZE: &str = "s3o_data_dir_size_bytes";
pub const TLS_CERTIFICATE_EXPIRY: &str = "s3o_tls_certificate_expiry_timestamp_seconds";
pub const CONNECTIONS: &str = "s3o_connections";
pub const BODY_MEMORY: &str = "s3o_body_memory_bytes";
pub const TLS_HANDSHAKE_FAILURES: &str = "s3o_tls_handshake_failures_total";
pub const ACCEPT_FAILURES: &str = "s3o_accept_failures_total";
pub const PEER_HANDSHAKE_FAILURES: &str = "s3o_peer_handshake_failures_total";
pub const ADMIN_HANDSHAKE_FAILURES: &str = "s3o_admin_handshake_failures_total";
pub const PEER_CERTIFICATE_EXPIRY: &str = "s3o_peer_certificate_expiry_timestamp_seconds";
pub const SERVICE_CRASHES: &str = "s3o_service_crashes_total";
pub const LOG_LINES_DROPPED: &str = "s3o_log_lines_dropped_total";
pub const CONFIG_RELOADS: &str = "s3o_config_reloads_total";
pub const QUOTA_BYTES_USED: &str = "s3o_quota_bytes_used";
pub const QUOTA_BYTES_RESERVED: &str = "s3o_quota_bytes_reserved";
pub const QUOTA_BYTES_LIMIT: &str = "s3o_quota_bytes_limit";
pub const QUOTA_BYTES_AVAILABLE: &str = "s3o_quota_bytes_available";
pub const EARLY_REJECTIONS: &str = "s3o_early_rejections_total";
pub const QUOTA_ORPHAN_BYTES: &str = "s3o_quota_orphan_bytes";
pub const BACKEND_REPLICAS: &str = "s3o_backend_replicas";
pub const BACKEND_GARBAGE: &str = "s3o_backend_garbage";
pub const BACKEND_USABLE: &str = "s3o_backend_usable";
pub const BREAKER_STATE: &str = "s3o_circuit_breaker_state";
pub const BREAKER_TRANSITIONS: &str = "s3o_circuit_breaker_transitions_total";
pub const WRITE_FAILOVERS: &str = "s3o_write_failover_total";
pub const WRITE_SHORTAGES: &str = "s3o_write_shortages_total";
pub const AUDIT_EVENTS: &str = "s3o_audit_events_total";
pub const CLEANUP_QUEUE_DEPTH: &str = "s3o_cleanup_queue_depth";
pub const DRAIN_ACTIVE: &str = "s3o_drain_active";
pub const JOB_PAUSED: &str = "s3o_job_paused";
pub const BLOBS_LOST: &str = "s3o_blobs_lost";
pub const CONFIG_DRIFT: &str = "s3o_config_drift";
pub const BLOBS_SHORT: &str = "s3o_replication_pending";
pub const USAGE_REQUESTS: &str = "s3o_usage_api_requests";
pub const USAGE_EGRESS: &str = "s3o_usage_egress_bytes";
pub const USAGE_INGRESS: &str = "s3o_usage_ingress_bytes";
pub const BUDGET_USED: &str = "s3o_usage_budget_ratio";
pub const BUDGET_EXHAUSTION: &str = "holdfast_budget_exhaustion_timestamp_seconds";
pub const USAGE_REJECTIONS: &str = "s3o_usage_limit_rejections_total";
pub const LIFECYCLE_DELETED: &str = "s3o_lifecycle_deleted_total";
pub const LIFECYCLE_TRANSITIONED: &str = "s3o_lifecycle_transitioned_total";
pub const LIFECYCLE_FAILED: &str = "s3o_lifecycle_failed_total";
pub const LIFECYCLE_RUNS: &str = "s3o_lifecycle_runs_total";
pub const JOB_SCANNED_ROWS: &str = "s3o_job_scanned_rows_total";
pub const NOTIFICATIONS_SENT: &str = "s3o_notification_sent_total";
pub const NOTIFICATIONS_FAILED: &str = "s3o_notification_failed_total";
pub const NOTIFICATIONS_DROPPED: &str = "s3o_notification_dropped_total";
pub const NOTIFICATION_QUEUE: &str = "s3o_notification_queue_depth";
pub const NOTIFICATION_DURATION: &str = "s3o_notification_duration_seconds";
pub const EVENTS_SENT: &str = "holdfast_events_sent_total";
pub const EVENTS_FAILURES: &str = "holdfast_events_failures_total";
pub const EVENTS_DROPPED: &str = "holdfast_events_dropped_total";
pub const EVENTS_LAG: &str = "holdfast_events_lag_seconds";
pub const RATE_LIMIT_REJECTIONS: &str = "s3o_rate_limit_rejections_total";
pub const TENANT_REJECTIONS: &str = "holdfast_tenant_rejections_total";
pub const ADMISSION_REJECTIONS: &str = "s3o_admission_rejections_total";
pub const LOAD_SHED: &str = "s3o_load_shed_total";
pub const BUCKET_REPLICATION_PENDING: &str = "holdfast_bucket_replication_pending";
pub const BUCKET_REPLICATION_FAILED: &str = "holdfast_bucket_replication_failed";
pub const BUCKET_REPLICATION_LAG: &str = "holdfast_bucket_replication_lag_seconds";
pub const BUCKET_REPLICATION_BLOCKED: &str = "holdfast_bucket_replication_blocked";
pub const BUCKET_REPLICATION_SENT: &str = "holdfast_bucket_replication_sent_total";
pub const BUCKET_REPLICATION_BYTES: &str = "holdfast_bucket_replication_sent_bytes_total";
pub const REBALANCE_MOVED: &str = "s3o_rebalance_objects_moved_total";
pub const REBALANCE_BYTES: &str = "s3o_rebalance_bytes_moved_total";
pub const REBALANCE_RUNS: &str = "s3o_rebalance_runs_total";
pub const REBALANCE_SKIPPED: &str = "s3o_rebalance_skipped_total";
pub const REBALANCE_PENDING: &str = "s3o_rebalance_pending";
pub const DEGRADED_READS: &str = "s3o_degraded_reads_total";
pub const HISTORY_BYTES: &str = "holdfast_history_bytes";
pub const HISTORY_SHORTENED: &str = "holdfast_history_shortened_buckets";
pub const GARBAGE_STUCK: &str = "s3o_garbage_stuck";
pub const WRITE_RETRIES: &str = "s3o_write_retries_total";
pub const WRITE_HEDGES: &str = "holdfast_write_hedges_total";
pub const COMPRESSION_BODIES: &str = "s3o_compression_bodies_total";
pub const COMPRESSION_SAVED: &str = "s3o_compression_saved_bytes_total";
pub const READ_HEDGES: &str = "s3o_read_hedges_total";
pub const PARALLEL_RANGES: &str = "holdfast_parallel_ranges_total";
pub const READ_AHEAD_BLOCKS: &str = "holdfast_read_ahead_blocks_total";
pub const READ_AHEAD_HITS: &str = "holdfast_read_ahead_hits_total";
pub const CUT_PUTS: &str = "holdfast_cut_puts_total";
pub const EXTRA_UNREAD: &str = "holdfast_extra_unread_bytes_total";
pub const EXTRA_REFUSALS: &str = "holdfast_extra_refusals_total";
pub const CACHE_HITS: &str = "s3o_cache_hits_total";
pub const CACHE_MISSES: &str = "s3o_cache_misses_total";
pub const CACHE_EVICTIONS: &str = "s3o_cache_evictions_total";
pub const CACHE_SIZE: &str = "s3o_cache_size_bytes";
pub const CACHE_ENTRIES: &str = "s3o_cache_entries";
pub const CACHE_DISK_CAPACITY: &str = "holdfast_cache_disk_capacity_bytes";
pub const CACHE_DISK_WRITTEN: &str = "holdfast_cache_disk_written_bytes_total";
pub const CACHE_DISK_DROPS: &str = "holdfast_cache_disk_dropped_total";
pub const CACHE_PEER_READS: &str = "holdfast_cache_peer_reads_total";
pub const CACHE_PEER_DROPPED: &str = "holdfast_cache_peer_dropped_total";
pub const BLOBS_SUSPECT: &str = "s3o_blobs_suspect";
pub const BLOBS_HELD: &str = "s3o_replication_held";
pub const MASS_SUSPICION: &str = "s3o_mass_suspicion";
pub const COPIES_CREATED: &str = "s3o_replication_copies_created_total";
pub const COPIED_BYTES: &str = "s3o_replication_bytes_total";
pub const DELEGATED_WORK: &str = "holdfast_delegated_work_total";
pub const COPY_ERRORS: &str = "s3o_replication_errors_total";
pub const COPIES_REMOVED: &str = "s3o_over_replication_removed_total";
pub const COPIES_DRAINED: &str = "s3o_drain_objects_moved_total";
pub const ERASURE_OPERATIONS: &str = "s3o_erasure_operations_total";
pub const DRAINED_BYTES: &str = "s3o_drain_bytes_moved_total";
pub const CLOCK_AHEAD: &str = "s3o_replicated_clock_ahead_seconds";
pub const CLEANUP_QUEUE_PROCESSED: &str = "s3o_cleanup_queue_processed_total";
pub const ENCRYPTION_OPERATIONS: &str = "s3o_encryption_operations_total";
pub const ENCRYPTION_ERRORS: &str = "s3o_encryption_errors_total";
pub const ENCRYPTION_UNKNOWN_KEYS: &str = "s3o_encryption_unknown_key_id_total";
pub const KEY_ROTATIONS: &str = "s3o_key_rotation_objects_total";
pub const ENCRYPTION_KEYS_LOCKED: &str = "s3o_encryption_keys_locked";
pub const INTEGRITY_CHECKS: &str = "s3o_integrity_checks_total";
pub const INTEGRITY_ERRORS: &str = "s3o_integrity_errors_total";
pub const PROCESS_RESIDENT_MEMORY: &str = "process_resident_memory_bytes";
pub const PROCESS_OPEN_FDS: &str = "process_open_fds";
pub const PROCESS_MAX_FDS: &str = "process_max_fds";
pub const PROCESS_THREADS: &str = "process_threads";
pub const PROCESS_CPU_SECONDS: &str = "process_cpu_seconds_total";
pub const PROCESS_START_TIME: &str = "process_start_time_seconds";

/// From half a millisecond, which a GET of a small object takes, to a minute.
const REQUEST_SECONDS: &[f64] = &[
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0,
];

/// From 1 KiB to 256 MiB in steps of four.
const REQUEST_BYTES: &[f64] = &[
    1024.0,
    4096.0,
    16_384.0,
    65_536.0,
    262_144.0,
    1_048_576.0,
    4_194_304.0,
    16_777_216.0,
    67_108_864.0,
    268_435_456.0,
];

/// From a request to a local directory to one that a provider answers after its own timeout.
const BACKEND_SECONDS: &[f64] = &[
    0.0005, 0.001, 0.0025, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0,
];

/// From a write that only reaches a cache to a disk that is in trouble.
const DISK_SECONDS: &[f64] = &[
    0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0,
];

/// Snapshots of a state of a million objects take seconds, those of a hundred million minutes.
const LONG_SECONDS: &[f64] = &[0.01, 0.05, 0.25, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0];

/// How many of something are done at once.
const BATCH: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

const fn counter(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric {
        name,
        kind: Kind::Counter,
        labels,
        help,
    }
}

const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric {
        name,
        kind: Kind::Gauge,
        labels,
        help,
    }
}

const fn histogram(
    name: &'static str,
    labels: &'static [&'static str],
    buckets: &'static [f64],
    help: &'static str,
) -> Metric {
    Metric {
        name,
        kind: Kind::Histogram(buckets),
        labels,
        help,
    }
}

/// Every metric of the process, in the order of the reference page.
pub const CATALOGUE: &[Metric] = &[
    counter(
        REQUESTS,
        &["method", "status_code"],
        "Finished S3 requests; status 499 means the client disconnected before the response.",
    ),
    histogram(
        REQUEST_DURATION,
        &["method"],
        REQUEST_SECONDS,
        "Time from the request headers to the last byte of the response.",
    ),
    histogram(
        REQUEST_FIRST_BYTE,
        &["method"],
        REQUEST_SECONDS,
        "Time from the request headers to the first byte of the response body.",
    ),
    histogram(
        REQUEST_SIZE,
        &["method"],
        REQUEST_BYTES,
        "Request body size in bytes as sent, including framing.",
    ),
    histogram(
        RESPONSE_SIZE,
        &["method"],
        REQUEST_BYTES,
        "Response body size in bytes.",
    ),
    gauge(INFLIGHT_REQUESTS, &["method"], "S3 requests in flight."),
    counter(
        OPERATIONS,
        &["operation", "outcome"],
        "S3 operations by AWS operation name; outcome is ok, client_error, server_error or aborted.",
    ),
    counter(
        AUTH_ERRORS,
        &["reason"],
        "Requests that failed signature authentication.",
    ),
    counter(ERRORS, &["code"], "Error responses by S3 error code."),
    counter(
        ACCESS_DENIED,
        &["bucket", "user"],
        "Authenticated requests that were denied.",
    ),
    counter(
        TRANSFER_BYTES,
        &["direction", "bucket", "user"],
        "Body bytes of S3 requests (in) and responses (out).",
    ),
    counter(
        CLIENT_REQUESTS,
        &["method", "status_code", "bucket", "user"],
        "Finished S3 requests; only with `metrics.labels`.",
    ),
    histogram(
        CLIENT_REQUEST_DURATION,
        &["method", "bucket"],
        REQUEST_SECONDS,
        "Request duration; only with the bucket label in `metrics.labels`.",
    ),
    counter(
        PASS_THROUGH_READS,
        &["format"],
        "GETs of objects in encrypting pass-through buckets; format is encrypted, s3proxy or plaintext.",
    ),
    gauge(
        BACKUP_LAG,
        &[],
        "Age of the oldest metadata change that is not backed up yet; 0 on followers. Only with backup.enabled.",
    ),
    gauge(
        BACKUP_WRITTEN,
        &[],
        "When an automatic backup was last written. It stands still while nothing changes.",
    ),
    gauge(READY, &[], "1 while the node passes its readiness check."),
    gauge(
        STATUS_PROBLEMS,
        &[],
        "Problems that `holdfast admin status` lists when it asks this node.",
    ),
    gauge(
        STATUS_FINDINGS,
        &["code", "severity"],
        "Problems and notes that `holdfast admin status` lists when it asks this node. A series appears with its first finding, and returns to 0.",
    ),
    gauge(
        SURVIVABLE_FAILURES,
        &["kind"],
        "How many more failures of a `node` or a `backend` the cluster can survive now.",
    ),
    gauge(
        DISK_USABLE,
        &["backend"],
        "Free bytes above the disk reserve, for this node's directories.",
    ),
    gauge(DATA_DIR_FREE, &[], "Free bytes on the file system of `data_dir`."),
    gauge(DATA_DIR_SIZE, &[], "Size of the file system of `data_dir`."),
    gauge(
        TLS_CERTIFICATE_EXPIRY,
        &[],
        "Expiry of the S3 listener's certificate as a Unix timestamp.",
    ),
    gauge(CONNECTIONS, &[], "Open client connections."),
    gauge(
        BODY_MEMORY,
        &[],
        "Memory held by bodies in flight; at most server.body_memory.",
    ),
    counter(
        TLS_HANDSHAKE_FAILURES,
        &[],
        "TLS handshakes that failed or timed out.",
    ),
    counter(
        ACCEPT_FAILURES,
        &[],
        "Errors accepting a connection, usually from running out of file descriptors.",
    ),
    counter(
        PEER_HANDSHAKE_FAILURES,
        &["reason"],
        "Rejected connections to the peer port; reason is certificate, tls, timeout or crowded (evicted by a newer handshake).",
    ),
    counter(
        ADMIN_HANDSHAKE_FAILURES,
        &["reason"],
        "Rejected connections to the admin port; reason is as for the peer port.",
    ),
    gauge(
        PEER_CERTIFICATE_EXPIRY,
        &["certificate"],
        "Certificate expiry as a Unix timestamp; certificate is own, or ca for the first peer CA to expire.",
    ),
    counter(
        SERVICE_CRASHES,
        &[],
        "Panics. Each is a bug; the stack trace is in the log.",
    ),
    counter(
        LOG_LINES_DROPPED,
        &[],
        "Log lines dropped because they could not be written fast enough.",
    ),
    counter(SPANS_EXPORTED, &[], "Spans that the collector has accepted."),
    counter(
        SPANS_DROPPED,
        &["reason"],
        "Spans that were lost; reason is queue_full or export_failed.",
    ),
    counter(
        CONFIG_RELOADS,
        &["status"],
        "Configuration reloads; status is ok or refused.",
    ),
    counter(
        "s3o_backend_requests_total",
        &["operation", "backend", "status"],
        "Finished backend requests; status is success, error or cancelled.",
    ),
    counter(
        "s3o_backend_errors_total",
        &["operation", "backend", "reason", "class"],
        "Failed backend requests; class is how the error is handled: retry, elsewhere, suspect, stop or caller.",
    ),
    histogram(
        "s3o_backend_duration_seconds",
        &["operation", "backend"],
        BACKEND_SECONDS,
        "Backend response time; for reads, time to first byte.",
    ),
    counter(
        "s3o_backend_stored_bytes_total",
        &["backend"],
        "Bytes written to backends.",
    ),
    counter(
        "s3o_backend_read_bytes_total",
        &["backend"],
        "Bytes read from backends.",
    ),
    gauge(
        BACKEND_USABLE,
        &["backend"],
        "1 if this node can use the configured backend, 0 if it is missing or does not belong to this cluster.",
    ),
    gauge(
        BREAKER_STATE,
        &["name"],
        "State of a backend's circuit breaker on this node: 0 closed, 1 open, 2 half-open.",
    ),
    counter(
        BREAKER_TRANSITIONS,
        &["name", "from", "to"],
        "Circuit breaker transitions between `closed`, `open` and `half-open`.",
    ),
    counter(
        WRITE_FAILOVERS,
        &["failed_backend"],
        "Failed backend writes that failed over to another backend within the same request.",
    ),
    counter(
        WRITE_SHORTAGES,
        &[],
        "Blobs written with fewer replicas than `replication.factor`.",
    ),
    counter(
        AUDIT_EVENTS,
        &["event"],
        "Audit events: log lines with the field `audit`.",
    ),
    gauge(
        BACKEND_REPLICAS,
        &["backend"],
        "Replicas on a backend according to the metadata, one per blob; an object can have several blobs.",
    ),
    gauge(
        QUOTA_BYTES_USED,
        &["backend"],
        "Stored bytes of the replicas on a backend, excluding pending deletions.",
    ),
    gauge(
        BACKEND_GARBAGE,
        &["backend"],
        "Attempts on a backend that are pending deletion.",
    ),
    gauge(
        QUOTA_ORPHAN_BYTES,
        &["backend"],
        "Upper bound on the bytes used by attempts pending deletion.",
    ),
    gauge(
        QUOTA_BYTES_RESERVED,
        &["backend"],
        "Quota bytes reserved for writes; after a crash they are held until the second sweep.",
    ),
    gauge(
        QUOTA_BYTES_LIMIT,
        &["backend"],
        "Backend quota in bytes; 0 if there is none.",
    ),
    gauge(
        QUOTA_BYTES_AVAILABLE,
        &["backend"],
        "Quota minus stored, pending-deletion and reserved bytes; 0 if there is no quota.",
    ),
    counter(
        EARLY_REJECTIONS,
        &[],
        "Writes rejected with 507 because of insufficient quota.",
    ),
    gauge(DRAIN_ACTIVE, &[], "Backends that are draining."),
    gauge(JOB_PAUSED, &["job"], "1 while a job is paused."),
    gauge(
        BLOBS_LOST,
        &[],
        "Blobs whose last replica was abandoned with its backend, counted up to 1,000.",
    ),
    gauge(
        CLEANUP_QUEUE_DEPTH,
        &[],
        "Attempts pending deletion across all backends.",
    ),
    gauge(
        USAGE_REQUESTS,
        &["backend"],
        "Requests to a backend in its current billing month, as reported by all nodes.",
    ),
    gauge(
        USAGE_EGRESS,
        &["backend"],
        "Bytes read from a backend in its current billing month.",
    ),
    gauge(
        USAGE_INGRESS,
        &["backend"],
        "Bytes written to a backend in its current billing month.",
    ),
    gauge(
        BUDGET_USED,
        &["backend", "budget"],
        "Fraction of a monthly budget that is used or granted.",
    ),
    gauge(
        BUDGET_EXHAUSTION,
        &["backend", "budget"],
        "When a budget will run out at the month's average rate. Absent if it lasts the month or is spent.",
    ),
    counter(
        USAGE_REJECTIONS,
        &["operation", "limit_type"],
        "Client requests rejected because monthly budgets are spent; limit_type is read or write.",
    ),
    counter(
        LIFECYCLE_DELETED,
        &[],
        "Versions, delete markers and uploads that lifecycle rules have expired.",
    ),
    counter(
        LIFECYCLE_TRANSITIONED,
        &[],
        "Versions whose storage class lifecycle rules have changed.",
    ),
    counter(
        LIFECYCLE_FAILED,
        &[],
        "Expired items that were left for the next run, because they are locked or have changed.",
    ),
    counter(LIFECYCLE_RUNS, &["status"], "Finished runs of the lifecycle job."),
    counter(
        EVENTS_SENT,
        &["target"],
        "Events that the target of a notification rule has accepted.",
    ),
    counter(
        EVENTS_FAILURES,
        &["target"],
        "Failed attempts to deliver a batch of events to a target.",
    ),
    counter(
        EVENTS_DROPPED,
        &[],
        "Events evicted from a full change feed while they waited for a target.",
    ),
    gauge(
        EVENTS_LAG,
        &[],
        "Age of the oldest event that waits for a target. Reported by the leader.",
    ),
    counter(
        NOTIFICATIONS_SENT,
        &["endpoint", "event_type"],
        "Events that an endpoint has accepted.",
    ),
    counter(
        NOTIFICATIONS_FAILED,
        &["endpoint", "event_type"],
        "Failed attempts to deliver an event.",
    ),
    counter(
        NOTIFICATIONS_DROPPED,
        &[],
        "Events dropped from a full queue or after `max_retries`.",
    ),
    gauge(
        NOTIFICATION_QUEUE,
        &[],
        "Events that some endpoint has not received yet. Reported by the leader.",
    ),
    histogram(
        NOTIFICATION_DURATION,
        &["endpoint"],
        BACKEND_SECONDS,
        "Duration of requests to an endpoint.",
    ),
    counter(
        RATE_LIMIT_REJECTIONS,
        &[],
        "Requests rejected by the per-client rate limit.",
    ),
    counter(
        TENANT_REJECTIONS,
        &[],
        "Requests rejected by the quota of a bucket, or by the quota or request rate of a user or role.",
    ),
    counter(
        ADMISSION_REJECTIONS,
        &[],
        "Requests rejected because too many were in flight.",
    ),
    counter(
        LOAD_SHED,
        &[],
        "Requests rejected at random above the load shedding threshold.",
    ),
    gauge(
        BUCKET_REPLICATION_PENDING,
        &["bucket"],
        "Versions that replication has yet to send, including failed ones. Reported by the leader.",
    ),
    gauge(
        BUCKET_REPLICATION_FAILED,
        &["bucket"],
        "Versions that replication has failed to send. Reported by the leader.",
    ),
    gauge(
        BUCKET_REPLICATION_LAG,
        &["bucket"],
        "Age of the oldest pending version that has not failed. Reported by the leader.",
    ),
    gauge(
        BUCKET_REPLICATION_BLOCKED,
        &["bucket"],
        "1 while replication is paused, held or backing off. Reported by the leader.",
    ),
    counter(
        BUCKET_REPLICATION_SENT,
        &["bucket"],
        "Versions, delete markers and changes of tags or locks that were replicated.",
    ),
    counter(
        BUCKET_REPLICATION_BYTES,
        &["bucket"],
        "Bytes of the versions that were replicated.",
    ),
    counter(
        REBALANCE_MOVED,
        &["strategy", "status"],
        "Replica moves by rebalancing; status is success or error.",
    ),
    counter(REBALANCE_BYTES, &["strategy"], "Bytes moved by rebalancing."),
    counter(
        REBALANCE_RUNS,
        &["strategy", "status"],
        "Finished rebalancing runs; status is success.",
    ),
    counter(
        REBALANCE_SKIPPED,
        &["reason"],
        "Rebalancing runs that were skipped; reason is threshold.",
    ),
    gauge(
        REBALANCE_PENDING,
        &[],
        "Estimated number of replicas that the current rebalancing run has left to move.",
    ),
    counter(
        DEGRADED_READS,
        &["operation"],
        "Reads served from possibly stale metadata while there is no quorum.",
    ),
    gauge(
        HISTORY_BYTES,
        &[],
        "The size of the removed versions and deleted buckets' uploads that history and snapshots keep, before replication.",
    ),
    gauge(
        HISTORY_SHORTENED,
        &[],
        "Buckets whose history is shorter than their window because writes lacked space.",
    ),
    gauge(
        GARBAGE_STUCK,
        &["backend"],
        "Attempts pending deletion on a backend where three or more passes in a row have failed.",
    ),
    counter(
        WRITE_RETRIES,
        &["backend"],
        "Replica writes retried at the same provider.",
    ),
    counter(
        WRITE_HEDGES,
        &["backend"],
        "Small replica writes that were sent again because this provider was slow to respond.",
    ),
    counter(
        COMPRESSION_BODIES,
        &["result"],
        "Bodies and parts sent to buckets with compression: `compressed`, `incompressible`, `too_small`, `too_large` or `no_memory`.",
    ),
    counter(
        COMPRESSION_SAVED,
        &[],
        "Bytes that compression removed from bodies and parts, before replication.",
    ),
    counter(
        READ_HEDGES,
        &[],
        "Reads sent to a second replica because the first was slow.",
    ),
    counter(
        PARALLEL_RANGES,
        &[],
        "Parallel ranges that long downloads have requested from providers.",
    ),
    counter(
        READ_AHEAD_BLOCKS,
        &[],
        "Blocks that were read ahead for clients that request successive ranges.",
    ),
    counter(
        READ_AHEAD_HITS,
        &[],
        "Range requests that were served from blocks that were read ahead.",
    ),
    counter(
        CUT_PUTS,
        &[],
        "PUTs whose body was cut into blobs that are sent to providers in parallel.",
    ),
    counter(
        EXTRA_UNREAD,
        &[],
        "Bytes that parallel ranges and read-ahead requested from providers, and discarded before a client took them.",
    ),
    counter(
        EXTRA_REFUSALS,
        &["kind", "reason"],
        "Client requests that were refused extra requests; kind is `parallel_ranges`, `read_ahead` or `cut_put`, and reason is `tight_budget`, `share_spent`, `memory`, `connections`, `request_budget`, `quota` or `slow_uplink`.",
    ),
    counter(
        CACHE_HITS,
        &[],
        "Blob reads served from the cache, or by a fetch that another read had started.",
    ),
    counter(CACHE_MISSES, &[], "Cacheable blob reads that went to a backend."),
    counter(CACHE_EVICTIONS, &[], "Entries evicted from the cache's memory."),
    gauge(CACHE_SIZE, &[], "Bytes in the cache's memory."),
    gauge(CACHE_ENTRIES, &[], "Entries in the cache's memory."),
    gauge(
        CACHE_DISK_CAPACITY,
        &[],
        "The size of the cache's disk tier; 0 while it is off.",
    ),
    counter(CACHE_DISK_WRITTEN, &[], "Bytes written to the cache's disk tier."),
    counter(
        CACHE_DISK_DROPS,
        &[],
        "Chunks that were not cached, because the queue of the disk tier was full.",
    ),
    counter(
        CACHE_PEER_READS,
        &["outcome"],
        "Lookups in another node's cache; outcome is `hit`, `miss`, `failed`, or `skipped` after repeated failures or under overload.",
    ),
    counter(
        CACHE_PEER_DROPPED,
        &[],
        "Chunks and removals that were not sent to another node's cache, because the queue was full or the node failed.",
    ),
    counter(
        CLEANUP_QUEUE_PROCESSED,
        &["status"],
        "Deletions of queued attempts; status is success or retry.",
    ),
    counter(
        ENCRYPTION_OPERATIONS,
        &["op"],
        "Blobs encrypted or decrypted; op is encrypt, decrypt or decrypt_range.",
    ),
    counter(
        ENCRYPTION_ERRORS,
        &["op", "error_type"],
        "Blobs that failed to encrypt or decrypt; error_type is encrypt_failed, unpack_failed (the data key) or decrypt_failed.",
    ),
    histogram(
        ENCRYPT_DURATION,
        &[],
        DISK_SECONDS,
        "Time spent encrypting and framing one blob, without waits for I/O.",
    ),
    histogram(
        DECRYPT_DURATION,
        &[],
        DISK_SECONDS,
        "Time spent decrypting what is read of one blob, without waits for I/O.",
    ),
    counter(
        ENCRYPTED_EXISTING,
        &["status"],
        "Object versions rewritten by `encrypt-existing`; status is success or error.",
    ),
    counter(
        DECRYPTED_EXISTING,
        &["status"],
        "Object versions rewritten by `decrypt-existing`; status is success or error.",
    ),
    counter(
        KEY_ROTATIONS,
        &["status"],
        "Bucket keys and data keys that were rewrapped; status is success or error.",
    ),
    counter(
        ENCRYPTION_UNKNOWN_KEYS,
        &[],
        "Blobs that refer to a key this node does not have.",
    ),
    gauge(
        ENCRYPTION_KEYS_LOCKED,
        &[],
        "Bucket keys that this node's master key cannot unwrap; the node is not ready while this is above 0.",
    ),
    counter(
        INTEGRITY_CHECKS,
        &["operation"],
        "Integrity checks of stored data; operation is read, scrub for background and requested verification, or backup.",
    ),
    counter(
        INTEGRITY_ERRORS,
        &["operation"],
        "Integrity checks that found corrupt data.",
    ),
    counter(
        "s3o_swept_total",
        &[],
        "Orphaned attempts (with no metadata row) deleted by a sweep.",
    ),
    counter(
        "s3o_attempts_left_to_sweep_total",
        &[],
        "Attempts that could not be queued for deletion; the sweep of their epoch finds them.",
    ),
    counter(
        "s3o_replicas_suspected_total",
        &[],
        "Replicas found missing or corrupt on read.",
    ),
    gauge(
        BLOBS_SHORT,
        &[],
        "Blobs committed with too few replicas that are still under-replicated; reported by the leader.",
    ),
    gauge(
        BLOBS_SUSPECT,
        &[],
        "Blobs with a replica found missing or corrupt; reported by the leader.",
    ),
    gauge(
        BLOBS_HELD,
        &["job"],
        "Blobs that the last repair or replicate pass could not fix; see `holdfast admin jobs` for the reason.",
    ),
    gauge(
        MASS_SUSPICION,
        &[],
        "1 while the repair safety stop is active: too many replicas became suspect within an hour.",
    ),
    counter(COPIES_CREATED, &[], "Replicas created by background jobs."),
    counter(
        COPIED_BYTES,
        &[],
        "Stored bytes of the replicas created by background jobs.",
    ),
    counter(
        DELEGATED_WORK,
        &["outcome"],
        "Copies, verifications and erasure coding sent to another node; outcome is done, or fallback to the leader.",
    ),
    counter(
        COPY_ERRORS,
        &[],
        "Failed reads, writes and commands in jobs that work on replicas.",
    ),
    counter(
        COPIES_REMOVED,
        &[],
        "Surplus replicas removed, including suspect replicas that were replaced.",
    ),
    counter(
        ERASURE_OPERATIONS,
        &["operation"],
        "Completed erasure coding operations: `encode`, `trial_decode`, `reconstruct` or `decode`.",
    ),
    counter(COPIES_DRAINED, &[], "Replicas moved off draining backends."),
    counter(
        DRAINED_BYTES,
        &[],
        "Stored bytes of the replicas moved off draining backends.",
    ),
    counter(
        "s3o_job_failures_total",
        &["job"],
        "Failed background job runs; the next run retries.",
    ),
    counter(
        JOB_SCANNED_ROWS,
        &["job"],
        "Versions, uploads and blobs that lifecycle, replicate and rewrap have checked for work. Replicate omits the last, partial page of the table.",
    ),
    gauge(
        CLOCK_AHEAD,
        &[],
        "How far cluster time is ahead of this node's clock, or 0. A persistent value means a clock is or was wrong.",
    ),
    gauge(
        CONFIG_DRIFT,
        &[],
        "Nodes whose configuration file differs from the cluster settings.",
    ),
    counter(
        "s3o_sessions_replaced_total",
        &[],
        "Sessions reopened because the previous one was fenced while the node was running.",
    ),
    counter(
        "holdfast_raft_log_syncs_total",
        &[],
        "Syncs of the Raft log to disk.",
    ),
    histogram(
        "holdfast_raft_log_sync_seconds",
        &[],
        DISK_SECONDS,
        "Duration of Raft log syncs.",
    ),
    histogram(
        "holdfast_raft_log_writes_per_sync",
        &[],
        BATCH,
        "Appends and votes completed per sync.",
    ),
    counter(
        "holdfast_raft_log_appended_entries_total",
        &[],
        "Entries appended to the Raft log.",
    ),
    counter(
        "holdfast_raft_log_appended_bytes_total",
        &[],
        "Bytes appended to the Raft log.",
    ),
    gauge("holdfast_raft_log_entries", &[], "Entries in the Raft log."),
    gauge(
        "holdfast_raft_log_bytes",
        &[],
        "Bytes in the Raft log; estimated for entries written before startup.",
    ),
    counter(
        "holdfast_raft_applied_commands_total",
        &[],
        "Commands applied to the state machine.",
    ),
    histogram(
        "holdfast_raft_apply_seconds",
        &[],
        DISK_SECONDS,
        "Time to apply one batch of entries.",
    ),
    histogram(
        "holdfast_raft_commands_per_apply",
        &[],
        BATCH,
        "Commands per applied batch.",
    ),
    gauge(
        "holdfast_raft_applied_index",
        &[],
        "Index of the last entry applied.",
    ),
    counter("holdfast_raft_snapshots_built_total", &[], "Snapshots built."),
    histogram(
        "holdfast_raft_snapshot_build_seconds",
        &[],
        LONG_SECONDS,
        "Time to build a snapshot.",
    ),
    counter(
        "holdfast_raft_snapshots_installed_total",
        &[],
        "Snapshots installed.",
    ),
    gauge(
        "holdfast_raft_snapshot_index",
        &[],
        "Last log index covered by the current snapshot.",
    ),
    counter(
        "holdfast_raft_proposed_commands_total",
        &[],
        "Commands proposed on this node.",
    ),
    counter(
        "holdfast_raft_overloaded_commands_total",
        &[],
        "Commands rejected because too many were in flight.",
    ),
    gauge("holdfast_raft_commands_in_flight", &[], "Commands in flight."),
    histogram(
        "holdfast_raft_commands_per_entry",
        &[],
        BATCH,
        "Commands per log entry.",
    ),
    counter(
        "holdfast_raft_barrier_rounds_total",
        &[],
        "Leadership confirmation rounds.",
    ),
    histogram(
        "holdfast_raft_reads_per_round",
        &[],
        BATCH,
        "Reads served per leadership confirmation round.",
    ),
    gauge(
        "holdfast_raft_clock_offset_seconds",
        &[],
        "Offset of this node's clock from the median of node and backend clocks, positive if ahead; 0 with fewer than three clocks.",
    ),
    gauge(
        "holdfast_raft_clock_trusted",
        &[],
        "1 while this node's clock is trusted: it is near the median, or there are too few clocks to compare.",
    ),
    gauge("holdfast_raft_leader", &[], "1 while this node is the leader."),
    gauge(QUORUM, &[], "1 while a quorum confirms this node's reads."),
    gauge("holdfast_raft_voters", &[], "Voters in the committed membership."),
    gauge("holdfast_raft_voter", &[], "1 while this node is a voter."),
    gauge("holdfast_raft_term", &[], "Current Raft term."),
    gauge(
        BUILD_INFO,
        &["version"],
        "Always 1; the label gives the running version.",
    ),
    gauge(PROCESS_RESIDENT_MEMORY, &[], "Resident memory size in bytes."),
    gauge(PROCESS_OPEN_FDS, &[], "Open file descriptors."),
    gauge(PROCESS_MAX_FDS, &[], "Maximum number of open file descriptors."),
    gauge(PROCESS_THREADS, &[], "Threads."),
    counter(PROCESS_CPU_SECONDS, &[], "CPU time used by the process."),
    gauge(PROCESS_START_TIME, &[], "Process start time as a Unix timestamp."),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fmt::Write;
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::*;
    use crate::orchestrator_names;

    fn repository() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
    }

    fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                sources(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }

    /// Every text in quotes that has the form of a metric's name.
    fn names_in(source: &str) -> impl Iterator<Item = &str> {
        source.split('"').filter(|text| {
            let plain = text
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
            plain
                && ["s3o_", "holdfast_raft_"]
                    .iter()
                    .any(|prefix| text.strip_prefix(prefix).is_some_and(|rest| !rest.is_empty()))
        })
    }

    #[test]
    fn every_metric_in_the_code_is_in_the_catalogue() {
        let mut files = Vec::new();
        for folder in ["node", "raft/src"] {
            sources(&repository().join(folder), &mut files);
        }
        assert!(files.len() > 20, "the sources were not found");
        let known: BTreeSet<_> = CATALOGUE.iter().map(|metric| metric.name).collect();
        for file in files
            .iter()
            .filter(|file| !file.components().any(|part| part.as_os_str() == "tests"))
        {
            let source = fs::read_to_string(file).unwrap();
            // Tests may name what they like.
            let code = source.split("#[cfg(test)]").next().unwrap_or_default();
            for name in names_in(code) {
                assert!(
                    known.contains(name),
                    "{} records {name}, which is not in the catalogue",
                    file.display()
                );
            }
        }
    }

    #[test]
    fn every_metric_of_the_catalogue_is_recorded_somewhere() {
        let mut files = Vec::new();
        for folder in ["node", "raft/src"] {
            sources(&repository().join(folder), &mut files);
        }
        let code: String = files
            .iter()
            .map(|file| fs::read_to_string(file).unwrap())
            .collect();
        // Searched once per metric, so keep only the lines that can match.
        let markers = ["names::", "\"s3o_", "\"holdfast_", "\"process_"];
        let elsewhere: String = code
            .split_inclusive('\n')
            .filter(|line| markers.iter().any(|marker| line.contains(marker)))
            .collect();
        for Metric { name, .. } in CATALOGUE {
            // Once where it is listed or named, and once where it is recorded by that name.
            let quoted = format!("\"{name}\"");
            let constant = elsewhere.lines().find_map(|line| {
                let (constant, _) = line.split_once(": &str = ")?;
                line.ends_with(&format!("{quoted};"))
                    .then(|| constant.rsplit(' ').next().unwrap_or_default())
            });
            let used = match constant {
                Some(constant) => elsewhere.matches(&format!("names::{constant}")).count(),
                None => elsewhere.matches(&quoted).count() - 1,
            };
            assert!(used > 0, "{name} is never recorded");
        }
    }

    #[test]
    fn names_are_unique_and_follow_the_conventions() {
        let names: BTreeSet<_> = CATALOGUE.iter().map(|metric| metric.name).collect();
        assert_eq!(names.len(), CATALOGUE.len());
        for Metric { name, kind, help, .. } in CATALOGUE {
            let totals = matches!(kind, Kind::Counter);
            assert_eq!(name.ends_with("_total"), totals, "{name}");
            assert!(help.ends_with('.'), "{name}");
            if let Kind::Histogram(buckets) = kind {
                assert!(buckets.is_sorted() && !buckets.is_empty(), "{name}");
            }
        }
    }

    /// The part of the page that follows from the catalogue.
    fn table() -> String {
        let mut page = "| metric | type | labels | description |\n|---|---|---|---|\n".to_owned();
        for Metric {
            name,
            kind,
            labels,
            help,
        } in CATALOGUE
        {
            let kind = match kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Histogram(_) => "histogram",
            };
            let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
            writeln!(page, "| `{name}` | {kind} | {} | {help} |", labels.join(", ")).unwrap();
        }
        page
    }

    /// What stands between `<!-- NAME -->` and `<!-- end of NAME -->`, and what stands around it.
    fn part<'a>(page: &'a str, name: &str) -> (&'a str, &'a str, &'a str) {
        let (before, rest) = page.split_once(&format!("<!-- {name} -->\n")).unwrap();
        let (listed, after) = rest.split_once(&format!("<!-- end of {name} -->\n")).unwrap();
        (before, listed, after)
    }

    #[test]
    fn reference_page_lists_the_catalogue_and_the_orchestrators_names() {
        let path = repository().join("docs/reference/metrics.md");
        let mut page = fs::read_to_string(&path).unwrap_or_default();
        let parts = [
            ("the catalogue", table()),
            ("the orchestrator's names", orchestrator_names::table()),
        ];
        for (name, expected) in &parts {
            let (before, listed, after) = part(&page, name);
            if std::env::var_os("UPDATE_REFERENCE").is_some() {
                page = format!("{before}<!-- {name} -->\n{expected}<!-- end of {name} -->\n{after}");
                fs::write(&path, &page).unwrap();
                continue;
            }
            assert!(
                listed == expected,
                "docs/reference/metrics.md differs from the code in {name}; regenerate it with UPDATE_REFERENCE=1"
            );
        }
        // What the page says elsewhere about metrics must be there too.
        let (_, _, after) = part(&page, "the orchestrator's names");
        for name in after
            .split('`')
            .filter(|text| text.len() > 4 && text.starts_with("s3o_"))
        {
            let bare = name.split('{').next().unwrap_or(name);
            assert!(CATALOGUE.iter().any(|metric| metric.name == bare), "{name}");
        }
    }
}
