//! Distributes, rotates and destroys keys, and converts stored objects.

pub(super) mod convert;
pub(super) mod keep_keyring;
pub(super) mod named_keys;
pub(super) mod prove_keys;
pub(super) mod rewrap;
pub(super) mod rotate_masters;
pub(super) mod skip_unreachable;
