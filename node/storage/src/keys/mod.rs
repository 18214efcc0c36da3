//! Bucket key management on this node: unwraps keys for use, creates them on demand, and stores them in the metadata
//! and in a keyring object on the backends.
//!
//! Ciphers belong in `node-crypto`. No code path may fall back to storing plaintext when a key is missing.

mod contents;
mod delta;
mod exposed;
mod holders;
mod incarnations;
mod index;
mod inventory;
mod keep;
mod key_set;
mod keyring_name;
mod keyring_object;
mod make;
mod masters;
pub mod named;
mod named_entries;
mod renewal;
mod rotation;
#[cfg(test)]
mod scale_tests;
mod shares;
mod stored;
#[cfg(test)]
mod tests;

pub use contents::deleted_bucket_name;
pub use contents::read as read_contents;
pub use delta::apply as apply_keyring_delta;
pub use exposed::exposed_master;
pub use inventory::KeyInventory;
pub use key_set::KeySet;
pub use keyring_name::KeyringName;
pub use keyring_object::folder as keyring_folder;
pub(crate) use make::Proved;
pub use make::{BucketKeys, KeysError, Master, Sealing};
pub use masters::{KeyService, KnownMaster, MasterKeys, MasterSources};
pub use named_entries::named_keys_of;
pub(crate) use rotation::count_rewrapped;
pub use rotation::{BucketKeyState, Rotation};
pub use stored::WrappedBucketKey;
