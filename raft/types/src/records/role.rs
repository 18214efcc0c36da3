//! The replicated state of single sign-on roles.

use crate::codec::record;
use crate::digest::Digest;
use crate::time::MillisUtc;

record! {
    /// The entry that last enabled a role or revoked its sessions. Sessions issued before it are invalid.
    pub struct RoleStamp {
        /// Digest of the role's name and of the settings that decide which tokens can assume it.
        1 => role: Digest,
        /// Index of the entry.
        2 => index: u64,
        /// Time of the entry. It distinguishes equal indexes of different incarnations.
        3 => time: MillisUtc,
    }
}

impl RoleStamp {
    /// The stamp that the entry at `index` gives to `role`.
    #[must_use]
    pub fn new(role: Digest, index: u64, time: MillisUtc) -> Self {
        Self { role, index, time }
    }
}
