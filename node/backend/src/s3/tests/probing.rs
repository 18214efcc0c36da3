//! Tests of the capability probe and its cleanup.

use std::time::SystemTime;

use futures_util::future::join_all;

use super::*;

#[tokio::test]
async fn probe_detects_capabilities_and_removes_stale_probes() {
    let rig = Rig::new().await;
    let folder = rig.provider.folder().join(".holdfast/probe");
    std::fs::create_dir_all(&folder).unwrap();
    let running = format!("{}-ab-plain", SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs());
    for name in ["1000-ab-plain", &running, "notes"] {
        std::fs::write(folder.join(name), "x").unwrap();
    }
    let found = rig.probe().await;
    let expected = Findings {
        create: CreateSupport::Refused,
        checksums: ChecksumSupport::Trailer,
        etag_is_md5: true,
        copies: true,
        order: ListOrder::ByKey,
        versioning: Versioning::Unsupported,
        ..found
    };
    assert_eq!(found, expected);
    let left = rig.list(Listing::Objects).await.unwrap().entries;
    let left: Vec<_> = left
        .iter()
        .filter_map(|entry| entry.key.rsplit('/').next())
        .collect();
    assert_eq!(left, [running.as_str(), "notes"]);
}

#[tokio::test]
async fn a_provider_that_can_do_little_is_found_out_and_still_used() {
    let rig = Rig::new().await;
    rig.probe().await;
    for header in ["if-none-match", CHECKSUM, "x-amz-copy-source"] {
        rig.when(
            move |request| request.headers.contains_key(header),
            Treatment::error(501, "NotImplemented"),
        );
    }
    let is_gigabytes = |request: &RequestHead| {
        request
            .headers
            .get("content-length")
            .is_some_and(|digits| digits.len() > 9)
    };
    rig.when(is_gigabytes, Treatment::error(400, "EntityTooLarge"));
    let entry = |name| format!("<Contents><Key>.holdfast/probe/{name}</Key><Size>1</Size></Contents>");
    rig.on(
        "ListObjectsV2",
        document("ListBucketResult", &["b", "a"].map(entry).concat()),
    );
    rig.header("etag", Some("\"opaque\""));
    rig.header(
        "date",
        Some(&httpdate::fmt_http_date(
            SystemTime::now() + Duration::from_secs(200),
        )),
    );

    let found = rig.probe().await;
    let expected = Findings {
        create: CreateSupport::Unchecked,
        checksums: ChecksumSupport::None,
        etag_is_md5: false,
        copies: false,
        order: ListOrder::Unordered,
        largest_put: Some(100_000_000),
        ..found
    };
    assert_eq!(found, expected);
    assert!((140..=200).contains(&found.clock_offset.unwrap()), "{found:?}");
    assert_eq!(rig.put("a", streamed()).await.unwrap().evidence, Evidence::None);
}

#[tokio::test]
async fn checksums_are_used_only_as_far_as_they_are_checked() {
    let rig = Rig::new().await;
    rig.when(
        |request| request.headers.contains_key("x-amz-trailer"),
        Treatment::error(500, "InternalError"),
    );
    assert_eq!(rig.probe().await.checksums, ChecksumSupport::Header);
    assert_eq!(rig.put("a", streamed()).await.unwrap().evidence, proved());

    rig.when(
        |request| request.uri.path().ends_with("-wrong"),
        Treatment::Answer(200, String::new()),
    );
    assert_eq!(rig.probe().await.checksums, ChecksumSupport::None);
}

#[tokio::test]
async fn first_puts_share_one_probe_and_one_that_failed_is_not_remembered() {
    let rig = Rig::new().await;
    rig.when(|_| true, Treatment::error(403, "AccessDenied"));
    assert_eq!(label(rig.put("a", whole()).await), "denied");
    assert_eq!(*rig.backend.versioning.lock(), None);

    rig.when(|_| true, Treatment::Pass);
    for stored in join_all(["a", "b", "c"].map(|name| rig.put(name, whole()))).await {
        assert_eq!(stored.unwrap().evidence, proved());
    }
    assert_eq!(
        rig.operations()
            .iter()
            .filter(|name| **name == "CopyObject")
            .count(),
        1
    );
}

#[tokio::test]
async fn a_bucket_that_is_full_can_be_read_listed_and_emptied() {
    let rig = Rig::new().await;
    std::fs::write(rig.provider.folder().join("a"), BODY).unwrap();
    rig.on("PutObject", Treatment::error(507, "InsufficientStorage"));
    assert_eq!(label(rig.put("b", whole()).await), "full");
    assert_eq!(rig.read("a", GetOptions::default()).await.unwrap(), BODY);
    assert_eq!(rig.delete(&["a"]).await, ["ok"]);
    assert_eq!(rig.list(Listing::Versions).await.unwrap(), Page::default());
}

#[tokio::test]
async fn a_probe_outlives_the_put_that_began_it() {
    let rig = Rig::new().await;
    let begun = async {
        while !rig.operations().contains(&"CopyObject") {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        stored = rig.put("a", whole()) => panic!("{stored:?} without a probe"),
        () = begun => {}
    }
    rig.put("b", whole()).await.unwrap();
    assert!(!rig.operations().contains(&"CopyObject"));
    assert_eq!(rig.list(Listing::Objects).await.unwrap().entries.len(), 1);
}

#[tokio::test]
async fn a_probe_of_a_provider_that_hangs_ends_by_itself() {
    let mut rig = Rig::new().await;
    rig.backend.timeout = Duration::from_millis(100);
    rig.when(|_| true, Treatment::Delay(PATIENCE * 10));
    let probed = tokio::time::timeout(PATIENCE, rig.backend.probe()).await;
    assert_eq!(label(probed.unwrap()), "unavailable");
}

#[tokio::test]
async fn a_passing_error_does_not_end_verification_where_etags_prove_nothing() {
    for step in ["-header", "-wrong", "-trailer"] {
        let rig = Rig::new().await;
        rig.header("etag", Some("\"opaque\""));
        let is_step = move |request: &RequestHead| request.uri.path().ends_with(step);
        let once = Mutex::new(Some(()));
        rig.when(
            move |request| is_step(request) && once.lock().take().is_some(),
            Treatment::error(500, "InternalError"),
        );
        assert_eq!(rig.probe().await.checksums, ChecksumSupport::Trailer, "{step}");
        rig.when(is_step, Treatment::error(503, "SlowDown"));
        assert_eq!(label(rig.backend.probe().await), "throttled", "{step}");
    }
}

#[tokio::test]
async fn a_provider_that_throttles_second_writes_of_a_key_is_usable() {
    let rig = Rig::new().await;
    rig.header("etag", Some("\"opaque\""));
    rig.header(CHECKSUM, None);
    let written = Mutex::new(std::collections::HashSet::new());
    let is_second = move |request: &RequestHead| {
        operation(request) == "PutObject" && !written.lock().insert(request.uri.clone())
    };
    rig.when(is_second, Treatment::error(429, "SlowDown"));
    assert_eq!(label(rig.put("a", whole()).await), "ok");
}
