//! The `cluster` section.

use std::path::Path;
use std::time::Duration;

use node_server::pki::{Existing, Folder, Order, Subject};
use time::OffsetDateTime;

use super::*;

/// Certificates and a secret, as `holdfast pki` makes them.
struct Files(tempfile::TempDir);

impl Files {
    /// Those of `node-1`.
    fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        Folder::at(files.0.path())
            .init("test", OffsetDateTime::now_utc())
            .unwrap();
        files.issue("node-1", 365);
        files
    }

    fn issue(&self, name: &str, days: u32) {
        let order = Order {
            subject: Subject::Peer {
                name: raft_types::NodeName::new(name).unwrap(),
                hosts: Vec::new(),
                addresses: Vec::new(),
            },
            days,
            out: self.0.path().to_owned(),
            existing: Existing::Replace,
        };
        Folder::at(self.0.path())
            .issue(&order, OffsetDateTime::now_utc())
            .unwrap();
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn tls(&self) -> String {
        format!(
            "tls: {{ca_file: {}, cert_file: {}, key_file: {}}}",
            self.path("ca.crt"),
            self.path("node-1.crt"),
            self.path("node-1.key")
        )
    }

    fn secret(&self) -> String {
        format!("secret_file: {}", self.path("cluster.secret"))
    }

    /// A file of `node-1` whose `cluster` section has these lines, beside the certificates.
    fn yaml(&self, lines: &[&str]) -> String {
        let mut yaml = format!(
            "node_name: node-1\nbackends: [{{name: disk, path: /srv/holdfast, shared: true}}]\n\
             users: [{{access_key: a, secret_key: secret-1, allowed_buckets: ['*']}}]\ncluster:\n  {}\n",
            self.tls()
        );
        for line in lines {
            yaml.push_str(&format!("  {line}\n"));
        }
        yaml
    }

    fn problems(&self, lines: &[&str]) -> Vec<String> {
        problems(&self.yaml(lines))
    }
}

const THREE: &str = "peers: [{name: node-1, addr: 'one:9100'}, {name: node-2, addr: 'two:9100'}, {name: node-3, \
                     addr: '10.0.0.3:9100'}]";

fn cluster(yaml: &str) -> ClusterConfig {
    let loaded = load(yaml).unwrap_or_else(|problems| panic!("{problems}\n{yaml}"));
    loaded.config.node.cluster.unwrap()
}

#[test]
fn without_the_section_there_are_no_peers_and_nothing_of_it_is_printed() {
    let loaded = minimal("");
    assert!(loaded.config.node.cluster.is_none());
    assert!(!loaded.effective.to_string().contains("cluster"));
}

#[test]
fn a_section_of_three_nodes_is_read_with_its_defaults() {
    let files = Files::new();
    let config = cluster(&files.yaml(&[THREE, &files.secret()]));
    assert_eq!(config.peers.len(), 3);
    assert_eq!(config.name, "holdfast");
    assert_eq!(config.peer_addr.to_string(), "0.0.0.0:9100");
    assert_eq!(config.admin_addr.to_string(), "0.0.0.0:9200");
    assert_eq!(config.advertise_addr, "one:9100");
    assert_eq!(config.leader_wait, Duration::from_secs(5));
    assert_eq!(config.voters, 3);
    assert_eq!(config.tls.name.as_str(), "node-1");
    assert_eq!(config.tls.ca_file.display().to_string(), files.path("ca.crt"));
    assert_eq!(
        config.secret_file.unwrap().display().to_string(),
        files.path("cluster.secret")
    );
    let peers: Vec<_> = config
        .peers
        .iter()
        .map(|peer| format!("{} {}", peer.name, peer.addr))
        .collect();
    assert_eq!(
        peers,
        ["node-1 one:9100", "node-2 two:9100", "node-3 10.0.0.3:9100"]
    );
}

#[test]
fn discovery_needs_the_cluster_secret_and_excludes_peers() {
    let files = Files::new();
    let (discovery, address) = (
        "discovery: {founder: node-0, addresses_file: /run/peers}",
        "advertise_addr: 'one:9100'",
    );
    let config = cluster(&files.yaml(&[discovery, address, &files.secret()]));
    assert_eq!(config.discovery.unwrap().founder.as_str(), "node-0");
    assert!(
        files
            .problems(&[discovery, address])
            .concat()
            .starts_with("cluster.secret_file: is required")
    );
    assert!(
        files
            .problems(&[discovery, THREE, &files.secret()])
            .concat()
            .starts_with("cluster.discovery: conflicts")
    );
}

