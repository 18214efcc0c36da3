//! Pass-through buckets in front of a real MinIO that already holds objects.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster_tests::port::Port;
use cluster_tests::{Client, Cluster, Node, NodeConfig, node, tools, wait};
use cluster_tests_kit::process::Process;
use cluster_tests_provider::{RealServer, ServerKind};
use http::Method;
use tempfile::TempDir;

const IAM_PROXY: &str = include_str!("../../../../node/config/src/tests/seeds/iam-proxy.yaml");
const SEED: &str = "test-seed-for-vectors-0123456789abcdef";
const CANARY: &str = "plaintext-canary";

pub(crate) fn direct(server: &RealServer) -> Client {
    Client::new(server.address(), RealServer::ACCESS_KEY, RealServer::SECRET_KEY)
}

struct Proxy {
    _process: Process,
    port: Port,
    folder: TempDir,
}

impl Proxy {
    async fn start(configure: impl FnOnce(&mut Command, &Path, &Port)) -> Self {
        let (folder, port, mut command) = (
            TempDir::new().unwrap(),
            Port::reserve(),
            Command::new(node::binary()),
        );
        configure(
            command.arg("serve").current_dir(folder.path()),
            folder.path(),
            &port,
        );
        let log = folder.path().join("log");
        let process = Process::spawn(&mut command, &log).unwrap();
        let probe = Client::new(port.address(), "", "");
        wait::until("the proxy's start", wait::SOON, || async {
            let answer = probe.try_send(Method::GET, "/health/ready", &[], &[], "").await;
            answer
                .ok()
                .filter(|answer| answer.status == 200)
                .ok_or(fs::read_to_string(&log).unwrap())
        })
        .await;
        Self {
            _process: process,
            port,
            folder,
        }
    }

    async fn iam(server: &RealServer) -> Self {
        Self::start(|command, folder, port| {
            let yaml = IAM_PROXY
                .replace("YOUR_HETZNER_ACCESS_KEY", RealServer::ACCESS_KEY)
                .replace("YOUR_HETZNER_SECRET_KEY", RealServer::SECRET_KEY)
                .replace(
                    "https://fsn1.your-objectstorage.com",
                    &format!("http://{}", server.address()),
                )
                .replace(":8080", &port.address().to_string())
                .replace(":9090", "127.0.0.1:0");
            fs::write(folder.join("config.yaml"), yaml).unwrap();
            command.args(["-config", "config.yaml"]);
        })
        .await
    }

    async fn encrypting(server: &RealServer, variables: &[(&str, &str)]) -> Self {
        Self::start(|command, _, port| {
            command.args([
                "--no-tls",
                "--ip=127.0.0.1",
                "--region=us-east-1",
                &format!("--port={}", port.address().port()),
            ]);
            command.env("S3PROXY_HOST", server.address().to_string()).envs([
                ("S3PROXY_INSECURE", "1"),
                ("S3PROXY_ENCRYPT_KEY", SEED),
                ("AWS_ACCESS_KEY_ID", RealServer::ACCESS_KEY),
                ("AWS_SECRET_ACCESS_KEY", RealServer::SECRET_KEY),
            ]);
            command.envs(variables.iter().copied());
        })
        .await
    }

    fn client(&self) -> Client {
        Client::new(
            self.port.address(),
            RealServer::ACCESS_KEY,
            RealServer::SECRET_KEY,
        )
    }

