//! Starts a node's peer network and dispatches the requests of its peers.
//!
//! ```text
//! server ─┬─► network::gate ──► member ──► Raft core, handle, snapshot receiver
//!         ├─► hello, joining
//!         └─► standby (while the node is out of service)
//! ```

mod discovery;
mod hello;
mod incoming;
mod joining;
mod member;
mod peer_network;
mod server;
mod standby;

pub use discovery::{Join, Witness};
pub use joining::Admission;
pub use peer_network::Peering;
pub use standby::Divergence;

pub(crate) use hello::Introduction;
pub(crate) use peer_network::{Invitation, PeerNetwork};
