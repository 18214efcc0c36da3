//! Supervises the nodes of a multi-node demo as child processes.
//!
//! The demo starts the nodes, restarts any that exit, and shuts them down gracefully. It serves no requests itself. The
//! kernel kills the nodes when the demo exits for any reason.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use node_config::{Places, Problems};
use node_server::http::{BindError, bind};
use node_server::supervisor::{Signal, Signals};
use rustix::process::{Pid, Signal as Posix};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{ChildStdout, Command};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::folder::{io_error, name};
use super::{Demo, DemoError, Place, Welcome};
use crate::cli::print_line;

/// Environment variables for the credentials, which keep them out of process lists. Also passed to the nodes.
pub(super) const ACCESS_KEY: &str = "HOLDFAST_DEMO_ACCESS_KEY";
pub(super) const SECRET_KEY: &str = "HOLDFAST_DEMO_SECRET_KEY";

/// Restart delay: long enough to notice, short enough not to be annoying.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of exits without becoming ready after which a node is considered broken.
const TRIES: u32 = 5;
/// Number of stop signals after which the demo stops waiting for its nodes. The second aborts their requests.
const IMPATIENT: u32 = 3;
/// Lines of a node's log that are shown when it does not start.
const LAST_LINES: usize = 5;

/// Failure of a multi-node demo.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodesError {
    /// The overlay is wrong.
    #[error(transparent)]
    Config(#[from] Problems),
    /// A port is taken.
    #[error("{0}; use --port to choose other ports")]
    Port(#[from] BindError),
    /// A log could not be opened.
    #[error(transparent)]
    Folder(#[from] DemoError),
    /// A process could not be started or listened to.
    #[error("cannot {action}: {source}")]
    Process {
        /// What was tried.
        action: &'static str,
        /// Why it failed.
        source: io::Error,
    },
    /// A node did not start.
    #[error("{node} failed to start ({status}); last lines of {}:\n{last}", log.display())]
    Refused {
        /// Its name.
        node: String,
        /// How its process ended.
        status: ExitStatus,
        /// Its log.
        log: PathBuf,
        /// The last lines of that.
        last: String,
    },
    /// A node that served does not come back.
    #[error("{node} exited {} times without becoming ready again; see {}", TRIES, log.display())]
    Lost {
        /// Its name.
        node: String,
        /// Its log.
        log: PathBuf,
    },
}

fn failed(action: &'static str) -> impl FnOnce(io::Error) -> NodesError {
    move |source| NodesError::Process { action, source }
}

/// Runs all nodes of a demo until a signal tells it to stop.
///
/// # Errors
/// They could not start, or one of them could not go on. None is left in either case.
pub(crate) fn run(demo: &Demo) -> Result<(), NodesError> {
    // Spawn from the main thread only: the parent-death signal fires when the spawning thread exits.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(failed("start a runtime"))?;
    runtime.block_on(async {
        let welcome = check(demo)?;
        let mut signals = Signals::of_process().map_err(failed("receive signals"))?;
        let mut nodes = Nodes {
            program: std::env::current_exe().map_err(failed("locate this executable"))?,
            demo,
            welcome,
            running: BTreeMap::new(),
            places: BTreeMap::new(),
            failures: BTreeMap::new(),
            events: JoinSet::new(),
        };
        let ended = nodes.run(&mut signals).await;
        nodes.stop(&mut signals).await;
        ended
    })
}

/// Finds what would keep a node from starting before one is started.
fn check(demo: &Demo) -> Result<Option<Welcome>, NodesError> {
    let mut welcome = None;
    for number in 1..=demo.nodes() {
        let loaded = demo.loader(number).load()?;
        if let Some(problems) = Places::of(&loaded.config.cluster).problems() {
            return Err(problems.into());
        }
        let node = &loaded.config.node;
        let cluster = node.cluster.iter();
        let of_cluster = cluster.flat_map(|cluster| [&cluster.peer_addr, &cluster.admin_addr]);
        let website = &node.website.listen_addr;
        for address in of_cluster.chain([&node.server.listen_addr]).chain(website) {
            // Taken for a moment only.
            drop(bind(address)?);
        }
        if number == 1 {
            welcome = demo.welcome(&loaded);
        }
    }
    Ok(welcome)
}

struct Nodes<'a> {
    program: PathBuf,
    demo: &'a Demo,
    welcome: Option<Welcome>,
    /// The processes that live, by number.
    running: BTreeMap<u32, Pid>,
    /// Where the nodes serve that have said so in this demo.
    places: BTreeMap<u32, Place>,
    /// How often a node has died since it served.
    failures: BTreeMap<u32, u32>,
    events: JoinSet<Event>,
}

/// What happens to a node.
enum Event {
    Serves(u32, SocketAddr),
    /// It will not say that it serves: it has ended before.
    Silent,
    Ended(u32, io::Result<ExitStatus>),
    /// Its pause is over.
    Again(u32),
}

impl Nodes<'_> {
    /// Starts all, and keeps them running until told to stop.
    async fn run(&mut self, signals: &mut Signals) -> Result<(), NodesError> {
        for number in 1..=self.demo.nodes() {
            let log = self.demo.folder.log(number);
            let mut anew = OpenOptions::new();
            anew.write(true).create(true).truncate(true).mode(0o600);
            anew.open(&log).map_err(io_error("write", &log))?;
            self.start(number)?;
        }
        loop {
            tokio::select! {
                signal = signals.next() => match signal {
                    Signal::Stop => return Ok(()),
                    Signal::Reload => self.send(Posix::HUP),
                    Signal::TellDigest => self.send(Posix::USR1),
                },
                Some(Ok(event)) = self.events.join_next() => self.happened(event)?,
            }
        }
    }

    fn happened(&mut self, event: Event) -> Result<(), NodesError> {
        match event {
            Event::Serves(number, address) => self.serves(number, address),
            Event::Silent => {}
            Event::Again(number) => self.start(number)?,
            Event::Ended(number, status) => {
                self.running.remove(&number);
                self.ended(number, status.map_err(failed("wait for a node"))?)?;
            }
        }
        Ok(())
    }

    fn start(&mut self, number: u32) -> Result<(), NodesError> {
        let log = self.demo.folder.log(number);
        let log = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&log)
            .map_err(io_error("write", &log))?;
        let mut command = Command::new(&self.program);
        command
            .arg("demo-node")
            .args(["--number", &number.to_string()])
            .args(["--parent", &std::process::id().to_string()])
            .args(["--port", &self.demo.port.to_string()])
            .arg("--data")
            .arg(self.demo.data())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            // Ctrl-C is for the demo, which stops the nodes in order.
            .process_group(0)
            .kill_on_drop(true);
        if let Some(overlay) = &self.demo.overlay {
            command.arg("--config").arg(overlay);
        }
        match &self.demo.given {
            Some(given) => command
                .env(ACCESS_KEY, &given.access_key)
                .env(SECRET_KEY, given.secret_key.expose()),
            None => command.env_remove(ACCESS_KEY).env_remove(SECRET_KEY),
        };
        let mut child = command.spawn().map_err(failed("start a node"))?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        self.running.extend(pid.map(|pid| (number, pid)));
        let said = child.stdout.take();
        self.events.spawn(serving(number, said));
        self.events
            .spawn(async move { Event::Ended(number, child.wait().await) });
        Ok(())
    }

    fn serves(&mut self, number: u32, address: SocketAddr) {
        let pid = self.running.get(&number).map(|pid| pid.as_raw_nonzero().get());
        let pid = pid.map(i32::cast_unsigned);
        let all = self.demo.nodes() as usize;
        let before = self.places.len();
        self.places.insert(number, Place { address, pid });
        self.failures.remove(&number);
        if before == all {
            eprintln!(
                "{} is ready again (pid {})",
                name(number),
                pid.unwrap_or_default()
            );
        } else if self.places.len() == all {
            if let Some(welcome) = &self.welcome {
                let places: Vec<_> = self.places.values().copied().collect();
                eprintln!("{}", welcome.at(&places));
            }
            if let Err(error) = print_line("ready") {
                eprintln!("holdfast: cannot report that the demo is ready: {error}");
            }
        }
    }

    /// Handles an unexpected exit of a node.
    fn ended(&mut self, number: u32, status: ExitStatus) -> Result<(), NodesError> {
        let log = self.demo.folder.log(number);
        // A killed node can be restarted; one that refused to start would only refuse again.
        if !self.places.contains_key(&number) && status.signal().is_none() {
            return Err(NodesError::Refused {
                node: name(number),
                status,
                last: last_lines(&log),
                log,
            });
        }
        let failures = self.failures.entry(number).or_default();
        *failures += 1;
        if *failures >= TRIES {
            return Err(NodesError::Lost {
                node: name(number),
                log,
            });
        }
        eprintln!("{} exited ({status}); restarting it", name(number));
        self.events.spawn(async move {
            sleep(PAUSE).await;
            Event::Again(number)
        });
        Ok(())
    }

    fn send(&self, signal: Posix) {
        for pid in self.running.values() {
            // It may have ended by itself meanwhile.
            let _ = rustix::process::kill_process(*pid, signal);
        }
    }

    /// Stops all that run, and waits for them.
    async fn stop(&mut self, signals: &mut Signals) {
        self.send(Posix::TERM);
        let mut told = 1;
        while !self.running.is_empty() {
            tokio::select! {
                () = signals.stop() => {
                    told += 1;
                    if told == IMPATIENT {
                        return;
                    }
                    self.send(Posix::TERM);
                }
                Some(event) = self.events.join_next() => {
                    if let Ok(Event::Ended(number, _)) = event {
                        self.running.remove(&number);
                    }
                }
            }
        }
    }
}

/// Waits for a node to print its S3 address.
async fn serving(number: u32, said: Option<ChildStdout>) -> Event {
    let mut line = String::new();
    if let Some(said) = said {
        // A read error counts as no output; the exit of the process is detected separately.
        let _ = BufReader::new(said).read_line(&mut line).await;
    }
    match line.trim().parse() {
        Ok(address) => Event::Serves(number, address),
        Err(_) => Event::Silent,
    }
}

fn last_lines(log: &std::path::Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(LAST_LINES)..].join("\n")
}

/// Ties this process to that of the demo: it is killed when that ends, however it ends.
///
/// # Errors
/// The demo is gone already, or the kernel refuses.
pub(crate) fn live_no_longer_than(parent: i32) -> io::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(Posix::KILL))?;
    // It may have ended before the kernel was told.
    let present = rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get());
    if present == Some(parent) {
        return Ok(());
    }
    Err(io::Error::other("the demo process has exited"))
}
