//! Replication, failure domains and the circuit breaker.

use node_backend::breaker::BreakerSettings;
use node_common::ReplicationSettings;
use raft_types::Feature;

use super::*;

const THREE: &str = "backends: [{name: a, path: /a}, {name: b, path: /b}, {name: c, path: /c}]\n";

fn over_three(yaml: &str) -> ClusterSettings {
    load(&format!("{THREE}{yaml}")).unwrap().config.cluster
}

#[test]
fn the_defaults_of_the_file_are_those_of_the_types() {
    let settings = over_three("");
    assert_eq!(settings.replication, ReplicationSettings::default());
    assert_eq!(settings.breaker, BreakerSettings::default());
    assert_eq!(over_three("replication: {factor: 3}").replication.write_copies, 2);
}

#[test]
fn copies_that_cannot_be_had_are_told() {
    assert_eq!(
        problems_beside_minimal("replication: {write_copies: 2}"),
        ["replication.write_copies: must not exceed replication.factor"]
    );
    assert_eq!(
        problems_beside_minimal("replication: {factor: 2, write_copies_strict: true}"),
        [
            "replication.write_copies_strict: would reject every write: there are fewer backends than write_copies"
        ]
    );
    let warnings = minimal("replication: {factor: 2}").warnings;
    assert!(
        warnings
            .iter()
            .any(|warning| warning.path == "replication.factor")
    );
}

#[test]
fn only_what_the_earlier_release_refuses_needs_the_feature() {
    for yaml in [
        "replication: {factor: 2}",
        "replication: {write_copies_strict: true}",
        "routing_strategy: spread",
    ] {
        assert_eq!(over_three(yaml).required_features(), [Feature::Copies], "{yaml}");
    }
    let with_domain = load("backends: [{name: a, path: /a, domain: cellar}]").unwrap();
    assert_eq!(with_domain.config.cluster.required_features(), [Feature::Copies]);
    let accepted = "replication: {batch_size: 7}\nbackend_circuit_breaker: {open_timeout: 5m}";
    assert_eq!(over_three(accepted).required_features(), []);
}

#[test]
fn a_spread_that_no_write_could_meet_is_refused() {
    let backends = "backends: [{name: a, path: /a, domain: x}, {name: b, path: /b, domain: x}]";
    for (keys, expected) in [
        ("min_machines: 3", "must not exceed replication.factor"),
        ("min_zones: 2", "only 1 of the 2 zones"),
        ("offsite: c", "must name an entry of `backends`"),
        ("offsite: b", "needs 2 backends besides the off-site one"),
    ] {
        let error = load(&format!("{backends}\nreplication: {{factor: 2, {keys}}}")).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn an_offsite_backend_in_standard_names_the_remedy() {
    let yaml = "backends: [{name: a, path: /a}, {name: b, path: /b}]\nreplication: {offsite: b}\n\
                storage_classes: [{name: STANDARD, backends: [a, b]}]";
    let error = load(yaml).unwrap_err().to_string();
    assert!(error.contains("backends use` without b"), "{error}");
}
