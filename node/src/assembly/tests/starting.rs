//! Starting a fully assembled node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests_kit::wait::until_true;
use node_common::findings::Code;
use node_config::{Config, Loader};
use node_server::lifecycle::{Assemble, Lifecycle, Readiness};
use node_server::pki::{Existing, Folder, Order, Subject};
use node_server::telemetry::RequestLog;
use raft::Admission;
use raft_types::NodeName;

use crate::assembly::NodeAssembly;

fn configuration(folder: &Path, users: &str) -> Config {
    with(folder, users, "")
}

fn with(folder: &Path, users: &str, more: &str) -> Config {
    load(&yaml(folder, users, more))
}

fn load(yaml: &str) -> Config {
    Loader::new().text("test", yaml).load().unwrap().config
}

fn yaml(folder: &Path, users: &str, more: &str) -> String {
    let (data, disk) = (folder.join("data"), folder.join("disk"));
    std::fs::create_dir_all(&disk).unwrap();
    format!(
        "data_dir: {}\nbackends: [{{name: disk, path: {}, shared: true}}]\nbuckets: [{{name: photos}}]\n\
         users: [{users}]\n{more}",
        data.display(),
        disk.display()
    )
}

const ANN: &str = "{access_key: ann, secret_key: secret-of-ann, allowed_buckets: ['*']}";
const BOB: &str = "{access_key: bob, secret_key: secret-of-bob, allowed_buckets: ['*']}";

async fn start(config: Config) -> Arc<dyn Lifecycle> {
    let assembly = NodeAssembly {
        observer: RequestLog::new(),
    };
    Box::pin(assembly.assemble(config)).await.unwrap().lifecycle
}

