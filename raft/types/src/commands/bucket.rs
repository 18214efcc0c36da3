use crate::codec::record;
use crate::ids::BucketId;
use crate::names::{BucketName, PrincipalName};
use crate::records::Versioning;

record! {
    /// Creates a bucket.
    pub struct CreateBucket {
        /// Its name.
        1 => name: BucketName,
        /// The creating user.
        2 => owner: PrincipalName,
    }
}

record! {
    /// Deletes a bucket that has no versions. Open uploads do not prevent this; they are reclaimed.
    pub struct DeleteBucket {
        /// The bucket.
        1 => bucket: BucketId,
    }
}

record! {
    /// Enables or suspends versioning. A bucket never becomes unversioned again.
    pub struct SetVersioning {
        /// The bucket.
        1 => bucket: BucketId,
        /// The new state: enabled or suspended.
        2 => versioning: Versioning,
    }
}

record! {
    /// Gives a bucket another owner.
    pub struct SetBucketOwner {
        /// The bucket.
        1 => bucket: BucketId,
        /// The new owner.
        2 => owner: PrincipalName,
    }
}

impl SetBucketOwner {
    /// The command that gives `bucket` to `owner`.
    #[must_use]
    pub fn new(bucket: BucketId, owner: PrincipalName) -> Self {
        Self { bucket, owner }
    }
}
