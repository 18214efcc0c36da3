//! A recursive delete and an overwrite of every object are undone while clients use the bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::Client;
use cluster_tests::machine::{Machine, PATIENCE, grown_with};
use cluster_tests::s3::etag_of;
use cluster_tests::tools;
use futures_util::{StreamExt, stream};
use http::Method;
use tokio::task::JoinSet;

use super::{admin_json, bucket_history, next_second};

/// More than the 1,024 keys of a restore page.
const OBJECTS: usize = 1_030;
const MULTIPART: usize = 0;
const WITH_CUSTOMER_KEY: usize = 1;
/// The first objects have tags, except for the multipart one.
const TAGGED: usize = 10;
const CONCURRENCY: usize = 16;
const LOAD_INTERVAL: Duration = Duration::from_millis(100);

const CUSTOMER_KEY: &[(&str, &str)] = &[
    ("x-forwarded-proto", "https"),
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    (
        "x-amz-server-side-encryption-customer-key",
        "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s=",
    ),
    (
        "x-amz-server-side-encryption-customer-key-md5",
        "mT2HRsMGJ5IX5C+0rreZ8Q==",
    ),
];

/// Prefixes of the response headers that a restore must keep.
const KEPT_HEADERS: [&str; 6] = [
    "etag",
    "content-",
    "cache-",
    "x-amz-meta-",
    "x-amz-checksum-",
    "x-amz-server-side-",
];

#[derive(Debug, PartialEq)]
struct Object {
    body_md5: String,
    headers: BTreeMap<String, String>,
    tags: Option<String>,
}

#[tokio::test(flavor = "multi_thread")]
async fn mass_delete_and_overwrite_are_undone_under_load() {
    let Some(aws) = tools::find_or_skip("mass_delete_and_overwrite_are_undone_under_load", "aws") else {
        return;
    };
    // SSE-C needs HTTPS, or a trusted proxy that reports it.
    let trusted = "rate_limit: {trusted_proxies: [127.0.0.1/32]}\nbackup:\n";
    let ([first, second, third], key) = grown_with(|first| first.configure("backup:\n", trusted)).await;
    let s3 = first.client(&key);
    write_all(&s3, "original").await;
    let original = read_first(&s3, OBJECTS).await;
    let stop = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for machine in [&first, &second, &third] {
        let client = machine.client(&key).without_retries();
        clients.spawn(load(client, format!("/bucket/{}", machine.name), stop.clone()));
    }

    let before_delete = next_second().await;
    let mut remove = tools::command(&aws, &first.path(""));
    remove
        .env("AWS_ACCESS_KEY_ID", &key[0])
        .env("AWS_SECRET_ACCESS_KEY", &key[1])
        .env("AWS_MAX_ATTEMPTS", "1")
        .arg(format!("--endpoint-url=http://{}", first.ports[0].address()))
        .args([
            "s3",
            "rm",
            "--recursive",
            "--only-show-errors",
            "s3://bucket/data/",
        ]);
    tools::succeed_within(&mut remove, PATIENCE);
    let undelete = format!("undelete bucket --at {before_delete} --yes");
    assert_eq!(admin_json(&second, &undelete)["restored"], OBJECTS);
    assert_objects(&s3, &original).await;

    let before_overwrite = next_second().await;
    write_all(&s3, "mistake").await;
    let overwritten = read_first(&s3, TAGGED).await;
    let roll_back = format!("undelete bucket --at {before_overwrite} --prefix data/ --overwrites --yes");
    let report = admin_json(&third, &roll_back);
    assert_eq!(report["replaced"], OBJECTS, "{report}");
    assert_objects(&s3, &original).await;
    stop.store(true, Ordering::Relaxed);
    assert!(clients.join_all().await.iter().all(|rounds| *rounds > 0));

    assert_changes_nothing(&first, &undelete);
    assert_changes_nothing(&first, &roll_back);
    let undo = report["undo"]
        .as_str()
        .unwrap()
        .strip_prefix("holdfast admin ")
        .unwrap();
    assert_eq!(admin_json(&first, &format!("{undo} --yes"))["replaced"], OBJECTS);
    assert_objects(&s3, &overwritten).await;
}

fn assert_changes_nothing(machine: &Machine, command: &str) {
    let before = bucket_history(machine);
    let report = admin_json(machine, command);
    for count in ["restored", "replaced", "removed", "changed_later"] {
        assert_eq!(report[count], 0, "{report}");
    }
    assert_eq!(bucket_history(machine)["versions"], before["versions"]);
}

/// Overwrites and reads one key, and panics if a request fails or a write is rolled back. Returns the number of rounds.
async fn load(s3: Client, path: String, stop: Arc<AtomicBool>) -> u64 {
    let mut rounds = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        s3.put(&path, rounds.to_string()).await.expect(200);
        tokio::time::sleep(LOAD_INTERVAL).await;
        assert_eq!(s3.get(&path).await.expect(200).text(), rounds.to_string());
        rounds += 1;
    }
    rounds
}

fn path(number: usize) -> String {
    format!("/bucket/data/{number}")
}

fn key_headers(number: usize) -> &'static [(&'static str, &'static str)] {
    if number == WITH_CUSTOMER_KEY {
        CUSTOMER_KEY
    } else {
        &[]
    }
}

async fn write_all(s3: &Client, label: &str) {
    stream::iter(0..OBJECTS)
        .for_each_concurrent(CONCURRENCY, |number| write(s3, number, label))
        .await;
}

async fn write(s3: &Client, number: usize, label: &str) {
    let text = format!("{label}-{number}");
    if number == MULTIPART {
        let parts = [vec![label.as_bytes()[0]; 5 << 20], text.into_bytes()];
        s3.put_in_parts(&path(number), &parts).await;
        return;
    }
    let content_type = format!("text/{label}");
    let tags = format!("note={text}");
    let mut headers = vec![
        ("content-type", content_type.as_str()),
        ("cache-control", label),
        ("x-amz-meta-note", text.as_str()),
    ];
    headers.extend_from_slice(key_headers(number));
    headers.extend((number < TAGGED).then_some(("x-amz-tagging", tags.as_str())));
    s3.send(Method::PUT, &path(number), &[], &headers, text.clone())
        .await
        .expect(200);
}

async fn read(s3: &Client, number: usize) -> Object {
    let path = path(number);
    let mut headers = vec![("x-amz-checksum-mode", "ENABLED")];
    headers.extend_from_slice(key_headers(number));
    let response = s3.send(Method::GET, &path, &[], &headers, "").await.expect(200);
    let mut tags = None;
    if number < TAGGED {
        let tagging = s3.send(Method::GET, &path, &[("tagging", "")], &[], "").await;
        tags = Some(tagging.expect(200).text());
    }
    let headers = response
        .headers
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()))
        .filter(|(name, _)| KEPT_HEADERS.iter().any(|prefix| name.starts_with(*prefix)))
        .collect();
    Object {
        body_md5: etag_of(&response.body),
        headers,
        tags,
    }
}

async fn read_first(s3: &Client, count: usize) -> Vec<Object> {
    stream::iter(0..count)
        .map(|number| read(s3, number))
        .buffered(CONCURRENCY)
        .collect()
        .await
}

async fn assert_objects(s3: &Client, expected: &[Object]) {
    for (found, expected) in read_first(s3, expected.len()).await.iter().zip(expected) {
        assert_eq!(found, expected);
    }
}