#[test]
fn what_is_printed_of_it_can_be_read_again() {
    let files = Files::new();
    let first = load(&files.yaml(&[THREE, &files.secret(), "voters: 5"])).unwrap();
    let printed = first.effective.to_string();
    for line in [
        "  name: holdfast\n",
        "  voters: 5\n",
        "      addr: \"10.0.0.3:9100\"\n",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    let second = load(&printed).unwrap_or_else(|problems| panic!("{problems}\n{printed}"));
    let changed: Vec<_> = first
        .effective
        .differences(&second.effective)
        .into_iter()
        .map(|difference| difference.path)
        .collect();
    assert_eq!(changed, ["users"], "but for the secrets");
}

#[test]
fn all_of_it_concerns_this_node_alone() {
    let files = Files::new();
    let mac = |loaded: &Loaded| {
        loaded.config.cluster.fingerprint(|statement| {
            use sha2::Digest;
            sha2::Sha256::digest(statement).into()
        })
    };
    let with = load(&files.yaml(&[THREE, &files.secret(), "name: blue", "voters: 5"])).unwrap();
    let yaml = files.yaml(&[]);
    let without = load(yaml.split("cluster:").next().unwrap()).unwrap();
    assert_eq!(mac(&with), mac(&without));
    let document = String::from_utf8(with.config.cluster.document().to_vec()).unwrap();
    assert!(!document.contains("node-2"), "{document}");
}

#[test]
fn others_reach_a_node_where_it_says_or_where_it_listens() {
    let files = Files::new();
    for (lines, expected) in [
        (
            &["advertise_addr: 'elsewhere:1'", THREE, &files.secret()][..],
            "elsewhere:1",
        ),
        (&["advertise_addr: '[fd00::1]:1'"], "[fd00::1]:1"),
        (&["peer_addr: '10.0.0.9:9100'"], "10.0.0.9:9100"),
        (&["peers: [{name: node-1, addr: 'one:9100'}]"], "one:9100"),
    ] {
        assert_eq!(cluster(&files.yaml(lines)).advertise_addr, expected, "{lines:?}");
    }
    assert_eq!(
        files.problems(&[]),
        [
            "cluster.advertise_addr: is required: neither peers nor peer_addr gives an address at which other nodes can reach this one"
        ]
    );
}

#[test]
fn every_broken_section_is_refused_with_the_key_and_what_was_expected() {
    let files = Files::new();
    let secret = files.secret();
    let cases: &[(&[&str], &[&str])] = &[
        (
            &["peers: [{name: node-2, addr: 'two:9100'}]"],
            &[
                "cluster.peers: does not include this node, node-1; list every founding node, including this one",
            ],
        ),
        (
            &["peers: []"],
            &[
                "cluster.peers: does not include this node, node-1; list every founding node, including this one",
            ],
        ),
        (
            &[
                "peers: [{name: node-1, addr: 'one:9100'}, {name: NODE-1, addr: 'two:9100'}]",
                &secret,
            ],
            &["cluster.peers[1].name: duplicates the node name at cluster.peers[0].name"],
        ),
        (
            &[
                "peers: [{name: node-1, addr: 'one:9100'}, {name: node-2, addr: 'ONE:9100'}]",
                &secret,
            ],
            &["cluster.peers[1].addr: duplicates the node address at cluster.peers[0].addr"],
        ),
        (
            &["peers: [{name: node-1, addr: ':9100'}]"],
            &[
                "cluster.peers[0].addr: \":9100\" is invalid: expected a host that other nodes can reach, \
                 such as node-1.example.com:9100",
            ],
        ),
        (
            &["peers: [{name: node-1}]"],
            &["cluster.peers[0].addr: is required"],
        ),
        (
            &[
                "peers: [{name: 'a b', addr: 'one:9100'}, {name: node-1, addr: 'two:9100'}]",
                &secret,
            ],
            &[
                "cluster.peers[0].name: is not a valid node name: it must contain only letters, digits, \
                 dots, hyphens and underscores",
            ],
        ),
        (
            &[THREE],
            &["cluster.secret_file: is required in a multi-node cluster; create it with `holdfast pki init`"],
        ),
        (
            &[THREE, "secret_file: /none/secret"],
            &["cluster.secret_file: key file /none/secret: No such file or directory (os error 2)"],
        ),
        (
            &[THREE, &secret, "voters: 4"],
            &[
                "cluster.voters: must be odd: an even number tolerates no more failures than the odd number below it",
            ],
        ),
        (
            &[THREE, &secret, "voters: 11"],
            &["cluster.voters: 11 is invalid: must be between 1 and 9"],
        ),
        (
            &[THREE, &secret, "name: 'a/b'"],
            &[
                "cluster.name: is not a valid cluster name: it must contain only letters, digits, dots, \
                 hyphens and underscores",
            ],
        ),
        (
            &[THREE, &secret, "peer_addr: ':9000'"],
            &["cluster.peer_addr: uses the same port as server.listen_addr, :9000"],
        ),
        (
            &[THREE, &secret, "peer_addr: ':9200'"],
            &["cluster.admin_addr: uses the same port as cluster.peer_addr, 0.0.0.0:9200"],
        ),
        (
            &[
                THREE,
                &secret,
                "join: {token: canary-token, addresses: ['two:9100']}",
            ],
            &[
                "cluster.join: conflicts with peers; set peers to create a cluster or join to enter an \
                 existing one, not both",
            ],
        ),
        (
            &["advertise_addr: 'one:9100'", "join: {addresses: [nowhere]}"],
            &[
                "cluster.join.addresses[0]: \"nowhere\" is invalid: expected a port, such as :9000",
                "cluster.join.token: is required unless token_file is set; create one with `holdfast admin cluster nodes token`",
                "cluster.secret_file: is required in a multi-node cluster; create it with `holdfast pki init`",
            ],
        ),
        (
            &[
                "advertise_addr: 'one:9100'",
                &secret,
                "join: {token: canary-token, token_file: /run/token, addresses: []}",
            ],
            &[
                "cluster.join.addresses: must list at least one node",
                "cluster.join.token_file: conflicts with token; set only one of them",
            ],
        ),
        (
            &[
                "advertise_addr: 'one:9100'",
                &secret,
                "join: {token: canary-token}",
            ],
            &["cluster.join.addresses: is required"],
        ),
        (
            &[THREE, &secret, "peer: x"],
            &["cluster.peer: is not a known key; did you mean peers?"],
        ),
    ];
    for (lines, expected) in cases {
        assert_eq!(files.problems(lines), *expected, "{lines:?}");
    }
}

#[test]
fn a_node_that_joins_names_a_token_and_addresses_and_no_peers() {
    let files = Files::new();
    let with = |token: &str| {
        cluster(&files.yaml(&[
            "advertise_addr: 'one:9100'",
            &files.secret(),
            &format!("join: {{{token}, addresses: ['two:9100', '10.0.0.3:9100']}}"),
        ]))
        .join
        .unwrap()
    };
    let join = with("token_file: /run/token");
    assert_eq!(join.addresses, ["two:9100", "10.0.0.3:9100"]);
    // Not read before the node joins.
    assert!(matches!(join.token, TokenSource::File(path) if path == Path::new("/run/token")));
    let token = with("token: canary-token").token;
    assert!(matches!(token, TokenSource::Text(text) if text.expose() == "canary-token"));
}

#[test]
fn without_a_name_or_certificates_nobody_would_know_the_node() {
    assert_eq!(
        problems_beside_minimal("cluster: {advertise_addr: 'one:9100'}"),
        [
            "cluster.tls: is required",
            "node_name: is required when `cluster` is set: peers identify this node by its name",
        ]
    );
    assert_eq!(
        problems_beside_minimal(
            "node_name: node-1\ncluster: {advertise_addr: 'one:9100', tls: {ca_file: /ca.crt}}"
        ),
        [
            "cluster.tls.cert_file: is required",
            "cluster.tls.key_file: is required",
        ]
    );
}

#[test]
fn unshared_backends_are_rejected_only_with_multiple_nodes() {
    let files = Files::new();
    let backends = "backends: [{name: shelf, path: /srv/a, shared: true}, {name: own, path: /srv/b}, {name: ram, \
                    type: memory}]";
    let with = |lines: &[&str]| {
        files.yaml(lines).replace(
            "backends: [{name: disk, path: /srv/holdfast, shared: true}]",
            backends,
        )
    };
    assert_eq!(
        problems(&with(&[THREE, &files.secret()])),
        [
            "backends[1].shared: backend own is a node-local directory; in a multi-node cluster, mount it \
             at this path on every node and set shared: true",
            "backends[2].shared: backend ram is an in-memory backend, which cannot be used in a \
             multi-node cluster",
        ]
    );
    assert_eq!(
        problems(&with(&["peers: [{name: node-1, addr: 'one:9100'}]"])),
        [""; 0]
    );
}

#[test]
fn certificates_that_peers_would_refuse_stop_the_check_at_their_key() {
    let files = Files::new();
    let only = |lines: &[&str]| {
        let found = files.problems(lines);
        assert_eq!(found.len(), 1, "{found:#?}");
        found.into_iter().next().unwrap()
    };
    let whole = [THREE, &*files.secret()];
    assert_eq!(files.problems(&whole), [""; 0]);

    let own = std::fs::read(files.path("node-1.crt")).unwrap();
    files.issue("node-2", 365);
    std::fs::copy(files.path("node-2.crt"), files.path("node-1.crt")).unwrap();
    assert!(
        only(&whole).starts_with("cluster.tls.key_file: "),
        "{}",
        only(&whole)
    );

    let key = std::fs::read(files.path("node-1.key")).unwrap();
    std::fs::copy(files.path("node-2.key"), files.path("node-1.key")).unwrap();
    let told = only(&whole);
    assert!(
        told.starts_with("cluster.tls.cert_file: ") && told.contains("node-2, but this node is node-1"),
        "{told}"
    );

    std::fs::write(files.path("node-1.crt"), own).unwrap();
    std::fs::write(files.path("node-1.key"), key).unwrap();
    let elsewhere = Files::new();
    std::fs::copy(elsewhere.path("ca.crt"), files.path("ca.crt")).unwrap();
    let told = only(&whole);
    assert!(
        told.starts_with("cluster.tls.cert_file: ") && told.contains("not issued by any CA in"),
        "{told}"
    );
    std::fs::remove_file(files.path("ca.crt")).unwrap();
    assert!(
        only(&whole).starts_with("cluster.tls.ca_file: "),
        "{}",
        only(&whole)
    );
}

#[test]
fn shipped_config_loads_with_the_recovery_join_snippet() {
    let files = Files::new();
    let read = |path: &str| {
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        std::fs::read_to_string(repository.join(path)).unwrap()
    };
    let guide = read("docs/reference/recovery.md");
    let (_, block) = guide.split_once("```yaml\ncluster:\n").unwrap();
    let (joins, _) = block.split_once("```").unwrap();
    let shipped = read("deploy/three-nodes/node-1.yaml");
    let (before, rest) = shipped.split_once("  peers:\n").unwrap();
    let (_, after) = rest.split_once("  secret_file:").unwrap();
    let mut yaml = format!("{before}{joins}  secret_file:{after}");
    let key = key_file(files.0.path()).display().to_string();
    for (place, file) in [
        ("ca.crt", files.path("ca.crt")),
        ("node.crt", files.path("node-1.crt")),
        ("node.key", files.path("node-1.key")),
        ("cluster.secret", files.path("cluster.secret")),
        ("master.key", key),
    ] {
        yaml = yaml.replace(&format!("/etc/holdfast/keys/{place}"), &file);
    }
    let variable = |name: &str| Some(format!("value-of-{}", name.to_ascii_lowercase()));
    let loaded = Loader::new().environment(variable).text("shipped", &yaml).load();
    let loaded = loaded.unwrap_or_else(|problems| panic!("{problems}\n{yaml}"));
    let cluster = loaded.config.node.cluster.unwrap();
    assert!(cluster.peers.is_empty() && cluster.join.is_some(), "{yaml}");
}

#[test]
fn a_certificate_that_ends_soon_is_warned_of() {
    let files = Files::new();
    let whole = files.yaml(&[THREE, &files.secret()]);
    assert_eq!(warnings(&whole), [""; 0]);
    files.issue("node-1", 10);
    // How many whole days are left depends on the second.
    let told = warnings(&whole).join("\n").replace(" 10 days", " 9 days");
    assert_eq!(
        told,
        "cluster.tls: this node's certificate expires in 9 days; renew it"
    );
}

#[test]
fn problems_of_the_section_and_of_the_rest_come_out_at_once() {
    let files = Files::new();
    let yaml = files
        .yaml(&[THREE, "voters: 2", "advertise_addr: nowhere"])
        .replace("node_name: node-1", "node_name: '?'");
    let found = problems(&yaml);
    let paths: Vec<_> = found
        .iter()
        .map(|line| line.split(": ").next().unwrap())
        .collect();
    assert_eq!(
        paths,
        [
            "cluster.advertise_addr",
            "node_name",
            "cluster.voters",
            "cluster.secret_file",
        ],
        "{found:#?}"
    );
}
