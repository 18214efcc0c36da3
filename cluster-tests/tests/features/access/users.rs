//! Managed users, their access keys, and admin roles.

use std::process::Command;
use std::time::Duration;

use cluster_tests::admin::{Said, admin, admin_at};
use cluster_tests::node::binary;
use cluster_tests::{Client, Cluster, tools, wait};
use http::Method;
use serde_json::json;

use crate::operations::admin_api::TOKEN;
use crate::operations::telemetry::logged;

fn run(cluster: &Cluster, line: &str) -> Said {
    admin_at(cluster.node(0).data_dir(), &line.split(' ').collect::<Vec<_>>())
}

/// Runs a command that prints a new key.
fn key(cluster: &Cluster, line: &str) -> [String; 2] {
    let key = run(cluster, &format!("--json access-keys {line}"))
        .expect(0)
        .json();
    ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned())
}

fn client(cluster: &Cluster, node: usize, [id, secret]: &[String; 2]) -> Client {
    Client::new(cluster.node(node).address(), id, secret)
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_hold_on_every_node_at_once_and_survive_a_restart() {
    let mut cluster = Cluster::start_with(3, "logging: {level: debug}\n").await;
    let statuses = async |cluster: &Cluster, key| {
        let mut statuses = Vec::new();
        for node in 0..3 {
            statuses.push(client(cluster, node, key).get("/").await.status.as_u16());
        }
        statuses
    };
    run(&cluster, "users create ann --create-buckets").expect(0);
    let old = key(&cluster, "create ann");
    let id = &old[0];
    for (line, status) in [
        (format!("access-keys disable {id}"), 403),
        (format!("access-keys enable {id}"), 200),
        ("users disable ann".to_owned(), 403),
        ("users enable ann".to_owned(), 200),
    ] {
        run(&cluster, &line).expect(0);
        assert_eq!(statuses(&cluster, &old).await, [status; 3], "{line}");
    }
    let second = key(&cluster, &format!("rotate {id} --grace 1h"));
    let third = key(&cluster, &format!("rotate {}", second[0]));
    let brief = key(&cluster, "create ann --expires 3s");
    (0..3).for_each(|node| cluster.node_mut(node).kill());
    cluster.run_all().await;
    for (key, status) in [(&old, 200), (&second, 403), (&third, 200)] {
        assert_eq!(statuses(&cluster, key).await, [status; 3]);
    }
    let is_expired = || run(&cluster, "access-keys list ann").out.contains("expired");
    wait::until_true("the expiry", Duration::from_secs(60), is_expired).await;
    assert_eq!(statuses(&cluster, &brief).await, [403; 3]);

    let ann = client(&cluster, 1, &third);
    ann.put("/anns", "").await.expect(200);
    let file_user = cluster_tests::node::ACCESS_KEY;
    for (line, words) in [
        ("users delete ann --yes", "owns the bucket anns"),
        ("users create ann", "exists already"),
        ("users create operator", "reserved"),
        ("users update bob --role admin", "no user"),
        (&format!("users disable {file_user}"), "configuration file"),
        (
            &format!("access-keys delete {file_user} --yes"),
            "configuration file",
        ),
        ("access-keys create ann --scope anns/*", "no wildcards"),
        ("access-keys create ann --expires 2020-01-01", "in the past"),
    ] {
        let said = run(&cluster, line).expect(1);
        assert!(said.words.contains(words), "{line}: {}", said.words);
    }
    assert!(run(&cluster, "users list").out.contains("file-managed"));
    ann.delete("/anns").await.expect(204);
    run(&cluster, "users delete ann --yes").expect(0);
    assert_eq!(statuses(&cluster, &third).await, [403; 3]);
    let found = Command::new("grep")
        .args(["-rlF", &third[1]])
        .arg(cluster.node(0).folder())
        .output()
        .unwrap();
    assert_eq!(
        found.status.code(),
        Some(1),
        "the secret is in the data or the log: {found:?}"
    );
    cluster.assert_equal_states().await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_reaches_only_its_scopes_with_its_actions() {
    let cluster = Cluster::start_with(1, "").await;
    for path in ["/one", "/two", "/one/in/a", "/one/out", "/two/a"] {
        cluster.client(0).put(path, "").await.expect(200);
    }
    run(&cluster, "users create app --buckets * --create-buckets").expect(0);
    let actions = ["read", "write", "list", "delete"];
    let clients = actions.map(|action| {
        client(
            &cluster,
            0,
            &key(&cluster, &format!("create app --scope one/in/ --allow {action}")),
        )
    });
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    #[rustfmt::skip]
    let requests = [
        ("read", "GET /one/in/a"), ("read", "GET /one/in/a acl"), ("write", "PUT /one/in/b"),
        ("write", "POST /one/in/b uploads"), ("list", "GET /one prefix=in/"), ("list", "GET /one versions prefix=in/a"),
        ("list", "GET /one uploads prefix=in/"), ("delete", "DELETE /one/in/b"),
        ("", "GET /one/out"), ("", "PUT /one/inside"), ("", "POST /one/out uploads"), ("", "DELETE /one/out"),
        ("", "DELETE /one/out uploadId=1"), ("", "GET /one/out uploadId=1"), ("", "PUT /one/out uploadId=1 partNumber=1"),
        ("", "GET /one"), ("", "GET /one prefix=in"), ("", "GET /one versions"), ("", "GET /one uploads"),
        ("", "PUT /one versioning"), ("", "DELETE /one"), ("", "GET /two/a"), ("", "HEAD /two"), ("", "PUT /new"),
    ];
    for (allowed, request) in requests {
        let words: Vec<_> = request.split(' ').collect();
        let query: Vec<_> = words[2..]
            .iter()
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
            .collect();
        let body = if request.ends_with("versioning") {
            versioning
        } else {
            ""
        };
        for (action, client) in actions.iter().zip(&clients) {
            let status = client
                .send(words[0].parse().unwrap(), words[1], &query, &[], body)
                .await
                .status;
            assert!(
                if *action == allowed {
                    status.is_success()
                } else {
                    status == 403
                },
                "{action}: {request}: {status}"
            );
        }
    }
    let scoped = client(&cluster, 0, &key(&cluster, "create app --scope one/in/"));
    assert_eq!(scoped.get("/").await.elements("Name"), ["one"]);
    for (source, target, status) in [("in/a", "in/c", 200), ("out", "in/c", 403), ("in/a", "out", 403)] {
        let header = [("x-amz-copy-source", &*format!("/one/{source}"))];
        scoped
            .send(Method::PUT, &format!("/one/{target}"), &[], &header, "")
            .await
            .expect(status);
    }
    let both = "<Delete><Object><Key>out</Key></Object><Object><Key>in/c</Key></Object></Delete>";
    let deleted = scoped
        .send(
            Method::POST,
            "/one",
            &[("delete", "")],
            &[("content-md5", "/DtiDK+Y2SqjkurhX4f64A==")],
            both,
        )
        .await
        .expect(200);
    assert_eq!(deleted.elements("Code"), ["AccessDenied"]);
    assert_eq!(cluster.client(0).list("one").await, ["in/a", "out"]);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quota_spans_a_users_buckets_and_the_rate_its_keys() {
    let cluster = Cluster::start_with(1, "").await;
    run(&cluster, "users create ann --create-buckets --quota 10").expect(0);
    let ann = client(&cluster, 0, &key(&cluster, "create ann"));
    for (path, body) in [
        ("/one", ""),
        ("/one/a", "123456"),
        ("/two", ""),
        ("/two/a", "1234"),
        ("/one/a", "654321"),
    ] {
        ann.put(path, body).await.expect(200);
    }
    let refused = ann.put("/two/b", "1").await;
    assert_eq!(refused.element("Code").as_deref(), Some("QuotaExceeded"));
    assert!(refused.element("Message").unwrap().contains("owner"));
    run(&cluster, "users update ann --request-rate 1").expect(0);
    let (other, mut slowed) = (client(&cluster, 0, &key(&cluster, "create ann")), 0);
    for _ in 0..20 {
        let (first, second) = tokio::join!(ann.get("/"), other.get("/"));
        slowed += [first, second]
            .iter()
            .filter(|answer| answer.element("Code").as_deref() == Some("SlowDown"))
            .count();
    }
    assert!((1..40).contains(&slowed), "{slowed}");
    cluster.client(0).get("/").await.expect(200);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_apply_to_certificates_and_to_access_keys_over_http() {
    let cluster = Cluster::start_with(1, &format!("admin_api: {{token: {TOKEN}}}\n")).await;
    let http = |[id, secret]: &[String; 2], path: &str, body: &str| {
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--noproxy",
            "*",
            "-o",
            "/dev/null",
            "-w",
            "%{http_code}",
            "-u",
            &format!("{id}:{secret}"),
            "-d",
            body,
        ]);
        String::from_utf8(
            tools::succeed(curl.arg(format!("http://{}/admin/api/{path}", cluster.node(0).address()))).stdout,
        )
        .unwrap()
    };
    for (rank, role) in ["viewer", "operator", "admin"].into_iter().enumerate() {
        tools::succeed(
            Command::new(binary())
                .args(["pki", "issue", "--admin", role, "--role", role, "--dir"])
                .arg(cluster.pki()),
        );
        let (pki, address) = (cluster.pki().display().to_string(), cluster.admin_address(0));
        let connection =
            format!("--addr {address} --ca {pki}/ca.crt --cert {pki}/{role}.crt --key {pki}/{role}.key");
        for (needed, line) in [
            (0, "buckets list"),
            (1, "jobs run scrub"),
            (2, "users create ann"),
            (2, "jobs resume decrypt-existing"),
        ] {
            let said = admin(&format!("{connection} {line}").split(' ').collect::<Vec<_>>())
                .expect((rank < needed).into());
            assert_eq!(
                said.words.contains("requires the role"),
                rank < needed,
                "{role}: {line}: {}",
                said.words
            );
        }
        run(&cluster, &format!("users create http-{role} --role {role}")).expect(0);
        let own = key(&cluster, &format!("create http-{role}"));
        for (needed, path, body) in [
            (0, "v1/Admin/GetStatus", ""),
            (1, "scrub", ""),
            (2, "v1/Users/CreateUser", r#"{"name":"bob"}"#),
        ] {
            assert!(
                http(&own, path, body).starts_with(if rank < needed { "403" } else { "20" }),
                "{role}: {path}"
            );
        }
        assert_eq!(http(&own, "v1/Users/CreateAccessKey", ""), "404");
        assert_eq!(
            http(&[own[0].clone(), "wrong".to_owned()], "v1/Admin/GetStatus", ""),
            "401"
        );
    }
    logged(
        cluster.node(0),
        json!({"audit": "admin.denied", "call": "ControlJob"}),
    )
    .await;
    assert_eq!(
        http(
            &key(&cluster, "create http-admin --allow read"),
            "v1/Admin/GetStatus",
            ""
        ),
        "401"
    );
    cluster.assert_no_orphans().await;
}
