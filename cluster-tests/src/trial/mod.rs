//! Runs a cluster under faults and checks the responses seen by the clients of each node.
//!
//! A [`Trial`] is the common driver of the fault tests. It runs clients, injects faults and waits for recovery. At
//! the end it checks the history and compares the nodes' states with each other and with the backend. The clients
//! ([`Crowd`]) work on one [`Page`] of keys at a time, so that an [`Archive`] can check a long run incrementally.
//! [`Faults`] counts the injected faults; a test fails if its fault never happened.

mod archive;
mod crowd;
mod faults;
mod page;
mod run;
pub mod strike;

pub use archive::Archive;
pub use crowd::Crowd;
pub use faults::Faults;
pub use page::Page;
pub use run::{APPLIED, SNAPSHOTS_INSTALLED, Trial, clients_of};
