//! The three-node cluster that `holdfast init` and `holdfast join` set up, with its configuration unchanged.
//!
//! Unless [`InitOptions`] say otherwise, it serves plain HTTP, like the servers that it is compared with.

use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;
use cluster_tests_provider::BUCKET;

use super::nodes::{free_addresses, name};
use super::{HOST, head, send_all};
use crate::cpu;
use crate::endpoint::{Endpoint, trusting};
use crate::presign::Presigner;
use crate::report::{Figure, Goal};
use crate::servers::Holdfast;
use crate::suite::SuiteError;

/// Limit for each step of the setup, and for an election.
const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// Options of `holdfast init`, and additions to what it writes.
#[derive(Clone, Default)]
pub(super) struct InitOptions {
    pub(super) tls: bool,
    pub(super) console: bool,
    /// Lines of YAML that are appended to each node's configuration file.
    pub(super) node_settings: [String; 3],
}

/// Three running nodes with an empty [`BUCKET`].
pub(super) struct InitCluster {
    pub(super) machines: [Machine; 3],
    /// In the order of `machines`.
    pub(super) nodes: Vec<Holdfast>,
    pub(super) signer: Presigner,
}

/// The directory and ports of a node.
pub(super) struct Machine {
    pub(super) folder: PathBuf,
    pub(super) peer: SocketAddr,
    pub(super) name: String,
    s3: SocketAddr,
    admin: SocketAddr,
    /// `None` for a baseline of release 0.7.0 or earlier, which has plain HTTP and metrics on the S3 port by default.
    metrics: Option<SocketAddr>,
    has_tls: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) address: SocketAddr,
    term: u64,
}

impl InitCluster {
    /// Replaces the directory `init` in `disk` with a new cluster.
    pub(super) fn start(binary: &Path, disk: &Path) -> Result<Self, SuiteError> {
        Self::start_with_options(binary, disk, InitOptions::default())
    }

    pub(super) fn start_with_options(
        binary: &Path,
        disk: &Path,
        options: InitOptions,
    ) -> Result<Self, SuiteError> {
        Self::launch(binary, disk, options, |_| Command::new(binary))
    }

    /// Like [`start`](Self::start). `launcher` gets a node's directory and returns the command that runs `binary`.
    pub(super) fn start_with(
        binary: &Path,
        disk: &Path,
        launcher: impl Fn(&Path) -> Command,
    ) -> Result<Self, SuiteError> {
        Self::launch(binary, disk, InitOptions::default(), launcher)
    }

