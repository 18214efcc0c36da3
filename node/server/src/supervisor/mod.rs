//! Runs the process from start to exit: listeners, signals, reloads and service manager notifications.
//!
//! The supervisor follows the sequence in [`crate::lifecycle`] and knows nothing of the node's internals. It
//! stops every task that it starts.

mod announce;
mod certificate;
mod limits;
mod running;
mod signals;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::join_all;
use node_common::{Failure, chain};
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;
use tokio::time::interval;

use crate::http::{BindError, Drained, Health, Listener, NoSurface, Routes, Server, ServerOptions, bind};
use crate::lifecycle::{Assemble, AssembleError, Assembled};
use crate::telemetry::{Logs, Metrics, UPKEEP};
use announce::{Announcer, Repeated};
use certificate::ListenerCertificate;
use node_config::tls::TlsError;
use node_config::{Loaded, Problems};
use running::{Running, STOP_LIMIT};
pub use signals::{Signal, Signals};

pub use limits::raise_descriptor_limit;

/// Reads the configuration again.
pub type Reload = Arc<dyn Fn() -> Result<Loaded, Problems> + Send + Sync>;

/// What a process is made of.
pub struct Process<'a, A> {
    /// Its configuration.
    pub loaded: Loaded,
    /// Puts the node together.
    pub assembly: A,
    /// Reads the configuration again, at SIGHUP.
    pub reload: Reload,
    /// Called once requests are served, with the address of the S3 listener.
    pub ready: Box<dyn FnOnce(SocketAddr) + Send + 'a>,
    /// Its metrics.
    pub metrics: Metrics,
    /// Its log; `None` where somebody else owns it.
    pub logs: Option<&'a Logs>,
}

/// Why a process ended otherwise than it was told to.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A port could not be taken.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// A file of TLS cannot be used.
    #[error("server.tls: {0}")]
    Tls(#[from] TlsError),
    /// Signals cannot be received.
    #[error("cannot install signal handlers: {0}")]
    Signals(io::Error),
    /// The node did not start.
    #[error("cannot start: {}", chain(&**.0))]
    Assemble(AssembleError),
    /// The node could not go on.
    #[error("cannot continue: {0}")]
    Failed(Failure),
}

impl RunError {
    /// Whether every start will end like this one until an operator has done something.
    #[must_use]
    pub fn is_for_operator(&self) -> bool {
        matches!(self.failure(), Some(Failure::ForOperator(_)))
    }

    /// Whether the process should restart itself.
    #[must_use]
    pub fn is_restart(&self) -> bool {
        matches!(self.failure(), Some(Failure::Restart(_)))
    }

    fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Failed(failure) => Some(failure),
            Self::Assemble(error) => error.downcast_ref(),
            _ => None,
        }
    }
}

/// Runs a process until a signal tells it to stop.
///
/// # Errors
/// It could not start, or could not go on.
pub async fn run<A: Assemble>(process: Process<'_, A>) -> Result<(), RunError> {
    let signals = Signals::of_process().map_err(RunError::Signals)?;
    run_with(process, signals).await
}

