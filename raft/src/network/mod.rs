//! The peer network: gRPC over mutually authenticated streams.
//!
//! ```text
//! openraft ──► client ──► append, snapshot_sender ──┐          ┌──► server ──► gate ──► member ──► Raft core
//! handle   ──► peer_resolver ───────────────────────┴─► links ─┤                          │
//!                                             address_book     └─► hello     snapshot_receiver
//! ```
//!
//! This module has the messages ([`wire`]), connections, authorization, and conversion to and from openraft. It makes
//! no membership or leadership decisions and does not handle TLS or sockets (see [`Dial`]).
//!
//! A node without peers has no network and treats every target as unknown.

mod acks;
mod address_book;
mod append;
mod client;
mod commit_demand;
mod failure;
mod gate;
mod heartbeat;
mod hello;
mod incoming;
mod joining;
mod links;
mod member;
mod outgoing;
mod pacing;
mod peer_resolver;
mod peering;
mod server;
mod snapshot_receiver;
mod snapshot_sender;
mod stream;
pub(crate) mod wire;

pub use joining::Admission;
pub use peering::Peering;
pub use stream::{Dial, PeerIo, PeerStream};

pub(crate) use client::Network;
pub(crate) use failure::{CallFailed, within};
pub(crate) use gate::check_address;
pub(crate) use hello::Introduction;
pub(crate) use links::Link;
pub(crate) use peer_resolver::PeerResolver;
pub(crate) use peering::{Invitation, PeerNetwork};
pub(crate) use server::serve_standby;