    fn launch(
        binary: &Path,
        disk: &Path,
        options: InitOptions,
        launcher: impl Fn(&Path) -> Command,
    ) -> Result<Self, SuiteError> {
        let folder = std::path::absolute(disk.join("init"))?;
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        let help = Command::new(binary).args(["init", "--help"]).output()?;
        let has_metrics_option = String::from_utf8_lossy(&help.stdout).contains("--metrics-address");
        let addresses: [SocketAddr; 12] = free_addresses()?;
        let machines = [0, 1, 2].map(|number: usize| Machine {
            folder: folder.join(name(number)),
            name: name(number),
            s3: addresses[number],
            peer: addresses[3 + number],
            admin: addresses[6 + number],
            metrics: has_metrics_option.then_some(addresses[9 + number]),
            has_tls: options.tls,
        });
        let signer = set_up(binary, &machines, &options)?;
        for (machine, lines) in machines.iter().zip(&options.node_settings) {
            let mut file = File::options().append(true).open(machine.config())?;
            file.write_all(lines.as_bytes())?;
        }
        let mut nodes = Vec::new();
        for machine in &machines {
            nodes.push(machine.serve(launcher(&machine.folder))?);
        }
        for node in &mut nodes {
            node.wait_until_ready()?;
        }
        let cluster = Self {
            machines,
            nodes,
            signer,
        };
        let create = head(&cluster.signer, "PUT", &format!("/{BUCKET}"), 0);
        send_all(
            "create the bucket",
            cluster.leader_endpoint()?,
            vec![create],
            Vec::new(),
        )?;
        Ok(cluster)
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Holdfast::pid).collect()
    }

    /// The highest peak of a running node since its start.
    pub(super) fn peak_memory(&self, title: &str, goal: Goal) -> Figure {
        let pids = self.pids();
        Figure {
            name: format!("peak memory of a node, {title}"),
            value: cpu::peak_mebibytes(&pids),
            unit: "MiB",
            goal,
            detail: pids
                .iter()
                .map(|pid| serde_json::json!(cpu::memory(*pid)))
                .collect(),
        }
    }

    /// Kills the node first, because it could still read deleted files that it has open.
    pub(super) fn restart_with_empty_disk(&mut self, binary: &Path, number: usize) -> Result<(), SuiteError> {
        let machine = &self.machines[number];
        self.nodes.remove(number).kill();
        fs::remove_dir_all(machine.disk())?;
        fs::create_dir(machine.disk())?;
        self.nodes.insert(number, machine.serve(Command::new(binary))?);
        Ok(self.nodes[number].wait_until_ready()?)
    }

    /// Stops a node cleanly, starts it again, and waits until it is ready.
    pub(super) fn restart(&mut self, binary: &Path, number: usize) -> Result<(), SuiteError> {
        self.nodes.remove(number).stop()?;
        let node = self.machines[number].serve(Command::new(binary))?;
        self.nodes.insert(number, node);
        Ok(self.nodes[number].wait_until_ready()?)
    }

    /// Stops all nodes cleanly, and only then starts them again. Waits until they are ready.
    pub(super) fn restart_all(&mut self, binary: &Path) -> Result<(), SuiteError> {
        for node in self.nodes.drain(..) {
            node.stop()?;
        }
        for machine in &self.machines {
            self.nodes.push(machine.serve(Command::new(binary))?);
        }
        for node in &mut self.nodes {
            node.wait_until_ready()?;
        }
        Ok(())
    }

    /// Kills the nodes and deletes their directories.
    pub(super) fn remove(self) -> std::io::Result<()> {
        drop(self.nodes);
        self.machines
            .iter()
            .try_for_each(|machine| fs::remove_dir_all(&machine.folder))
    }

    /// The password of the login `admin`, if `init` has set up the console.
    pub(super) fn console_password(&self) -> Option<String> {
        let printed = self.machines[0].read("setup.log");
        let (_, rest) = printed.split_once(" and the password ")?;
        rest.lines().next().map(str::to_owned)
    }

    pub(super) fn leader_endpoint(&self) -> Result<Endpoint, SuiteError> {
        let address = self.leader()?.address;
        let leader = self.nodes.iter().find(|node| node.address == address);
        leader.map(Holdfast::endpoint).ok_or(SuiteError::NoLeader)
    }

    /// Waits for a leader. Reads the logs, because `/metrics` crashes a node under Valgrind 3.19: rustix reads the
    /// vDSO, which Valgrind unmaps.
    pub(super) fn leader(&self) -> Result<Leader, SuiteError> {
        let newest = || {
            let leaders = self.machines.iter().filter_map(|machine| {
                let term = leading_term(&machine.read("holdfast.log"))?;
                Some(Leader {
                    address: machine.s3,
                    term,
                })
            });
            leaders.max_by_key(|leader| leader.term)
        };
        wait::blocking(LIMIT, POLL, newest).ok_or(SuiteError::NoLeader)
    }
}

impl Machine {
    /// The directory of the node's replicas.
    pub(super) fn disk(&self) -> PathBuf {
        self.folder.join("state/objects")
    }

    /// `holdfast admin --json` for this node.
    pub(super) fn admin_command(&self, binary: &Path) -> Command {
        let mut command = Command::new(binary);
        command.args(["admin", "--json", "--config"]).arg(self.config());
        command
    }

    pub(super) fn config(&self) -> PathBuf {
        self.folder.join("config/config.yaml")
    }

    fn serve(&self, command: Command) -> Result<Holdfast, SuiteError> {
        let mut node = Holdfast::serve(command, &self.config(), &self.folder, self.s3)?;
        node.metrics_address = self.metrics.unwrap_or(self.s3);
        if self.has_tls {
            node.tls = Some(trusting(&self.folder.join("config/keys/ca.crt"))?);
        }
        Ok(node)
    }

