//! HTTP listeners: sockets, TLS, connections and the few non-S3 routes.
//!
//! ```text
//!  bind ──▶ Listener ──▶ accept loop ──▶ TLS ──▶ connection (deadlines, hyper)
//!                        connection cap,          │ one request
//!                        back-off                 ▼
//!                                              Routes: /health, /health/ready, metrics, unsigned GET /
//!                                                 │ everything else
//!                                                 ▼
//!                                              S3Surface, once the node is assembled
//! ```
//!
//! This module knows nothing of S3, authentication or metadata. Its timeouts limit time without progress, not
//! total transfer time. The consumer of a request body enforces the stall timeout for reading it.
//!
//! [`bind`] opens a port, [`Server::start`] serves it and [`Server::drain`] shuts it down.

mod accept_queue;
mod activity;
mod admin_api;
mod back_off;
mod bind;
mod client_address;
mod connection;
mod date;
mod health;
mod limits;
mod linger;
mod phase;
mod request;
mod response_body;
mod routes;
mod server;
mod stalls;
mod stream_stalls;
#[cfg(test)]
mod tests;
mod throttle;
mod waiting;

pub(crate) use crate::surface::BoxError;
pub use crate::surface::S3Surface;
pub(crate) use back_off::{BackOff, is_connection_error};
pub use bind::{BindError, Listener, bind, try_bind};
pub use date::set_date;
pub use health::{Health, HealthState};
pub use response_body::AnswerBody;
pub(crate) use routes::NoSurface;
pub use routes::Routes;
pub use server::{Drained, Server, ServerOptions};
pub use throttle::Throttle;
