//! The interface between the process supervisor and the node that it runs.
//!
//! The supervisor owns the configuration, listeners, signals and logs, and knows nothing of metadata,
//! backends or S3. It builds the node with an [`Assemble`] and controls it through a [`Lifecycle`].
//!
//! A process goes through these steps:
//! 1. The configuration is validated and the listeners are bound. `/health` returns 200; `/health/ready` and
//!    S3 requests return 503.
//! 2. [`Assemble::assemble`] opens, recovers and starts everything, and returns once requests can be served.
//!    From then on S3 requests reach [`Assembled::s3`].
//! 3. Each reload calls [`Lifecycle::reload_certificates`] and, if the configuration is valid,
//!    [`Lifecycle::reconfigure`].
//! 4. On SIGTERM, `/health/ready` returns 503 immediately and [`Lifecycle::prepare_stop`] is called. Requests
//!    are served for `server.shutdown_delay`, then the listeners drain.
//! 5. [`Lifecycle::stop`] runs after the last request or `server.drain_timeout`, and the process exits.
//!
//! When [`Lifecycle::failed`] resolves, the process exits immediately with a failure.

use std::error::Error;
use std::fmt;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;

use api_admin::AdminCaller;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use node_common::{Failure, chain};
use node_config::{ClusterSettings, Config, NodeConfig};

use crate::surface::S3Surface;

/// Puts a node together.
pub trait Assemble: Send + 'static {
    /// What answers S3 requests.
    type S3: S3Surface;

    /// Opens, recovers and starts everything. Resolves once requests can be served, or with what
    /// stands in the way; whatever was started by then is stopped.
    fn assemble(
        self,
        config: Config,
    ) -> impl Future<Output = Result<Assembled<Self::S3>, AssembleError>> + Send;
}

/// A node that can serve.
pub struct Assembled<S> {
    /// What answers S3 requests.
    pub s3: S,
    /// How it is steered.
    pub lifecycle: Arc<dyn Lifecycle>,
}

/// Why a node cannot start, with its causes. Shown to the operator. A [`Failure`] in it says whether the next start
/// can be another.
pub type AssembleError = Box<dyn Error + Send + Sync>;

/// How the shell steers what it runs.
pub trait Lifecycle: Send + Sync + 'static {
    /// Whether reads can be served. Asked by every health check: cheap, no IO, no request to a
    /// backend.
    fn readiness(&self) -> Readiness;

    /// Reads the certificates anew by which others know this node, whatever became of the configuration. Blocks on
    /// the disk.
    ///
    /// # Errors
    /// Why those in use stay in use.
    fn reload_certificates(&self) -> Result<(), ReconfigureError>;

    /// Takes over what a reload changed. `settings` are checked.
    ///
    /// # Errors
    /// Why the old settings stay.
    fn reconfigure<'a>(
        &'a self,
        settings: &'a ClusterSettings,
    ) -> BoxFuture<'a, Result<(), ReconfigureError>>;

    /// Takes over the node-local settings of a reload, before [`reconfigure`](Self::reconfigure). Blocks on the disk.
    ///
    /// # Errors
    /// Why the old settings stay.
    fn reconfigure_node(&self, _config: &NodeConfig) -> Result<(), ReconfigureError> {
        Ok(())
    }

    /// The caller that an access key and its secret stand for, if the key carries a role.
    fn caller_of<'a>(&'a self, _access_key: &'a str, _secret: &'a str) -> BoxFuture<'a, Option<AdminCaller>> {
        Box::pin(std::future::ready(None))
    }

    /// Answers a request to the web console; `None` if this process has none.
    fn console_request(
        &self,
        _client: ConsoleClient,
        _request: Request<Incoming>,
    ) -> Option<BoxFuture<'_, Response<ConsoleBody>>> {
        None
    }

    /// Answers an authenticated request to the HTTP admin API. The request's extension `Option<AdminCaller>` is the
    /// result of [`caller_of`](Self::caller_of), and `None` for the token.
    fn admin_request(&self, _client: IpAddr, _request: Request<Bytes>) -> BoxFuture<'_, Response<Bytes>> {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NOT_FOUND;
        Box::pin(std::future::ready(response))
    }

    /// Reports the end of a reload, with the reason if a part of it was refused.
    fn reloaded(&self, _refusal: Option<String>) {}

    /// Reports the reloaded node keys that take effect only at the next start.
    fn awaits_restart(&self, _keys: Vec<String>) {}

    /// Sets or clears a problem of the process, for `admin status`. The subject is its status code.
    fn report_problem(&self, _subject: &str, _problem: Option<String>) {}

    /// Writes into the log what the replicated state comes to, so that nodes can be compared. Returns at
    /// once.
    fn tell_digest(&self);

    /// The process will stop: give leadership away. Requests are still served.
    fn prepare_stop(&self) -> BoxFuture<'_, ()>;

    /// No request runs any more: end the jobs, give back what is held, close the disks.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// Resolves when the process cannot go on, such as after a failed fsync of the log. May never
    /// resolve.
    fn failed(&self) -> BoxFuture<'_, Failure>;
}

/// The body of a console response.
pub type ConsoleBody = UnsyncBoxBody<Bytes, api_s3::port::Error>;

/// The browser behind a console request, as far as trusted proxies report it.
#[derive(Clone, Copy, Debug)]
pub struct ConsoleClient {
    /// Its address.
    pub address: IpAddr,
    /// Whether it uses HTTPS.
    pub is_https: bool,
}

/// Whether reads can be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// They can.
    Ready,
    /// They cannot; why, for the log.
    NotReady(&'static str),
}

/// Why something of a reload was not taken over.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ReconfigureError(pub String);

impl ReconfigureError {
    /// Refused because of this, told with its causes.
    #[must_use]
    pub fn because(error: &dyn Error) -> Self {
        Self(chain(error))
    }
}

impl<S: fmt::Debug> fmt::Debug for Assembled<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Assembled")
            .field("s3", &self.s3)
            .finish_non_exhaustive()
    }
}
