//! Migrations from S3 providers with quirks. The server is `s3s-fs`, whose listings have no ETags.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use cluster_tests_provider::{
    ACCESS_KEY, BUCKET, Front, Provider, RequestHead, ResponseHead, SECRET_KEY, Treatment, operation,
};
use serde_json::json;

use super::{World, with_bucket};

const MD5_OF_X: &str = "9dd4e461268c8034f5c8564e155c67a6";

#[derive(Default)]
struct Quirks {
    /// The keys that every listing returns, in this order and with ETags.
    listing: Option<[&'static str; 2]>,
    /// The ETags of the versions of `k`, newest first.
    versions: &'static [&'static str],
    /// Replaces the response to a GET or HEAD of an object, given how many came before.
    read: Option<fn(&RequestHead, usize) -> Option<Treatment>>,
    /// Added to the response to a GET or HEAD of an object.
    header: Option<(&'static str, String)>,
    reads: Arc<AtomicUsize>,
}

impl Front for Quirks {
    fn before(&self, request: &RequestHead) -> Treatment {
        let treatment = match operation(request) {
            "ListObjectsV2" => self.listing.map(listing_of),
            "ListObjectVersions" if !self.versions.is_empty() => Some(versions_of(self.versions)),
            "GetObject" | "HeadObject" => {
                let earlier = self.reads.fetch_add(1, Ordering::Relaxed);
                self.read.and_then(|read| read(request, earlier))
            }
            _ => None,
        };
        treatment.unwrap_or(Treatment::Pass)
    }

