//! Decides which backends receive a blob, and accounts for their space.
//!
//! `view` describes each backend, and `route` selects among them by the `policy` and the storage `classes`. A write
//! that lacks `space` registers a `demand`, and `eviction` chooses the history that makes room for it.

pub(super) mod backup_sizes;
pub(super) mod capacity;
pub(super) mod classes;
pub(super) mod demand;
pub(crate) mod disk_weights;
pub(super) mod eviction;
pub(super) mod kept_replicas;
mod placing;
pub(super) mod policy;
pub(super) mod quotas;
pub(super) mod route;
mod size_limit;
pub(super) mod space;
pub(super) mod view;
