//! A test cluster: real nodes that share backends, with a separate link from each node to each other node.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::evidence::Folder;
use crate::node::{Node, NodeConfig, binary};
use crate::port::Port;
use crate::proxy::Mesh;
use crate::s3::Client;
use crate::store::Store;
use crate::wait;

/// How long a change of leadership may take, and a start of all. Debug builds on a busy machine are slow.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(60);
/// The metric that is 1 on a node that believes to lead.
const LEADER: &str = "holdfast_raft_leader";
/// The metric that tells the terms of two leaders apart.
const TERM: &str = "holdfast_raft_term";

/// Where the folders of a cluster lie; in folders of their own by default.
#[derive(Debug, Clone, Default)]
pub struct Places {
    /// The data directory of each node, by its number.
    pub data: Vec<Option<PathBuf>>,
    /// The backend that all of them see.
    pub backend: Option<PathBuf>,
}

/// Who leads, and since which term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The node.
    pub node: usize,
    /// Its term.
    pub term: u64,
}

/// Nodes, counted from 0, and the links between them.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    mesh: Mesh,
    peer_ports: Vec<Port>,
    admin_ports: Vec<Port>,
    /// The folders of the backends that the files name.
    backends: Vec<PathBuf>,
    shared: Folder,
}

impl Cluster {
    /// Three nodes that have founded a cluster and are ready.
    pub async fn start() -> Self {
        let mut cluster = Self::prepare(3, "").await;
        cluster.run_all().await;
        cluster
    }

    /// Nodes over these backends that are ready. `extra` is added to the configuration of each.
    pub async fn start_over(count: usize, stores: &[&Store], extra: &str) -> Self {
        let mut cluster = Self::prepare_over(count, stores, extra).await;
        cluster.run_all().await;
        cluster
    }

    /// The same, not started.
    pub async fn prepare_over(count: usize, stores: &[&Store], extra: &str) -> Self {
        let mut cluster = Self::prepare(count, extra).await;
        cluster.set_stores(stores);
        // At a node's default, the idle jobs of a debug build take a quarter of a core and starve other tests.
        for node in &cluster.nodes {
            node.configure("\n  interval: 20ms", "\n  interval: 100ms");
        }
        cluster
    }

    /// Names these backends in the file of each node, for its next start or [`reload`](Self::reload).
    pub fn set_stores(&mut self, stores: &[&Store]) {
        for node in &self.nodes {
            node.set_stores(stores);
        }
        self.backends = stores.iter().map(|store| store.folder().to_owned()).collect();
    }

    /// Replaces the shared directory of [`prepare_in`](Self::prepare_in) with a disk on each node, in new subdirectories
    /// of it. Disks are reached at the advertised addresses, so the [`mesh`](Self::mesh) can no longer isolate a node.
    pub fn use_node_disks(&mut self) {
        let root = self.backends.pop().expect("the shared directory");
        let shared = format!(
            "  - name: disk\n    type: fs\n    shared: true\n    path: {}\n",
            root.display()
        );
        let mut disks = String::new();
        for node in (0..self.size()).map(name) {
            let folder = root.join(&node);
            fs::create_dir(&folder).expect("the folder of a disk");
            disks += &format!(
                "  - {{name: disk-{node}, type: node, node: {node}, path: {}}}\n",
                folder.display()
            );
            self.backends.push(folder);
        }
        for (number, node) in self.nodes.iter().enumerate() {
            node.configure(&shared, &disks);
            node.configure(
                &format!("advertise_addr: \"127.0.0.1:{}\"", number + 1),
                &format!("advertise_addr: \"{}\"", self.peer_ports[number].address()),
            );
        }
    }

    /// Has each node that runs read its file again.
    pub async fn reload(&self) {
        for node in self.nodes.iter().filter(|node| node.is_started()) {
            node.reread().await;
        }
    }

