//! The cluster setting `cache.size`.

use std::fmt;

/// How much disk space each node gives to the read cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CacheSize {
    /// Only nodes with `cache.enabled` have a cache.
    #[default]
    Off,
    /// Each node chooses by its free space and memory.
    Auto,
    /// Never 0.
    Bytes(u64),
}

/// The exact value, in the syntax of the configuration.
impl fmt::Display for CacheSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Off => f.write_str("off"),
            Self::Auto => f.write_str("auto"),
            Self::Bytes(size) if size.is_multiple_of(1 << 30) => write!(f, "{}GiB", size >> 30),
            Self::Bytes(size) if size.is_multiple_of(1 << 20) => write!(f, "{}MiB", size >> 20),
            Self::Bytes(size) => write!(f, "{size}"),
        }
    }
}
