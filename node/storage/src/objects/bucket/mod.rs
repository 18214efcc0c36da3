//! Buckets, their limits and their configurations.

pub(super) mod bucket_limits;
pub(super) mod buckets;
pub(super) mod configuration;
pub(super) mod feed;
pub(super) mod publish;
pub(crate) mod rule_cache;
pub(super) mod rules;
pub(super) mod versions;
pub(super) mod website;