    fn after(&self, operation: &str, response: &mut ResponseHead) {
        if let ("GetObject" | "HeadObject", Some((name, value))) = (operation, &self.header) {
            response.headers.insert(*name, value.parse().unwrap());
        }
    }
}

fn listing_of(keys: [&str; 2]) -> Treatment {
    let entries = keys.map(|key| {
        format!(
            "<Contents><Key>{key}</Key><Size>1</Size><ETag>\"{MD5_OF_X}\"</ETag>\
             <LastModified>2001-09-09T01:46:40Z</LastModified></Contents>"
        )
    });
    let body = format!(
        "<ListBucketResult><IsTruncated>false</IsTruncated>{}</ListBucketResult>",
        entries.concat()
    );
    Treatment::Answer(200, body)
}

fn versions_of(etags: &[&str]) -> Treatment {
    let entries = etags.iter().map(|etag| {
        format!(
            "<Version><Key>k</Key><VersionId>{etag}</VersionId><Size>1</Size><ETag>\"{etag}\"</ETag>\
             <LastModified>2001-09-09T01:46:40Z</LastModified></Version>"
        )
    });
    let body = format!(
        "<ListVersionsResult><IsTruncated>false</IsTruncated>{}</ListVersionsResult>",
        entries.collect::<Vec<_>>().concat()
    );
    Treatment::Answer(200, body)
}

/// A node with the remote `old`, which holds `x` under each key.
fn with_source(keys: &[&str], quirks: Quirks) -> (World, Provider) {
    let mut world = with_bucket();
    for key in keys {
        world.write_file(&format!("old/{BUCKET}/{key}"), "x");
    }
    let address = (Ipv4Addr::LOCALHOST, 0).into();
    let provider = Provider::start_at(&world.path("old"), address, Arc::new(quirks)).unwrap();
    world.config["remotes"].as_array_mut().unwrap().push(json!({
        "name": "old",
        "endpoint": format!("http://{}", provider.address()),
        "bucket": BUCKET,
        "access_key_id": ACCESS_KEY,
        "secret_access_key": SECRET_KEY,
    }));
    world.start();
    (world, provider)
}

#[test]
fn encoded_metadata_is_kept() {
    let encoded = "=?UTF-8?B?w6k=?=";
    let quirks = Quirks {
        header: Some(("x-amz-meta-name", encoded.to_owned())),
        ..Quirks::default()
    };
    let (mut world, _provider) = with_source(&["k"], quirks);
    world.transfer("migrate old").unwrap();
    assert_eq!(world.get("/data/k").ok().header("x-amz-meta-name"), Some(encoded));
}

#[test]
fn listings_may_be_unsorted() {
    let keys = ["docs/a", "docs.zip"];
    let quirks = Quirks {
        listing: Some(keys),
        ..Quirks::default()
    };
    let (mut world, _provider) = with_source(&keys, quirks);
    assert_eq!(world.transfer("migrate old").unwrap()["copied_objects"], 2);
}

#[test]
fn an_unchanged_repeat_only_lists() {
    let keys = ["a", "b"];
    let quirks = Quirks {
        listing: Some(keys),
        ..Quirks::default()
    };
    let reads = Arc::clone(&quirks.reads);
    let (mut world, _provider) = with_source(&keys, quirks);
    world.transfer("migrate old").unwrap();
    assert_eq!(reads.swap(0, Ordering::Relaxed), 2);
    world.transfer("migrate old --deletes").unwrap();
    assert_eq!(reads.load(Ordering::Relaxed), 0);
}

#[test]
fn a_change_is_noticed_without_listed_etags() {
    let (mut world, _provider) = with_source(&["k"], Quirks::default());
    world.transfer("migrate old").unwrap();
    world.write_file("old/store/k", "y");
    world.transfer("migrate old").unwrap_err();
    world.transfer("migrate old --update").unwrap();
    assert_eq!(world.text_of("k"), "y");
}

#[test]
fn a_listed_key_with_404_is_reported() {
    let quirks = Quirks {
        listing: Some(["ghost", "k"]),
        ..Quirks::default()
    };
    let (mut world, _provider) = with_source(&["k"], quirks);
    world.transfer("migrate old").unwrap_err();
    world.assert_skipped(1, "ghost", "does not return it");
    assert_eq!(world.text_of("k"), "x");
}

#[test]
fn throttling_discards_no_progress() {
    let quirks = Quirks {
        read: Some(|_, earlier| (earlier % 3 == 1).then(|| Treatment::error(429, "TooManyRequests"))),
        ..Quirks::default()
    };
    let (mut world, _provider) = with_source(&["a", "b", "c", "d", "e", "f"], quirks);
    assert_eq!(world.transfer("migrate old").unwrap()["copied_objects"], 6);
}

#[test]
fn gzip_is_copied_as_stored() {
    let quirks = Quirks {
        read: Some(|request, _| {
            let accepted = request.headers.get("accept-encoding");
            let transcodes = request.method == "GET" && accepted.is_none_or(|value| value != "gzip");
            transcodes.then(|| Treatment::Answer(200, "decompressed".to_owned()))
        }),
        header: Some(("content-encoding", "gzip".to_owned())),
        ..Quirks::default()
    };
    let (mut world, _provider) = with_source(&["k"], quirks);
    world.transfer("migrate old").unwrap();
    assert_eq!(world.text_of("k"), "x");
    assert_eq!(world.get("/data/k").header("content-encoding"), Some("gzip"));
}

#[test]
fn ciphertext_is_never_served() {
    let quirks = Quirks {
        header: Some(("x-amz-meta-isec", "ab".repeat(40))),
        ..Quirks::default()
    };
    let (mut world, _provider) = with_source(&["k"], quirks);
    world.admin("migrate old --bucket data --detach");
    assert_ne!(world.get("/data/k").status, 200);
    world.settle();
    world.assert_skipped(1, "k", "pass-through");
    assert_eq!(world.get("/data/k").status, 404);
}

#[test]
fn a_mirror_supplies_an_archived_object() {
    let quirks = Quirks {
        read: Some(|request, _| {
            (request.method == "GET").then(|| Treatment::error(403, "InvalidObjectState"))
        }),
        ..Quirks::default()
    };
    let (mut world, _provider) = with_source(&["k"], quirks);
    world.transfer("migrate old").unwrap_err();
    world.assert_skipped(1, "k", "archive");
    world.write_file("remote/k", "x");
    world.transfer("migrate remote").unwrap();
    world
        .admin_beside("transfer", "transfers cancel data 1 --yes")
        .unwrap();
    assert_eq!(world.text_of("k"), "x");
}

#[test]
fn uncopied_versions_keep_the_source() {
    const ETAGS: &[&str] = &[MD5_OF_X, "415290769594460e2e485922904f345d"];
    for (versions, can_drop) in [(&ETAGS[..1], true), (ETAGS, false)] {
        let quirks = Quirks {
            versions,
            ..Quirks::default()
        };
        let (mut world, _provider) = with_source(&["k"], quirks);
        world.transfer("migrate old").unwrap();
        assert_eq!(world.verifies("--bytes"), can_drop);
    }
}
