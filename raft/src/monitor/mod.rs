//! Detects the failures that Raft assumes away: lost writes, damaged state, and links that half work (ADR 61).
//!
//! All members probe each other, and each probe exchanges two reports. `exchange` builds and evaluates the reports,
//! `tasks` acts on them, and `findings` describes them for operators. A node that must not serve restarts into
//! `peering::out_of_service`, where it runs no Raft core. The results are kept in [`crate::health`].

mod digests;
mod exchange;
mod findings;
mod history;
mod tasks;

pub use findings::{Finding, PeerLink};

pub(crate) use findings::{DIVERGED, NEEDS_QUORUM, damaged};
pub(crate) use history::{compare, contradicts};
pub(crate) use tasks::start;
