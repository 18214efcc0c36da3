//! TCP proxies between processes, with fault injection.
//!
//! A [`Link`] listens on its own port and forwards traffic to and from a target. While connections are open it can
//! be cut in one or both directions, slowed, reset, turned into a black hole and healed. Its [`Counters`] show what
//! was forwarded and which faults took effect; tests wait on them instead of sleeping. A [`Mesh`] holds the links
//! between the nodes of a cluster.

mod connection;
mod counters;
mod flow;
mod link;
mod mesh;
mod pump;
mod router;

pub use counters::{Counters, Traffic};
pub use flow::{Direction, Flow};
pub use link::Link;
pub use mesh::Mesh;
pub(crate) use router::Processes;
pub use router::Router;
