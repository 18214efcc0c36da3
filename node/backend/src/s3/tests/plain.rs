//! The bucket as a store of plain objects.

use super::*;
use crate::download::ReadBody;
use crate::plain::{self, BucketDocument, ListQuery, PlainStore, ScanQuery};

const MORE: &str = "<IsTruncated>true</IsTruncated><NextContinuationToken>t1</NextContinuationToken>";

impl Rig {
    fn plain(&self) -> &dyn PlainStore {
        &self.backend
    }

    fn on_query(&self, part: &'static str, treatment: Treatment) {
        self.when(move |request| query_of(request).contains(part), treatment);
    }

    /// Stores the object `k`, and returns its tag.
    async fn put_original(&self) -> String {
        let head = plain::Head {
            size: BODY.len() as u64,
            ..Default::default()
        };
        self.plain()
            .put("k", &head, ReadBody::from_bytes(BODY.into()))
            .await
            .unwrap();
        let tag = self.plain().head("k").await.unwrap().tag;
        self.seen();
        tag
    }

    /// Responds to deletes as a versioned bucket does.
    fn create_markers(&self) {
        let script = Arc::downgrade(&self.script);
        let creates_marker = move |request: &RequestHead| {
            if operation(request) == "DeleteObject" {
                *script.upgrade().unwrap().headers.lock() = vec![
                    ("x-amz-delete-marker", Some("true".to_owned())),
                    ("x-amz-version-id", Some("marker".to_owned())),
                ];
            }
            false
        };
        self.when(creates_marker, Treatment::Pass);
    }

    /// The version id of each delete, or nothing if it named none.
    fn deleted_versions(&self) -> Vec<String> {
        let seen = self.seen();
        let deletes = seen.iter().filter(|request| operation(request) == "DeleteObject");
        deletes
            .map(|request| {
                query_of(request)
                    .split('&')
                    .filter_map(|pair| pair.strip_prefix("versionId="))
                    .collect()
            })
            .collect()
    }
}

fn query_of(request: &RequestHead) -> &str {
    request.uri.query().unwrap_or_default()
}

fn objects_page(keys: &[&str], rest: &str) -> Treatment {
    let items: Vec<_> = keys
        .iter()
        .map(|key| format!("<Contents><Key>{key}</Key></Contents>"))
        .collect();
    document(
        "ListBucketResult",
        &format!("{}{rest}<EncodingType>url</EncodingType>", items.concat()),
    )
}

fn versions_page(items: &[(&str, &str, &str)], rest: &str) -> Treatment {
    let items: Vec<_> = items
        .iter()
        .map(|(kind, key, id)| format!("<{kind}><Key>{key}</Key><VersionId>{id}</VersionId></{kind}>"))
        .collect();
    document("ListVersionsResult", &(items.concat() + rest))
}

fn keys_of(entries: &[plain::Entry]) -> Vec<&str> {
    entries.iter().map(|entry| entry.key.as_str()).collect()
}

#[tokio::test]
async fn listings_take_any_order() {
    let rig = Rig::new().await;
    rig.on("ListObjectsV2", objects_page(&["docs/a", "docs.zip"], MORE));
    rig.on_query("continuation-token=t1", objects_page(&["a+b%2B"], ""));
    let listed = rig.plain().list(&ListQuery::default()).await.unwrap();
    assert_eq!(keys_of(&listed.entries), ["docs.zip", "docs/a"]);
    assert_eq!(listed.next.unwrap(), "docs.zip");

    let first = rig.plain().scan(&ScanQuery::default()).await.unwrap();
    assert_eq!(keys_of(&first.entries), ["docs/a", "docs.zip"]);
    let resumed = ScanQuery::new("", first.next.unwrap(), 2);
    assert_eq!(
        keys_of(&rig.plain().scan(&resumed).await.unwrap().entries),
        ["a b+"]
    );

    rig.on_query("continuation-token=t1", Treatment::error(400, "InvalidArgument"));
    rig.on_query("start-after=docs.zip", objects_page(&["docs.zip", "z"], ""));
    assert_eq!(keys_of(&rig.plain().scan(&resumed).await.unwrap().entries), ["z"]);
}

