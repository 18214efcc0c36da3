//! Schema of `cluster`: membership, addresses and certificates.

use super::{Form, Key, hours, millis};

pub(super) const CLUSTER: Key = Key::new(
    "cluster",
    Form::Section(KEYS),
    "Cluster membership and peer authentication. Without this section the node runs as a single-node cluster with no peer listener, and none of these keys is required.",
)
.local()
.switch();

const KEYS: &[Key] = &[
    Key::new("name", Form::Text, "Cluster name; must be the same on every node. Nodes with a different cluster name are rejected.")
        .default("holdfast")
        .local(),
    Key::new("peer_addr", Form::Address, "Listen address for connections from other nodes (mutual TLS).")
        .default("0.0.0.0:9100")
        .local(),
    Key::new("advertise_addr", Form::Endpoint, "Address at which other nodes reach this one; a host name is resolved on every connect. Defaults to this node's entry in `peers` or, without `peers`, to `peer_addr` if that has a specific host.")
        .local(),
    Key::new("admin_addr", Form::Address, "Listen address for `holdfast admin` (mutual TLS; requires an admin certificate).")
        .default("0.0.0.0:9200")
        .local(),
    Key::new("peers", Form::Sections(PEER), "The founding nodes, including this one; must be the same on every node. More than one requires `secret_file` and backends that all nodes can access. After the cluster is created, its Raft log determines membership.")
        .local(),
    Key::new("tls", Form::Section(TLS), "Certificates created by `holdfast pki`; required in this section. The files are re-read on reload.")
        .local()
        .required(),
    Key::new("secret_file", Form::Path, "File with the cluster secret, the same on every node: 32 bytes, raw or base64, as created by `holdfast pki init`. Rejected if other users can read it. Required in a multi-node cluster; a single node keeps its own in `data_dir`.")
        .local(),
    Key::new("leader_wait", Form::Time(millis(0), hours(1)), "How long a request waits for a leader before it fails with 503.")
        .default("5s")
        .local(),
    Key::new("voters", Form::Count(1, 9), "Maximum number of nodes promoted to voter automatically; must be odd. Additional nodes replicate and serve requests without voting. The leader's value applies.")
        .default("3")
        .local(),
    Key::new("join", Form::Section(JOIN), "Joins an existing cluster; use instead of `peers`. Applies while `data_dir` is empty. Requires `secret_file` and backends that all nodes can access.")
        .local()
        .switch(),
];

const PEER: &[Key] = &[
    Key::new(
        "name",
        Form::Text,
        "The peer's `node_name`, as in its certificate.",
    )
    .required()
    .local(),
    Key::new(
        "addr",
        Form::Endpoint,
        "Address at which the peer's `peer_addr` is reachable; a host name is resolved on every connect.",
    )
    .required()
    .local(),
];

const TLS: &[Key] = &[
    Key::new(
        "ca_file",
        Form::Path,
        "CA certificates trusted for peers (PEM): one, or two during a CA rotation.",
    )
    .required()
    .local(),
    Key::new(
        "cert_file",
        Form::Path,
        "This node's certificate (PEM). Its name must match `node_name`.",
    )
    .required()
    .local(),
    Key::new(
        "key_file",
        Form::Path,
        "This node's private key (PEM). Rejected if other users can read it.",
    )
    .required()
    .local(),
];

const JOIN: &[Key] = &[
    Key::new(
        "token",
        Form::Secret,
        "Join token from `holdfast admin nodes token`. Set either this or `token_file`.",
    )
    .local(),
    Key::new(
        "token_file",
        Form::Path,
        "File containing the join token. Read when the node joins; it can be deleted afterwards.",
    )
    .local(),
    Key::new(
        "addresses",
        Form::Texts,
        "Addresses (`host:port`) of existing cluster nodes. One reachable node is enough.",
    )
    .required()
    .local(),
];
