//! The node-local settings that can grow without breaking the Rust API.

use std::time::Duration;

use crate::schema::RootKeys;
use crate::values::forms::ListenAddr;

/// The node keys that have no field in [`NodeConfig`](crate::NodeConfig) or its sections, which are mostly exhaustive.
/// [`NodeConfig::settings`](crate::NodeConfig::settings) returns them.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// `server.header_v2`.
    pub header_v2: bool,
    /// `server.iam_api`.
    pub iam_api: bool,
    /// `server.extra_requests`.
    pub extra_requests: bool,
    /// Whether the file sets `server.body_memory`.
    pub has_body_memory: bool,
    /// Whether the file sets `server.max_connections`.
    pub has_max_connections: bool,
    /// Whether the file sets `cache.max_size`.
    pub has_cache_size: bool,
    /// Whether the file sets `metadata.block_cache_size`.
    pub has_block_cache_size: bool,
    /// `metadata.block_cache_size`.
    pub block_cache_size: usize,
    /// `garbage.cold_start_wait`.
    pub cold_start_wait: Option<Duration>,
    /// `cluster.max_round_trip`; `None` without a `cluster` section.
    pub max_round_trip: Option<Duration>,
    /// `cluster.digest_interval`; `None` without a `cluster` section.
    pub digest_interval: Option<Duration>,
    /// Whether the file sets `cluster.digest_interval`.
    pub has_digest_interval: bool,
    /// `cluster.gateway_prefix`.
    pub gateway_prefix: Option<String>,
    /// `website.listen_addr`.
    pub website_addr: Option<ListenAddr>,
    /// `website.domain`.
    pub website_domain: Option<String>,
}

impl NodeSettings {
    pub(crate) fn from_keys(root: &RootKeys) -> Self {
        Self {
            header_v2: root.server.header_v2.value(),
            iam_api: root.server.iam_api.value(),
            extra_requests: root.server.extra_requests.value(),
            has_body_memory: root.server.body_memory.is_given(),
            has_max_connections: root.server.max_connections.is_given(),
            has_cache_size: root.cache.max_size.is_given(),
            has_block_cache_size: root.metadata.block_cache_size.is_given(),
            block_cache_size: root.metadata.block_cache_size.value(),
            cold_start_wait: root.garbage.cold_start_wait.value(),
            max_round_trip: root.cluster.max_round_trip.checked().copied(),
            digest_interval: root.cluster.digest_interval.checked().copied(),
            has_digest_interval: root.cluster.digest_interval.is_given(),
            gateway_prefix: root.cluster.gateway_prefix.value(),
            website_addr: root.website.listen_addr.value(),
            website_domain: root.website.domain.value(),
        }
    }
}