#[tokio::test]
async fn scan_reports_unreadable_keys() {
    let rig = Rig::new().await;
    let keys = [".holdfast/identity", "a/../b", "a/.holdfast/x", "c%E9", "d"];
    rig.on("ListObjectsV2", objects_page(&keys, ""));
    let page = rig.plain().scan(&ScanQuery::default()).await.unwrap();
    assert_eq!(keys_of(&page.entries), ["d"]);
    let skipped: Vec<_> = page.skipped.into_iter().map(|entry| entry.key).collect();
    assert_eq!(skipped, ["a/../b", "a/.holdfast/x", "c\u{fffd}"]);
}

#[tokio::test]
async fn broken_listing_fails_the_scan() {
    let rig = Rig::new().await;
    for broken in [
        Treatment::Answer(200, "<ListBucketResult><Contents><Key>a</Key></Contents>".into()),
        document("html", ""),
        objects_page(&[], "<IsTruncated>true</IsTruncated>"),
    ] {
        rig.on("ListObjectsV2", broken);
        assert_eq!(
            label(rig.plain().scan(&ScanQuery::default()).await),
            "unavailable"
        );
    }
}

#[tokio::test]
async fn history_is_whole_and_oldest_first() {
    let rig = Rig::new().await;
    let more = "<IsTruncated>true</IsTruncated><NextKeyMarker>a</NextKeyMarker><NextVersionIdMarker>2</NextVersionIdMarker>";
    rig.on(
        "ListObjectVersions",
        versions_page(&[("Version", "a", "3"), ("DeleteMarker", "a", "2")], more),
    );
    rig.on_query(
        "version-id-marker=2",
        versions_page(&[("Version", "a", "1"), ("Version", "b", "9")], more),
    );
    let page = rig.plain().scan_versions(&ScanQuery::default()).await.unwrap();
    assert_eq!((page.entries.len(), page.next.as_deref()), (1, Some("a")));
    let versions = page.entries[0].versions.iter();
    let versions: Vec<_> = versions
        .map(|version| (version.id.as_deref().unwrap(), version.is_delete_marker))
        .collect();
    assert_eq!(versions, [("1", false), ("2", true), ("3", false)]);

    rig.put_original().await;
    rig.on("ListObjectVersions", Treatment::error(501, "NotImplemented"));
    let page = rig.plain().scan_versions(&ScanQuery::default()).await.unwrap();
    assert_eq!(page.entries[0].key, "k");
}

#[tokio::test]
async fn open_is_one_request_unless_tagged() {
    let rig = Rig::new().await;
    let tag = rig.put_original().await;
    let opened = rig.plain().open_object("k", None).await.unwrap();
    assert_eq!(opened.details.head.tag, tag);
    assert_eq!(opened.body.collect().await.unwrap(), BODY);
    let seen = rig.seen();
    assert_eq!(seen.len(), 1);
    assert_eq!(seen[0].headers["accept-encoding"], "gzip");

    rig.header("x-amz-tagging-count", Some("1"));
    rig.on_query(
        "tagging",
        document(
            "Tagging",
            "<TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet>",
        ),
    );
    let opened = rig.plain().open_object("k", None).await.unwrap();
    assert_eq!(opened.details.tags, [("a".to_owned(), "b".to_owned())]);
}

#[tokio::test]
async fn refusals_keep_their_cause() {
    let rig = Rig::new().await;
    rig.on("GetObject", Treatment::error(403, "InvalidObjectState"));
    let error = rig.plain().open_object("k", None).await.unwrap_err();
    assert!(error.to_string().contains("archived"), "{error}");
    for status in [429, 503] {
        rig.on("HeadObject", Treatment::error(status, "SlowDown"));
        assert_eq!(label(rig.plain().part_size("k").await), "throttled");
    }
}

#[tokio::test]
async fn put_keeps_expires_and_encodes_metadata() {
    let rig = Rig::new().await;
    rig.on("PutObject", Treatment::Answer(200, String::new()));
    rig.header("etag", Some("\"opaque\""));
    let head = plain::Head {
        headers: [("expires".into(), "0".into())].into(),
        metadata: [("a".into(), "é".into())].into(),
        ..Default::default()
    };
    rig.plain()
        .put("k", &head, ReadBody::from_bytes(Bytes::new()))
        .await
        .unwrap();
    let seen = rig.seen();
    assert_eq!(seen[0].headers["expires"], "0");
    assert_eq!(seen[0].headers["x-amz-meta-a"], "=?UTF-8?B?w6k=?=");
}

