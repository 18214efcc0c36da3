//! Imports, migrations and exports, against a real MinIO and directories.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::{Client, Cluster, Store, backend, budget, tools, wait};
use cluster_tests_provider::{RealServer, ServerKind};
use futures_util::{StreamExt, stream};
use http::Method;
use serde_json::{Value, json};

use crate::operations::job_board::admin;
use crate::storage::pass_through::direct;

pub(crate) const PATIENCE: Duration = Duration::from_secs(600);

pub(crate) fn remote(name: &str, server: &RealServer, bucket: &str) -> String {
    let (address, key, secret) = (server.address(), RealServer::ACCESS_KEY, RealServer::SECRET_KEY);
    format!(
        "  - {{name: {name}, endpoint: 'http://{address}', bucket: {bucket}, access_key_id: {key}, secret_access_key: {secret}}}\n"
    )
}

pub(crate) async fn with_bucket(size: usize, stores: &[&Store], extra: &str) -> Cluster {
    let cluster = Cluster::start_over(size, stores, extra).await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster
}

/// For tests with many objects, which need the CPU that idle jobs would take.
pub(crate) async fn with_slow_ticks(size: usize, store: &Store, extra: &str) -> Cluster {
    let mut cluster = Cluster::prepare_over(size, &[store], extra).await;
    for node in 0..size {
        cluster
            .node(node)
            .configure("\n  interval: 100ms", "\n  interval: 300ms");
    }
    cluster.run_all().await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster
}

pub(crate) fn run(cluster: &Cluster, words: &str) -> Value {
    admin(cluster, 0, &format!("--json {words}")).expect(0).json()
}

async fn until_transfer(cluster: &Cluster, node: usize, what: &str, holds: impl Fn(&Value) -> bool) {
    wait::until_every(what, PATIENCE, Duration::from_millis(500), || async {
        let said = admin(cluster, node, "--json transfers");
        serde_json::from_str::<Value>(&said.out)
            .ok()
            .filter(|all| holds(&all[0]))
            .ok_or(said.out)
    })
    .await;
}

/// The keys at a provider, without Holdfast's own.
async fn originals(provider: &Client) -> Vec<String> {
    provider
        .list("store")
        .await
        .into_iter()
        .filter(|key| !key.contains(".holdfast/"))
        .collect()
}

