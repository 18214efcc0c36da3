//! Schema of `cluster`: membership, addresses and certificates.

use std::path::PathBuf;
use std::time::Duration;

use super::{Form, hours, key, millis};
use crate::schema::field::List;
use crate::values::peers::PeerFiles;
use crate::{DiscoveryConfig, JoinConfig, ListenAddr, PeerConfig, Secret};

section! {
    struct ClusterKeys {
        /// Cluster name; must be the same on every node. Nodes with a different cluster name are rejected.
        pub name: String = key(Form::Text).default("holdfast").local();
        /// Listen address for connections from other nodes (mutual TLS).
        pub peer_addr: ListenAddr = key(Form::Address).default("0.0.0.0:9100").local();
        /// Address at which other nodes reach this one; a host name is resolved on every connect. Defaults to this
        /// node's entry in `peers` or, without `peers`, to `peer_addr` if that has a specific host.
        advertise_addr: Option<ListenAddr> = key(Form::Endpoint).local();
        /// Listen address for `holdfast admin` (mutual TLS; requires an admin certificate).
        pub admin_addr: ListenAddr = key(Form::Address).default("0.0.0.0:9200").local();
        /// The founding nodes, including this one; must be the same on every node. More than one requires
        /// `secret_file` and backends that all nodes can access. After the cluster is created, its Raft log
        /// determines membership.
        peers: List<PeerKeys> = key(Form::Sections(PeerKeys::KEYS)).local();
        /// Certificates created by `holdfast pki`; required in this section. Only a changed CA file needs a reload.
        tls: PeerTlsKeys = key(Form::Section(PeerTlsKeys::KEYS)).local().required();
        /// File with the cluster secret, the same on every node: 32 bytes, raw or base64, as created by `holdfast
        /// pki init`. Rejected if other users can read it. Required in a multi-node cluster; a single node keeps
        /// its own in `data_dir`.
        pub secret_file: Option<PathBuf> = key(Form::Path).local();
        /// Where this node keeps an encrypted copy of the cluster settings and members, outside `data_dir`. With it,
        /// the file needs only node keys, and `holdfast admin cluster settings` changes the rest. Its directory must be
        /// writable. Requires `secret_file`.
        settings_file: Option<PathBuf> = key(Form::Path).local();
        /// How long a request waits for a leader before it fails with 503.
        pub leader_wait: Duration = key(Form::Time(millis(0), hours(1))).default("5s").local();
        /// The longest round trip between nodes, or sync of the Raft log, with which the cluster works. Failover
        /// takes up to ten times as long. Set the same value on every node.
        pub max_round_trip: Duration = key(Form::Time(millis(250), millis(600))).default("250ms").local();
        /// How often all nodes checksum their metadata and compare the results. The leader's value applies.
        /// If unset, it grows to 100 times the duration of a checksum, up to a day.
        digest_interval: Duration = key(Form::Time(millis(2000), hours(720))).default("1h").local();
        /// Maximum number of nodes promoted to voter automatically; must be odd. Additional nodes replicate and
        /// serve requests without voting. The leader's value applies.
        pub voters: usize = key(Form::Count(1, 9)).default("3").local();
        /// A new node whose name starts with this is a gateway: it gets no vote, and the leader removes it once it has
        /// stopped, unless it has disks. Such nodes can join by `discovery`. Set the same value on every node.
        pub gateway_prefix: Option<String> = key(Form::Text).local();
        /// Joins an existing cluster; use instead of `peers`. Applies while `data_dir` is empty. Requires
        /// `secret_file` and backends that all nodes can access.
        join: JoinKeys = key(Form::Section(JoinKeys::KEYS)).local().switch();
        /// Forms the cluster under a scheduler; use instead of `peers` and `join`. Any node with a certificate and the
        /// cluster secret joins without a token. Requires `secret_file` and backends that all nodes can access.
        discovery: DiscoveryKeys = key(Form::Section(DiscoveryKeys::KEYS)).local().switch();
    }

    /// The `cluster` section of a node.
    #[derive(Clone, Debug)]
    pub struct ClusterConfig {
        /// Where other nodes reach this one, `host:port`.
        pub advertise_addr: String,
        /// The founding nodes, including this one; empty if the file lists none.
        pub peers: Vec<PeerConfig>,
        /// This node's certificate files. They were read once when the configuration was checked.
        pub tls: PeerFiles,
        /// How this node joins a cluster, unless it belongs to one.
        pub join: Option<JoinConfig>,
        /// Whether this node renews its certificate.
        pub renews: bool,
        /// The key with which it renews those of the members.
        pub ca_key_file: Option<PathBuf>,
        /// How this node finds its cluster under a scheduler.
        pub discovery: Option<DiscoveryConfig>,
        /// The interval between checksums of the metadata, if the file sets one.
        pub digest_interval: Option<Duration>,
    }
}

section! {
    struct PeerKeys {
        /// The peer's `node_name`, as in its certificate.
        name: Option<String> = key(Form::Text).required().local();
        /// Address at which the peer's `peer_addr` is reachable; a host name is resolved on every connect.
        addr: Option<ListenAddr> = key(Form::Endpoint).required().local();
    }
}

section! {
    struct PeerTlsKeys {
        /// CA certificates trusted for peers (PEM): one, or two during a CA rotation.
        ca_file: Option<PathBuf> = key(Form::Path).required().local();
        /// This node's certificate (PEM). Its name must match `node_name`.
        cert_file: Option<PathBuf> = key(Form::Path).required().local();
        /// This node's private key (PEM). Rejected if other users can read it.
        key_file: Option<PathBuf> = key(Form::Path).required().local();
        /// Replace `cert_file` when it has less than 120 days left, with one from a node that has `ca_key_file`. Its
        /// directory must be writable.
        renew: bool = key(Form::Flag).default("false").local();
        /// The CA's private key. While this file exists, this node renews the certificates of the cluster's members.
        ca_key_file: Option<PathBuf> = key(Form::Path).local();
    }
}

section! {
    struct JoinKeys {
        /// Join token from `holdfast admin cluster nodes token`. Set either this or `token_file`.
        token: Option<Secret> = key(Form::Secret).local();
        /// File containing the join token. Read when the node joins; it can be deleted afterwards.
        token_file: Option<PathBuf> = key(Form::Path).local();
        /// Addresses (`host:port`) of existing cluster nodes. One reachable node is enough.
        addresses: Option<Vec<String>> = key(Form::Texts).required().local();
    }
}

section! {
    struct DiscoveryKeys {
        /// The `node_name` that creates the cluster if neither the backends nor a listed node belong to one.
        /// The same on every node.
        founder: Option<String> = key(Form::Text).required().local();
        /// File with the peer addresses (`host:port`) of other nodes, one per line, of which the first 64 are used. A
        /// node with an empty `data_dir` reads it every second until it has joined.
        addresses_file: Option<PathBuf> = key(Form::Path).required().local();
    }
}