#[tokio::test]
async fn a_node_starts_takes_a_reload_stops_and_starts_again() {
    let folder = tempfile::tempdir().unwrap();
    for (at_start, at_reload) in [(ANN, BOB), (BOB, ANN), (BOB, BOB)] {
        let node = start(configuration(folder.path(), at_start)).await;
        assert_eq!(node.readiness(), Readiness::Ready);
        let reloaded = configuration(folder.path(), at_reload);
        node.reconfigure(&reloaded.cluster).await.unwrap();
        assert_eq!(node.readiness(), Readiness::Ready);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_start_that_fails_lets_go_of_the_directory() {
    let folder = tempfile::tempdir().unwrap();
    let config = configuration(folder.path(), ANN);
    let disk = folder.path().join("disk");
    std::fs::remove_dir(&disk).unwrap();
    let assembly = NodeAssembly {
        observer: RequestLog::new(),
    };
    let failed = assembly.assemble(config.clone()).await.map(|_| ()).unwrap_err();
    assert!(failed.to_string().contains("backend disk"), "{failed}");
    std::fs::create_dir(&disk).unwrap();
    let node = start(config).await;
    assert_eq!(node.readiness(), Readiness::Ready);
    node.stop().await;
}

/// A `cluster` section with these peers, its files in `folder`.
fn cluster(folder: &Path, peers: &str) -> String {
    let now = time::OffsetDateTime::now_utc();
    let pki = Folder::at(folder);
    let [ca, _, secret] = pki.init("test", now).unwrap();
    let order = Order {
        subject: Subject::Peer {
            name: NodeName::new("node-1").unwrap(),
            hosts: Vec::new(),
            addresses: Vec::new(),
        },
        days: 1,
        out: folder.to_owned(),
        existing: Existing::Keep,
    };
    let made = pki.issue(&order, now).unwrap();
    format!(
        "node_name: node-1\ncluster:\n  peer_addr: 127.0.0.1:0\n  admin_addr: 127.0.0.1:0\n  peers: [{peers}]\n  secret_file: {}\n  \
         tls: {{ca_file: {}, cert_file: {}, key_file: {}}}\n",
        secret.display(),
        ca.display(),
        made.certificate.display(),
        made.key.display()
    )
}

#[tokio::test]
async fn a_node_whose_peers_are_silent_waits_and_founds_no_cluster_of_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let peers = "{name: node-1, addr: 'localhost:9101'}, {name: node-2, addr: 'localhost:1'}";
    let config = with(folder.path(), ANN, &cluster(folder.path(), peers));
    let assembly = NodeAssembly {
        observer: RequestLog::new(),
    };
    // It has asked its peer many times by then.
    let started = tokio::time::timeout(Duration::from_secs(2), assembly.assemble(config.clone())).await;
    assert!(started.is_err(), "it started alone");
    assert_eq!(opened(&config).await.condition(), raft::Condition::Pristine);
}

/// The data directory of a node that has ended. What was cut off lets go of it a little later.
async fn opened(config: &Config) -> raft::Store {
    let open = raft::OpenOptions {
        path: config.node.data_dir.clone(),
        node_name: config.node.name.clone(),
        fatal: raft::Fatal::with(|cause| panic!("{cause}")),
    };
    loop {
        match raft::Store::open(open.clone()) {
            Err(raft::Error::InUse { .. }) => tokio::task::yield_now().await,
            opened => return opened.unwrap(),
        }
    }
}

#[tokio::test]
async fn wiped_node_does_not_bootstrap_over_claimed_backends() {
    for has_section in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let alone = "{name: node-1, addr: 'localhost:9101'}";
        let section = has_section.then(|| cluster(folder.path(), alone));
        let yaml = yaml(folder.path(), ANN, &section.unwrap_or_default());
        let config = load(&yaml);
        let node = start(config.clone()).await;
        node.stop().await;
        drop(node);
        let raft::Condition::Member(lost) = opened(&config).await.condition() else {
            panic!("it was no member")
        };
        std::fs::remove_dir_all(&config.node.data_dir).unwrap();

        // One that is blank, and one that is not there, know of no cluster.
        let root = folder.path().display();
        let others = ["missing", "blank"]
            .map(|name| format!("{{name: {name}, path: {root}/{name}, shared: true}}, "))
            .concat();
        std::fs::create_dir(folder.path().join("blank")).unwrap();
        let config = load(&yaml.replace("backends: [", &format!("backends: [{others}")));
        let assembly = NodeAssembly {
            observer: RequestLog::new(),
        };
        let refused = assembly.assemble(config.clone()).await.map(|_| ()).unwrap_err();
        let cause = format!("backend disk belongs to cluster {lost}, and this node has no metadata");
        for expected in [cause.as_str(), "rejoin the cluster", "`prefix`"] {
            assert!(refused.to_string().contains(expected), "{refused}");
        }
        assert_eq!(opened(&config).await.condition(), raft::Condition::Pristine);

        // Where none of those that are there knows one, it is a new node.
        std::fs::remove_dir_all(folder.path().join("disk")).unwrap();
        std::fs::create_dir(folder.path().join("disk")).unwrap();
        let node = start(config).await;
        assert_eq!(node.readiness(), Readiness::Ready);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_node_that_is_its_only_peer_starts() {
    let folder = tempfile::tempdir().unwrap();
    let peers = "{name: node-1, addr: 'localhost:9101'}";
    let node = start(with(folder.path(), ANN, &cluster(folder.path(), peers))).await;
    assert_eq!(node.readiness(), Readiness::Ready);
    node.stop().await;
}

#[tokio::test]
async fn node_local_backend_blocks_joins_until_removed() {
    let folder = tempfile::tempdir().unwrap();
    let peers = "{name: node-1, addr: 'localhost:9101'}";
    let config = with(folder.path(), ANN, &cluster(folder.path(), peers));
    let assembly = NodeAssembly {
        observer: RequestLog::new(),
    };
    let (_, node) = assembly.start(config.clone()).await.unwrap();
    let admission = {
        let parts = node.parts.lock();
        parts.as_ref().unwrap().peers.as_ref().unwrap().admission()
    };
    let is_open = || *admission.borrow() == Admission::Open;
    assert!(is_open());

    let disk = folder.path().join("disk");
    let yaml = format!(
        "backends: [{{name: disk, path: {}, shared: true}}, {{name: own, path: /srv/own}}]\n\
         buckets: [{{name: photos}}]\nusers: [{ANN}]\n",
        disk.display()
    );
    let own = Loader::new().text("test", &yaml).load().unwrap().config.cluster;
    node.reconfigure(&own).await.unwrap();
    assert!(!is_open());
    node.reconfigure(&config.cluster).await.unwrap();
    assert!(is_open());
    node.stop().await;
}

#[tokio::test]
async fn a_reload_reads_the_certificates_of_a_node_with_peers_anew() {
    let folder = tempfile::tempdir().unwrap();
    let peers = "{name: node-1, addr: 'localhost:9101'}";
    let config = with(folder.path(), ANN, &cluster(folder.path(), peers));
    let certificate = config.node.cluster.as_ref().unwrap().tls.cert_file.clone();
    let node = start(config.clone()).await;
    let good = std::fs::read(&certificate).unwrap();
    std::fs::write(&certificate, "no certificate").unwrap();
    let refused = node.reload_certificates().unwrap_err();
    let file = certificate.file_name().unwrap().to_str().unwrap();
    assert!(refused.to_string().contains(file), "{refused}");
    // Settings do not wait for them.
    node.reconfigure(&config.cluster).await.unwrap();
    std::fs::write(&certificate, good).unwrap();
    node.reload_certificates().unwrap();
    node.stop().await;
}

#[tokio::test]
async fn a_certificate_without_the_address_is_reported_until_it_is_replaced() {
    for (file, code) in [
        ("node.crt", Code::CertificateLacksAddress),
        ("by-hand.crt", Code::CertificateForOtherHosts),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let section =
            cluster(folder.path(), "{name: node-1, addr: 'localhost:9101'}").replace("node-1.crt", file);
        let certificate = folder.path().join(file);
        std::fs::rename(folder.path().join("node-1.crt"), &certificate).unwrap();
        let more = format!(
            "{section}server: {{tls: {{cert_file: {}, key_file: {}}}}}\n",
            certificate.display(),
            folder.path().join("node-1.key").display()
        );
        let mut config = with(folder.path(), ANN, &more);
        config.node.cluster.as_mut().unwrap().ca_key_file = Some(folder.path().join("ca.key"));
        let assembly = NodeAssembly {
            observer: RequestLog::new(),
        };
        let (_, node) = assembly.start(config).await.unwrap();
        let is_reported = || {
            let findings = node.local_status.describe(0, 0).findings();
            findings.iter().any(|found| found.code == code)
        };
        until_true("the finding", Duration::from_secs(20), is_reported).await;

        let order = Order {
            subject: Subject::Peer {
                name: NodeName::new("node-1").unwrap(),
                hosts: vec!["localhost".to_owned()],
                addresses: Vec::new(),
            },
            days: 1,
            out: folder.path().to_owned(),
            existing: Existing::Replace,
        };
        let now = time::OffsetDateTime::now_utc();
        let issued = Folder::at(folder.path()).issue(&order, now).unwrap();
        std::fs::rename(issued.certificate, certificate).unwrap();
        until_true("the new certificate", Duration::from_secs(20), || !is_reported()).await;
        node.stop().await;
    }
}

#[test]
fn the_default_compaction_limits_are_those_of_the_raft_crate() {
    let loaded = Loader::new()
        .text("test", "backends: [{name: disk, path: /srv/holdfast}]")
        .load()
        .unwrap();
    let limits = crate::assembly::raft_node::compaction(&loaded.config.node.metadata);
    assert_eq!(limits, raft::CompactionLimits::default());
}
