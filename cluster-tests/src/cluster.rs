//! A test cluster: real nodes, with a separate link from each node to each other node.
//!
//! By default it is configured like a cluster from `holdfast init`: a disk on each node, two replicas, encryption,
//! scrubbing, history and automatic backups. The settings stay in the nodes' files, so that tests can edit them.
//! Constructors with `shared` in their name use one shared directory instead, and those with `over` use the given
//! backends.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::evidence::Folder;
use crate::node::{Node, NodeConfig, binary};
use crate::port::Port;
use crate::proxy::{Mesh, Router};
use crate::s3::Client;
use crate::store::Store;
use crate::{backend, wait};

/// How long a change of leadership may take, and a start of all. Debug builds on a busy machine are slow.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(60);
/// The metric that is 1 on a node that believes to lead.
const LEADER: &str = "holdfast_raft_leader";
/// The metric that tells the terms of two leaders apart.
const TERM: &str = "holdfast_raft_term";
/// Shorter than the window of `init`, so that expiry and garbage collection run during a test's faults.
const HISTORY: &str = "{window: 1s}";

/// Where the folders of a cluster lie; in folders of their own by default.
#[derive(Debug, Clone, Default)]
pub struct Places {
    /// The data directory of each node, by its number.
    pub data: Vec<Option<PathBuf>>,
    /// The parent folder of the node disks, or the shared directory.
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
    router: Router,
    /// The router's port for each node. Empty without node disks.
    advertised_ports: Vec<Port>,
    peer_ports: Vec<Port>,
    admin_ports: Vec<Port>,
    /// The folders of the backends that the files name.
    backends: Vec<PathBuf>,
    shared: Folder,
}

impl Cluster {
    /// Three nodes that have founded a cluster and are ready.
    pub async fn start() -> Self {
        Self::start_with(3, "").await
    }

    /// Nodes that are ready and can use every disk. `extra` is as in [`prepare`](Self::prepare).
    pub async fn start_with(count: usize, extra: &str) -> Self {
        let mut cluster = Self::prepare(count, extra).await;
        cluster.slow_down_idle_jobs();
        cluster.run_all().await;
        cluster.until_disks_usable().await;
        cluster
    }

    /// Like [`start`](Self::start), on one shared directory.
    pub async fn start_shared() -> Self {
        Self::start_shared_with(3, "").await
    }

    /// Like [`start_with`](Self::start_with), on one shared directory.
    pub async fn start_shared_with(count: usize, extra: &str) -> Self {
        let mut cluster = Self::prepare_shared(count, extra).await;
        cluster.slow_down_idle_jobs();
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
        let mut cluster = Self::prepare_shared(count, extra).await;
        cluster.set_stores(stores);
        cluster.slow_down_idle_jobs();
        cluster
    }

    /// At a node's default, the idle jobs of a debug build take a quarter of a core and starve other tests.
    pub fn slow_down_idle_jobs(&self) {
        for node in &self.nodes {
            node.configure("\n  interval: 20ms", "\n  interval: 100ms");
        }
    }

    /// Removes the short history window from the nodes' files, which turns history off. Call it before the first start.
    pub fn disable_history(&self) {
        for node in &self.nodes {
            node.configure(&format!("history: {HISTORY}\n"), "");
        }
    }

    /// A node can be ready before it has attached the other nodes' disks.
    async fn until_disks_usable(&self) {
        wait::until("disks that every node can use", PATIENCE, || async {
            let list = self.nodes[0].admin(&["--json", "backends", "list"]).await?;
            let disks: Vec<Value> = serde_json::from_str(&list).map_err(|error| error.to_string())?;
            let usable = disks
                .iter()
                .filter_map(|disk| disk["usable_from"].as_array())
                .filter(|nodes| nodes.len() == self.size())
                .count();
            (usable == self.size()).then_some(()).ok_or(list)
        })
        .await;
    }

    /// Names these backends in the file of each node, for its next start or [`reload`](Self::reload).
    pub fn set_stores(&mut self, stores: &[&Store]) {
        for node in &self.nodes {
            node.set_stores(stores);
        }
        self.backends = stores.iter().map(|store| store.folder().to_owned()).collect();
    }

