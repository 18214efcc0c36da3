//! Lifecycle rules, event notifications and the cluster-wide public access block.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::hmac;
use bytes::Bytes;
use cluster_tests::admin::admin_at;
use cluster_tests::{Cluster, Store, wait};
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(90);

/// A webhook that responds with 503 until it is up.
#[derive(Default)]
struct Receiver {
    is_up: AtomicBool,
    events: Mutex<Vec<Value>>,
}

async fn receiver() -> (Arc<Receiver>, String) {
    let (state, listener) = (
        Arc::new(Receiver::default()),
        tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(),
    );
    let result = (
        Arc::clone(&state),
        format!("http://{}/hook", listener.local_addr().unwrap()),
    );
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let state = Arc::clone(&state);
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await.unwrap().to_bytes();
            let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"shared"), &body);
            assert_eq!(
                head.headers["x-webhook-signature"],
                format!("sha256={}", hex::encode(signature))
            );
            let is_up = state.is_up.load(Ordering::SeqCst);
            state
                .events
                .lock()
                .unwrap()
                .extend(is_up.then(|| serde_json::from_slice(&body).unwrap()));
            Response::builder()
                .status(if is_up { 204 } else { 503 })
                .body(Empty::<Bytes>::new())
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                hyper::server::conn::http1::Builder::new()
                    .serve_connection(hyper_util::rt::TokioIo::new(stream), service.clone()),
            );
        }
    });
    result
}

#[tokio::test(flavor = "multi_thread")]
async fn events_and_rules_survive_the_loss_of_the_leader() {
    let (hook, url) = receiver().await;
    let settings = format!(
        "notifications: {{endpoints: [{{url: '{url}', events: ['*'], secret: shared}}]}}\n\
         lifecycle: {{interval: 1s, day_length: 1s, rules: [{{prefix: bucket/tmp/, expiration_days: 1}}]}}\n\
         block_public_access: true\n"
    );
    let mut cluster = Cluster::start_with(3, &settings).await;
    let leader = cluster.leader().await;
    let (client, data) = (
        cluster.client((leader + 1) % 3),
        cluster.node((leader + 1) % 3).data_dir().to_owned(),
    );
    client.put("/bucket", "").await.expect(200);
    client
        .send(
            Method::PUT,
            "/bucket",
            &[("acl", "")],
            &[("x-amz-acl", "public-read")],
            "",
        )
        .await
        .expect(403);
    let rules = "<LifecycleConfiguration><Rule><ID>late</ID><Prefix>kept</Prefix><Status>Enabled</Status>\
                 <Expiration><Days>3600</Days></Expiration></Rule></LifecycleConfiguration>";
    client
        .send(Method::PUT, "/bucket", &[("lifecycle", "")], &[], rules)
        .await
        .expect(200);
    for (key, body) in [("kept", "1"), ("kept", "22"), ("tmp/a", "333")] {
        client.put(&format!("/bucket/{key}"), body).await.expect(200);
    }
    cluster.node_mut(leader).kill();
    hook.is_up.store(true, Ordering::SeqCst);

    let received = |key: &str| {
        let events = hook.events.lock().unwrap();
        let mut seen = Vec::new();
        for event in events.iter().filter(|event| event["subject"] == key) {
            let summary = format!("{} {}", event["type"].as_str().unwrap(), event["data"]["size"]);
            seen.extend((!seen.contains(&summary)).then_some(summary));
        }
        seen
    };
    wait::until_true("four events", TIMEOUT, || {
        received("kept").len() + received("tmp/a").len() == 4
    })
    .await;
    assert_eq!(
        received("kept"),
        ["s3:ObjectCreated:Put 1", "s3:ObjectCreated:Put 2"]
    );
    assert_eq!(
        received("tmp/a"),
        ["s3:ObjectCreated:Put 3", "lifecycle.delete null"]
    );
    let preview = admin_at(
        &data,
        &["--json", "buckets", "expiring", "bucket", "--in-days", "1"],
    )
    .expect(0)
    .json();
    assert_eq!(
        (&preview["count"], &preview["items"][0]["rule"]),
        (&1.into(), &"late".into())
    );
    assert_eq!(client.list("bucket").await, ["kept"]);
    cluster.node_mut(leader).run();
    cluster.node_mut(leader).ready().await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_on_three_nodes_is_one_pair_of_circuit_events() {
    let (hook, url) = receiver().await;
    hook.is_up.store(true, Ordering::SeqCst);
    let far = Store::s3("far");
    let near = Store::fs("near");
    let settings = format!(
        "notifications: {{endpoints: [{{url: '{url}', events: ['backend.*'], secret: shared}}]}}\n\
         backend_circuit_breaker: {{failure_threshold: 1, open_timeout: 200ms}}\n\
         replication: {{factor: 2}}\n"
    );
    let cluster = Cluster::start_over(3, &[&far, &near], &settings).await;
    let follower = cluster.client((cluster.leader().await + 1) % 3);
    follower.put("/bucket", "").await.expect(200);
    follower.put("/bucket/before", "before").await.expect(200);
    let received = || -> Vec<Value> {
        let events = hook.events.lock().unwrap();
        let of_far = events.iter().filter(|event| event["subject"] == "far");
        of_far.map(|event| event["type"].clone()).collect()
    };

    far.down();
    follower.put("/bucket/during", vec![7; 3 << 20]).await.expect(200);
    wait::until_true("the first event", TIMEOUT, || !received().is_empty()).await;
    far.up();
    wait::until_true("the second event", TIMEOUT, || received().len() > 1).await;
    assert_eq!(received(), ["backend.circuit.opened", "backend.circuit.closed"]);
    cluster.assert_no_orphans().await;
}
