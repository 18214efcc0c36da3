//! Three nodes in one process, each with its own data directory, on an in-memory network.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests_kit::wait;
use parking_lot::Mutex;
use raft::{
    Admission, CompactionLimits, Fatal, Join, MetadataHandle, Node, NodeOptions, OpenOptions, Peering, Role,
    Session, SessionOptions, Store, Witness,
};
use raft_machine::queries;
use raft_time::{Clock, FakeClock, SystemClock};
use raft_types::commands::CreateBucket;
use raft_types::{
    BucketId, BucketName, Command, Digest, JoinToken, NodeId, NodeName, Outcome, PrincipalName,
};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::peers::net::Net;

/// Far more than any step of a test takes; who waits longer has hung.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

pub(crate) struct Cluster {
    pub(crate) net: Net,
    names: Vec<NodeName>,
    folders: Vec<TempDir>,
    nodes: Vec<Option<Node>>,
    options: NodeOptions,
    fatal: Arc<Mutex<Vec<String>>>,
    /// Where each node is now.
    addresses: Vec<String>,
    clocks: Vec<Arc<FakeClock>>,
    /// Heard by whoever founds a cluster.
    pub(crate) witness: Option<Arc<dyn Witness>>,
    pub(crate) digest_interval: Duration,
}

/// Milliseconds since 1970.
pub(crate) fn system_time() -> u64 {
    SystemClock.now().0
}

pub(crate) fn name(number: usize) -> NodeName {
    NodeName::new(format!("node-{number}")).unwrap()
}

fn address(name: &NodeName) -> String {
    format!("{name}.example.com:9100")
}

/// Waits for something that must happen.
pub(crate) fn soon<T>(what: &str, happens: impl Future<Output = T>) -> impl Future<Output = T> {
    wait::within(what, LIMIT, happens)
}

impl Cluster {
    /// Three nodes with empty directories, started at once.
    pub(crate) async fn found() -> Self {
        Self::found_with(NodeOptions::default()).await
    }

    pub(crate) async fn found_with(options: NodeOptions) -> Self {
        let mut cluster = Self::prepare(3, options);
        let numbers: Vec<_> = (0..3).collect();
        cluster.start(&numbers).await;
        cluster
    }

    /// Nodes that are not started.
    pub(crate) fn prepare(count: usize, options: NodeOptions) -> Self {
        Self {
            net: Net::default(),
            names: (1..=count).map(name).collect(),
            folders: (0..count)
                .map(|_| cluster_tests_kit::data::scratch_folder())
                .collect(),
            nodes: (0..count).map(|_| None).collect(),
            options,
            fatal: Arc::default(),
            addresses: (1..=count).map(|number| address(&name(number))).collect(),
            clocks: (0..count).map(|_| Arc::default()).collect(),
            witness: None,
            digest_interval: Duration::MAX,
        }
    }

    pub(crate) fn compaction(limits: CompactionLimits) -> NodeOptions {
        NodeOptions {
            compaction: limits,
            ..NodeOptions::default()
        }
    }

    pub(crate) fn name(&self, number: usize) -> &NodeName {
        &self.names[number]
    }

    pub(crate) fn folder(&self, number: usize) -> &Path {
        self.folders[number].path()
    }

    /// Starts nodes together and waits until each is a member and has recovered.
    pub(crate) async fn start(&mut self, numbers: &[usize]) {
        let starting = numbers.iter().map(|number| self.starting(*number));
        let started = soon("a start", futures_util::future::join_all(starting)).await;
        for (number, node) in numbers.iter().zip(started) {
            self.nodes[*number] = Some(node.unwrap());
        }
    }

    /// A node's directory, opened and let go of again.
    pub(crate) async fn opened(&self, number: usize) -> Result<Store, raft::Error> {
        open_when_free(self.open_options(number)).await
    }

    pub(crate) fn open_options(&self, number: usize) -> OpenOptions {
        let fatal = Arc::clone(&self.fatal);
        OpenOptions {
            path: self.folders[number].path().join("data"),
            node_name: self.names[number].clone(),
            fatal: Fatal::with(move |cause| fatal.lock().push(cause.to_string())),
        }
    }

