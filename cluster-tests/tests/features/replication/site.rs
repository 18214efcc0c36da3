//! A site with the bucket `store`, and what S3 clients write to it and see of it.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster_tests::admin::Said;
use cluster_tests::node::binary;
use cluster_tests::proxy::Link;
use cluster_tests::s3::etag_of;
use cluster_tests::{Client, Cluster, Store, tools, wait};
use http::Method;

use crate::operations::job_board::admin;

pub(super) const PATIENCE: Duration = Duration::from_secs(180);

pub(super) struct Site {
    pub(super) cluster: Cluster,
    /// The other site's way to this one.
    pub(super) inbound: Link,
    _store: Store,
}

impl Site {
    pub(super) async fn start(nodes: usize) -> Self {
        let store = Store::fs("disk");
        let cluster = Cluster::start_over(nodes, &[&store], "").await;
        let inbound = Link::open(cluster.node(0).address()).await;
        Self {
            cluster,
            inbound,
            _store: store,
        }
    }

    pub(super) async fn source(nodes: usize) -> Self {
        let site = Self::start(nodes).await;
        let lock = [("x-amz-bucket-object-lock-enabled", "true")];
        let s3 = site.cluster.client(0);
        s3.send(Method::PUT, "/store", &[], &lock, "").await.expect(200);
        site
    }

    pub(super) fn admin(&self, words: &str) -> Said {
        tokio::task::block_in_place(|| admin(&self.cluster, 0, words))
    }

    pub(super) fn run(&self, words: &str) -> Said {
        self.admin(&format!("buckets replication {words}"))
    }

    /// A fault can leave versions failed until their next retry.
    pub(super) async fn until_succeeds(&self, words: &str) {
        wait::until(words, PATIENCE, || async {
            let said = self.run(words);
            (said.code == 0).then_some(()).ok_or(format!("{said:?}"))
        })
        .await;
    }

    pub(super) fn send_to(&self, address: SocketAddr, id: &str, secret: &str) -> Said {
        let file = self.cluster.node(0).folder().join("site.secret");
        std::fs::write(&file, secret).unwrap();
        let key = format!("--access-key-id {id} --secret-file {}", file.display());
        self.run(&format!("setup store --endpoint http://{address} {key}"))
    }

    pub(super) fn pair_with(&self, standby: &Self) {
        let own = self.inbound.address();
        let setup = format!("setup store --standby --object-lock --endpoint http://{own} --json");
        let result = standby.run(&setup).expect(0).json();
        let id = result["key"]["access_key_id"].as_str().unwrap();
        let secret = result["key"]["secret_access_key"].as_str().unwrap();
        self.send_to(standby.inbound.address(), id, secret).expect(0);
        // A bucket's owner may change its locks.
        let owner = self.admin("buckets list --json").expect(0).json()[0]["owner"].take();
        standby
            .admin(&format!("buckets set-owner store {}", owner.as_str().unwrap()))
            .expect(0);
    }

    /// Restarts the node once another leads.
    pub(super) async fn kill_leader(&mut self) {
        let leader = self.cluster.leader().await;
        self.cluster.node_mut(leader).kill();
        self.cluster.leader().await;
        self.cluster.run_all().await;
    }

    pub(super) async fn restore(&mut self, backup: &Path) {
        let node = self.cluster.node_mut(0);
        node.kill();
        std::fs::remove_dir_all(node.data_dir()).unwrap();
        let config = node.folder().join("holdfast.yaml");
        tools::succeed(
            Command::new(binary())
                .args(["restore", "--config"])
                .arg(config)
                .arg(backup),
        );
        self.cluster.run_all().await;
    }
}

pub(super) async fn write_all_kinds(s3: &Client, prefix: &str) {
    let path = |name: &str| format!("/store/{prefix}-{name}");
    s3.put_in_parts(&path("parts"), &[vec![1; 5 << 20], vec![2; 100]])
        .await;
    s3.put(&path("empty"), "").await.expect(200);
    for body in ["first", "second"] {
        s3.put(&path("deleted"), body).await.expect(200);
        s3.delete(&path("deleted")).await.expect(204);
    }
    let until = format!("{:.0}", jiff::Timestamp::now() + Duration::from_secs(86_400));
    let headers = [
        ("content-md5", "HLJR7A1WjeapKbUgxK7Y0Q=="),
        ("x-amz-meta-phase", prefix),
        ("x-amz-tagging", "state=first"),
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-object-lock-retain-until-date", until.as_str()),
    ];
    s3.send(Method::PUT, &path("locked"), &[], &headers, "text")
        .await
        .expect(200);
}

pub(super) async fn change_attributes(s3: &Client, prefix: &str) {
    let path = format!("/store/{prefix}-locked");
    let tags = "<Tagging><TagSet><Tag><Key>state</Key><Value>changed</Value></Tag></TagSet></Tagging>";
    let hold = "<LegalHold><Status>ON</Status></LegalHold>";
    for (resource, body, md5) in [
        ("tagging", tags, "4ygxN85jVoi+PYaXtgLogQ=="),
        ("legal-hold", hold, "oK1+ndJbG6HuGA87LDxznw=="),
    ] {
        s3.send(
            Method::PUT,
            &path,
            &[(resource, "")],
            &[("content-md5", md5)],
            body,
        )
        .await
        .expect(200);
    }
}

fn field<'a>(xml: &'a str, name: &str) -> &'a str {
    let (_, rest) = xml.split_once(&format!("<{name}>")).unwrap();
    rest.split_once('<').unwrap().0
}

/// A description and the date of each version and marker, sorted. A rebuild changes ids.
pub(super) async fn versions(s3: &Client) -> Vec<(String, String)> {
    let listing = s3
        .send(Method::GET, "/store", &[("versions", "")], &[], "")
        .await
        .expect(200);
    assert_eq!(listing.element("IsTruncated").as_deref(), Some("false"));
    let mut all = Vec::new();
    for kind in ["Version", "DeleteMarker"] {
        for entry in listing.elements(kind) {
            let path = format!("/store/{}", field(&entry, "Key"));
            let mut text = format!("{path} {kind} latest={}", field(&entry, "IsLatest"));
            if kind == "Version" {
                text += &describe(s3, &path, field(&entry, "VersionId")).await;
            }
            all.push((text, field(&entry, "LastModified").to_owned()));
        }
    }
    all.sort();
    all
}

/// Like [`versions`], without the dates.
pub(super) async fn contents(s3: &Client) -> Vec<String> {
    versions(s3).await.into_iter().map(|(text, _)| text).collect()
}

async fn describe(s3: &Client, path: &str, version: &str) -> String {
    let query = [("tagging", ""), ("versionId", version)];
    let tags = s3
        .send(Method::GET, path, &query, &[], "")
        .await
        .expect(200)
        .elements("Tag");
    let object = s3.send(Method::GET, path, &query[1..], &[], "").await.expect(200);
    let headers = [
        "etag",
        "content-type",
        "x-amz-meta-phase",
        "x-amz-object-lock-mode",
    ]
    .map(|name| object.header(name));
    let until = object.header("x-amz-object-lock-retain-until-date");
    let until = until.map(|date| date.parse::<jiff::Timestamp>().unwrap());
    let is_held = object.header("x-amz-object-lock-legal-hold") == Some("ON");
    format!(
        " {} {headers:?} {tags:?} {until:?} held={is_held}",
        etag_of(&object.body)
    )
}