    /// Starts `holdfast init` or `holdfast join`.
    fn spawn_setup(&self, binary: &Path, arguments: &[&str]) -> Result<Process, SuiteError> {
        fs::create_dir_all(&self.folder)?;
        let mut command = Command::new(binary);
        command.args(arguments).arg("--name").arg(&self.name);
        command.args(["--address", "127.0.0.1", "--listen", "127.0.0.1"]);
        command.arg("--config-dir").arg(self.folder.join("config"));
        command.arg("--state-dir").arg(self.folder.join("state"));
        command.arg("--s3-port").arg(self.s3.port().to_string());
        command.arg("--peer-port").arg(self.peer.port().to_string());
        command.arg("--admin-port").arg(self.admin.port().to_string());
        if let Some(address) = self.metrics {
            command.arg("--metrics-address").arg(address.to_string());
        }
        command.stdout(File::create(self.folder.join("setup.out"))?);
        command.stderr(File::create(self.folder.join("setup.log"))?);
        Ok(Process(command.spawn()?))
    }

    fn setup_error(&self) -> SuiteError {
        SuiteError::Init(self.read("setup.log"))
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.join(file)).unwrap_or_default()
    }
}

/// Writes the nodes' configurations, and returns a signer with the S3 key that `init` prints.
fn set_up(binary: &Path, machines: &[Machine; 3], options: &InitOptions) -> Result<Presigner, SuiteError> {
    let [first, others @ ..] = machines;
    let mut init = vec!["init"];
    init.extend(options.console.then_some("--console"));
    if options.tls {
        init.push("--tls");
    } else {
        init.extend(first.metrics.map(|_| "--no-tls"));
    }
    let mut processes = vec![first.spawn_setup(binary, &init)?];
    let invitations = wait::blocking(LIMIT, POLL, || {
        let printed = first.read("setup.out");
        (join_arguments(&printed).len() == others.len()).then_some(printed)
    });
    let invitations = invitations.ok_or_else(|| first.setup_error())?;
    for (machine, arguments) in others.iter().zip(join_arguments(&invitations)) {
        processes.push(machine.spawn_setup(binary, &arguments)?);
    }
    for (machine, process) in machines.iter().zip(&mut processes).rev() {
        let status = wait::blocking(LIMIT, POLL, || process.0.try_wait().transpose());
        if !status.transpose()?.is_some_and(|status| status.success()) {
            return Err(machine.setup_error());
        }
    }
    let printed = first.read("setup.out");
    let variable = |prefix: &str| {
        let value = printed.lines().find_map(|line| line.strip_prefix(prefix));
        value.ok_or_else(|| SuiteError::Init(format!("its output has no line {prefix}")))
    };
    let access_key = variable("AWS_ACCESS_KEY_ID=")?;
    let secret_key = variable("AWS_SECRET_ACCESS_KEY=")?;
    Ok(Presigner::new(access_key, secret_key, HOST))
}

/// The arguments of each complete `holdfast join` line.
fn join_arguments(printed: &str) -> Vec<Vec<&str>> {
    printed
        .split_inclusive('\n')
        .filter(|line| line.starts_with("holdfast join ") && line.ends_with('\n'))
        .map(|line| line.split_whitespace().skip(1).collect())
        .collect()
}

/// The node's term, if it is the leader at the end of its log.
fn leading_term(log: &str) -> Option<u64> {
    let line = log
        .lines()
        .rfind(|line| line.contains("\"leadership changed\""))?;
    let change: serde_json::Value = serde_json::from_str(line).ok()?;
    change["term"].as_u64().filter(|_| change["role"] == "Leader")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_join_line_is_ignored() {
        let printed = "holdfast join 127.0.0.1:9100 hfinit-a\nholdfast join 127.0.0.1:9100 hfi";
        assert_eq!(join_arguments(printed), [["join", "127.0.0.1:9100", "hfinit-a"]]);
    }

    #[test]
    fn the_last_leadership_change_counts() {
        let leads = r#"{"message":"leadership changed","term":3,"leader":1,"role":"Leader"}"#;
        let follows = r#"{"message":"leadership changed","term":4,"role":"Follower"}"#;
        assert_eq!(leading_term(&format!("{leads}\n==7== Warning\n")), Some(3));
        assert_eq!(leading_term(&format!("{leads}\n{follows}\n")), None);
    }
}