    /// What a stopped node asks others with.
    pub(crate) fn peering(&self, number: usize) -> Peering {
        self.peering_with(number, &self.names, None)
    }

    /// The same, of a node whose configuration names nobody else.
    pub(crate) fn peering_alone(&self, number: usize) -> Peering {
        self.peering_with(number, &self.names[number..=number], None)
    }

    /// Where a node is reached.
    pub(crate) fn address(&self, number: usize) -> &str {
        &self.addresses[number]
    }

    fn peering_with(&self, number: usize, peers: &[NodeName], join: Option<Join>) -> Peering {
        let name = &self.names[number];
        Peering {
            cluster_name: "holdfast".into(),
            address: self.addresses[number].clone(),
            peers: peers.iter().map(|name| (name.clone(), address(name))).collect(),
            join,
            witness: self.witness.clone(),
            dial: self.net.dialer(name),
            incoming: self.net.listen(name, &self.addresses[number]),
            voters: 3,
            admission: watch::Sender::new(Admission::Open).subscribe(),
        }
    }

    /// A node that starts and knows all others from its configuration.
    pub(crate) fn starting(
        &self,
        number: usize,
    ) -> impl Future<Output = Result<Node, raft::Error>> + Send + 'static {
        self.starting_with(number, &self.names, None)
    }

    /// A node whose configuration names nobody else, or that joins with a token.
    pub(crate) fn starting_alone(
        &self,
        number: usize,
        token: Option<&JoinToken>,
    ) -> impl Future<Output = Result<Node, raft::Error>> + Send + 'static {
        let join = token.map(|token| Join {
            token: token.clone(),
            // The first of them is never there.
            addresses: vec!["nowhere.example.com:9100".into(), self.addresses[0].clone()],
        });
        self.starting_with(number, &self.names[number..=number], join)
    }

    /// Starts a node whose configuration names nobody else, or that joins with a token.
    pub(crate) async fn start_alone(&mut self, number: usize, token: Option<&JoinToken>) {
        let node = soon("a start", self.starting_alone(number, token)).await;
        self.nodes[number] = Some(node.unwrap());
    }

    fn starting_with(
        &self,
        number: usize,
        peers: &[NodeName],
        join: Option<Join>,
    ) -> impl Future<Output = Result<Node, raft::Error>> + Send + 'static {
        let open = self.open_options(number);
        let mut peering = self.peering_with(number, peers, join);
        let digest_interval = self.digest_interval;
        let options = NodeOptions {
            clock: Arc::<FakeClock>::clone(&self.clocks[number]),
            ..self.options.clone()
        };
        async move {
            let mut store = loop {
                match Store::open_or_heal(open.clone(), &mut peering, &mut |_| {}).await {
                    Err(raft::Error::InUse { .. }) => tokio::time::sleep(Duration::from_millis(10)).await,
                    opened => break opened?,
                }
            };
            store.set_digest_interval(digest_interval);
            let node = store.join_peers(peering, options).await?;
            node.wait_until_recovered(LIMIT).await?;
            Ok(node)
        }
    }

    /// Lets a node that is not running be reached at another address from its next start on. Nobody else is
    /// told.
    pub(crate) fn moves(&mut self, number: usize) {
        self.net.leave(&self.addresses[number]);
        self.addresses[number] = format!("{}.elsewhere.example.com:9100", self.names[number]);
    }

    pub(crate) fn put(&mut self, number: usize, node: Node) {
        self.nodes[number] = Some(node);
    }

    pub(crate) fn handle(&self, number: usize) -> MetadataHandle {
        self.nodes[number].as_ref().expect("a running node").handle()
    }

    /// Ends a node like a kill does.
    pub(crate) fn kill(&mut self, number: usize) {
        self.nodes[number].take().expect("a running node");
    }

    /// Ends a node in order.
    pub(crate) async fn shut_down(&mut self, number: usize) {
        let node = self.nodes[number].take().expect("a running node");
        soon("a shutdown", node.shutdown()).await.unwrap();
    }

    /// Lets a node's clock be wrong by so many milliseconds from now on.
    pub(crate) fn shift_clock(&self, number: usize, shift: i64) {
        self.clocks[number].set_offset(shift);
    }

    /// Cuts a node off all others.
    pub(crate) fn isolate(&self, number: usize) {
        for other in (0..self.names.len()).filter(|other| *other != number) {
            self.net.cut(&self.names[number], &self.names[other]);
        }
    }

    pub(crate) fn rejoin(&self, number: usize) {
        for other in (0..self.names.len()).filter(|other| *other != number) {
            self.net.mend(&self.names[number], &self.names[other]);
        }
    }

    /// Why nodes could not go on, since this was asked last.
    pub(crate) fn take_fatal(&self) -> Vec<String> {
        std::mem::take(&mut *self.fatal.lock())
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|number| self.nodes[*number].is_some())
    }

    /// A running node that leads and is known to the node `as_seen_by` as the leader.
    pub(crate) async fn leader(&self, as_seen_by: usize) -> usize {
        let mut leadership = self.handle(as_seen_by).leadership();
        let known = |id: NodeId| {
            self.running().find(|number| {
                let handle = self.handle(*number);
                handle.identity().node == id && handle.leadership().borrow().role == Role::Leader
            })
        };
        soon("a leader", async {
            loop {
                if let Some(leader) = leadership.borrow_and_update().leader.and_then(known) {
                    return leader;
                }
                // The leader may not know it yet.
                let _ = tokio::time::timeout(Duration::from_millis(20), leadership.changed()).await;
            }
        })
        .await
    }

    pub(crate) async fn session(&self, number: usize) -> Session {
        soon("a session", open_session(&self.handle(number))).await
    }

    /// Waits until the nodes have applied the same, and compares their states.
    pub(crate) async fn assert_equal_states(&self) {
        let digests = soon("an entry after which nobody writes", async {
            loop {
                if let Some(digests) = self.digests().await {
                    return digests;
                }
            }
        })
        .await;
        assert!(
            digests.iter().all(|(_, digest)| *digest == digests[0].1),
            "{digests:?}"
        );
        assert_eq!(*self.fatal.lock(), Vec::<String>::new());
    }

    /// The digests of all states at the same entry; `None` where one was written meanwhile, as the last of a change
    /// of the membership may be.
    async fn digests(&self) -> Option<Vec<(usize, Digest)>> {
        let first = self.running().next().unwrap();
        let newest = self.handle(first).barrier().await.unwrap();
        let mut digests = Vec::new();
        for number in self.running() {
            let view = self.handle(number).view_at(newest).await.unwrap();
            if view.applied_index() != newest.get() {
                return None;
            }
            digests.push((number, queries::state_digest(&view).unwrap().digest));
        }
        Some(digests)
    }
}

