//! The S3 operations that are served.

macro_rules! operations {
    ($($name:ident),+ $(,)?) => {
        /// An S3 operation, under the name that AWS gives it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Operation {
            $(#[doc = concat!("`", stringify!($name), "`")] $name,)+
        }

        impl Operation {
            /// Every operation.
            pub const ALL: [Self; [$(Self::$name),+].len()] = [$(Self::$name),+];

            /// The name used in metric labels and log lines.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name)),+ }
            }
        }
    };
}

operations! {
    ListBuckets, CreateBucket, DeleteBucket, HeadBucket, GetBucketLocation, ListObjects, ListObjectsV2,
    PutObject, GetObject, HeadObject, DeleteObject, DeleteObjects,
    CreateMultipartUpload, UploadPart, ListParts, ListMultipartUploads, CompleteMultipartUpload, AbortMultipartUpload,
    CopyObject, UploadPartCopy,
    GetBucketVersioning, PutBucketVersioning, ListObjectVersions,
    GetBucketAcl, PutBucketAcl, GetObjectAcl, PutObjectAcl,
    GetBucketAccelerateConfiguration, GetBucketCors, GetBucketEncryption, GetBucketLifecycleConfiguration,
    GetBucketLogging, GetBucketNotificationConfiguration, GetBucketOwnershipControls, GetBucketPolicy,
    GetBucketPolicyStatus, GetBucketReplication, GetBucketRequestPayment, GetBucketTagging, GetBucketWebsite,
    GetObjectLockConfiguration, GetPublicAccessBlock,
    DeleteBucketCors, DeleteBucketLifecycle, DeleteBucketPolicy, DeleteBucketTagging,
    GetObjectLegalHold, GetObjectRetention, GetObjectTagging, DeleteObjectTagging,
    PutObjectLegalHold, PutObjectRetention, PutObjectTagging, GetObjectAttributes, PostObject, Preflight,
    PutBucketCors, PutBucketEncryption, PutBucketLifecycleConfiguration, PutBucketOwnershipControls, PutBucketPolicy,
    PutBucketTagging, PutObjectLockConfiguration, PutPublicAccessBlock,
    DeleteBucketEncryption, DeleteBucketOwnershipControls, DeletePublicAccessBlock,
}