/// Every name of a listing, in pages of two.
async fn names(s3: &Client, delimiter: &str) -> Vec<String> {
    let (mut names, mut token) = (Vec::new(), None::<String>);
    loop {
        let mut query = vec![("list-type", "2"), ("max-keys", "2"), ("delimiter", delimiter)];
        query.extend(token.as_deref().map(|token| ("continuation-token", token)));
        let page = s3.send(Method::GET, "/bucket", &query, &[], "").await.expect(200);
        names.extend(
            page.elements("Key")
                .into_iter()
                .chain(page.elements("Prefix"))
                .filter(|name| !name.is_empty()),
        );
        token = page.element("NextContinuationToken");
        if token.is_none() {
            names.sort();
            return names;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_moves_no_bytes_and_deletes_originals_only_after_its_commit() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let (provider, store) = (direct(&server), Store::real("real", &server));
    for key in [
        "app/deleted",
        "app/kept",
        "app/overwritten",
        "app/rewritten",
        "other",
    ] {
        provider
            .send(
                Method::PUT,
                &format!("/store/{key}"),
                &[],
                &[("x-amz-meta-a", "b")],
                key,
            )
            .await
            .expect(200);
    }
    let cluster = with_bucket(1, &[&store], "reconcile: {enabled: true, interval: 1s}\n").await;
    let (s3, import) = (
        cluster.client(0),
        "import real --bucket bucket --prefix app/ --strip-prefix",
    );
    let estimate = run(&cluster, &format!("{import} --dry-run"));
    assert_eq!(
        (&estimate["objects"], &estimate["copied_bytes"]),
        (&json!(4), &json!(0))
    );
    assert_eq!(run(&cluster, import)["left_objects"], 4);
    assert_eq!(
        run(&cluster, "backends list")[0]["stored_bytes"],
        estimate["bytes"]
    );
    let (here, there) = (
        s3.get("/bucket/kept").await.expect(200),
        provider.get("/store/app/kept").await,
    );
    for name in ["etag", "last-modified", "content-type", "x-amz-meta-a"] {
        assert_eq!(here.header(name), there.header(name), "{name}");
    }
    assert_eq!(
        s3.send(Method::GET, "/bucket/kept", &[], &[("range", "bytes=4-5")], "")
            .await
            .expect(206)
            .text(),
        "ke"
    );
    admin(&cluster, 0, "import real --bucket bucket --prefix app").expect(1);

    s3.delete("/bucket/deleted").await.expect(204);
    s3.put("/bucket/overwritten", "client").await.expect(200);
    for key in ["rewritten", "zz-added"] {
        provider
            .put(&format!("/store/app/{key}"), "outside")
            .await
            .expect(200);
    }
    until_transfer(&cluster, 0, "the next run", |import| {
        import["original_objects"] == 5
    })
    .await;
    assert_eq!(
        s3.list("bucket").await,
        ["kept", "overwritten", "rewritten", "zz-added"]
    );
    assert_eq!(s3.get("/bucket/overwritten").await.text(), "client");
    assert_eq!(s3.get("/bucket/rewritten").await.text(), "outside");
    assert_eq!(originals(&provider).await.len(), 6);

    provider
        .put("/store/app/overwritten", "never imported")
        .await
        .expect(200);
    // The commit fails only if it joins a scheduled listing, which reports that one original.
    let commit = admin(&cluster, 0, "--json import commit --bucket bucket --yes");
    let has_skipped = commit.json()[0]["skipped"] == 1;
    commit.expect(i32::from(has_skipped));
    until_transfer(&cluster, 0, "the report", |import| {
        import["skipped"] == 1 && import["original_objects"] == 4
    })
    .await;
    assert!(!originals(&provider).await.contains(&"app/deleted".to_owned()));
    run(&cluster, "keys encrypt-existing");
    until_transfer(&cluster, 0, "the deletions", |import| {
        import["original_objects"] == 1
    })
    .await;
    assert_eq!(originals(&provider).await, ["app/overwritten", "other"]);
    let kept = s3.get("/bucket/kept").await.expect(200);
    assert_eq!(
        (kept.text().as_str(), kept.header("x-amz-server-side-encryption")),
        ("app/kept", Some("AES256"))
    );
    cluster
        .node(0)
        .waive_audit("the backend holds other programs' objects");
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_deletes_the_version_of_an_original() {
    let Some(server) = RealServer::start(ServerKind::MinioVersioned) else {
        return;
    };
    let provider = direct(&server);
    let store = Store::real("real", &server);
    provider.put("/store/app/k", "plaintext").await.expect(200);
    let cluster = with_bucket(1, &[&store], "").await;
    run(&cluster, "import real --bucket bucket --prefix app/ --copy");
    run(&cluster, "import commit --bucket bucket --yes");
    let query = [("prefix", "app/"), ("versions", "")];
    let listing = provider.send(Method::GET, "/store", &query, &[], "").await;
    assert_eq!(listing.expect(200).element("Version"), None);
    assert_eq!(cluster.client(0).get("/bucket/app/k").await.text(), "plaintext");
    backend::mirror(&server, store.folder()).await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_files_are_replicated_and_a_deleted_one_stays_deleted() {
    let stores = [Store::fs("one"), Store::fs("two")];
    let cluster = with_bucket(1, &[&stores[0], &stores[1]], "replication: {factor: 2}\n").await;
    for (store, name) in stores
        .iter()
        .flat_map(|store| [(store, "kept"), (store, "deleted")])
    {
        fs::write(store.folder().join(name), name).unwrap();
    }
    let s3 = cluster.client(0);
    assert_eq!(run(&cluster, "import one --bucket bucket")["copied_objects"], 2);
    s3.delete("/bucket/deleted").await.expect(204);
    run(&cluster, "import two --bucket bucket");
    assert_eq!(s3.list("bucket").await, ["kept"]);
    assert_eq!(
        run(&cluster, "object stat bucket kept")["blobs"][0]["replicas"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    run(&cluster, "import commit --bucket bucket --yes");
    assert!(!stores[0].folder().join("kept").exists());
    assert!(!stores[1].folder().join("kept").exists());
    assert_eq!(s3.get("/bucket/kept").await.expect(200).text(), "kept");

    s3.delete("/bucket/kept").await.expect(204);
    s3.delete("/bucket").await.expect(204);
    assert_eq!(run(&cluster, "transfers"), json!([]));
    // Its bytes were never compared with the object that the client deleted.
    fs::remove_file(stores[1].folder().join("deleted")).unwrap();
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_read_through_before_a_migration_has_listed_anything() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let (provider, store) = (direct(&server), Store::fs("disk"));
    for key in ["a", "b", "c", "d/1", "d/2", "e", "f/1", "g"] {
        provider.put(&format!("/store/{key}"), key).await.expect(200);
    }
    let cluster = with_bucket(
        1,
        &[&store],
        &format!(
            "remotes:\n{}{}",
            remote("old", &server, "store"),
            remote("typo", &server, "missing")
        ),
    )
    .await;
    let s3 = cluster.client(0);
    assert!(
        admin(&cluster, 0, "migrate typo --bucket bucket")
            .expect(1)
            .words
            .contains("NoSuchBucket")
    );
    admin(&cluster, 0, "jobs pause transfer").expect(0);
    run(&cluster, "migrate old --bucket bucket --detach");
    s3.delete("/bucket").await.expect(409);
    for key in ["a", "b", "c"] {
        s3.delete(&format!("/bucket/{key}")).await.expect(204);
    }
    s3.get("/bucket/a").await.expect(404);
    s3.put("/bucket/e", "client").await.expect(200);
    s3.send(Method::PUT, "/bucket/g", &[], &[("if-none-match", "*")], "client")
        .await
        .expect(412);
    s3.send(
        Method::PUT,
        "/bucket/h",
        &[],
        &[("x-amz-copy-source", "/bucket/d/1")],
        "",
    )
    .await
    .expect(200);
    assert_eq!(names(&s3, "").await, ["d/1", "d/2", "e", "f/1", "g", "h"]);
    assert_eq!(names(&s3, "/").await, ["d/", "e", "f/", "g", "h"]);

    admin(&cluster, 0, "jobs resume transfer").expect(0);
    run(&cluster, "transfers cancel bucket 1 --yes");
    let before = s3.list("bucket").await;
    assert!(before.contains(&"e".to_owned()) && run(&cluster, "transfers")[0]["left_objects"] == 0);
    assert_eq!(run(&cluster, "migrate old --bucket bucket")["superseded"], 4);
    assert_eq!(originals(&provider).await.len(), 8);
    drop(server);
    for (key, body) in [("d/2", "d/2"), ("e", "client"), ("g", "g"), ("h", "d/1")] {
        assert_eq!(s3.get(&format!("/bucket/{key}")).await.expect(200).text(), body);
    }
    assert_eq!(s3.list("bucket").await.len(), 6);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_to_a_directory_skips_unsafe_keys_and_migrates_back() {
    let (store, outside) = (Store::fs("disk"), tempfile::tempdir().unwrap());
    let target = outside.path().join("target");
    fs::create_dir(&target).unwrap();
    let cluster = with_bucket(
        1,
        &[&store],
        &format!("remotes: [{{name: dir, path: {}}}]\n", target.display()),
    )
    .await;
    let s3 = cluster.client(0);
    for key in ["../escaped", "file", "file/below", "folder/ü"] {
        s3.send(
            Method::PUT,
            &format!("/bucket/{key}"),
            &[],
            &[("x-amz-meta-a", "b"), ("content-type", "text/x")],
            key,
        )
        .await
        .expect(200);
    }
    admin(&cluster, 0, "export bucket --to dir").expect(1);
    let skipped = run(&cluster, "transfers skipped bucket 1");
    assert_eq!(
        (&skipped[0]["key"], skipped.as_array().unwrap().len()),
        (&json!("../escaped"), 2)
    );
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
    assert_eq!(fs::read_to_string(target.join("folder/ü")).unwrap(), "folder/ü");
    assert_eq!(
        admin(&cluster, 0, "--json export bucket --to dir")
            .expect(1)
            .json()["copied_objects"],
        0
    );

    s3.put("/back", "").await.expect(200);
    run(&cluster, "migrate dir --bucket back");
    let (back, first) = (
        s3.get("/back/folder/ü").await.expect(200),
        s3.get("/bucket/folder/ü").await,
    );
    for name in ["etag", "last-modified", "content-type", "x-amz-meta-a"] {
        assert_eq!(back.header(name), first.header(name), "{name}");
    }
    cluster.assert_no_orphans().await;
}

/// Repeats a request until it succeeds, as an SDK does.
async fn insist(s3: &Client, method: Method, key: &str, body: &str) -> cluster_tests::Answer {
    wait::until("an answer", PATIENCE, || async {
        let answer = s3
            .try_send(
                method.clone(),
                &format!("/bucket/{key}"),
                &[],
                &[],
                body.to_owned(),
            )
            .await;
        answer
            .ok()
            .filter(|answer| !answer.status.is_server_error())
            .ok_or(String::new())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_under_writes_deletes_and_a_leader_kill_matches_the_model() {
    // Three pages of a listing.
    let objects = budget("HOLDFAST_MIGRATED_OBJECTS", 2_100) as usize;
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let (provider, store, key) = (direct(&server), Store::fs("disk"), |n: usize| {
        format!("{}/{n}", n % 100)
    });
    let mut model: BTreeMap<_, _> = (0..objects).map(|n| (key(n), format!("original {n}"))).collect();
    let fill = model.iter().map(async |(key, body)| {
        provider
            .put(&format!("/store/{key}"), body.clone())
            .await
            .expect(200)
    });
    stream::iter(fill).buffer_unordered(16).count().await;
    let parts = ["p".repeat(13 << 20), "q".repeat(4 << 20)];
    provider
        .put_in_parts("/store/parts", &parts.clone().map(String::into_bytes))
        .await;
    model.insert("parts".to_owned(), parts.concat());
    provider.put("/exported", "").await.expect(200);
    let remotes = format!(
        "remotes:\n{}{}",
        remote("old", &server, "store"),
        remote("out", &server, "exported")
    );
    let mut cluster = with_slow_ticks(3, &store, &remotes).await;
    let leader = cluster.leader().await;
    let (other, is_done) = ((leader + 1) % 3, AtomicBool::new(false));
    let s3 = cluster.client(other);
    run(&cluster, "migrate old --bucket bucket --detach");

    let clients = async {
        for turn in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            // 7,919 is a prime, so the keys lie before and after the job's position, and every key can come up.
            let key = key(turn / 2 * 7_919 % objects);
            match turn % 5 {
                0 => {
                    insist(&s3, Method::PUT, &key, &format!("client {turn}"))
                        .await
                        .expect(200);
                    model.insert(key, format!("client {turn}"));
                }
                1 => {
                    insist(&s3, Method::DELETE, &key, "").await.expect(204);
                    model.remove(&key);
                }
                _ => {
                    let answer = insist(&s3, Method::GET, &key, "").await;
                    assert_eq!(
                        (answer.status == 200).then(|| answer.text()).as_ref(),
                        model.get(&key),
                        "{key}"
                    );
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let operator = async {
        until_transfer(&cluster, other, "some listing", |job| {
            job["listed_objects"].as_u64() > Some(0)
        })
        .await;
        cluster.node_mut(leader).kill();
        until_transfer(&cluster, other, "the migration", |job| job["state"] == "done").await;
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(clients, operator);
    cluster.run_all().await;
    let migration = &run(&cluster, "transfers")[0];
    assert_eq!(
        (&migration["left_objects"], &migration["skipped"]),
        (&json!(0), &json!(0))
    );
    assert_eq!(s3.list("bucket").await, Vec::from_iter(model.keys().cloned()));

    run(&cluster, "export bucket --to out --detach");
    wait::until_true("the export", PATIENCE, || {
        std::thread::sleep(Duration::from_millis(500));
        run(&cluster, "transfers")[1]["state"] == "done"
    })
    .await;
    cluster.assert_no_orphans().await;
    drop(cluster);
    let Some(aws) = tools::find_or_skip("reading an export with aws-cli", "aws") else {
        return;
    };
    let home = tempfile::tempdir().unwrap();
    for (key, body) in &model {
        let path = home.path().join("model").join(key);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, body).unwrap();
    }
    let mut sync = tools::command(&aws, home.path());
    sync.envs([
        ("AWS_ACCESS_KEY_ID", RealServer::ACCESS_KEY),
        ("AWS_SECRET_ACCESS_KEY", RealServer::SECRET_KEY),
    ]);
    sync.args([
        "--endpoint-url",
        &format!("http://{}", server.address()),
        "s3",
        "sync",
        "--quiet",
        "s3://exported",
    ]);
    tools::succeed(sync.arg(home.path().join("read")));
    tools::assert_same_tree(&home.path().join("model"), &home.path().join("read"));
}
