//! Backends of type s3.

use node_backend::s3::{AccessKey, Addressing, Checksums, Payload, S3Options, SdkHeaders};

use super::*;

fn file(endpoint: &str, more: &str) -> String {
    format!(
        "backends: [{{name: a, endpoint: '{endpoint}', bucket: b, access_key_id: k, secret_access_key: canary, {more}}}]"
    )
}

fn options(endpoint: &str, more: &str) -> S3Options {
    match load(&file(endpoint, more))
        .unwrap()
        .config
        .cluster
        .backends
        .remove(0)
        .kind
    {
        BackendKind::S3(options) => *options,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_switch_has_its_effect() {
    let usual = options("https://x", "");
    assert_eq!(usual.payload, Payload::Unsigned);
    assert_eq!(options("http://x", "").payload, Payload::Signed);
    for (switch, expected) in [
        (
            "unsigned_payload: false",
            S3Options {
                payload: Payload::Signed,
                ..usual.clone()
            },
        ),
        (
            "force_path_style: true",
            S3Options {
                addressing: Addressing::Path,
                ..usual.clone()
            },
        ),
        (
            "disable_checksum: true",
            S3Options {
                checksums: Checksums::Disabled,
                ..usual.clone()
            },
        ),
        (
            "strip_sdk_headers: true",
            S3Options {
                sdk_headers: SdkHeaders::Stripped,
                ..usual.clone()
            },
        ),
    ] {
        assert_ne!(usual, expected);
        assert_eq!(options("https://x", switch), expected);
    }
}

#[test]
fn the_secret_stays_out_of_what_the_cluster_keeps() {
    let Config { node, cluster } = load(&file("https://x", "prefix: a/b")).unwrap().config;
    let kept = std::str::from_utf8(cluster.document()).unwrap();
    assert!(!format!("{kept}{node:?}{cluster:?}").contains("canary"));
    assert_eq!(ClusterSettings::read(kept).unwrap().backends, cluster.backends);
    assert_eq!(
        node.backend_secrets.get(&cluster.backends[0].name),
        Some(AccessKey::new("k", "canary"))
    );
    assert_eq!(cluster.required_features(), [raft_types::Feature::S3Backends]);
}

#[test]
fn plain_http_must_be_spelled_out_and_is_warned_of() {
    for endpoint in [
        "s3.example.com",
        "x:9000",
        "ftp://x",
        "https://me:canary@x",
        "https://x?y",
        "https://x:99999",
    ] {
        let found = problems(&file(endpoint, "")).concat();
        assert!(
            found.starts_with("backends[0].endpoint: must be a URL") && !found.contains("canary"),
            "{endpoint}: {found}"
        );
    }
    assert!(warnings(&file("http://x", "")).concat().contains("plain HTTP"));
    assert!(
        !warnings(&file("http://[::1]:9000", ""))
            .concat()
            .contains("plain HTTP")
    );
}

#[test]
fn all_that_is_missing_or_wrong_is_told_at_once() {
    let found = load("backends: [{name: a, type: s3, path: /a, region: a/b, prefix: a/../b}]").unwrap_err();
    let keys: Vec<_> = found
        .iter()
        .map(|problem| problem.path.trim_start_matches("backends[0]."))
        .collect();
    assert_eq!(
        keys,
        [
            "access_key_id",
            "secret_access_key",
            "endpoint",
            "bucket",
            "path",
            "region",
            "prefix"
        ]
    );
}
