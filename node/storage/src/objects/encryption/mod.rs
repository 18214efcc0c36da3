//! The choice of an object's encryption, and its change.

pub(super) mod customer_key;
pub(super) mod kms;
pub(super) mod rewrite;
pub(super) mod sealed;
