use bytes::Bytes;

use crate::codec::{numbered, record};
use crate::ids::{BackendId, SessionId};
use crate::time::MillisUtc;

numbered! {
    /// The state of a bucket key version.
    pub enum KeyState {
        /// Wraps nothing yet: not every node has proved that it can unwrap it.
        1 => Pending,
        /// Wraps new blobs, or did and may be needed to read.
        2 => Active,
        /// Wraps nothing new.
        3 => Retired,
    }
}

record! {
    /// A version of a bucket key, wrapped by the master key.
    pub struct KeyRecord {
        /// The wrapped key, with whatever its provider needs to unwrap it.
        1 => wrapped: Bytes,
        /// Which master key wraps it.
        2 => master: String,
        /// Its state.
        3 => state: KeyState,
        /// Sessions that have proved that they can unwrap it.
        4 => proved: Vec<SessionId>,
        /// Index of the entry that put it.
        5 => put_index: u64,
        /// When it was put.
        6 => put: MillisUtc,
    }
}

record! {
    /// Where the keyring was last written.
    pub struct KeyringRecord {
        /// The revision of `keys` that it holds.
        1 => revision: u64,
        /// The backends on which it was written and verified.
        2 => backends: Vec<BackendId>,
        /// When that was recorded.
        3 => written: MillisUtc,
    }
}

record! {
    /// The history of master keys. A cluster that has only ever used one local key has none.
    #[derive(Default)]
    pub struct MasterKeysRecord {
        /// By rising version; the newest [`limits::MASTER_KEYS`](crate::limits::MASTER_KEYS).
        1 => versions: Vec<MasterKeyRecord>,
    }
}

record! {
    /// A master key version. Contains no secret.
    pub struct MasterKeyRecord {
        /// The version.
        1 => version: u32,
        /// The key's fingerprint.
        2 => id: String,
        /// The key check value.
        3 => check: Bytes,
        /// The key's source.
        4 => provider: String,
        /// What the source needs to load the key again.
        5 => sealed: Bytes,
        /// The last entry that recorded its successor or rewrapped its keys. Backups from before that entry need this key.
        6 => replaced_index: u64,
        /// The time of that entry.
        7 => replaced: Option<MillisUtc>,
    }
}