    /// Starts the nodes that are not running and waits until all are ready.
    pub async fn run_all(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| !node.is_started()) {
            node.run();
        }
        for node in &mut self.nodes {
            node.ready().await;
        }
    }

    /// Asserts that no process has ended by itself.
    ///
    /// # Panics
    /// One has.
    pub fn assert_running(&mut self) {
        for (number, node) in self.nodes.iter_mut().enumerate() {
            if let Some(status) = node.ended() {
                panic!(
                    "{} has ended by itself, {status}: {}",
                    name(number),
                    node.last_words()
                );
            }
        }
    }

    /// Nodes with empty data directories that are not started. `extra` is added to the configuration of each.
    pub async fn prepare(count: usize, extra: &str) -> Self {
        Self::prepare_in(count, extra, &Places::default()).await
    }

    /// The same, with folders that lie elsewhere.
    pub async fn prepare_in(count: usize, extra: &str, places: &Places) -> Self {
        let shared = Folder::make();
        let pki = shared.path().join("pki");
        make(&["pki", "init", "--dir"], &pki);
        let ports: Vec<Port> = (0..count).map(|_| Port::reserve()).collect();
        let targets: Vec<_> = ports.iter().map(Port::address).collect();
        let mesh = Mesh::open(&targets).await;
        let backend = places
            .backend
            .clone()
            .unwrap_or_else(|| shared.path().join("backend"));
        let admin_ports: Vec<Port> = (0..count).map(|_| Port::reserve()).collect();
        let master_key = shared.path().join("master.key");
        let mut nodes = Vec::new();
        for (own, listen) in targets.iter().enumerate() {
            make(&["pki", "issue", &name(own), "--dir"], &pki);
            let peers = (0..count).map(|peer| {
                // Nobody reaches another but through the link between the two.
                let address = if peer == own {
                    *listen
                } else {
                    mesh.link(own, peer).address()
                };
                format!("{{name: {}, addr: \"{address}\"}}", name(peer))
            });
            let cluster = format!(
                "node_name: {name}\ncluster:\n  peer_addr: \"{listen}\"\n  admin_addr: \"{admins}\"\n  \
                 advertise_addr: \"127.0.0.1:{nowhere}\"\n  \
                 peers: [{peers}]\n  secret_file: {pki}/cluster.secret\n  \
                 tls: {{ca_file: {pki}/ca.crt, cert_file: {pki}/{name}.crt, key_file: {pki}/{name}.key}}\n{extra}",
                name = name(own),
                admins = admin_ports[own].address(),
                // What a node says of itself would lead around the links.
                nowhere = own + 1,
                peers = peers.collect::<Vec<_>>().join(", "),
                pki = pki.display(),
            );
            let node = Node::prepare(&NodeConfig {
                extra: cluster,
                data_dir: places.data.get(own).cloned().flatten(),
                backend: Some(backend.clone()),
                master_key: master_key.exists().then(|| master_key.clone()),
            });
            if own == 0 {
                fs::copy(node.master_key(), &master_key).expect("the master key");
            }
            node.configure("type: fs\n", "type: fs\n    shared: true\n");
            nodes.push(node);
        }
        Self {
            nodes,
            mesh,
            peer_ports: ports,
            admin_ports,
            backends: vec![backend],
            shared,
        }
    }

    /// Nodes with empty data directories that are not started. The first one founds a cluster alone, each of the
    /// others joins it through those before it, with the token that [`give_token`](Self::give_token) has given it.
    pub async fn prepare_growing(count: usize, extra: &str) -> Self {
        let shared = Folder::make();
        let pki = shared.path().join("pki");
        make(&["pki", "init", "--dir"], &pki);
        let ports: Vec<Port> = (0..count).map(|_| Port::reserve()).collect();
        let backend = shared.path().join("backend");
        let master_key = shared.path().join("master.key");
        let mut nodes = Vec::new();
        for own in 0..count {
            let name = name(own);
            make(&["pki", "issue", &name, "--dir"], &pki);
            let join = join(&token_file(shared.path(), own), &ports[..own]);
            let cluster = format!(
                "node_name: {name}\ncluster:\n  peer_addr: \"{listen}\"\n  admin_addr: \"127.0.0.1:0\"\n{join}  \
                 secret_file: {pki}/cluster.secret\n  \
                 tls: {{ca_file: {pki}/ca.crt, cert_file: {pki}/{name}.crt, key_file: {pki}/{name}.key}}\n{extra}",
                listen = ports[own].address(),
                join = if own == 0 { "" } else { &join },
                pki = pki.display(),
            );
            let node = Node::prepare(&NodeConfig {
                extra: cluster,
                backend: Some(backend.clone()),
                master_key: master_key.exists().then(|| master_key.clone()),
                ..NodeConfig::default()
            });
            if own == 0 {
                fs::copy(node.master_key(), &master_key).expect("the master key");
            }
            node.configure("type: fs\n", "type: fs\n    shared: true\n");
            nodes.push(node);
        }
        Self {
            nodes,
            mesh: Mesh::open(&[]).await,
            peer_ports: ports,
            admin_ports: Vec::new(),
            backends: vec![backend],
            shared,
        }
    }

    /// The folder of the certificates.
    pub fn pki(&self) -> PathBuf {
        self.shared.path().join("pki")
    }

    /// Puts a token where a node looks for it when it joins.
    pub fn give_token(&self, number: usize, token: &str) {
        fs::write(token_file(self.shared.path(), number), token).expect("the file of a token");
    }

    /// Has a node join through another one when it starts with an empty data directory next, whatever its file has said
    /// of founding a cluster. It is reached where it listens from then on, and not through the links.
    pub fn let_join(&self, number: usize, through: usize) {
        let node = &self.nodes[number];
        let yaml = fs::read_to_string(node.folder().join("holdfast.yaml")).expect("the configuration");
        for line in yaml.lines() {
            if !line.starts_with("  peers: ") && !line.starts_with("  advertise_addr: ") {
                continue;
            }
            node.configure(&format!("{line}\n"), "");
        }
        let token_file = token_file(self.shared.path(), number);
        let join = join(&token_file, &self.peer_ports[through..=through]);
        node.configure("  secret_file: ", &format!("{join}  secret_file: "));
    }

    /// The name of a node.
    pub fn name(&self, number: usize) -> String {
        name(number)
    }

    /// How many nodes there are.
    pub fn size(&self) -> usize {
        self.nodes.len()
    }

    /// A node.
    pub fn node(&self, number: usize) -> &Node {
        &self.nodes[number]
    }

    /// A node, to be started or killed.
    pub fn node_mut(&mut self, number: usize) -> &mut Node {
        &mut self.nodes[number]
    }

    /// A client of a node.
    pub fn client(&self, number: usize) -> Client {
        self.nodes[number].client()
    }

    /// Where a node listens to admins who show a certificate.
    pub fn admin_address(&self, number: usize) -> SocketAddr {
        self.admin_ports[number].address()
    }

    /// The links.
    pub fn mesh(&self) -> &Mesh {
        &self.mesh
    }

    /// Waits for a node that leads: of several that believe to, the one of the newest term.
    pub async fn leader(&self) -> usize {
        let all: Vec<usize> = (0..self.size()).collect();
        self.leader_among(&all).await.node
    }

    /// Waits until one of these nodes leads; the others are not asked, since they may not answer.
    pub async fn leader_among(&self, nodes: &[usize]) -> Leader {
        wait::until("a leader", PATIENCE, || async {
            let mut newest: Option<Leader> = None;
            for &number in nodes {
                let node = &self.nodes[number];
                if node.metric(LEADER).await == Some(1.0) {
                    let term = node.metric(TERM).await.unwrap_or(0.0) as u64;
                    if newest.is_none_or(|known| term > known.term) {
                        newest = Some(Leader { node: number, term });
                    }
                }
            }
            newest.ok_or("nobody leads".to_owned())
        })
        .await
    }

    /// Lets a node lead, as an operator does. Asks again where it has not caught up yet, or an election comes between.
    pub async fn let_lead(&self, number: usize) {
        let (asked, heir) = (&self.nodes[(number + 1) % self.size()], name(number));
        wait::until("a change of leadership", PATIENCE, || async {
            asked.admin(&["nodes", "transfer-leader", &heir]).await?;
            match self.leader().await {
                leader if leader == number => Ok(()),
                other => Err(format!("{} leads", name(other))),
            }
        })
        .await;
    }

    /// Asserts that the states of all nodes are equal at the same log entry. Nobody may write meanwhile.
    ///
    /// # Panics
    /// Two differ.
    pub async fn assert_equal_states(&self) {
        let all: Vec<usize> = (0..self.size()).collect();
        self.assert_equal_states_of(&all).await;
    }

    /// The same of these nodes; the others are not asked.
    pub async fn assert_equal_states_of(&self, nodes: &[usize]) {
        let digests = wait::until("states of one index", PATIENCE, || async {
            let mut digests = Vec::new();
            for number in nodes {
                digests.push(self.nodes[*number].state_digest().await);
            }
            let same = digests.iter().all(|digest| digest.index == digests[0].index);
            if same {
                Ok(digests)
            } else {
                Err(format!("{digests:?}"))
            }
        })
        .await;
        assert!(
            digests.iter().all(|digest| *digest == digests[0]),
            "the nodes have applied the same entries and have other states: {digests:#?}"
        );
    }

    /// Asserts that nothing lies on a backend that no row refers to.
    pub async fn assert_no_orphans(&self) {
        let leader = self.leader().await;
        let folders: Vec<&Path> = self.backends.iter().map(PathBuf::as_path).collect();
        self.nodes[leader].assert_no_orphans_in(&folders).await;
    }
}

fn name(number: usize) -> String {
    format!("n{}", number + 1)
}

/// Where a node looks for its token.
fn token_file(shared: &Path, number: usize) -> PathBuf {
    shared.join(format!("{}.token", name(number)))
}

/// What the file of a node says that joins through others.
fn join(token_file: &Path, others: &[Port]) -> String {
    let addresses = others.iter().map(|port| format!("\"{}\"", port.address()));
    format!(
        "  join: {{token_file: {}, addresses: [{}]}}\n",
        token_file.display(),
        addresses.collect::<Vec<_>>().join(", ")
    )
}

/// Runs `holdfast` with `arguments` and a path.
fn make(arguments: &[&str], path: &Path) {
    let made = Command::new(binary())
        .args(arguments)
        .arg(path)
        .output()
        .expect("holdfast");
    assert!(
        made.status.success(),
        "{arguments:?}: {}",
        String::from_utf8_lossy(&made.stderr)
    );
}
