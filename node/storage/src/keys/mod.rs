//! Bucket key management on this node: unwraps keys for use, creates them on demand, and stores them in the metadata
//! and in a keyring object on the backends.
//!
//! Ciphers belong in `node-crypto`. No code path may fall back to storing plaintext when a key is missing.

mod contents;
mod holders;
mod incarnations;
mod keep;
mod keyring_object;
mod make;
mod masters;
mod rotation;
mod stored;
#[cfg(test)]
mod tests;

pub use contents::read as read_contents;
pub use keyring_object::{folder as keyring_folder, incarnation_of as keyring_incarnation};
pub(crate) use make::Proved;
pub use make::{BucketKeys, KeysError, Master, Sealing};
pub use masters::{KeyService, KnownMaster, MasterKeys, MasterSources};
pub(crate) use rotation::count_rewrapped;
pub use rotation::{BucketKeyState, Rotation};
pub use stored::WrappedBucketKey;
