//! Where keys are physically stored, whatever their store is called in the configuration.

use std::fmt;
use std::path::Path;

/// The URL that a set of keys starts with: an endpoint and a bucket, or a canonical path, and then a key prefix.
///
/// Two host names of one provider, or two mounts of one disk, count as different locations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location(String);

impl Location {
    /// The keys that start with `prefix` in the bucket or directory at the URL `root`.
    pub fn new(root: &str, prefix: &str) -> Self {
        Self(format!("{}/{prefix}", root.trim_end_matches('/')))
    }

    /// The directory and the prefix as one path; `None` at a provider.
    pub fn local_path(&self) -> Option<&Path> {
        self.0.strip_prefix("file://localhost").map(Path::new)
    }

    /// Whether every key of `other` is also in this location.
    pub fn contains(&self, other: &Self) -> bool {
        other.0.starts_with(&self.0)
    }

    /// Whether a key can be in both locations.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other) || other.contains(self)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
