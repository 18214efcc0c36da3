//! Opens the configured backends and keeps them attached.

pub(crate) mod access;
pub(crate) mod existing_cluster;
pub(crate) mod keep_attaching;
pub(crate) mod open;
pub(crate) mod stores;