#[tokio::test]
async fn delete_names_the_only_version() {
    let rig = Rig::new().await;
    let tag = rig.put_original().await;
    rig.header("x-amz-version-id", Some("v1"));
    rig.on(
        "ListObjectVersions",
        versions_page(&[("Version", "k", "v1"), ("Version", "k2", "v2")], ""),
    );
    rig.on("DeleteObject", Treatment::Answer(204, String::new()));
    assert_eq!(label(rig.plain().delete("k", "other").await), "not_found");
    rig.plain().delete("k", &tag).await.unwrap();
    assert_eq!(rig.deleted_versions(), ["v1"]);
}

#[tokio::test]
async fn refused_delete_removes_its_marker() {
    let rig = Rig::new().await;
    let tag = rig.put_original().await;
    rig.create_markers();
    rig.on_query("versionId=null", Treatment::error(403, "AccessDenied"));
    assert_eq!(label(rig.plain().delete("k", &tag).await), "denied");
    assert_eq!(rig.deleted_versions(), ["", "null", "marker"]);
}

#[tokio::test]
async fn delete_keeps_a_racing_write_current() {
    let rig = Rig::new().await;
    let tag = rig.put_original().await;
    rig.create_markers();
    let versions = [("racing", 2002), ("null", 2001)].map(|(id, year)| {
        format!(
            "<Version><Key>k</Key><VersionId>{id}</VersionId><LastModified>{year}-01-01T00:00:00Z</LastModified></Version>"
        )
    });
    rig.on(
        "ListObjectVersions",
        document("ListVersionsResult", &versions.concat()),
    );
    rig.on_query("versionId=", Treatment::Answer(204, String::new()));
    assert_eq!(label(rig.plain().delete("k", &tag).await), "not_found");
    assert_eq!(rig.deleted_versions(), ["", "marker"]);
}

#[tokio::test]
async fn unconditional_delete_follows_a_check() {
    let rig = Rig::new().await;
    let tag = rig.put_original().await;
    rig.when(
        |request| request.headers.contains_key("if-match"),
        Treatment::error(501, "NotImplemented"),
    );
    rig.plain().delete("k", &tag).await.unwrap();
    assert_eq!(rig.operations(), ["HeadObject", "DeleteObject"].repeat(2));
}

#[tokio::test]
async fn account_opens_its_buckets() {
    let rig = Rig::with(|options| options.bucket.clear()).await;
    assert_eq!(label(rig.plain().scan(&ScanQuery::default()).await), "denied");
    assert_eq!(rig.plain().buckets().await.unwrap().unwrap(), [BUCKET]);
    assert_eq!(label(rig.plain().sibling("a/b").await), "invalid");
    let bucket = rig.plain().sibling(BUCKET).await.unwrap().unwrap();
    assert!(
        bucket
            .scan(&ScanQuery::default())
            .await
            .unwrap()
            .entries
            .is_empty()
    );

    rig.on_query("policy", Treatment::Answer(200, "{}".into()));
    rig.on_query("cors", Treatment::error(404, "NoSuchCORSConfiguration"));
    rig.on_query("tagging", Treatment::error(404, "NoSuchBucket"));
    assert_eq!(
        bucket.document(BucketDocument::Policy).await.unwrap().unwrap(),
        "{}"
    );
    assert_eq!(bucket.document(BucketDocument::Cors).await.unwrap(), None);
    assert_eq!(label(bucket.document(BucketDocument::Tagging).await), "denied");
}

#[test]
fn spellings_of_an_endpoint_are_one_location() {
    let canonical = |url: &str| url.parse::<Endpoint>().unwrap().canonical();
    assert_eq!(
        canonical("http://LocalHost:9000/"),
        canonical("https://127.0.0.1:9000")
    );
    assert_eq!(
        canonical("https://s3.eu-west-1.amazonaws.com"),
        canonical("https://s3.amazonaws.com:443")
    );
    assert_ne!(
        canonical("http://localhost:9000"),
        canonical("http://localhost:9001")
    );
}

