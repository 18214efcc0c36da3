//! The peer transport: gRPC over mutually authenticated streams.
//!
//! This module has the messages ([`wire`]), connections, authorization, and conversion to and from openraft. It makes
//! no membership or leadership decisions and does not handle TLS or sockets (see [`Dial`]).

pub(crate) mod address_book;
mod failure;
pub(crate) mod gate;
pub(crate) mod links;
mod peer_resolver;
mod stream;
pub(crate) mod wire;

pub use stream::{Dial, PeerIo, PeerStream};

pub(crate) use failure::{CallFailed, within};
pub(crate) use gate::check_address;
pub(crate) use links::Link;
pub(crate) use peer_resolver::PeerResolver;
