//! Provider capabilities detected by a probe.

use std::fmt;

use crate::capabilities::{CreateSupport, ListOrder};

/// The capabilities that a probe detected for one bucket and access key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Findings {
    /// Whether the provider honours `If-None-Match: *`. The probe does not test concurrent creates.
    pub create: CreateSupport,
    /// How the provider accepts a CRC64-NVME.
    pub checksums: ChecksumSupport,
    /// Whether the ETag of a put is the MD5 of its body.
    pub etag_is_md5: bool,
    /// Whether the provider supports server-side copy.
    pub copies: bool,
    /// The order of listings.
    pub order: ListOrder,
    /// The largest of the probed lengths for which the provider sent `100 Continue`; `None` if it gave no indication.
    pub largest_put: Option<u64>,
    /// Whether the bucket keeps versions.
    pub versioning: Versioning,
    /// How many seconds the provider's clock is ahead of this node's, accurate to one second; `None` if it reports no
    /// time.
    pub clock_offset: Option<i64>,
}

/// How a provider accepts a CRC64-NVME. It must verify the body against the checksum and return the checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChecksumSupport {
    /// Unsupported, or disabled in the configuration.
    None,
    /// In a header.
    Header,
    /// In a header or a trailer.
    Trailer,
}

/// Whether a bucket keeps versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Versioning {
    /// The provider cannot list versions. Some such providers still return a version id for each put, which is
    /// meaningless.
    Unsupported,
    /// The access key is not allowed to list versions.
    Undisclosed,
    /// Versioning has never been enabled.
    Off,
    /// Versioning is enabled or suspended.
    On,
}

impl fmt::Display for ChecksumSupport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Header => "header",
            Self::Trailer => "header and trailer",
        })
    }
}

impl fmt::Display for Versioning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unsupported => "unsupported",
            Self::Undisclosed => "undisclosed",
            Self::Off => "off",
            Self::On => "on",
        })
    }
}