#[tokio::test]
async fn version_keeps_its_parts_tags_and_lock() {
    use md5::{Digest, Md5};

    let rig = Rig::new().await;
    // One part is streamed, and one is buffered.
    let content = Bytes::from(vec![7; (5 << 20) + 3]);
    let mut version = plain::NewVersion::default();
    version
        .parts
        .extend(content.chunks(5 << 20).map(|part| plain::Part {
            size: part.len() as u64,
            md5: Some(Md5::digest(part).into()),
        }));
    version.details.tags = vec![("a b".to_owned(), "c&d".to_owned())];
    version.details.legal_hold = true;
    version.request_headers.push(("x-amz-extra", "1".to_owned()));
    rig.header("x-amz-version-id", Some("v1"));
    let store = rig.plain().versioned().unwrap();
    let id = store
        .put_version("k", &version, ReadBody::from_bytes(content), None)
        .await;
    assert_eq!(id.unwrap().as_deref(), Some("v1"));
    let seen = rig.seen();
    assert_eq!(seen[0].headers["x-amz-tagging"], "a%20b=c%26d");
    assert_eq!(seen[0].headers["x-amz-object-lock-legal-hold"], "ON");
    assert_eq!(seen[1].headers["content-length"], "5242880");
    assert_eq!(seen[2].headers["content-length"], "3");
    assert!(
        seen.iter()
            .all(|request| request.headers.contains_key("x-amz-extra"))
    );
}

#[tokio::test]
async fn attributes_name_their_version_and_markers_none() {
    let rig = Rig::new().await;
    rig.put_original().await;
    let store = rig.plain().versioned().unwrap();
    rig.on_query("tagging", Treatment::Answer(200, String::new()));
    store
        .put_attribute("k", "v1", plain::Attribute::Tags(Vec::new()))
        .await
        .unwrap();
    let seen = rig.seen();
    assert!(query_of(&seen[0]).contains("versionId=v1") && seen[0].headers.contains_key("content-md5"));

    rig.create_markers();
    assert_eq!(store.put_marker("k").await.unwrap().as_deref(), Some("marker"));
    assert_eq!(rig.deleted_versions(), [""]);
}

#[tokio::test]
async fn only_the_failed_part_is_sent_again() {
    let rig = Rig::new().await;
    let content = Bytes::from(vec![7; (5 << 20) + 3]);
    let version = plain::NewVersion {
        parts: [5 << 20, 3].map(|size| plain::Part { size, md5: None }).into(),
        ..Default::default()
    };
    let has_failed = std::cell::Cell::new(false);
    rig.when(
        move |request| query_of(request).contains("partNumber=2") && !has_failed.replace(true),
        Treatment::error(500, "InternalError"),
    );
    let body = ReadBody::from_bytes(content.clone());
    let reread: plain::Reread = Box::new(move |offset| {
        assert_eq!(offset, 5 << 20);
        let rest = ReadBody::from_bytes(content.slice(5 << 20..));
        Box::pin(std::future::ready(Some(rest)))
    });
    let store = rig.plain().versioned().unwrap();
    store
        .put_version("k", &version, body, Some(reread))
        .await
        .unwrap();
    let seen = rig.seen();
    let parts = seen
        .iter()
        .filter(|request| query_of(request).contains("partNumber"));
    assert_eq!(parts.count(), 3);
}

#[tokio::test]
async fn only_a_peer_gets_dot_segments() {
    let rig = Rig::new().await;
    rig.when(|_| true, Treatment::Answer(200, String::new()));
    rig.header("etag", Some("\"opaque\""));
    let store = rig.plain().versioned().unwrap();
    let mut version = plain::NewVersion::default();
    for is_peer in [false, true] {
        let body = ReadBody::from_bytes(Bytes::new());
        let sent = store.put_version("a/./b", &version, body, None).await;
        assert_eq!(sent.is_ok(), is_peer);
        version
            .request_headers
            .push((raft_types::replication::REPLICA_HEADER, "00".to_owned()));
    }
    assert!(rig.seen().pop().unwrap().uri.path().ends_with("/a/./b"));
}

