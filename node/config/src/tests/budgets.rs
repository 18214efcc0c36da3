//! Budgets, provider profiles and the feature level that they need.

use node_common::Budget;
use raft_types::Feature;
use raft_types::records::{Limit, Resource};

use super::*;

pub(super) fn backend(keys: &str) -> String {
    format!(
        "backends: [{{name: a, endpoint: 'https://example.com', bucket: b, access_key_id: k, secret_access_key: s, {keys}}}]"
    )
}

#[test]
fn a_profile_supplies_request_classes_that_survive_replication() {
    let keys = "provider: b2, unmetered: [HeadObject], billing_timezone: '+05:30', price: {class_c_million: 4.5}, \
                request_limits: [{name: class_b, limit: 7}, {name: all, operations: ['*', UploadPart], limit: 0}]";
    let settings = load(&backend(keys)).unwrap().config.cluster;
    let own = settings.budgets.values().next().unwrap();
    assert_eq!(
        own.budgets,
        [Budget {
            name: "class_b".to_owned(),
            limit: Limit::new([Resource::Get], 7)
        }]
    );
    assert_eq!(own.price.unwrap().per_request, [0.0, 0.0, 0.0, 0.0, 4.5e-6]);
    assert!(settings.required_features().contains(&Feature::Budgets));
    let stored = ClusterSettings::read(str::from_utf8(settings.document()).unwrap()).unwrap();
    assert_eq!(stored.budgets, settings.budgets);
}

#[test]
fn mistakes_are_reported_at_their_keys() {
    let keys = "billing_timezone: Mars/Olympus, request_limits: [{name: class_c, limit: 1}, \
                {name: egress, operations: [Put], limit: 1}]";
    let yaml = format!(
        "{}\nbuckets: [{{name: photos, backends: [z]}}]\nrate_limit: {{trusted_proxies: [lan]}}",
        backend(keys)
    );
    let mut paths: Vec<_> = problems(&yaml)
        .iter()
        .map(|line| line.split(": ").next().unwrap().to_owned())
        .collect();
    paths.sort();
    assert_eq!(
        paths,
        [
            "backends[0].billing_timezone",
            "backends[0].request_limits[0].operations",
            "backends[0].request_limits[1].name",
            "backends[0].request_limits[1].operations[0]",
            "buckets[0].backends",
            "rate_limit.trusted_proxies[0]",
        ]
    );
}

#[test]
fn unknown_request_class_lists_the_valid_ones() {
    for (provider, name, valid) in [
        ("b2", "clas_a", "class_a, class_b, class_c"),
        ("r2", "class_c", "class_a, class_b"),
        ("oci", "class_b", "class_a"),
    ] {
        let keys = format!("provider: {provider}, request_limits: [{{name: {name}, limit: 1}}]");
        let expected = format!("\"{name}\" is not a request class of this provider, which has {valid}.");
        let found = problems(&backend(&keys));
        assert!(found.len() == 1 && found[0].contains(&expected), "{found:?}");
    }
}

#[test]
fn settings_that_the_first_release_stored_need_no_new_feature() {
    let document = "server: {max_concurrent_requests: 0}\nrate_limit: {enabled: false}\nrebalance: {enabled: false}\n\
                    circuit_breaker: {degraded_reads: false}\nintegrity: {enabled: false, scrubber_interval: 0s}\n\
                    backends: [{name: a, path: /a, api_request_limit: 0}]\nbuckets: [{name: abc, max_multipart_uploads: 0}]";
    assert_eq!(ClusterSettings::read(document).unwrap().required_features(), []);
}

#[test]
fn empty_limits_and_decimal_units_warn_at_providers() {
    let about_limits = |yaml: &str| {
        let mut found = warnings(yaml);
        found.retain(|line| line.starts_with("backends[0]."));
        found
    };
    for (keys, expected) in [
        ("quota_bytes: ~", "no limit"),
        ("api_request_limit: null", "no limit"),
        ("request_limits: ~", "no limit"),
        ("quota_bytes: 10GB", "write 10000000000,"),
        ("egress_byte_limit: 1.5 t", "write 1500000000000,"),
    ] {
        let found = about_limits(&backend(keys));
        assert!(
            found.len() == 1 && found[0].contains(expected),
            "{keys}: {found:?}"
        );
    }
    for yaml in [
        backend("quota_bytes: 10GiB, egress_byte_limit: '1e10', ingress_byte_limit: 0GB"),
        "backends: [{name: a, path: /a, quota_bytes: 10GB}]".to_owned(),
    ] {
        assert_eq!(about_limits(&yaml), [""; 0]);
    }
}

#[test]
fn only_known_profiles_have_free_egress() {
    for (keys, may_bill) in [
        ("region: any", true),
        ("provider: b2", true),
        ("provider: ibm", true),
        ("provider: r2", false),
        ("provider: minio", false),
        ("provider: garage", false),
    ] {
        let settings = load(&backend(keys)).unwrap().config.cluster;
        assert_eq!(settings.billed_egress.len(), usize::from(may_bill), "{keys}");
    }
    assert!(minimal("").config.cluster.billed_egress.is_empty());
}

#[test]
fn a_class_with_a_retrieval_fee_ends_free_downloads() {
    for (provider, class, may_bill) in [
        ("r2", "STANDARD_IA", true),
        ("r2", "STANDARD", false),
        ("aws", "STANDARD", true),
        ("minio", "REDUCED_REDUNDANCY", false),
    ] {
        let backends = backend(&format!("provider: {provider}"));
        let yaml = format!(
            "{backends}\nstorage_classes: [{{name: STANDARD, backends: [a], provider_class: {class}}}]"
        );
        let settings = load(&yaml).unwrap().config.cluster;
        assert_eq!(settings.billed_egress.len(), usize::from(may_bill), "{yaml}");
    }
}

#[test]
fn cost_keys_are_stored_and_need_their_feature() {
    let unset = minimal("").config.cluster;
    assert!(!unset.required_features().contains(&Feature::Bills));
    let given = minimal("cost: {currency: €, monthly_limit: 12.5}").config.cluster;
    let stored = crate::ClusterSettings::read(str::from_utf8(given.document()).unwrap()).unwrap();
    assert_eq!(stored.cost.currency, "€");
    assert_eq!(stored.cost.monthly_limit, Some(12.5));
    assert!(stored.required_features().contains(&Feature::Bills));
    // They do not make a recovery kit outdated.
    assert_eq!(
        given.kit_statements.all.0.as_slice(),
        unset.kit_statements.all.0.as_slice()
    );
}

#[test]
fn invalid_cost_keys_are_refused() {
    for (keys, path) in [
        ("currency: 'US $'", "cost.currency"),
        ("currency: Kronenstueck", "cost.currency"),
        (r#"currency: "\e[2J""#, "cost.currency"),
        ("monthly_limit: -1", "cost.monthly_limit"),
    ] {
        let found = problems_beside_minimal(&format!("cost: {{{keys}}}"));
        assert!(found.concat().contains(path), "{keys}: {found:?}");
    }
}
