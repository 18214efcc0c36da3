//! The S3 operations that are served.

/// Declares the current operations and those of release 0.3.0. An added operation is written `Name like Released`.
macro_rules! operations {
    (released { $($name:ident,)+ } added { $($added:ident like $like:ident,)* }) => {
        /// An S3 operation, under the name that AWS gives it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Operation {
            $(#[doc = concat!("`", stringify!($name), "`")] $name,)+
            $(#[doc = concat!("`", stringify!($added), "`")] $added,)*
        }

        impl Operation {
            /// Every operation.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+ $(Self::$added,)*];

            /// The name used in metric labels and log lines.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                    $(Self::$added => stringify!($added),)*
                }
            }

            /// This operation in the types of release 0.3.0. A later one is admitted and counted like an operation of
            /// that release, which stands in for it.
            #[must_use]
            pub const fn released(self) -> released::Operation {
                match self {
                    $(Self::$name => released::Operation::$name,)+
                    $(Self::$added => released::Operation::$like,)*
                }
            }
        }

        impl From<released::Operation> for Operation {
            fn from(operation: released::Operation) -> Self {
                match operation {
                    $(released::Operation::$name => Self::$name,)+
                }
            }
        }

        pub(super) mod released {
            /// An S3 operation of release 0.3.0. [`current::Operation`](super::Operation) has all operations.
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
                    match self {
                        $(Self::$name => stringify!($name),)+
                    }
                }
            }
        }
    };
}

operations! {
    released {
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
    added {
        GetBucketChanges like ListMultipartUploads,
        ListenBucketNotification like ListMultipartUploads,
        RestoreObject like GetObjectAttributes,
        PutBucketNotificationConfiguration like PutBucketCors,
        PutBucketReplication like PutBucketCors,
        PutBucketWebsite like PutBucketCors,
        DeleteBucketReplication like DeleteBucketCors,
        DeleteBucketWebsite like DeleteBucketCors,
        Replicate like PutObjectTagging,
    }
}
