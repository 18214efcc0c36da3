//! Scoped keys, and the declared configuration of buckets.

use api_s3::documents::BucketDocuments;
use raft_types::Feature;
use raft_types::records::MetadataPair;

use super::*;

const KEY: &str = "access_key: app, secret_key: secret-of-app";

fn guide() -> &'static str {
    let page = include_str!("../../../../docs/guides/buckets.md");
    let (_, rest) = page.split_once("```yaml\n").unwrap();
    rest.split_once("```").unwrap().0
}

fn bucket(keys: &str) -> String {
    format!("buckets: [{{name: photos, {keys}}}]\n")
}

#[test]
fn every_node_reads_the_same() {
    let own = minimal(&guide().replace("public/", "$${aws:username}/"))
        .config
        .cluster;
    assert_eq!(own.declared_buckets[0].documents.len(), 3);
    assert_eq!(own.key_scopes.len(), 2);
    for copy in [
        ClusterSettings::read(std::str::from_utf8(own.document()).unwrap()),
        own.revised(&own.shown().unwrap(), false),
        own.with_keys(&own.file.cluster_keys),
    ] {
        let copy = copy.unwrap();
        assert_eq!(copy.document(), own.document());
        assert_eq!(copy.declared_buckets, own.declared_buckets);
        assert_eq!(copy.key_scopes, own.key_scopes);
    }
}

#[test]
fn rule_keeps_every_condition() {
    let rule = "prefix: 'a&<b ', tags: [k=v], larger_than: 1, smaller_than: 3, noncurrent_days: 2, keep_noncurrent: 5";
    let mut settings = minimal(&bucket(&format!("lifecycle: [{{{rule}}}]")))
        .config
        .cluster;
    let stored = settings.declared_buckets.remove(0).documents;
    let lifecycle = BucketDocuments::parse("photos", stored)
        .unwrap()
        .lifecycle
        .unwrap();
    let rule = lifecycle.enabled().next().unwrap();
    let tags = [MetadataPair {
        name: "k".to_owned(),
        value: "v".to_owned(),
    }];
    assert!(rule.matches("a&<b c", Some(2), &tags));
    assert!(!rule.matches("a&<b c", Some(2), &[]));
    for (key, size) in [("a&<bc", 2), ("a&<b c", 1), ("a&<b c", 3)] {
        assert!(!rule.matches(key, Some(size), &tags), "{key} {size}");
    }
    assert_eq!(rule.current_due(0, 1), None);
    assert_eq!(rule.noncurrent_due(0, 4, 1), None);
    assert_eq!(rule.noncurrent_due(0, 5, 1), Some(2));
}

#[test]
fn problems_name_key_and_cause() {
    let key = |limit: &str| bucket(&format!("credentials: [{{{KEY}, {limit}}}]"));
    let rule = |keys: &str| bucket(&format!("lifecycle: [{{id: a, expiration_days: 1}}, {{{keys}}}]"));
    let cors = |method: &str| {
        bucket(&format!(
            "cors: [{{allowed_origins: ['*'], allowed_methods: [{method}]}}]"
        ))
    };
    let many: Vec<_> = (0..201)
        .map(|number| format!("{{name: bucket-{number}, versioning: enabled}}"))
        .collect();
    for (yaml, expected) in [
        (bucket("versioning: never"), "one of enabled, suspended"),
        (bucket("versioning: true"), "one of enabled, suspended"),
        (bucket("policy: '{'"), "not JSON"),
        (
            bucket("policy: {Statement: []}"),
            "policy: expected JSON as a string",
        ),
        (guide().replace("Effect", "Efect"), "buckets[0].policy: "),
        (
            guide().replace("public/", &"p".repeat(21_000)),
            "shorten it to 20480",
        ),
        (cors("PATCH"), "cors[0]: AllowedMethod must be"),
        (cors(""), "cors[0]: needs at least one"),
        (
            rule("id: b"),
            "lifecycle[1]: Rule b: A rule needs at least one action",
        ),
        (
            rule("id: a, expiration_days: 2"),
            "lifecycle: A rule's ID must be unique",
        ),
        (rule("prefx: a, expiration_days: 2"), "did you mean prefix?"),
        (rule("tags: [a], expiration_days: 2"), "KEY=VALUE"),
        (rule("keep_noncurrent: 2"), "needs noncurrent_days"),
        (rule("prefix: null"), "prefix: must not be empty"),
        (key("actions: []"), "actions: must not be empty"),
        (key("actions: [get]"), "credentials[0]: an action must be"),
        (key("prefix: 'a/*'"), "no wildcards"),
        (format!("buckets: [{}]", many.join(", ")), "201 buckets"),
    ] {
        let found = problems_beside_minimal(&yaml).join("\n");
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn each_key_needs_level_6() {
    let scoped = format!("credentials: [{{{KEY}, prefix: a}}]");
    for keys in [
        "versioning: enabled",
        "cors: []",
        "lifecycle: []",
        scoped.as_str(),
    ] {
        let settings = minimal(&bucket(keys)).config.cluster;
        assert_eq!(settings.required_features(), [Feature::Declarations], "{keys}");
    }
    let plain = minimal(&bucket(&format!("credentials: [{{{KEY}}}]")));
    assert!(plain.config.cluster.required_features().is_empty());
}

#[test]
fn scope_without_access_warns() {
    for (allowed, warns) in [("other", true), ("Photos", false), ("'*'", false)] {
        let user = format!("users: [{{{KEY}, allowed_buckets: [{allowed}], scopes: [photos/a]}}]");
        let found = warnings(&format!("{MINIMAL}{user}")).join("\n");
        assert_eq!(
            found.contains("photos is not in allowed_buckets"),
            warns,
            "{found}"
        );
    }
}

#[test]
fn blocked_public_policy_warns() {
    let found = warnings(&format!("{MINIMAL}block_public_access: true\n{}", guide())).join("\n");
    assert!(found.contains("so it allows nothing"), "{found}");
}

#[test]
fn pass_through_refuses_what_it_cannot_enforce() {
    let account = format!("master_credentials: {{endpoint: 'https://s3.test', {KEY}}}");
    let found = problems(&format!("{account}\n{}", guide())).join("\n");
    assert!(found.contains("buckets[0]: is passed through"), "{found}");
    assert!(found.contains("users[0]: a key with limits"), "{found}");
}
