//! Settings of storage classes and compression.

use std::collections::BTreeMap;

use raft_types::records::{Coding, StorageClass};
use raft_types::{BackendName, BucketName};

/// Where and how a storage class stores its blobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassDefinition {
    /// The only backends that it uses; `None` for all.
    pub backends: Option<Vec<BackendName>>,
    /// The number of whole replicas, which is m+1 with a coding; `None` for that of the bucket.
    pub factor: Option<u32>,
    /// Its erasure coding.
    pub coding: Option<Coding>,
    /// Smaller blobs stay replicated.
    pub min_size: u64,
}

impl ClassDefinition {
    /// Whether a backend may hold the class's data.
    pub fn allows(&self, backend: &BackendName) -> bool {
        self.backends.as_ref().is_none_or(|names| names.contains(backend))
    }
}

/// The storage classes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassSettings {
    /// The classes that decide placement. Other names are only labels.
    pub defined: BTreeMap<StorageClass, ClassDefinition>,
    /// The class of a write that names none.
    pub default: StorageClass,
    /// The buckets with a default of their own.
    pub bucket_defaults: BTreeMap<BucketName, StorageClass>,
}

impl ClassSettings {
    /// The class of a write to `bucket` that names none.
    pub fn default_of(&self, bucket: &BucketName) -> StorageClass {
        self.bucket_defaults.get(bucket).copied().unwrap_or(self.default)
    }

    /// Whether some class lists the backend, and `STANDARD` does not.
    pub fn is_cold(&self, backend: &BackendName) -> bool {
        let lists = |class: &ClassDefinition| class.backends.is_some() && class.allows(backend);
        self.defined.values().any(lists) && !self.defined.get(&StorageClass::Standard).is_some_and(lists)
    }
}

/// How bodies are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompressionSettings {
    /// The zstd level.
    pub level: i32,
    /// Smaller bodies are stored as they are.
    pub min_size: u64,
}

/// The compression of each bucket; `None` is off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompressionPolicy {
    /// For the buckets that are not listed.
    pub default: Option<CompressionSettings>,
    /// The buckets with a setting of their own.
    pub buckets: BTreeMap<BucketName, Option<CompressionSettings>>,
}

impl CompressionPolicy {
    /// The compression of writes to `bucket`.
    pub fn of(&self, bucket: &BucketName) -> Option<CompressionSettings> {
        self.buckets.get(bucket).copied().unwrap_or(self.default)
    }
}