pub(crate) async fn run_with<A: Assemble>(
    process: Process<'_, A>,
    mut signals: Signals,
) -> Result<(), RunError> {
    let Process {
        loaded,
        assembly,
        reload,
        ready,
        metrics,
        logs,
    } = process;
    let node = loaded.config.node.clone();

    let _alive = Repeated::alive();
    let starting = Repeated::starting();

    // Everything that can be refused is refused before the first connection is accepted.
    let certificate = node
        .server
        .tls
        .clone()
        .map(ListenerCertificate::load)
        .transpose()?;
    let tls = certificate
        .as_ref()
        .map(|certificate| Arc::clone(&certificate.tls));
    let s3_listener = bind(&node.server.listen_addr)?;
    let metrics_address = node.metrics.as_ref().and_then(|metrics| metrics.address.as_ref());
    let metrics_listener = metrics_address.map(bind).transpose()?;
    let admin_listener = node.admin_api_addr.as_ref().map(bind).transpose()?;
    let console_listener = node.console.listen_addr.as_ref().map(bind).transpose()?;
    let website_address = node.website.listen_addr.as_ref();
    let website_listener = website_address.map(bind).transpose()?;

    let health = Health::default();
    let surface = Arc::new(SetOnce::new());
    let options = ServerOptions::from(&node.server);
    let address = s3_listener.address();
    let routes = Routes::of_s3_listener(&loaded.config, health.clone(), &metrics);
    let mut reloadable = vec![routes.clone()];
    let server = Server::start(s3_listener, tls.clone(), options, routes, Arc::clone(&surface));
    let websites = website_listener.map(|listener| {
        tracing::info!(address = %listener.address(), "serving websites");
        let routes = Routes::of_website_listener(&loaded.config, health.clone(), &metrics);
        reloadable.push(routes.clone());
        Server::start(listener, tls.clone(), options, routes, Arc::clone(&surface))
    });
    let routes = Routes::of_metrics_listener(&loaded.config, health.clone(), &metrics);
    let _metrics_server = metrics_listener.map(|listener| serve_metrics(listener, options, routes));
    let mut serve = |listener: Listener, what: &str, routes: Routes| {
        tracing::info!(address = %listener.address(), "serving {what}");
        reloadable.push(routes.clone());
        Server::start(
            listener,
            tls.clone(),
            options,
            routes,
            Arc::new(SetOnce::from(NoSurface)),
        )
    };
    let routes = Routes::of_admin_listener(&loaded.config, health.clone(), &metrics);
    let _admin_server = admin_listener.map(|listener| serve(listener, "the admin API", routes));
    let routes = Routes::of_console_listener(&loaded.config, health.clone(), &metrics);
    let _console_server = console_listener.map(|listener| serve(listener, "the console", routes));
    let _upkeep = Upkeep::start(metrics);
    tracing::info!(%address, tls = tls.is_some(), node = %node.name, version = env!("CARGO_PKG_VERSION"), "starting");

    let announcer = Announcer;
    let assembled = tokio::select! {
        assembled = assembly.assemble(loaded.config.clone()) => assembled.map_err(RunError::Assemble)?,
        () = signals.stop() => {
            announcer.stopping(STOP_LIMIT);
            tracing::info!("stopped before the node had started");
            return Ok(());
        }
    };
    drop(starting);
    let Assembled { s3, lifecycle } = assembled;
    // Set here and nowhere else, so it was empty.
    let _ = surface.set(s3);
    health.assembled(Arc::clone(&lifecycle));
    announcer.ready();
    tracing::info!(%address, "serving");
    ready(address);

    let running = Running {
        started_with: loaded.effective,
        routes: reloadable,
        backend_secrets: node.backend_secrets.clone(),
        lifecycle,
        reload,
        tls: certificate.map(Arc::new),
        logs,
        announcer,
    };
    running
        .until_stopped(&mut signals)
        .await
        .map_err(RunError::Failed)?;

    health.stopping();
    let phases = [node.server.shutdown_delay, node.server.drain_timeout, STOP_LIMIT];
    announcer.stopping(phases.iter().sum());
    let servers: Vec<_> = websites.into_iter().chain([server]).collect();
    servers.iter().for_each(Server::leave);
    tracing::info!(delay_s = node.server.shutdown_delay.as_secs_f64(), "stopping");
    running.leave(&mut signals, node.server.shutdown_delay).await;
    let limit = node.server.drain_timeout;
    let draining = join_all(servers.into_iter().map(move |server| server.drain(limit)));
    tokio::select! {
        all = draining => for drained in all {
            if let Drained::Cut(connections) = drained {
                tracing::warn!(connections, "requests took longer than server.drain_timeout");
            }
        },
        () = signals.stop() => tracing::warn!("received another stop signal: aborting requests"),
    }
    running.stop(&mut signals).await;
    tracing::info!("stopped");
    Ok(())
}

fn serve_metrics(listener: Listener, options: ServerOptions, routes: Routes) -> Server<NoSurface> {
    tracing::info!(address = %listener.address(), "serving metrics");
    Server::start(
        listener,
        None,
        options,
        routes,
        Arc::new(SetOnce::from(NoSurface)),
    )
}

/// Keeps the histograms small; ends when it is dropped.
struct Upkeep(JoinHandle<()>);

impl Upkeep {
    fn start(metrics: Metrics) -> Self {
        Self(tokio::spawn(async move {
            let mut ticks = interval(UPKEEP);
            loop {
                ticks.tick().await;
                metrics.upkeep();
            }
        }))
    }
}

impl Drop for Upkeep {
    fn drop(&mut self) {
        self.0.abort();
    }
}
