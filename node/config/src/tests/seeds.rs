//! Configurations from s3-orchestrator and s3-iam-proxy are parsed in full, and rejected only where they rely
//! on a feature that is not implemented.

use super::*;

const SYSTEMD: &str = include_str!("seeds/orchestrator-systemd.yaml");
const NOMAD: &str = include_str!("seeds/orchestrator-nomad.yaml");
const IAM: &str = include_str!("seeds/iam-proxy.yaml");
const ROTATION: &str = include_str!("seeds/key-rotation.yaml");

#[test]
fn the_orchestrators_systemd_example_loads() {
    // Its environment file does not define the variables of `ui`.
    let loaded = load(&SYSTEMD.replace("${UI_", "${UNSET_")).unwrap_or_else(|problems| panic!("{problems}"));
    let Config { node, cluster } = loaded.config;
    assert_eq!(node.data_dir, Path::new("/var/lib/s3-orchestrator/holdfast"));
    assert_eq!(
        (node.limits.rate, node.limits.trusted_proxies.len()),
        (Some((100.0, 200)), 4)
    );
    let budgets = cluster.budgets.values().flat_map(|settings| &settings.budgets);
    let budgets: Vec<_> = budgets
        .map(|budget| (budget.name.as_str(), budget.limit.max))
        .collect();
    assert_eq!(budgets, [("requests", 50_000), ("egress", 10 << 30)]);
    assert_eq!(
        loaded
            .warnings
            .iter()
            .filter(|warning| warning.path.starts_with("database"))
            .count(),
        1
    );
}

#[test]
fn the_orchestrators_nomad_template_loads() {
    let node = load(NOMAD)
        .unwrap_or_else(|problems| panic!("{problems}"))
        .config
        .node;
    assert!(node.has_master_key() && node.admin_token.is_none());
    assert_eq!(node.vault.unwrap().key_name, "s3-orchestrator");
}

#[test]
fn the_iam_proxy_passes_its_account_through() {
    let config = load(IAM).unwrap_or_else(|problems| panic!("{problems}")).config;
    let passed = config.node.pass_through.unwrap();
    assert!(
        passed.buckets.is_none() && passed.encryption_key.is_none() && config.cluster.backends.is_empty()
    );
    let beside = problems(&format!("{MINIMAL}{IAM}"));
    assert!(
        beside[0].starts_with("pass_through.buckets: is required beside backends"),
        "{beside:?}"
    );
}

/// The rest of the file works once bytes have a place to lie.
#[test]
fn the_iam_proxy_works_on_a_directory() {
    let yaml = format!("{MINIMAL}{}", &IAM[IAM.find("server:").unwrap()..]);
    let loaded = load(&yaml).unwrap_or_else(|problems| panic!("{problems}"));
    let node = &loaded.config.node;
    assert_eq!(node.server.listen_addr.to_string(), ":8080");
    assert_eq!(node.server.read_timeout.as_secs(), 300);
    assert_eq!(node.server.max_header_bytes, 1 << 20);
    assert_eq!(
        node.metrics
            .as_ref()
            .unwrap()
            .address
            .as_ref()
            .unwrap()
            .to_string(),
        ":9090"
    );
    let users = &loaded.config.cluster.users;
    assert_eq!(users[0].name.as_str(), "user1-key");
    assert_eq!(users[0].credential.secret_access_key.expose(), "user1-secret");
    let AllowedBuckets::Named(names) = &users[0].allowed else {
        panic!("{:?}", users[0].allowed)
    };
    assert_eq!(
        names.iter().map(AsRef::as_ref).collect::<Vec<&str>>(),
        ["bucket-alpha", "bucket-beta"]
    );
    assert_eq!(users[0].creation, BucketCreation::Denied);
    assert_eq!(users[1].allowed, AllowedBuckets::All);
    assert_eq!(users[1].creation, BucketCreation::Allowed);
    assert_eq!(
        loaded
            .warnings
            .iter()
            .map(|warning| warning.path.as_str())
            .collect::<Vec<_>>(),
        [
            "security.verify_content_integrity",
            "security.max_verify_body_size"
        ]
    );
}

#[test]
fn the_rotation_example_loads_and_prints_no_key() {
    let keys = [
        "q2n8Y0mJ1c7Zr5Kx9wTeLhV3uB6aDfGs4oPiNyXlE0U=",
        "Zr5Kx9wTeLhV3uB6aDfGs4oPiNyXlE0Uq2n8Y0mJ1c4=",
    ];
    let yaml = ROTATION
        .replace("${NEW_ENCRYPTION_KEY}", keys[0])
        .replace("${OLD_ENCRYPTION_KEY}", keys[1]);
    let loaded = minimal(&yaml);
    assert_eq!(loaded.config.node.previous_keys.len(), 1);
    assert!(!loaded.effective.to_string().contains(keys[1]));
}

