//! Validation, redaction and grants of `targets`.

use node_common::targets::Destination;
use raft_types::records::{BucketRecord, Versioning};
use raft_types::{BucketName, Feature, MillisUtc, PrincipalName};

use super::{load, problems_beside_minimal};
use crate::ClusterSettings;

const SETTINGS: &str = "
backends:
  - {name: cloud, endpoint: 'https://s3.test/canary', bucket: blobs, access_key_id: ID, secret_access_key: canary}
targets:
  - {name: hook, type: webhook, endpoint: 'https://s3.test/canary-2', secret: canary, grants: [{user: ann}]}
  - {name: log, type: kafka, servers: ['k.test:9092'], topic: t, username: u, password: canary, sasl: scram-sha-512}
  - name: first
    type: s3
    endpoint: https://s3.test/canary
    access_key_id: ID
    secret_access_key: canary
    grants: [{bucket: photos, destination: copies}, {bucket: '*', user: ann}]
  - {name: second, type: s3, endpoint: 'https://s3.test/canary', access_key_id: ID, secret_access_key: canary, grants: [{bucket: 'c*'}]}
";

fn bucket(name: &str, owner: &str) -> BucketRecord {
    BucketRecord {
        name: BucketName::new(name).unwrap(),
        owner: PrincipalName::new(owner).unwrap(),
        created: MillisUtc(0),
        versioning: Versioning::Enabled,
        key_version: None,
        deleted_key_version: None,
        transfers: 0,
        documents_revision: 0,
        lock: None,
    }
}

#[test]
fn secrets_are_hidden_and_survive_an_edit() {
    let current = ClusterSettings::read(SETTINGS).unwrap();
    let without = current
        .edited(|json| json["targets"] = serde_json::Value::Null)
        .unwrap();
    assert!(current.required_features().contains(&Feature::Targets));
    assert!(!without.required_features().contains(&Feature::Targets));
    let shown = current.shown().unwrap();
    assert_eq!(
        current.revised(&shown, true).unwrap().document(),
        current.document()
    );
    let moved = current.revised(&shown.replace("k.test", "other.test"), true);
    assert!(moved.unwrap_err().to_string().contains("targets[1].password"));
    for text in [
        shown,
        load(SETTINGS).unwrap().effective.to_string(),
        format!("{:?}", current.targets),
        format!("{:?}", current.changes_to(&without).unwrap()),
        current.targets.iter().map(|target| target.address()).collect(),
    ] {
        assert!(!text.contains("canary"), "{text}");
    }
}

#[test]
fn grants_fix_the_destination() {
    let targets = ClusterSettings::read(SETTINGS).unwrap().targets;
    for (source, owner, role, destination, expected) in [
        ("photos", "ann", "", "copies", Some("first")),
        ("photos", "ann", "first", "photos", None),
        ("notes", "ann", "", "notes", Some("first")),
        ("notes", "bob", "first", "notes", None),
        ("copies", "ann", "first", "copies", None),
        ("copies", "bob", "second", "copies", None),
        ("blobs", "ann", "first", "blobs", None),
        ("cats", "ann", "", "cats", None),
        (
            "cats",
            "ann",
            "arn:aws:iam::1:role/second",
            "cats",
            Some("second"),
        ),
    ] {
        let found = Destination::resolve(&targets, &bucket(source, owner), role, destination);
        assert_eq!(
            found.map(|found| found.target).as_deref(),
            expected,
            "{source} of {owner}"
        );
    }
    let takers = |owner: &str| {
        targets
            .iter()
            .filter(|target| target.takes_events_of(&bucket("notes", owner)))
            .count()
    };
    assert_eq!([takers("ann"), takers("bob")], [1, 0]);
}

#[test]
fn invalid_targets_name_their_key() {
    let s3 = "type: s3, endpoint: 'https://s3.test', access_key_id: a, secret_access_key: canary";
    let nats = "type: nats, servers: ['n.test:4222'], topic: t";
    for (base, keys, expected) in [
        ("type: webhook", "secret: canary", "[0].endpoint"),
        (
            "type: webhook",
            "endpoint: 'https://u:canary@h.test'",
            "[0].endpoint",
        ),
        (
            "type: nats, topic: t",
            "servers: ['nats://u:canary@n.test:1']",
            "[0].servers",
        ),
        ("type: nats, topic: 'a.>'", "servers: ['n.test:1']", "[0].topic"),
        (nats, "password: canary", "[0].username"),
        (nats, "token: canary, username: u, password: canary", "[0].token"),
        (nats, "token: 'Bearer canary'", "[0].token"),
        (nats, "ca_file: /ca.pem", "[0].ca_file"),
        (nats, "grants: [{}]", "grants[0]"),
        (nats, "grants: [{bucket: '*', user: ''}]", "grants[0].user"),
        (nats, "grants: [{bucket: 'a*b'}]", "grants[0].bucket"),
        (s3, "tls: true", "[0].tls"),
        (s3, "grants: [{user: ann}]", "grants[0].bucket"),
        (
            s3,
            "grants: [{bucket: 'a*', destination: one}]",
            "grants[0].destination",
        ),
        (
            s3,
            "grants: [{bucket: one}, {bucket: two, destination: one}]",
            "another bucket uses",
        ),
        (
            s3,
            "grants: [{bucket: one}, {bucket: one, destination: two}]",
            "two destinations",
        ),
    ] {
        let found = problems_beside_minimal(&format!("targets: [{{name: t, {base}, {keys}}}]")).join("\n");
        assert!(
            found.contains(expected) && !found.contains("canary"),
            "{keys}: {found}"
        );
    }
}

#[test]
fn webhook_login_needs_level_8_and_stays_with_its_endpoint() {
    for login in ["token: canary", "username: u, password: canary"] {
        let hook = format!("  - {{name: new, type: webhook, endpoint: 'https://hook.test', {login}}}");
        let current = ClusterSettings::read(&format!("{SETTINGS}{hook}")).unwrap();
        assert!(current.required_features().contains(&Feature::EventDelivery));
        let shown = current.shown().unwrap();
        assert!(!shown.contains("canary"));
        assert_eq!(
            current.revised(&shown, true).unwrap().document(),
            current.document()
        );
        assert!(
            current
                .revised(&shown.replace("hook.test", "other.test"), true)
                .is_err()
        );
    }
}

#[test]
fn max_backlog_is_stored_and_needs_its_feature() {
    for (keys, expected) in [("", None), ("notifications: {max_backlog: 1GiB}", Some(1 << 30))] {
        let settings = super::minimal(keys).config.cluster;
        let stored = crate::ClusterSettings::read(str::from_utf8(settings.document()).unwrap()).unwrap();
        assert_eq!(stored.automation.max_backlog, expected);
        let features = stored.required_features();
        assert_eq!(features.contains(&Feature::EventBacklog), expected.is_some());
    }
}

#[test]
fn backend_events_are_known_types() {
    for (pattern, is_known) in [
        ("backend.*", true),
        ("backend.circuit.opened", true),
        ("backend.capacity.warning", true),
        ("backend.drain.completed", false),
    ] {
        let yaml =
            format!("notifications: {{endpoints: [{{url: 'https://hooks.test/a', events: ['{pattern}']}}]}}");
        let warnings = super::minimal(&yaml).warnings;
        let warns = warnings
            .iter()
            .any(|warning| warning.to_string().contains("never sent"));
        assert_eq!(warns, !is_known, "{pattern}");
    }
}
