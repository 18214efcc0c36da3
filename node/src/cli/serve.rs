//! `holdfast serve` and `holdfast demo`: runs a node in this process.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use node_config::{Loaded, Loader, NodeConfig, Problem, Problems, protection};
use node_server::http::{BindError, try_bind};
use node_server::supervisor::{Process, Reload, RunError, raise_descriptor_limit, run};
use node_server::telemetry::{LogError, Logs, Metrics, MetricsError, RequestLog, report_panics};

use super::demo::nodes::live_no_longer_than;
use super::demo::{Demo, Place};
use super::{ownership, print_line, variables};
use crate::assembly::{NodeAssembly, PassThroughAssembly, Sizes};

/// How long process exit waits for blocked threads.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of threads blocked on the metadata disk. It cannot serve more queries at once, so further ones would
/// only queue in the kernel. Each backend has its own threads, so a hung backend disk blocks neither metadata queries
/// nor other backends.
const BLOCKING_THREADS: usize = 128;

/// Failure to start or run a node.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error(transparent)]
    Config(#[from] Problems),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Metrics(#[from] MetricsError),
    #[error("cannot start threads: {0}")]
    Runtime(io::Error),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error("{0}; use --port to choose another port")]
    DemoPort(BindError),
    #[error("cannot tie this node to the demo process: {0}")]
    Parent(io::Error),
}

impl StartError {
    /// Omits the text of a rejected file, because a service's standard error is its log.
    pub(super) fn redacted(self) -> Self {
        match self {
            Self::Config(problems) => Self::Config(problems.redacted()),
            other => other,
        }
    }
}

/// Runs a node on the configuration that `loader` reads. `used_variables` are those that the caller has read itself.
pub(super) fn serve(
    used_variables: &[&str],
    loader: impl Fn() -> Loader + Send + Sync + 'static,
) -> Result<(), StartError> {
    let mut loaded = loader().load_here(local_problems)?;
    loaded
        .warnings
        .extend(protection::undecided_encryption(&loaded.config));
    loaded
        .warnings
        .extend(variables::unused(&loaded.config.cluster.file, used_variables));
    let reload: Reload = Arc::new(move || loader().load());
    start(loaded, reload, |_| {})
}

/// What keeps the node from starting on this machine, as this user.
fn local_problems(node: &NodeConfig) -> Vec<Problem> {
    let mut problems = taken_ports(node);
    problems.extend(ownership::refuse_root(node));
    problems
}

/// Reports each listen address that cannot be bound, by its configuration key.
fn taken_ports(node: &NodeConfig) -> Vec<Problem> {
    let metrics = node.metrics.as_ref().and_then(|metrics| metrics.address.as_ref());
    let cluster = node.cluster.as_ref();
    let ports = [
        ("server.listen_addr", Some(&node.server.listen_addr)),
        ("metrics.address", metrics),
        ("cluster.peer_addr", cluster.map(|cluster| &cluster.peer_addr)),
        ("cluster.admin_addr", cluster.map(|cluster| &cluster.admin_addr)),
    ];
    let named = ports
        .into_iter()
        .filter_map(|(key, address)| Some((key, address?)));
    named
        .filter_map(|(key, address)| Some(Problem::new(key, try_bind(address).err()?.to_string())))
        .collect()
}

/// Runs the only node of a demo, and says `ready` on standard output.
pub(super) fn demo(demo: Demo) -> Result<(), StartError> {
    let loaded = demo
        .loader(1)
        .load_here(|node| Vec::from_iter(ownership::refuse_root(node)))?;
    let welcome = demo.welcome(&loaded);
    let data = demo.data().to_owned();
    let reload: Reload = Arc::new(move || demo.loader(1).load());
    let ended = start(loaded, reload, move |address| {
        if let Some(welcome) = welcome {
            eprintln!("{}", welcome.at(&[Place { address, pid: None }]));
        }
        if let Err(error) = print_line("ready") {
            tracing::error!(%error, "cannot report that the demo is ready");
        }
    });
    match ended {
        Ok(()) => eprintln!("{}", stopped(&data)),
        Err(StartError::Run(RunError::Bind(taken))) => return Err(StartError::DemoPort(taken)),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Runs one of several nodes of a demo, and says on standard output where it serves.
pub(super) fn demo_node(demo: Demo, number: u32, parent: i32) -> Result<(), StartError> {
    live_no_longer_than(parent).map_err(StartError::Parent)?;
    let loaded = demo
        .loader(number)
        .load_here(|node| Vec::from_iter(ownership::refuse_root(node)))?;
    let reload: Reload = Arc::new(move || demo.loader(number).load());
    start(loaded, reload, |address| {
        if let Err(error) = print_line(&address.to_string()) {
            tracing::error!(%error, "cannot report this node's address to the demo");
        }
    })
}

/// The demo's final message. The leading newline ends the line on which a terminal echoed `^C`.
pub(super) fn stopped(data: &Path) -> String {
    format!("\nHoldfast has stopped. Its data is kept in {}.", data.display())
}

fn start(
    mut loaded: Loaded,
    reload: Reload,
    ready: impl FnOnce(SocketAddr) + Send,
) -> Result<(), StartError> {
    // Dropped last, since dropping it writes the lines that still wait.
    let logs = Logs::with_traces(&loaded.config.node)?;
    report_panics();
    loaded.config.node.server.max_connections = Sizes::of(&loaded.config.node).connections;
    raise_descriptor_limit(loaded.config.node.server.max_connections);
    let metrics = Metrics::install()?;
    for warning in &loaded.warnings {
        tracing::warn!(%warning, "configuration");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("node")
        .max_blocking_threads(BLOCKING_THREADS)
        .build()
        .map_err(StartError::Runtime)?;
    let observer = RequestLog::with_labels(loaded.config.node.request_labels);
    let ready = Box::new(ready);
    let logs = Some(&logs);
    let ended = match loaded.config.node.pass_through.clone() {
        Some(settings) => {
            let assembly = PassThroughAssembly { observer, settings };
            runtime.block_on(run(Process {
                loaded,
                assembly,
                reload,
                ready,
                metrics,
                logs,
            }))
        }
        None => runtime.block_on(run(Process {
            loaded,
            assembly: NodeAssembly { observer },
            reload,
            ready,
            metrics,
            logs,
        })),
    };
    // A thread that is still blocked at this point is waiting for a hung disk.
    runtime.shutdown_timeout(EXIT_TIMEOUT);
    Ok(ended?)
}
