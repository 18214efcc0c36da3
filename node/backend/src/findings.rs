//! Provider capabilities detected by a probe.

use std::fmt;

use crate::capabilities::{CreateSupport, ListOrder};

/// What a provider was seen to do with a bucket and a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Findings {
    /// Whether it honours `If-None-Match: *`. That it does so under a race, too, is taken on trust.
    pub create: CreateSupport,
    /// How it takes a CRC64-NVME.
    pub checksums: ChecksumSupport,
    /// Whether the ETag of a put is the MD5 of its body.
    pub etag_is_md5: bool,
    /// Whether it copies an object by itself.
    pub copies: bool,
    /// In which order it lists.
    pub order: ListOrder,
    /// The longest of a few lengths at which it asked for the body of a put; `None` where it does not say.
    pub largest_put: Option<u64>,
    /// Whether the bucket keeps versions.
    pub versioning: Versioning,
    /// Seconds that its clock is ahead of ours, give or take one; `None` where it tells no time.
    pub clock_offset: Option<i64>,
}

/// How a provider takes a CRC64-NVME: it checks the body against it, and says it back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChecksumSupport {
    /// Not at all, or the configuration forbids sending one.
    None,
    /// Before the body.
    Header,
    /// Before the body or after it.
    Trailer,
}

/// Whether a bucket keeps versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Versioning {
    /// The provider cannot list versions. Some such name one for each put all the same, which means nothing.
    Unsupported,
    /// The key may not list versions.
    Undisclosed,
    /// It has never kept any.
    Off,
    /// It does, or did.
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
