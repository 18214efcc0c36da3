//! The network between peers: gRPC over streams whose ends have proven their names.
//!
//! ```text
//! openraft ──► client ──► append, snapshot_sender ──┐          ┌──► server ──► gate ──► member ──► Raft core
//! handle   ──► reach ───────────────────────────────┴─► links ─┤                          │
//!                                             address_book     └─► hello     snapshot_receiver
//! ```
//!
//! Lives here: messages ([`wire`]), connections, admission, translation to and from openraft. May not: a
//! decision about members or leadership, TLS, sockets (see [`Dial`]).
//!
//! A node without peers has no network; every target is unknown to it.

mod address_book;
mod append;
mod client;
mod failure;
mod gate;
mod heartbeat;
mod hello;
mod incoming;
mod joining;
mod links;
mod member;
mod peering;
mod reach;
mod server;
mod snapshot_receiver;
mod snapshot_sender;
mod stream;
pub(crate) mod wire;

pub use joining::Admission;
pub use peering::Peering;
pub use stream::{Dial, PeerIo, PeerStream};

pub(crate) use client::Network;
pub(crate) use failure::within;
pub(crate) use hello::Introduction;
pub(crate) use links::Link;
pub(crate) use peering::{Invitation, PeerNetwork};
pub(crate) use reach::Reach;