#[tokio::test]
async fn a_leading_slash_is_not_exported() {
    let rig = Rig::new().await;
    rig.when(|_| true, Treatment::Answer(200, String::new()));
    rig.header("etag", Some("\"opaque\""));
    let head = plain::Head::default();
    for (key, is_sent) in [("/k", false), ("k", true)] {
        let body = ReadBody::from_bytes(Bytes::new());
        assert_eq!(rig.plain().put(key, &head, body).await.is_ok(), is_sent);
    }
}

/// Writes `k` with a single PUT, or as an upload of one part.
async fn write_version(rig: &Rig, etag: &str) -> &'static str {
    let mut version = plain::NewVersion::default();
    version.details.head.etag = Some(etag.to_owned());
    version.parts.push(plain::Part {
        size: BODY.len() as u64,
        md5: None,
    });
    let store = rig.plain().versioned().unwrap();
    let body = ReadBody::from_bytes(BODY.into());
    label(store.put_version("k", &version, body, None).await)
}

fn is_completion(request: &RequestHead) -> bool {
    request.method == "POST" && query_of(request).contains("uploadId")
}

#[tokio::test]
async fn a_bare_200_confirms_no_write() {
    let rig = Rig::new().await;
    // An older object of the same size is no evidence either.
    rig.put_original().await;
    let bare = Treatment::Answer(200, String::new());
    rig.when(is_completion, bare.clone());
    assert_eq!(write_version(&rig, "parts-1").await, "unavailable");
    assert!(rig.seen().iter().any(is_completion));

    rig.on("PutObject", bare.clone());
    assert_eq!(write_version(&rig, "whole").await, "unavailable");
    assert_eq!(write_version(&rig, "parts-1").await, "unavailable");
    assert!(!rig.seen().iter().any(is_completion));

    rig.on("DeleteObject", bare);
    let store = rig.plain().versioned().unwrap();
    assert_eq!(label(store.put_marker("k").await), "unavailable");
    assert_eq!(store.put_marker("missing").await.unwrap(), None);
}

#[tokio::test]
async fn a_head_confirms_a_completion_with_an_empty_etag() {
    let rig = Rig::new().await;
    let result = document("CompleteMultipartUploadResult", "<Key>k</Key><ETag></ETag>");
    rig.when(is_completion, result);
    assert_eq!(write_version(&rig, "parts-1").await, "unavailable");
    rig.put_original().await;
    assert_eq!(write_version(&rig, "parts-1").await, "ok");
}

#[tokio::test]
async fn minio_is_recognized_under_another_name() {
    const MINIO: &str = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4";
    let owned = |kind: &str, id: &str| {
        format!("<{kind}><Owner><ID>{id}</ID><DisplayName>x</DisplayName></Owner><Key>a</Key></{kind}>")
    };
    let token = MORE.replace("t1", "c1ttaW5pb19jYWNoZTp2MixyZXR1cm46XQ==");
    let rig = Rig::new().await;
    rig.header("server", Some("nginx"));
    let deleted = document("ListVersionsResult", &owned("DeleteMarker", MINIO));
    rig.on("ListObjectVersions", deleted);
    for (page, is_minio) in [
        (objects_page(&[], &owned("Contents", MINIO)), true),
        (objects_page(&[], &owned("Contents", "other")), false),
        (objects_page(&["s"], &token), true),
        (objects_page(&["s"], MORE), false),
        (objects_page(&[], ""), true),
    ] {
        rig.on_query("fetch-owner=true", page.clone());
        let found = rig.plain().hides_nested_keys("").await.unwrap();
        assert_eq!(found, is_minio, "{page:?}");
    }

    rig.on_query("fetch-owner", Treatment::error(501, "NotImplemented"));
    rig.on("ListObjectVersions", Treatment::error(403, "AccessDenied"));
    assert!(!rig.plain().hides_nested_keys("").await.unwrap());
    rig.header("server", Some("MinIO"));
    assert!(rig.plain().hides_nested_keys("").await.unwrap());
    assert!(rig.seen().iter().all(|request| request.method == "GET"));
}