    /// Replaces the shared directory with a disk on each node, in new subdirectories of it. Disks are dialed at the
    /// advertised addresses and not at those of `cluster.peers`, so the router puts these connections on the mesh.
    fn use_node_disks(&mut self) {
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
                "  - {{name: {node}, type: node, node: {node}, path: {}}}\n",
                folder.display()
            );
            self.backends.push(folder);
        }
        // The new folders must survive a simulated power cut.
        for folder in self.backends.iter().chain([&root]) {
            let folder = fs::File::open(folder).expect("a folder");
            folder.sync_all().expect("a durable folder");
        }
        for (number, node) in self.nodes.iter_mut().enumerate() {
            node.route_as(number, self.router.processes());
            node.configure(&shared, &disks);
            node.configure(
                &format!("advertise_addr: \"127.0.0.1:{}\"", number + 1),
                &format!("advertise_addr: \"{}\"", self.advertised_ports[number].address()),
            );
        }
    }

    /// Lets the nodes reach each other's caches, which are dialed at the advertised addresses. Those connections bypass
    /// the mesh. Call it before the first start of a cluster without node disks.
    pub fn advertise_peer_ports(&self) {
        for (number, node) in self.nodes.iter().enumerate() {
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

    /// Nodes with empty data directories that are not started. `extra` is added to the configuration of each, and
    /// a section in it replaces that of `init`.
    pub async fn prepare(count: usize, extra: &str) -> Self {
        Self::prepare_in(count, extra, &Places::default()).await
    }

    /// The same, with folders that lie elsewhere.
    pub async fn prepare_in(count: usize, extra: &str, places: &Places) -> Self {
        let extra = format!("{extra}{}", init_settings(count, extra));
        let advertised_ports = (0..count).map(|_| Port::reserve()).collect();
        let mut cluster = Self::prepare_founders(count, &extra, places, advertised_ports).await;
        cluster.use_node_disks();
        cluster
    }

    /// Like [`prepare`](Self::prepare), on one shared directory.
    pub async fn prepare_shared(count: usize, extra: &str) -> Self {
        Self::prepare_shared_in(count, extra, &Places::default()).await
    }

    /// Like [`prepare_in`](Self::prepare_in), on one shared directory.
    pub async fn prepare_shared_in(count: usize, extra: &str, places: &Places) -> Self {
        Self::prepare_founders(count, extra, places, Vec::new()).await
    }

    async fn prepare_founders(
        count: usize,
        extra: &str,
        places: &Places,
        advertised_ports: Vec<Port>,
    ) -> Self {
        let shared = Folder::make();
        let pki = shared.path().join("pki");
        make(&["pki", "init", "--dir"], &pki);
        let ports: Vec<Port> = (0..count).map(|_| Port::reserve()).collect();
        let targets: Vec<_> = ports.iter().map(Port::address).collect();
        let advertised: Vec<_> = advertised_ports.iter().map(Port::address).collect();
        let router = Router::open(&advertised, &targets).await;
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
                    router.mesh().link(own, peer).address()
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
            router,
            advertised_ports,
            peer_ports: ports,
            admin_ports,
            backends: vec![backend],
            shared,
        }
    }

    /// Nodes on one shared directory that are not started. The first one founds a cluster alone, each of the
    /// others joins it through those before it, with the token that [`give_token`](Self::give_token) has given it.
    pub async fn prepare_shared_growing(count: usize, extra: &str) -> Self {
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
            router: Router::open(&[], &[]).await,
            advertised_ports: Vec::new(),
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
        self.router.mesh()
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
        self.assert_no_orphans_at(leader).await;
    }

    /// The same by the state of one node, which needs no leader.
    pub async fn assert_no_orphans_at(&self, number: usize) {
        let folders = self.backend_folders();
        self.nodes[number].assert_no_orphans_in(&folders).await;
    }

    /// A killed node's disk keeps the temporary files of other nodes' writes until the writers' epochs are fenced. If
    /// there are any, restarts all nodes to fence them. All other files are checked first, so the sweep hides no leak.
    pub(crate) async fn sweep_interrupted_writes(&mut self) {
        let interrupted = self.interrupted_writes();
        if interrupted.is_empty() {
            return;
        }
        let leader = self.leader().await;
        let folders = self.backend_folders();
        let is_counted = |file: &Path| interrupted.iter().all(|other| other.as_path() != file);
        self.nodes[leader].assert_counted(&folders, is_counted).await;
        self.assert_equal_states().await;
        self.nodes.iter_mut().for_each(Node::kill);
        self.run_all().await;
    }

    /// The temporary files on the disks of nodes that have restarted.
    fn interrupted_writes(&self) -> Vec<PathBuf> {
        if self.advertised_ports.is_empty() {
            return Vec::new();
        }
        self.nodes
            .iter()
            .zip(&self.backends)
            .filter(|(node, _)| node.has_restarted())
            .flat_map(|(_, disk)| backend::attempts(disk))
            .map(|file| file.path)
            .filter(|path| path.extension().is_some_and(|extension| extension == "tmp"))
            .collect()
    }

    fn backend_folders(&self) -> Vec<&Path> {
        self.backends.iter().map(PathBuf::as_path).collect()
    }
}

/// The sections that `holdfast init` writes, except those that `extra` has.
///
/// The audit waits until all garbage is deleted. So there is no restore window, and the intervals of backups, repair and
/// circuit breaker probes are short.
fn init_settings(count: usize, extra: &str) -> String {
    let replication = format!("{{factor: {}, worker_interval: 1s}}", count.min(2));
    let mut settings = String::new();
    for (key, value) in [
        ("replication:", replication.as_str()),
        ("routing_strategy:", "spread"),
        ("integrity:", "{enabled: true, scrubber_period: 720h}"),
        ("history:", HISTORY),
        (
            "backup:",
            "{enabled: true, copies: 3, log_interval: 1s, restore_window: 0s}",
        ),
        ("backend_circuit_breaker:", "{open_timeout: 200ms}"),
    ] {
        if !extra.lines().any(|line| line.starts_with(key)) {
            settings += &format!("{key} {value}\n");
        }
    }
    settings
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
