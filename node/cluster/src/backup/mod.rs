//! Metadata backups: the whole state as one stream, encrypted with the cluster secret.
//!
//! ```text
//! prologue: "HFBACKUP" · format (u32 LE) · id (16, random) · MAC of the id (32) · CRC-64/NVME of all this (u64 LE)
//! pieces:   kind (u8: 0 more follow, 1 the last) · length (u32 LE) · sealed message
//! ```
//! Each piece is sealed with the cluster secret and bound to the prologue, its number and its kind. A missing,
//! modified, reordered or foreign piece therefore fails to decrypt, and truncation is detected. The MAC distinguishes a
//! wrong secret from a damaged backup. The concatenated plaintext is the state copy produced by `raft`.
//!
//! `stream` takes a backup on a running node. `shipper` keeps automatic ones on the backends, in the layout of `archive`,
//! `scrub` reads them back, and `fetch` turns those into one backup file again. `markers` notices metadata that is older
//! than the backends.

pub(crate) mod archive;
mod budget;
pub mod fetch;
mod head;
mod histories;
mod holder;
mod interim;
pub mod inventory;
mod ledger;
pub mod lineage;
pub mod markers;
mod open;
pub mod position;
mod prologue;
mod providers;
mod prune;
mod scrub;
mod seal;
pub mod shipper;
mod stored;
mod stream;
mod survey;
mod tail;
mod targets;

#[cfg(test)]
mod tests;

pub use ledger::Ledger;
pub use open::SealedReader;
pub use stream::{Backup, BackupError, BackupStream};

/// Plaintext of one piece: what is held in memory at a time, and about the size of a write to a disk.
const PIECE_BYTES: usize = 1 << 20;

/// Why a backup cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBackup {
    /// The magic bytes are missing.
    #[error("not a Holdfast backup")]
    NotOne,
    /// A later release wrote it.
    #[error(
        "the backup has format {found}, but this release supports formats up to {supported}; use the release that \
         wrote it, or a later one"
    )]
    Newer {
        /// Its format.
        found: u32,
        /// The newest that is read.
        supported: u32,
    },
    /// It was made with another secret.
    #[error(
        "the backup was encrypted with the secret of another cluster; configure the secret of the cluster that it \
         was taken from, or use a newer recovery kit if its keys were replaced"
    )]
    OtherSecret,
    /// The backup is corrupt.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// The backup is truncated.
    #[error("the backup is truncated: it ends within or before piece {0}")]
    CutShort(u64),
    /// Data follows the last piece.
    #[error("the backup has trailing data after its last piece")]
    Trailing,
}
