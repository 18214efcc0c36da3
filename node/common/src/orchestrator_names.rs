//! Maps the metrics of s3-orchestrator to their Holdfast equivalents. The table on the reference page is
//! generated from this list.

use std::fmt::Write as _;

use super::names::CATALOGUE;

/// How an s3-orchestrator metric maps to Holdfast.
enum MetricMapping {
    /// It is served with the same name, kind and labels.
    Same,
    /// It is served with the same name and kind; what differs in its labels, and why.
    Differs(&'static str),
    /// Another metric provides the information.
    Instead(&'static str),
    /// Not applicable to Holdfast.
    Without(&'static str),
}

use MetricMapping::{Differs, Instead, Same, Without};

const NO_RUNS: &str = "replicas are repaired continuously, not in runs";

/// Each: its name without `s3o_`, its labels, and what becomes of it.
const ORCHESTRATOR: &[(&str, &[&str], MetricMapping)] = &[
    (
        "build_info",
        &["version", "go_version"],
        Differs("without `go_version`"),
    ),
    ("requests_total", &["method", "status_code"], Same),
    ("request_duration_seconds", &["method"], Same),
    ("request_size_bytes", &["method"], Same),
    ("response_size_bytes", &["method"], Same),
    ("inflight_requests", &["method"], Same),
    (
        "backend_requests_total",
        &["operation", "backend", "status"],
        Same,
    ),
    ("backend_duration_seconds", &["operation", "backend"], Same),
    (
        "manager_requests_total",
        &["operation", "backend", "status"],
        Instead("`s3o_operations_total`: a request is not tied to one backend"),
    ),
    (
        "manager_duration_seconds",
        &["operation", "backend"],
        Instead("`s3o_request_duration_seconds`"),
    ),
    ("quota_bytes_used", &["backend"], Same),
    ("quota_bytes_limit", &["backend"], Same),
    ("quota_bytes_available", &["backend"], Same),
    ("quota_orphan_bytes", &["backend"], Same),
    (
        "objects_count",
        &["backend"],
        Instead("`s3o_backend_replicas`, which counts blobs: a multipart object has several"),
    ),
    (
        "active_multipart_uploads",
        &["backend"],
        Without("only the parts of an upload are stored on backends"),
    ),
    ("usage_api_requests", &["backend"], Same),
    ("usage_egress_bytes", &["backend"], Same),
    ("usage_ingress_bytes", &["backend"], Same),
    ("usage_limit_rejections_total", &["operation", "limit_type"], Same),
    ("rate_limit_rejections_total", &[], Same),
    ("admission_rejections_total", &[], Same),
    (
        "worker_admission_rejections_total",
        &["worker"],
        Without("jobs do not take admission slots"),
    ),
    ("load_shed_total", &[], Same),
    ("early_rejections_total", &[], Same),
    ("rebalance_objects_moved_total", &["strategy", "status"], Same),
    ("rebalance_bytes_moved_total", &["strategy"], Same),
    ("rebalance_runs_total", &["strategy", "status"], Same),
    (
        "rebalance_duration_seconds",
        &["strategy"],
        Instead("`s3o_rebalance_pending`: a run can take days"),
    ),
    ("rebalance_skipped_total", &["reason"], Same),
    ("rebalance_pending", &[], Same),
    ("replication_pending", &[], Same),
    ("replication_copies_created_total", &[], Same),
    ("replication_errors_total", &[], Same),
    ("replication_duration_seconds", &[], Without(NO_RUNS)),
    ("replication_runs_total", &["status"], Without(NO_RUNS)),
    (
        "replication_health_copies_total",
        &[],
        Instead("`s3o_replication_copies_created_total`, which covers all causes"),
    ),
    (
        "over_replication_pending",
        &[],
        Instead("`s3o_replication_held`: removable surplus replicas are removed as soon as they are found"),
    ),
    ("over_replication_removed_total", &[], Same),
    (
        "over_replication_errors_total",
        &[],
        Instead("`s3o_replication_errors_total`"),
    ),
    ("over_replication_runs_total", &["status"], Without(NO_RUNS)),
    ("over_replication_duration_seconds", &[], Without(NO_RUNS)),
    ("circuit_breaker_state", &["name"], Same),
    ("circuit_breaker_transitions_total", &["name", "from", "to"], Same),
    ("degraded_reads_total", &["operation"], Same),
    (
        "degraded_cache_hits_total",
        &[],
        Without("locations are not cached because metadata is local"),
    ),
    (
        "degraded_write_rejections_total",
        &["operation"],
        Instead("`s3o_requests_total` with `status_code` 503"),
    ),
    (
        "write_failover_total",
        &["operation", "failed_backend", "success_backend"],
        Differs("with only `failed_backend`: it is counted when the replacement write starts"),
    ),
    (
        "cleanup_queue_enqueued_total",
        &["reason"],
        Without("all unreferenced data is deleted the same way, regardless of cause"),
    ),
    ("cleanup_queue_processed_total", &["status"], Same),
    ("cleanup_queue_depth", &[], Same),
    ("lifecycle_deleted_total", &[], Same),
    ("lifecycle_failed_total", &[], Same),
    ("lifecycle_runs_total", &["status"], Same),
    ("audit_events_total", &["event"], Same),
    ("drain_objects_moved_total", &[], Same),
    ("drain_bytes_moved_total", &[], Same),
    ("drain_active", &[], Same),
    ("encryption_operations_total", &["op"], Same),
    ("encryption_errors_total", &["op", "error_type"], Same),
    ("encryption_unknown_key_id_total", &[], Same),
    ("key_rotation_objects_total", &["status"], Same),
    ("encrypt_existing_objects_total", &["status"], Same),
    ("decrypt_existing_objects_total", &["status"], Same),
    ("integrity_checks_total", &["operation"], Same),
    ("integrity_errors_total", &["operation"], Same),
    ("cache_hits_total", &[], Same),
    ("cache_misses_total", &[], Same),
    ("cache_evictions_total", &[], Same),
    ("cache_size_bytes", &[], Same),
    ("cache_entries", &[], Same),
    (
        "redis_operations_total",
        &["operation", "status"],
        Without("there is no Redis"),
    ),
    ("redis_fallback_active", &[], Without("there is no Redis")),
    ("notification_sent_total", &["endpoint", "event_type"], Same),
    ("notification_failed_total", &["endpoint", "event_type"], Same),
    ("notification_dropped_total", &[], Same),
    ("notification_queue_depth", &[], Same),
    ("notification_duration_seconds", &["endpoint"], Same),
];

#[test]
fn each_name_of_the_orchestrator_means_the_same_here_or_is_not_used() {
    for (name, labels, fate) in ORCHESTRATOR {
        let name = format!("s3o_{name}");
        let ours = CATALOGUE.iter().find(|metric| metric.name == name);
        match (fate, ours) {
            (Same, Some(ours)) => assert_eq!(ours.labels, *labels, "{name}"),
            (Differs(_), Some(ours)) => {
                assert!(ours.labels != *labels, "{name} does not differ");
                assert!(ours.labels.iter().all(|label| labels.contains(label)), "{name}");
            }
            (Same | Differs(_), None) => panic!("{name} is not served"),
            (Instead(_) | Without(_), Some(_)) => panic!("{name} is served"),
            (Instead(other), None) => {
                let other = other.split('`').nth(1).unwrap();
                assert!(
                    CATALOGUE.iter().any(|metric| metric.name == other),
                    "{name}: {other}"
                );
            }
            (Without(_), None) => {}
        }
    }
}

/// The part of the page that follows from the list.
pub(super) fn table() -> String {
    let mut page = "| s3-orchestrator | Holdfast |\n|---|---|\n".to_owned();
    for (name, labels, fate) in ORCHESTRATOR {
        let labels = match labels {
            [] => String::new(),
            labels => format!("{{{}}}", labels.join(",")),
        };
        let here = match fate {
            Same => "the same".to_owned(),
            Differs(how) => format!("the same, {how}"),
            Instead(other) => (*other).to_owned(),
            Without(why) => format!("not applicable: {why}"),
        };
        writeln!(page, "| `s3o_{name}{labels}` | {here} |").unwrap();
    }
    page
}
