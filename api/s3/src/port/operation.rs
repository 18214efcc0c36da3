//! The S3 operations that are served, and how each is admitted.

/// What a request needs before it is authorized: a signature, a quorum, both or neither.
#[derive(Clone, Copy)]
enum AdmissionClass {
    /// Needs neither.
    OpenRead,
    /// Needs a signature.
    SignedRead,
    /// Needs a quorum.
    Open,
    /// Needs both. `PostObject` and `Preflight` have their own rules for signatures.
    Signed,
}

/// Declares the operations, grouped by their `AdmissionClass`.
macro_rules! operations {
    ($($class:ident { $($name:ident,)+ })+) => {
        /// An S3 operation, under the name that AWS gives it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Operation {
            $($(#[doc = concat!("`", stringify!($name), "`")] $name,)+)+
        }

        impl Operation {
            /// Every operation.
            pub const ALL: &'static [Self] = &[$($(Self::$name,)+)+];

            /// The name used in metric labels and log lines.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)+)+
                }
            }

            const fn class(self) -> AdmissionClass {
                match self {
                    $($(Self::$name)|+ => AdmissionClass::$class,)+
                }
            }
        }
    };
}

operations! {
    OpenRead {
        GetObject, HeadObject, HeadBucket, GetBucketLocation, ListObjects, ListObjectsV2, ListObjectVersions,
    }
    SignedRead {
        ListBuckets,
    }
    Open {
        PutObject, DeleteObject, GetObjectAttributes, GetObjectTagging, RestoreObject,
    }
    Signed {
        CreateBucket, DeleteBucket, DeleteObjects, CreateMultipartUpload, UploadPart, ListParts,
        ListMultipartUploads, CompleteMultipartUpload, AbortMultipartUpload, CopyObject, UploadPartCopy,
        GetBucketVersioning, PutBucketVersioning, GetBucketAcl, PutBucketAcl, GetObjectAcl, PutObjectAcl,
        GetBucketAccelerateConfiguration, GetBucketCors, GetBucketEncryption, GetBucketLifecycleConfiguration,
        GetBucketLogging, GetBucketNotificationConfiguration, GetBucketOwnershipControls, GetBucketPolicy,
        GetBucketPolicyStatus, GetBucketReplication, GetBucketRequestPayment, GetBucketTagging, GetBucketWebsite,
        GetObjectLockConfiguration, GetPublicAccessBlock, DeleteBucketCors, DeleteBucketLifecycle,
        DeleteBucketPolicy, DeleteBucketTagging, GetObjectLegalHold, GetObjectRetention, DeleteObjectTagging,
        PutObjectLegalHold, PutObjectRetention, PutObjectTagging, PostObject, Preflight, PutBucketCors,
        PutBucketEncryption, PutBucketLifecycleConfiguration, PutBucketOwnershipControls, PutBucketPolicy,
        PutBucketTagging, PutObjectLockConfiguration, PutPublicAccessBlock, DeleteBucketEncryption,
        DeleteBucketOwnershipControls, DeletePublicAccessBlock, GetBucketChanges, ListenBucketNotification,
        PutBucketNotificationConfiguration, PutBucketReplication, PutBucketWebsite, DeleteBucketReplication,
        DeleteBucketWebsite, Replicate,
    }
}

impl Operation {
    /// Whether a policy or ACL can open it to unsigned requests. Others are denied without a read barrier.
    pub(crate) const fn may_be_anonymous(self) -> bool {
        matches!(self.class(), AdmissionClass::OpenRead | AdmissionClass::Open)
    }

    /// Whether a node without a quorum may serve it from a stale view, if degraded reads are on.
    #[must_use]
    pub const fn may_be_stale(self) -> bool {
        matches!(
            self.class(),
            AdmissionClass::OpenRead | AdmissionClass::SignedRead
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(selects: fn(Operation) -> bool) -> String {
        let selected = Operation::ALL.iter().filter(|operation| selects(**operation));
        let mut names: Vec<_> = selected.map(|operation| operation.name()).collect();
        names.sort_unstable();
        names.join(" ")
    }

    #[test]
    fn only_these_operations_may_be_anonymous() {
        assert_eq!(
            names(Operation::may_be_anonymous),
            "DeleteObject GetBucketLocation GetObject GetObjectAttributes GetObjectTagging HeadBucket HeadObject \
             ListObjectVersions ListObjects ListObjectsV2 PutObject RestoreObject"
        );
    }

    #[test]
    fn only_these_operations_may_be_stale() {
        assert_eq!(
            names(Operation::may_be_stale),
            "GetBucketLocation GetObject HeadBucket HeadObject ListBuckets ListObjectVersions ListObjects ListObjectsV2"
        );
    }
}
