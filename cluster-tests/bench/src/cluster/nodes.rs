//! A three-node cluster. Each node is a process with its own directory.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::wait;

use crate::servers::{
    Holdfast, HoldfastSetup, ServerError, directory, free_address, output, write_master_key,
};
use crate::suite::{Plan, SuiteError};

/// How long the nodes may take until one of them leads.
const ELECTION_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);
/// Tries of a round in which leadership moves.
const ROUNDS: usize = 5;

/// Who leads, and since which term.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Leadership {
    pub(super) leader: usize,
    term: f64,
}

impl Leadership {
    /// A node that follows.
    pub(super) fn follower(self) -> usize {
        (self.leader + 1) % 3
    }
}

/// Three nodes, counted from 0.
pub(super) struct Nodes<'a> {
    plan: &'a Plan,
    /// `None` while a node is down.
    running: [Option<Holdfast>; 3],
    addresses: [SocketAddr; 3],
    peers: [SocketAddr; 3],
    /// Where the metadata of each node lie.
    data: [PathBuf; 3],
    /// Lines that say where the bytes of all of them lie.
    storage: String,
    /// Lines that the configuration of each node has beside what it needs.
    settings: String,
}

impl<'a> Nodes<'a> {
    /// Founds a cluster of this name, with the metadata of each node in the folder of that number, and waits until
    /// all are ready.
    pub(super) fn start(plan: &'a Plan, cluster: &str, data: [PathBuf; 3]) -> Result<Self, SuiteError> {
        // Bytes of another cluster are refused.
        Self::start_over(plan, directory(&plan.memory.join(cluster))?, data)
    }

    /// The same over the backends that these lines name.
    pub(super) fn start_over(
        plan: &'a Plan,
        storage: String,
        data: [PathBuf; 3],
    ) -> Result<Self, SuiteError> {
        let [a, b, c, d, e, f] = free_addresses::<6>()?;
        let mut nodes = Self {
            plan,
            running: [const { None }; 3],
            addresses: [a, b, c],
            peers: [d, e, f],
            data,
            storage,
            settings: String::new(),
        };
        let folder = nodes.folder();
        fs::create_dir_all(&folder)?;
        if !folder.join("pki").exists() {
            nodes.holdfast(&["pki", "init"])?;
            for number in 0..3 {
                nodes.holdfast(&["pki", "issue", &name(number)])?;
            }
            write_master_key(&folder.join("master.key"))?;
        }
        nodes.restart_all("")?;
        Ok(nodes)
    }

    /// Stops whoever runs, and starts all with these settings.
    pub(super) fn restart_all(&mut self, settings: &str) -> Result<(), SuiteError> {
        settings.clone_into(&mut self.settings);
        for node in &mut self.running {
            if let Some(node) = node.take() {
                node.stop()?;
            }
        }
        for number in 0..3 {
            self.launch(number)?;
        }
        for number in 0..3 {
            self.ready(number)?;
        }
        Ok(())
    }

    /// Starts a node that is down, and does not wait for it.
    pub(super) fn launch(&mut self, number: usize) -> Result<(), SuiteError> {
        let folder = self.folder();
        let file = |file: &str| folder.join("pki").join(file).display().to_string();
        let own = name(number);
        let peers = self.peers.iter().enumerate();
        let peers = peers.map(|(peer, address)| format!("{{name: {}, addr: \"{address}\"}}", name(peer)));
        let extra = format!(
            "node_name: {own}\ncluster:\n  peer_addr: \"{}\"\n  admin_addr: \"{}\"\n  peers: [{}]\n  secret_file: {}\n  \
             tls: {{ca_file: {}, cert_file: {}, key_file: {}}}\n{}",
            self.peers[number],
            free_address()?,
            peers.collect::<Vec<_>>().join(", "),
            file("cluster.secret"),
            file("ca.crt"),
            file(&format!("{own}.crt")),
            file(&format!("{own}.key")),
            self.settings,
        );
        let node = Holdfast::launch(&HoldfastSetup {
            binary: &self.plan.holdfast,
            folder: &folder.join(&own),
            storage: &self.storage,
            address: Some(self.addresses[number]),
            data: Some(&self.data[number]),
            master_key: Some(&folder.join("master.key")),
            extra: &extra,
        })?;
        self.running[number] = Some(node);
        Ok(())
    }

