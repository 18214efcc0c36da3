//! Capabilities of a backend's provider.

use serde::Serialize;

/// The capabilities that a probe detected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Probe {
    /// The node that ran the probe. It uses this result from now on.
    pub node: String,
    /// Whether `If-None-Match: *` is honoured.
    pub conditions: bool,
    /// How a CRC64-NVME checksum is accepted: `none`, `header`, `header and trailer`.
    pub checksums: String,
    /// Whether the ETag of a PUT is the MD5 of its body.
    pub etag_is_md5: bool,
    /// Whether the provider supports server-side copy.
    pub server_side_copy: bool,
    /// Whether listings are in bytewise key order.
    pub ordered_listing: bool,
    /// Largest PUT body that the provider was ready to accept, if it reports that.
    pub largest_put: Option<u64>,
    /// `on`, `off`, `unsupported`, `undisclosed`.
    pub versioning: String,
    /// Seconds that the provider's clock is ahead of the node's, if it reports its time.
    pub clock_offset_s: Option<i64>,
}
