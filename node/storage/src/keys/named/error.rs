//! The errors of named keys.

use raft_machine::Fault;
use raft_types::named_key::{KeyName, NamedKeyState};

use crate::keys::KeysError;

/// Why a named key cannot be used or changed.
#[derive(Debug, thiserror::Error)]
pub enum NamedKeyError {
    #[error(
        "invalid key id; use a key's name, which has 1 to 64 letters, digits, '.', '_' or '-', or its ARN"
    )]
    InvalidName,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("SSE-KMS needs feature level 7; see `holdfast admin cluster upgrade`")]
    LevelTooLow,
    #[error("SSE-KMS needs a master key; configure one under `encryption`")]
    NoMaster,
    #[error("key {0} does not exist")]
    NotFound(KeyName),
    #[error("key {0} is granted to neither this user nor this bucket")]
    NotGranted(KeyName),
    #[error("an anonymous request cannot use a key; sign the request")]
    Anonymous,
    #[error("key {} is {}", .0, .1.name())]
    State(KeyName, NamedKeyState),
    #[error("key {0} cannot be unwrapped on this node now; `holdfast admin status` shows why")]
    Unavailable(KeyName),
    #[error("key {0} exists or has existed; choose another name")]
    Exists(KeyName),
    #[error("key {0} cannot be destroyed while retentions or legal holds lock {1} of its object versions")]
    Locked(KeyName, u64),
    #[error("{0}")]
    Vault(String),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error(transparent)]
    Keys(#[from] KeysError),
}