    /// Syncs a tree up twice and down once. `None` without aws-cli.
    fn round_trip(&self, key: (&str, &str), bucket: &str) -> Option<()> {
        let (aws, home) = (
            tools::find_or_skip("pass-through with aws-cli", "aws")?,
            self.folder.path(),
        );
        fs::create_dir_all(home.join("up/a b")).unwrap();
        for (name, repeat) in [
            ("empty", 0),
            ("a b/ü+%.txt", 1),
            ("chunks", 10_000),
            ("parts", 1_200_000),
        ] {
            fs::write(home.join("up").join(name), CANARY.repeat(repeat)).unwrap();
        }
        let sync = |from: &str, to: &str| {
            let mut command = tools::command(&aws, home);
            command
                .current_dir(home)
                .envs([("AWS_ACCESS_KEY_ID", key.0), ("AWS_SECRET_ACCESS_KEY", key.1)]);
            tools::succeed(command.args([
                "s3",
                "sync",
                from,
                to,
                "--endpoint-url",
                &format!("http://{}", self.port.address()),
            ]))
            .stdout
        };
        let remote = format!("s3://{bucket}/tree");
        sync("up", &remote);
        assert_eq!(String::from_utf8_lossy(&sync("up", &remote)), "");
        sync(&remote, "down");
        tools::assert_same_tree(&home.join("up"), &home.join("down"));
        Some(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_iam_proxy_configuration_confines_users_to_their_buckets() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let provider = direct(&server);
    provider.put("/bucket-alpha", "").await.expect(200);
    for path in [
        "/bucket-alpha/old",
        "/bucket-alpha/.holdfast/identity",
        "/store/secret",
    ] {
        provider.put(path, "existing").await.expect(200);
    }
    let proxy = Proxy::iam(&server).await;
    let user = Client::new(proxy.port.address(), "user1-key", "user1-secret");
    assert_eq!(user.get("/bucket-alpha/old").await.expect(200).text(), "existing");
    assert_eq!(user.get("/").await.expect(200).elements("Name"), ["bucket-alpha"]);
    assert_eq!(user.list("bucket-alpha").await, ["old"]);
    for path in [
        "/store/secret",
        "/bucket-alpha/../store/secret",
        "/bucket-alpha/.holdfast/identity",
    ] {
        user.get(path).await.expect(403);
        user.send(
            Method::PUT,
            "/bucket-alpha/stolen",
            &[],
            &[("x-amz-copy-source", path)],
            "",
        )
        .await
        .expect(403);
    }
    user.send(Method::PUT, "/bucket-alpha", &[("policy", "")], &[], "{}")
        .await
        .expect(403);
    user.send(
        Method::PUT,
        "/bucket-alpha/open",
        &[],
        &[("x-amz-acl", "public-read")],
        "",
    )
    .await
    .expect(403);
    Client::new(proxy.port.address(), "user1-key", "wrong")
        .get("/bucket-alpha/old")
        .await
        .expect(403);
    user.send(Method::POST, "/bucket-alpha/form", &[], &[], "")
        .await
        .expect(501);
    let admin = Client::new(proxy.port.address(), "admin-key", "admin-secret");
    admin.get("/store/secret").await.expect(200);

    for wrong in [
        ("x-amz-content-sha256", &*"0".repeat(64)),
        ("x-amz-checksum-crc32", "AAAAAA=="),
    ] {
        for length in [10, 3 << 20] {
            user.send(Method::PUT, "/bucket-alpha/old", &[], &[wrong], vec![1; length])
                .await
                .expect(400);
        }
    }
    assert_eq!(
        provider.get("/bucket-alpha/old").await.expect(200).text(),
        "existing"
    );
    if proxy
        .round_trip(("user1-key", "user1-secret"), "bucket-alpha")
        .is_some()
    {
        assert_eq!(
            provider
                .get("/bucket-alpha/tree/a b/ü+%.txt")
                .await
                .expect(200)
                .text(),
            CANARY
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_encrypting_proxy_environment_encrypts_parts_and_serves_ranges() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let (provider, proxy) = (direct(&server), Proxy::encrypting(&server, &[]).await);
    let s3 = proxy.client();
    Client::new(proxy.port.address(), "any", "client")
        .get("/store")
        .await
        .expect(403);
    proxy.round_trip((RealServer::ACCESS_KEY, RealServer::SECRET_KEY), "store");
    let parts =
        [5_300_000, 6_000_001, 70_000].map(|length| CANARY.bytes().cycle().take(length).collect::<Vec<_>>());
    s3.put_in_parts("/store/uneven", &parts).await;
    s3.send(
        Method::PUT,
        "/store/copy",
        &[],
        &[("x-amz-copy-source", "/store/uneven")],
        "",
    )
    .await
    .expect(200);
    for key in provider.list("store").await {
        assert!(
            !provider
                .get(&format!("/store/{key}"))
                .await
                .expect(200)
                .text()
                .contains(CANARY),
            "{key}"
        );
    }

    let rotated = Proxy::encrypting(
        &server,
        &[
            ("S3PROXY_ENCRYPT_KEY", "another seed"),
            ("S3PROXY_PREVIOUS_KEYS", SEED),
        ],
    )
    .await;
    let whole = parts.concat();
    assert!(rotated.client().get("/store/copy").await.expect(200).body == whole);
    for range in [
        0..1,
        65_535..65_537,
        5_299_990..11_300_010,
        whole.len() - 5..whole.len(),
    ] {
        let header = format!("bytes={}-{}", range.start, range.end - 1);
        let answer = rotated
            .client()
            .send(Method::GET, "/store/uneven", &[], &[("range", &header)], "")
            .await;
        assert!(answer.expect(206).body == whole[range], "{header}");
    }
    rotated.client().put("/store/newer", CANARY).await.expect(200);
    assert!(
        s3.get("/store/newer")
            .await
            .expect(500)
            .text()
            .contains("previous_keys")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_of_s3proxy_and_plain_objects_are_read() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    // As s3proxy 1.7.2 has stored it.
    let tag = (
        "x-amz-meta-isec",
        "1ad91abd30814b9a0243ac39f132be908b3f65a0ea8544a7367ffae5349e62656f11d846f0333b38",
    );
    let stored = "221043496bac057b25b9ee91d2e2903717d2ef63456b67a814eeb1b8f6106192340c5b45d3546a48d2bd18e91091c3271c31a2308832deccbc3da3";
    direct(&server)
        .send(
            Method::PUT,
            "/store/old",
            &[],
            &[tag],
            hex::decode(stored).unwrap(),
        )
        .await
        .expect(200);
    direct(&server).put("/store/plain", CANARY).await.expect(200);
    let proxy = Proxy::encrypting(&server, &[("S3PROXY_DEKTAG_NAME", "custom")]).await;
    assert_eq!(
        proxy.client().get("/store/old").await.expect(200).text(),
        "written by the encrypting proxy"
    );
    assert_eq!(
        proxy.client().get("/store/plain").await.expect(200).text(),
        CANARY
    );
    assert_eq!(
        proxy.client().get("/store").await.expect(200).elements("Size"),
        ["31", "16"]
    );
    let strict = Proxy::encrypting(&server, &[("S3PROXY_REFUSE_UNENCRYPTED", "true")]).await;
    strict.client().get("/store/plain").await.expect(403);
}

/// The Docker registry resumes its uploads this way.
#[tokio::test(flavor = "multi_thread")]
async fn listed_upload_id_accepts_parts() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let proxy = Proxy::encrypting(&server, &[]).await;
    let s3 = proxy.client();
    s3.send(Method::POST, "/store/layer", &[("uploads", "")], &[], "")
        .await
        .expect(200);

    let other = Proxy::encrypting(&server, &[]).await;
    let s3 = other.client();
    let listing = s3
        .send(
            Method::GET,
            "/store",
            &[("prefix", "layer"), ("uploads", "")],
            &[],
            "",
        )
        .await;
    let id = listing.expect(200).element("UploadId").unwrap();
    let upload = ("uploadId", id.as_str());
    let part = s3
        .send(
            Method::PUT,
            "/store/layer",
            &[("partNumber", "1"), upload],
            &[],
            CANARY,
        )
        .await;
    let etag = part.expect(200).header("etag").unwrap().to_owned();
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    let done = s3.send(Method::POST, "/store/layer", &[upload], &[], parts).await;
    assert_eq!(
        done.expect(200).element("Location").unwrap(),
        format!("http://{}/store/layer", other.port.address())
    );
    assert_eq!(s3.get("/store/layer").await.expect(200).text(), CANARY);
    assert_eq!(direct(&server).list("store").await, ["layer"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_upload_does_not_keep_a_bucket() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let proxy = Proxy::encrypting(&server, &[]).await;
    let s3 = proxy.client();
    s3.put("/brief", "").await.expect(200);
    s3.send(Method::POST, "/brief/key", &[("uploads", "")], &[], "")
        .await
        .expect(200);
    assert!(s3.list("brief").await.is_empty());
    s3.send(Method::DELETE, "/brief", &[], &[], "").await.expect(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn ciphertext_has_no_content_encoding() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let proxy = Proxy::encrypting(&server, &[]).await;
    let s3 = proxy.client();
    let gzip = ("content-encoding", "gzip");
    let source = ("x-amz-copy-source", "/store/put");
    let replace = ("x-amz-metadata-directive", "REPLACE");
    for (path, headers) in [
        ("/store/put", vec![gzip]),
        ("/store/copied", vec![source]),
        ("/store/replaced", vec![source, replace, gzip]),
    ] {
        s3.send(Method::PUT, path, &[], &headers, "").await.expect(200);
        assert_eq!(direct(&server).head(path).await.expect(200).header(gzip.0), None);
        assert_eq!(s3.get(path).await.expect(200).header(gzip.0), Some("gzip"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn preflights_and_forms_need_no_credentials() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let proxy = Proxy::encrypting(&server, &[]).await;
    let browser = Client::new(proxy.port.address(), "unknown", "unknown");
    let cors = [
        ("origin", "https://app.test"),
        ("access-control-request-method", "PUT"),
    ];
    let allowed = browser.send(Method::OPTIONS, "/store/key", &[], &cors, "").await;
    assert_eq!(
        allowed.header("access-control-allow-origin"),
        Some("https://app.test")
    );
    browser
        .send(Method::OPTIONS, "/minio/admin", &[], &cors, "")
        .await
        .expect(403);
    let form = [("content-type", "multipart/form-data; boundary=a")];
    browser
        .send(Method::POST, "/store", &[], &form, "")
        .await
        .expect(501);
}

fn passing_store_through(server: &RealServer) -> String {
    format!(
        "master_credentials: {{endpoint: 'http://{}', access_key: {}, secret_key: {}}}\npass_through: {{buckets: [store]}}\n",
        server.address(),
        RealServer::ACCESS_KEY,
        RealServer::SECRET_KEY
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn one_bucket_is_passed_through_beside_managed_ones() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let extra = passing_store_through(&server);
    let node = Node::start(&NodeConfig {
        extra,
        ..Default::default()
    })
    .await;
    let s3 = node.client();
    for path in ["/managed", "/managed/key", "/store/key"] {
        s3.put(path, "").await.expect(200);
    }
    assert_eq!(
        s3.get("/").await.expect(200).elements("Name"),
        ["managed", "store"]
    );
    assert_eq!(direct(&server).list("store").await, ["key"]);
    direct(&server).head("/managed").await.expect(404);
    node.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_node_stops_passing_through() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let cluster = Cluster::start_with(3, &passing_store_through(&server)).await;
    let alone = (cluster.leader().await + 1) % 3;
    let client = cluster.client(alone).without_retries();
    client.put("/store/key", "body").await.expect(200);

    cluster.mesh().isolate(alone);
    until_status(&client, 503).await;
    cluster.mesh().heal();
    until_status(&client, 200).await;
    cluster.leader().await;
    cluster.assert_no_orphans().await;
}

async fn until_status(client: &Client, expected: u16) {
    wait::until("the expected status", Duration::from_secs(90), || async {
        let status = client.get("/store/key").await.status;
        (status == expected)
            .then_some(())
            .ok_or(format!("{status} instead of {expected}"))
    })
    .await;
}
