//! State export: the whole state as one byte stream. This is the content of a metadata backup before encryption.
//!
//! ```text
//! length of the header (u32 LE) · header (protobuf) · the files, one after the other
//! ```
//!
//! The header identifies the cluster and holds the snapshot manifest ([`crate::snapshot`]): the name, length and
//! CRC-32C of every file, in order. The file contents follow without further framing.
//!
//! This module defines only the format. Encryption, destination and scheduling belong to the caller.

mod fingerprints;
mod header;
mod log;
mod receive;
mod send;

#[cfg(test)]
mod tests;

pub use fingerprints::{LogComparison, LogFingerprints};
pub use header::CopyAbout;
pub use log::LogSegment;
pub use receive::check_copy;
pub use send::StateCopy;

pub(crate) use fingerprints::EntryFingerprint;
pub(crate) use receive::receive;
