//! What the provider of a backend can do.

use serde::Serialize;

/// What a probe has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Probe {
    /// The node that has asked, and goes by this from now on.
    pub node: String,
    /// Whether `If-None-Match: *` is honoured.
    pub conditions: bool,
    /// How a CRC64-NVME is taken: `none`, `header`, `header and trailer`.
    pub checksums: String,
    /// Whether the ETag of a PUT is the MD5 of its body.
    pub etag_is_md5: bool,
    /// Whether the provider copies objects by itself.
    pub server_side_copy: bool,
    /// Whether it lists by the bytes of keys.
    pub ordered_listing: bool,
    /// The longest body that it was ready to take, where it says.
    pub largest_put: Option<u64>,
    /// `on`, `off`, `unsupported`, `undisclosed`.
    pub versioning: String,
    /// Seconds that its clock is ahead of the node's, where it tells its time.
    pub clock_offset_s: Option<i64>,
}