    /// Waits until a node is ready; how long that took from its start.
    pub(super) fn ready(&mut self, number: usize) -> Result<Duration, SuiteError> {
        let node = self.running[number].as_mut().ok_or(SuiteError::Down(number))?;
        node.wait_until_ready()?;
        Ok(node.ready_after)
    }

    /// Ends a node as a crash does.
    pub(super) fn kill(&mut self, number: usize) {
        if let Some(node) = self.running[number].take() {
            node.kill();
        }
    }

    /// A node that runs.
    pub(super) fn node(&self, number: usize) -> Result<&Holdfast, SuiteError> {
        self.running[number].as_ref().ok_or(SuiteError::Down(number))
    }

    /// Where a node serves, whether it runs or not.
    pub(super) fn address(&self, number: usize) -> SocketAddr {
        self.addresses[number]
    }

    /// Where all of them serve.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.addresses.to_vec()
    }

    /// The processes of those that run.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.running.iter().flatten().map(Holdfast::pid).collect()
    }

    /// Runs `holdfast admin`; its answer, where it has one.
    pub(super) fn admin(&self, arguments: &[&str]) -> Result<serde_json::Value, SuiteError> {
        let mut command = Command::new(&self.plan.holdfast);
        let said = output(
            command
                .args(["admin", "--json", "--data-dir"])
                .arg(&self.data[0])
                .args(arguments),
        )?;
        Ok(serde_json::from_slice(&said).unwrap_or_default())
    }

    /// A metric of a node.
    pub(super) fn metric(&self, number: usize, name: &'static str) -> Result<f64, SuiteError> {
        let value = self.node(number)?.metric(name);
        value.ok_or(SuiteError::Metric(name))
    }

    /// Waits for a node that leads, of several that believe to the one of the newest term.
    pub(super) fn leadership(&self) -> Result<Leadership, SuiteError> {
        let newest = || {
            let leaders = (0..3).filter_map(|number| {
                let node = self.running[number].as_ref()?;
                let leads = node.metric("holdfast_raft_leader")? > 0.0;
                let term = node.metric("holdfast_raft_term")?;
                leads.then_some(Leadership { leader: number, term })
            });
            leaders.max_by(|one, other| one.term.total_cmp(&other.term))
        };
        wait::blocking(ELECTION_LIMIT, POLL, newest).ok_or(SuiteError::NoLeader)
    }

    /// Measures, and measures anew if leadership has moved meanwhile: the figure would be that of another node.
    /// `measure` is told how often it was tried before.
    pub(super) fn steadily<T>(
        &self,
        mut measure: impl FnMut(Leadership, usize) -> Result<T, SuiteError>,
    ) -> Result<T, SuiteError> {
        for earlier in 0..ROUNDS {
            let before = self.leadership()?;
            let measured = measure(before, earlier)?;
            if self.leadership()? == before {
                return Ok(measured);
            }
        }
        Err(SuiteError::Restless(ROUNDS))
    }

    fn folder(&self) -> PathBuf {
        folder(self.plan)
    }

    fn holdfast(&self, arguments: &[&str]) -> Result<(), SuiteError> {
        let made = Command::new(&self.plan.holdfast)
            .args(arguments)
            .arg("--dir")
            .arg(self.folder().join("pki"))
            .output()?;
        if made.status.success() {
            return Ok(());
        }
        Err(SuiteError::Pki(
            String::from_utf8_lossy(&made.stderr).into_owned(),
        ))
    }
}

/// Distinct free addresses. The kernel may return the same port twice.
pub(super) fn free_addresses<const N: usize>() -> Result<[SocketAddr; N], ServerError> {
    loop {
        let mut addresses = Vec::new();
        for _ in 0..N {
            addresses.push(free_address()?);
        }
        let mut ports: Vec<_> = addresses.iter().map(SocketAddr::port).collect();
        ports.sort_unstable();
        ports.dedup();
        if ports.len() == N
            && let Ok(addresses) = addresses.try_into()
        {
            return Ok(addresses);
        }
    }
}

/// The folder of a cluster: certificates, configurations, logs.
pub(super) fn folder(plan: &Plan) -> PathBuf {
    plan.disk.join("cluster")
}

/// Folders for the metadata of three nodes.
pub(super) fn data_in(folder: &Path) -> [PathBuf; 3] {
    [0, 1, 2].map(|number| folder.join(format!("data-{}", name(number))))
}

pub(super) fn name(number: usize) -> String {
    format!("node-{}", number + 1)
}