#[test]
fn unusable_key_sources_and_tokens_are_refused() {
    let yaml = "encryption: {enabled: true, previous_keys: [abc, 'seed:short'], vault: {address: vault, key_name: 'a b'}}\n\
                admin_api: {token: short}\n";
    let found = problems_beside_minimal(yaml);
    let paths: Vec<_> = found
        .iter()
        .map(|line| line.split(": ").next().unwrap())
        .collect();
    let expected = [
        "previous_keys[0]",
        "previous_keys[1]",
        "vault.address",
        "vault.key_name",
        "vault",
    ];
    assert_eq!(paths[..5], expected.map(|path| format!("encryption.{path}")));
    assert_eq!(paths[5..], ["admin_api.token"]);
}

#[test]
fn ineffective_cache_settings_warn() {
    for (keys, expected) in [
        (
            "dir: /cache",
            "cache: has no effect without `enabled: true` or cache.size",
        ),
        (
            "enabled: true, max_size: 0",
            "cache: has no effect while max_size or max_object_size is 0",
        ),
        (
            "enabled: true, max_object_size: 1GiB",
            "cache.max_object_size: is limited to a quarter of max_size",
        ),
        (
            "enabled: true, disk_size: 1GiB",
            "cache.disk_size: has no effect without cache.dir or cache.size",
        ),
    ] {
        assert_eq!(
            minimal(&format!("cache: {{{keys}}}\n")).warnings[0].to_string(),
            expected
        );
    }
}

#[test]
fn a_key_that_has_no_effect_warns_once_and_is_still_checked() {
    let warnings = minimal("cache: {enabled: true, ttl: 5m}\n").warnings;
    assert_eq!(
        warnings[0].to_string(),
        "cache.ttl: has no effect: cached data is never stale, so it stays until it is evicted"
    );
    assert_eq!(
        problems_beside_minimal("cache: {ttl: 30}\n"),
        ["cache.ttl: expected a duration with a unit, such as 500ms, 30s, 5m or 1h30m"]
    );
}

#[test]
fn newer_keys_load_with_a_warning() {
    for path in [
        "backend_pressure",
        "circuit_breaker.degraded_broadcast_parallelism",
        "compression.chunk_size",
        "compression.min_ratio",
        "debug",
        "integrity.scrubber_egress_reserve",
        "integrity.scrubber_min_age",
        "security.max_concurrent_streaming_uploads",
        "security.max_streaming_upload_duration",
        "security.max_streaming_upload_size",
        "server.spill_dir",
        "telemetry.metrics.fleet_interval",
        "telemetry.metrics.pprof",
        "telemetry.metrics.require_listener",
        "tracing",
        "write_path",
    ] {
        let closing = "}".repeat(path.matches('.').count());
        let loaded = minimal(&format!("{}: 1{closing}", path.replace('.', ": {")));
        assert_eq!(loaded.warnings[0].path, path);
    }
}

#[test]
fn newer_iam_proxy_values_load() {
    let loaded = minimal("server: {max_header_bytes: 10048576}\nlogging: {format: console}");
    assert_eq!(loaded.config.node.logging.format, LogFormat::Text);
}

#[test]
fn usage_reset_sets_the_billing_month() {
    let stored = |keys: &str| {
        let yaml = format!("backends: [{{name: disk, path: /srv/holdfast, {keys}}}]");
        load(&yaml).unwrap().config.cluster.document().to_vec()
    };
    assert_eq!(
        stored("usage_reset_day: 7, usage_reset_timezone: '+05:30', http: {force_http2: true}"),
        stored("billing_day: 7, billing_timezone: '+05:30'")
    );
}

#[test]
fn the_root_credential_is_the_console_login() {
    let loaded = minimal("auth: {root: {access_key_id: root, secret_access_key: canary-root}}");
    assert!(!loaded.effective.to_string().contains("canary"));
    assert_eq!(
        loaded.config.cluster.document(),
        minimal("").config.cluster.document()
    );
    assert_eq!(
        loaded.config.node.console.admin.unwrap().1.expose(),
        "canary-root"
    );
}

#[test]
fn postgres_without_data_dir_warns() {
    let warns = |yaml: &str| {
        warnings(yaml)
            .iter()
            .any(|line| line.contains("persistent volume"))
    };
    assert!(warns(NOMAD));
    assert!(!warns(&format!("{NOMAD}\ndata_dir: /var/lib/holdfast")));
    assert!(!warns(SYSTEMD));
    assert!(!warns(MINIMAL));
}

#[test]
fn the_package_lists_the_systemd_variables() {
    let listed = include_str!("../../../../deploy/package/holdfast.default");
    let loaded = Loader::new()
        .environment(move |name| variables(name).filter(|_| listed.contains(&format!("#{name}="))))
        .text("test.yaml", SYSTEMD)
        .load();
    let console = loaded.unwrap().config.node.console;
    assert!(console.admin.is_some() && console.session_secret.is_some());
}
