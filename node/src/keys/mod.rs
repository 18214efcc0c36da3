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
mod stored;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use contents::read as read_contents;
pub(crate) use keyring_object::{folder as keyring_folder, life_of as keyring_life};
pub(crate) use make::{BucketKeys, KeysError, Master, Proved, Sealing};
pub(crate) use stored::WrappedBucketKey;
pub(crate) use table::KeyTable;