/// A node that was killed lets go of its directory when its last task has ended.
async fn open_when_free(open: OpenOptions) -> Result<Store, raft::Error> {
    loop {
        let open = open.clone();
        match raft_time::spawn_blocking(move || Store::open(open))
            .await
            .unwrap()
        {
            Err(raft::Error::InUse { .. }) => tokio::time::sleep(Duration::from_millis(10)).await,
            opened => return opened,
        }
    }
}

pub(crate) async fn open_session(handle: &MetadataHandle) -> Session {
    loop {
        match Session::open(handle, SessionOptions::default()).await {
            Ok(session) => return session,
            Err(error) => eprintln!("no session yet: {error}"),
        }
    }
}

pub(crate) fn create_bucket(name: &str) -> Command {
    Command::CreateBucket(CreateBucket {
        name: BucketName::new(name).unwrap(),
        owner: PrincipalName::new("owner").unwrap(),
    })
}

pub(crate) async fn create(session: &Session, name: &str) -> BucketId {
    match soon("a command", session.submit(create_bucket(name)))
        .await
        .unwrap()
    {
        Outcome::BucketCreated(bucket) => bucket,
        other => panic!("{name}: {other:?}"),
    }
}

/// Reads linearizably.
pub(crate) async fn exists(handle: &MetadataHandle, name: &str) -> bool {
    let view = soon("a read", async {
        loop {
            match handle.read().await {
                Ok(view) => return view,
                Err(error) => eprintln!("not read yet: {error}"),
            }
        }
    })
    .await;
    let name = BucketName::new(name).unwrap();
    let found = view.query(move |view| queries::bucket_by_name(view, &name)).await;
    found.unwrap().is_some()
}
