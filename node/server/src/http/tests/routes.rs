//! Non-S3 routes.

use super::*;
use crate::http::NoSurface;

#[tokio::test]
#[cfg_attr(not(debug_assertions), ignore = "needs the fake system clock")]
async fn date_follows_a_clock_that_is_set_back() {
    let clock = Arc::new(raft_time::FakeClock::default());
    clock.install_for_node();
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    for (millis, date) in [
        (2_208_988_800_000, "Sun, 01 Jan 2040 00:00:00 GMT"),
        (1_255_369_830_999, "Mon, 12 Oct 2009 17:50:30 GMT"),
    ] {
        clock.set(raft_types::MillisUtc(millis));
        assert_eq!(client.get("/health").await.header("date"), Some(date));
    }
}

#[tokio::test]
async fn probes_report_liveness_and_readiness() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    let starting = client.get("/health/ready").await;
    assert_eq!(
        (starting.status(), starting.body.as_slice()),
        (503, &br#"{"status":"not ready"}"#[..])
    );
    running.health.assembled(Arc::new(Node(Readiness::Ready)));
    let ready = client.get("/health/ready").await;
    assert_eq!(
        (ready.status(), ready.body.as_slice()),
        (200, &br#"{"status":"ready"}"#[..])
    );
    running.health.stopping();
    assert_eq!(client.get("/health/ready").await.status(), 503);
    let alive = client.get("/health").await;
    assert_eq!(
        (alive.status(), alive.body.as_slice()),
        (200, &br#"{"status":"ok"}"#[..])
    );
    assert_eq!(alive.header("cache-control"), Some("no-store"));
}

#[tokio::test]
async fn a_node_that_cannot_serve_reads_is_not_ready() {
    let running = start(LONG_TIMEOUTS);
    running
        .health
        .assembled(Arc::new(Node(Readiness::NotReady("no quorum"))));
    let answer = Raw::connect(running.address).await.get("/health/ready").await;
    assert_eq!(answer.status(), 503);
    assert!(
        !String::from_utf8_lossy(&answer.body).contains("quorum"),
        "strangers learn nothing"
    );
}

#[tokio::test]
async fn head_gets_the_same_without_a_body_and_other_methods_go_to_s3() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    client.send("HEAD /health HTTP/1.1\r\nHost: a\r\n\r\n").await;
    let answer = client.answer_to("HEAD").await;
    assert_eq!(
        (answer.status(), answer.header("content-length")),
        (200, Some("15"))
    );
    client.send("DELETE /health HTTP/1.1\r\nHost: a\r\n\r\n").await;
    assert_eq!(client.answer().await.body, b"DELETE a /health");
    assert_eq!(client.get("/health/").await.body, b"GET localhost /health/");
    assert_eq!(client.get("/healthy").await.body, b"GET localhost /healthy");
    assert_eq!(client.get("/health?a=b").await.status(), 200);
}

#[tokio::test]
async fn metrics_are_where_the_configuration_puts_them() {
    let shared = start_with(LONG_TIMEOUTS, "metrics: {path: /stats}", None);
    let mut client = Raw::connect(shared.address).await;
    let answer = client.get("/stats").await;
    assert_eq!(
        answer.header("content-type"),
        Some("text/plain; version=0.0.4; charset=utf-8")
    );
    assert_eq!(client.get("/metrics").await.body, b"GET localhost /metrics");

    let apart = start_with(LONG_TIMEOUTS, "metrics: {address: '127.0.0.1:1'}", None);
    assert_eq!(
        Raw::connect(apart.address).await.get("/metrics").await.body,
        b"GET localhost /metrics"
    );
    let off = start_with(LONG_TIMEOUTS, "metrics: {enabled: false}", None);
    assert_eq!(
        Raw::connect(off.address).await.get("/metrics").await.body,
        b"GET localhost /metrics"
    );
}

#[tokio::test]
async fn a_listener_of_metrics_serves_metrics_and_health_and_nothing_else() {
    let config = configuration("metrics: {address: '127.0.0.1:1'}\nserver: {root_health: true}");
    let listener = bind(&(Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = listener.address();
    let routes = Routes::of_metrics_listener(&config, Health::default(), &Metrics::detached());
    let _server = Server::start(
        listener,
        None,
        LONG_TIMEOUTS,
        routes,
        Arc::new(SetOnce::from(NoSurface)),
    );
    let mut client = Raw::connect(address).await;
    assert_eq!(client.get("/metrics").await.status(), 200);
    assert_eq!(client.get("/health").await.status(), 200);
    assert_eq!(client.get("/").await.status(), 404);
    assert_eq!(client.get("/bucket/key").await.status(), 404);
}

#[tokio::test]
async fn below_the_host_of_a_bucket_every_path_is_an_object() {
    let running = start_with(LONG_TIMEOUTS, "server: {domain: s3.example.com}", None);
    let mut client = Raw::connect(running.address).await;
    for (host, is_object) in [
        ("photos.s3.example.com", true),
        ("photos.s3.example.com:9000", true),
        ("a.b.S3.EXAMPLE.COM", true),
        ("s3.example.com", false),
        ("s3.example.com:9000", false),
        ("other.example.com", false),
        ("xs3.example.com", false),
        ("127.0.0.1", false),
        ("[::1]:9000", false),
    ] {
        for path in ["/health", "/health/ready", "/metrics"] {
            client
                .send(format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n"))
                .await;
            let answer = client.answer().await;
            let object = answer.body == format!("GET {host} {path}").as_bytes();
            assert_eq!(
                object,
                is_object,
                "{host}{path}: {:?}",
                String::from_utf8_lossy(&answer.body)
            );
        }
    }
}

#[tokio::test]
async fn an_unsigned_get_of_the_root_is_a_health_check_only_where_configured() {
    let plain = start(LONG_TIMEOUTS);
    assert_eq!(
        Raw::connect(plain.address).await.get("/").await.body,
        b"GET localhost /"
    );

    let lenient = start_with(LONG_TIMEOUTS, "server: {root_health: true}", None);
    let mut client = Raw::connect(lenient.address).await;
    assert_eq!(client.get("/").await.body, br#"{"status":"ok"}"#);
    assert_eq!(client.get("/?x-id=ListBuckets").await.body, br#"{"status":"ok"}"#);
    for signed in [
        "GET / HTTP/1.1\r\nHost: a\r\nAuthorization: AWS4-HMAC-SHA256 x\r\n\r\n",
        "GET /?X-Amz-Signature=0 HTTP/1.1\r\nHost: a\r\n\r\n",
    ] {
        client.send(signed).await;
        assert_eq!(client.answer().await.body, b"GET a /", "{signed}");
    }
}

#[tokio::test]
async fn only_a_browser_at_the_root_is_sent_to_the_console() {
    let console = "server: {domain: s3.example.com}\nui: {enabled: true, admin_key: admin, admin_secret: a-long-secret}";
    for (config, target, headers, location) in [
        (console, "/", "Host: a\r\nAccept: text/html,*/*", Some("./ui/")),
        (console, "/", "Host: a\r\nAccept: */*", None),
        (
            console,
            "/",
            "Host: a\r\nAccept: text/html\r\nAuthorization: AWS x",
            None,
        ),
        (console, "/?Action=x", "Host: a\r\nAccept: text/html", None),
        (
            console,
            "/",
            "Host: photos.s3.example.com\r\nAccept: text/html",
            None,
        ),
        ("", "/", "Host: a\r\nAccept: text/html", None),
    ] {
        let running = start_with(LONG_TIMEOUTS, config, None);
        let mut client = Raw::connect(running.address).await;
        let request = format!("GET {target} HTTP/1.1\r\n{headers}\r\n\r\n");
        client.send(request.as_str()).await;
        assert_eq!(client.answer().await.header("location"), location, "{request}");
    }
}

#[tokio::test]
async fn s3_is_unavailable_during_startup() {
    let listener = bind(&(Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = listener.address();
    let routes = Routes::of_s3_listener(&configuration(""), Health::default(), &Metrics::detached());
    let cell: Arc<SetOnce<TestSurface>> = Arc::new(SetOnce::new());
    let _server = Server::start(listener, None, LONG_TIMEOUTS, routes, Arc::clone(&cell));
    let mut client = Raw::connect(address).await;
    let answer = client.get("/bucket/key").await;
    assert_eq!((answer.status(), answer.header("retry-after")), (503, Some("1")));
    assert_s3_error(&answer, "ServiceUnavailable");
    let said = String::from_utf8(answer.body.clone()).unwrap();
    assert!(said.contains("<Resource>/bucket/key</Resource>"), "{said}");
    let host = answer.header("x-amz-id-2").unwrap();
    assert!(said.contains(&format!("<HostId>{host}</HostId>")), "{said}");
    assert_eq!(client.get("/health").await.status(), 200);
    cell.set(TestSurface::default()).ok().unwrap();
    assert_eq!(client.get("/bucket/key").await.status(), 200);
}

#[tokio::test]
async fn early_request_waits_for_startup() {
    let listener = bind(&(Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = listener.address();
    let routes = Routes::of_s3_listener(&configuration(""), Health::default(), &Metrics::detached());
    let cell: Arc<SetOnce<TestSurface>> = Arc::new(SetOnce::new());
    let options = ServerOptions {
        start_wait: Duration::from_secs(60),
        ..LONG_TIMEOUTS
    };
    let _server = Server::start(listener, None, options, routes, Arc::clone(&cell));
    let mut early = Raw::connect(address).await;
    early.send("GET /bucket/key HTTP/1.1\r\nHost: a\r\n\r\n").await;
    assert_eq!(Raw::connect(address).await.get("/health").await.status(), 200);
    cell.set(TestSurface::default()).ok().unwrap();
    assert_eq!(early.answer().await.status(), 200);
}

#[tokio::test]
async fn request_id_is_unique_and_propagated() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    let mut seen = Vec::new();
    for _ in 0..2 {
        let answer = String::from_utf8(client.get("/request").await.body).unwrap();
        let ids: Vec<_> = answer.split(' ').map(str::to_owned).collect();
        assert_eq!(ids.len(), 3);
        assert!(ids.iter().all(|id| *id == ids[0] && id != "none"), "{answer}");
        seen.push(answer);
    }
    assert_ne!(seen[0], seen[1]);
}

#[tokio::test]
async fn the_rate_limit_follows_the_proxied_client_and_spares_health_checks() {
    let limits = "server: {proxy_protocol: true}\n\
                  rate_limit: {enabled: true, requests_per_sec: 0.01, burst: 1, trusted_proxies: [127.0.0.1]}\n";
    let running = start_with(LONG_TIMEOUTS, limits, None);
    for address in ["192.0.2.1", "192.0.2.2"] {
        let mut client = Raw::connect(running.address).await;
        client
            .send(format!("PROXY TCP4 {address} 127.0.0.1 1 2\r\n"))
            .await;
        assert_eq!(client.get("/bucket/key").await.status(), 200);
        let refused = client.get("/bucket/key").await;
        assert_eq!(refused.status(), 429);
        assert!(refused.header("retry-after").is_some());
        assert_eq!(client.get("/health").await.status(), 200);
    }
}

#[tokio::test]
async fn minio_probes_follow_readiness() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    let paths = ["ready", "cluster", "cluster/read"].map(|probe| format!("/minio/health/{probe}"));
    assert_eq!(client.get("/minio/health/live").await.body, br#"{"status":"ok"}"#);
    for path in &paths {
        assert_eq!(client.get(path).await.status(), 503, "{path}");
    }
    running.health.assembled(Arc::new(Node(Readiness::Ready)));
    for path in &paths {
        assert_eq!(client.get(path).await.body, br#"{"status":"ready"}"#, "{path}");
    }
    assert_eq!(
        client
            .get("/minio/health/cluster?maintenance=true")
            .await
            .status(),
        501
    );
}

#[tokio::test]
async fn a_bucket_named_minio_works() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    for path in [
        "/minio",
        "/minio/health/report",
        "/minio/health/live?X-Amz-Signature=0",
    ] {
        assert!(
            client.get(path).await.body.starts_with(b"GET localhost /minio"),
            "{path}"
        );
    }
    client
        .send("GET /minio/health/live HTTP/1.1\r\nHost: a\r\nAuthorization: AWS4-HMAC-SHA256 x\r\n\r\n")
        .await;
    assert_eq!(client.answer().await.body, b"GET a /minio/health/live");
}

#[tokio::test]
async fn a_disabled_admin_api_names_its_key() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    assert_eq!(
        client.get("/admin/api/status").await.body,
        b"GET localhost /admin/api/status"
    );
    client
        .send("GET /admin/api/status HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer x\r\n\r\n")
        .await;
    let answer = client.answer().await;
    assert_eq!(answer.status(), 404);
    assert!(String::from_utf8_lossy(&answer.body).contains("admin_api.token"));
}
