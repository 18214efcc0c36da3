//! Former names of released types.

/// The former name of [`BucketOverrides`](crate::BucketOverrides).
pub use crate::maintenance::BucketOverrides as BucketPolicy;
