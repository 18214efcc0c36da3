//! Mutual TLS streams between cluster nodes and from admins.
//!
//! ```text
//!  CA file, certificate, key ──▶ Credentials (checked as a whole) ──▶ PeerTls (read again at a reload)
//!                                                                       │
//!                    Dialer: resolve, connect, handshake ◀── client ────┤
//!  ProvenListener<CertPolicy>: accept, handshake, bounds ◀── server ────┘
//!                    │
//!                    ├▶ PeerCertPolicy:  raft::PeerStream { name, io }
//!                    └▶ AdminPortPolicy: api_admin::CallerStream { caller, io }
//! ```
//!
//! This module handles sockets and handshakes. `node_config::tls` loads and checks the certificates, and `raft` owns
//! the protocol and cluster membership. Every handshake requires a certificate from the cluster CA with the role that
//! the port accepts (its `CertPolicy`). TLS sessions are never resumed.
//!
//! `PeerTls` holds the certificates, [`Dialer`] opens streams and [`ProvenListener`] accepts them.

mod accepted;
mod admin;
mod cert_policy;
mod dial;
mod expiry_watch;
mod listener;
mod resolve;
mod socket;

#[cfg(test)]
mod tests;

pub use accepted::Accepted;
pub use admin::{AdminCredentials, AdminFiles};
pub use cert_policy::{AdminPortPolicy, CertPolicy, PeerCall, PeerCertPolicy, PeerPortPolicy};
pub use dial::{Dialer, dial_as_admin, is_listening};
pub use expiry_watch::ExpiryWatch;
pub use listener::{INVITED, ListenerLimits, ProvenListener};
