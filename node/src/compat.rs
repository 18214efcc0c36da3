//! The released paths of items that are defined in other crates.

/// Metadata backups.
pub mod backup {
    pub use node_cluster::backup::{Backup, BackupError, BackupStream, InvalidBackup, SealedReader};
}

/// Maps access keys to their users and permissions.
pub mod identity_access {
    pub use node_identity::grants::Grants;
}
