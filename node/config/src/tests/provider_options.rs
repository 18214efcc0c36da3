//! The newer options of s3-orchestrator, free allowances, and the feature level that they need.

use raft_types::Feature;

use super::budgets::backend;
use super::*;

fn needs_feature(yaml: &str) -> bool {
    let settings = load(yaml).unwrap().config.cluster;
    let stored = ClusterSettings::read(str::from_utf8(settings.document()).unwrap()).unwrap();
    stored.required_features().contains(&Feature::ProviderOptions)
}

#[track_caller]
fn assert_one(found: &[String], start: &str) {
    // The minimal file has no users.
    let found: Vec<_> = found.iter().filter(|line| !line.starts_with("users:")).collect();
    assert!(
        matches!(found[..], [only] if only.starts_with(start)),
        "{found:?}"
    );
}

#[test]
fn values_that_earlier_releases_reject_need_the_feature() {
    for keys in [
        "provider: e2",
        "provider: ibm",
        "max_object_size: 0",
        "price: {free: {class_a: 5}}",
        "unmetered: [GetParts]",
        "request_limits: [{name: reads, operations: [GetObject, GetParts], limit: 5}]",
    ] {
        assert!(needs_feature(&backend(keys)), "{keys}");
    }
    assert!(needs_feature(&format!(
        "{MINIMAL}buckets: [{{name: abc, stored_form: []}}]"
    )));
    assert!(!needs_feature(&backend("provider: r2, price: {egress_gb: 1}")));
}

#[test]
fn profiles_equal_their_explicit_keys() {
    let backends = |keys: &str| load(&backend(keys)).unwrap().config.cluster.backends;
    assert_eq!(
        backends("provider: e2"),
        backends("force_path_style: true, disable_checksum: true")
    );
    assert_eq!(backends("provider: ibm"), backends("force_path_style: true"));
}

#[test]
fn tuning_keys_only_warn() {
    for (section, key, value) in [
        ("server", "max_header_value_count", "500"),
        ("cleanup_queue", "claim_grace_period", "5m"),
    ] {
        let yaml = format!("{MINIMAL}{section}: {{{key}: {value}}}");
        assert_one(&warnings(&yaml), &format!("{section}.{key}: has no effect"));
        assert!(!needs_feature(&yaml));
    }
}

#[test]
fn degraded_reads_enabled_warns_of_revoked_keys() {
    let on = minimal("circuit_breaker: {degraded_reads_enabled: true}");
    assert!(on.config.node.max_staleness.is_some());
    assert!(on.warnings[0].message.contains("revoked keys"));
    let off = minimal("circuit_breaker: {degraded_reads_enabled: false}");
    assert_eq!(off.config.node.max_staleness, None);
    assert_eq!(off.warnings, minimal("").warnings);
    assert_one(
        &problems_beside_minimal("circuit_breaker: {degraded_reads_enabled: true, degraded_reads: false}"),
        "circuit_breaker.degraded_reads_enabled: is an alias",
    );
}

#[test]
fn previous_key_files_extend_previous_keys() {
    let folder = tempfile::tempdir().unwrap();
    let file = key_file(folder.path());
    let seed = "seed:a-seed-0123456789";
    let path = file.display();
    let yaml = format!("encryption: {{previous_keys: ['{seed}'], previous_key_files: ['{path}']}}");
    let config = minimal(&yaml).config;
    let merged = minimal(&format!(
        "encryption: {{previous_keys: ['{seed}', 'file:{path}']}}"
    ))
    .config;
    assert_eq!(config.node.previous_keys, merged.node.previous_keys);
    // Recovery kits are made from these.
    assert_eq!(config.cluster.file.node_keys, merged.cluster.file.node_keys);

    std::fs::remove_file(&file).unwrap();
    assert_one(
        &problems_beside_minimal(&yaml),
        "encryption.previous_key_files[0]: ",
    );
}

#[test]
fn stored_form_sets_compression() {
    let compression = |keys: &str| {
        minimal(&format!("buckets: [{{name: abc, {keys}}}]"))
            .config
            .cluster
            .compression
    };
    assert_eq!(
        compression("stored_form: [compressed, hashed]"),
        compression("compression: true")
    );
    assert_eq!(compression("stored_form: []"), compression("compression: false"));
}

#[test]
fn stored_form_reports_what_it_cannot_apply() {
    for (keys, expected) in [
        ("stored_form: [encrypted]", ": lists `encrypted`"),
        ("stored_form: [zipped]", "[0]: expected compressed"),
        ("stored_form: [], compression: true", ": conflicts"),
    ] {
        let found = problems_beside_minimal(&format!("buckets: [{{name: abc, {keys}}}]"));
        assert_one(&found, &format!("buckets[0].stored_form{expected}"));
    }
    let loaded = minimal(
        "encryption: {enabled: true, master_key_seed: a-seed-0123456789}\nbuckets: [{name: abc, stored_form: []}]",
    );
    assert!(
        loaded
            .warnings
            .iter()
            .any(|warning| warning.message.starts_with("omits `encrypted`"))
    );
}

#[test]
fn a_lifecycle_rule_with_tags_is_refused() {
    let yaml = "lifecycle: {rules: [{prefix: abc/tmp/, expiration_days: 1, tags: {kind: scratch}}]}";
    assert_one(&problems_beside_minimal(yaml), "lifecycle.rules[0].tags: ");
}

#[test]
fn backends_of_one_account_must_agree_on_its_allowance() {
    let yaml = "backends: [{name: a, path: /a, price: {free: {account: x, class_a: 1}}}, \
                {name: b, path: /b, price: {free: {account: x, class_a: 2}}}]";
    assert_one(&problems(yaml), "backends[1].price.free: differs");
}

#[test]
fn a_size_limit_warns_if_backups_may_not_fit() {
    let limits = |keys: &str| {
        Vec::from_iter(
            load(&backend(keys))
                .unwrap()
                .config
                .cluster
                .size_limits
                .into_values(),
        )
    };
    assert_eq!(limits("max_object_size: 52428800"), [50_u64 << 20]);
    assert!(limits("max_object_size: 0").is_empty());
    assert_one(
        &warnings(&backend("max_object_size: 1MiB")),
        "backends[0].max_object_size: is below",
    );
}
