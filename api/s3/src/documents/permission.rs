//! The actions of bucket policies, and what each needs from an access key or an ACL.

use raft_types::records::{AclPermission, Action};

/// Who can hold a permission without a policy statement that names it, and whether it works without a signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// The bucket's users. A policy or ACL can also grant it to anonymous clients.
    Anyone,
    /// The bucket's users.
    Users,
    /// The bucket's owner, or the users of a bucket that the configuration names.
    Owners,
}

macro_rules! permissions {
    ($($name:ident $audience:ident [$($action:ident),*] $bucket:tt $object:tt;)+) => {
        /// An action of a bucket policy, without `s3:`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Permission {
            $(#[doc = concat!("`s3:", stringify!($name), "`")] $name,)+
            /// `holdfast:ReadHistory`, which a read of a bucket's past needs besides its usual permission.
            ReadHistory,
        }

        impl Permission {
            /// Every `s3:` permission. No wildcard grants [`ReadHistory`](Self::ReadHistory), so it is not listed.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Its name in a policy.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => concat!("s3:", stringify!($name)),)+ Self::ReadHistory => "holdfast:ReadHistory" }
            }

            /// Who has it.
            pub const fn audience(self) -> Audience {
                match self { $(Self::$name => Audience::$audience,)+ Self::ReadHistory => Audience::Owners }
            }

            /// What a restricted access key must be allowed to do.
            pub const fn key_actions(self) -> &'static [Action] {
                match self { $(Self::$name => &[$(Action::$action),*],)+ Self::ReadHistory => &[] }
            }

            /// The permission that grants it in the bucket's ACL, and in the object's.
            pub const fn acl(self) -> (Option<AclPermission>, Option<AclPermission>) {
                match self {
                    $(Self::$name => (permissions!(@ $bucket), permissions!(@ $object)),)+
                    Self::ReadHistory => (None, None),
                }
            }
        }
    };
    (@ -) => { None };
    (@ $permission:ident) => { Some(AclPermission::$permission) };
}

permissions! {
    GetObject Anyone [Read] - Read;
    GetObjectVersion Anyone [Read] - Read;
    GetObjectTagging Anyone [Read] - -;
    GetObjectVersionTagging Anyone [Read] - -;
    GetObjectAcl Users [Read] - ReadAcp;
    GetObjectVersionAcl Users [Read] - ReadAcp;
    GetObjectRetention Users [Read] - -;
    GetObjectLegalHold Users [Read] - -;
    PutObject Anyone [Write] Write -;
    PutObjectTagging Anyone [Write] - -;
    PutObjectVersionTagging Users [Write] - -;
    DeleteObjectTagging Users [Write] - -;
    DeleteObjectVersionTagging Users [Write] - -;
    PutObjectAcl Users [Read, Write] - WriteAcp;
    PutObjectVersionAcl Users [Read, Write] - WriteAcp;
    PutObjectRetention Users [Write] - -;
    PutObjectLegalHold Users [Write] - -;
    BypassGovernanceRetention Owners [Delete] - -;
    DeleteObject Anyone [Delete] Write -;
    DeleteObjectVersion Users [Delete] - -;
    AbortMultipartUpload Users [Write] Write -;
    ListMultipartUploadParts Users [Write] Write -;
    ListBucket Anyone [List] Read -;
    ListBucketVersions Anyone [List] Read -;
    ListBucketMultipartUploads Users [List] Read -;
    GetBucketLocation Anyone [] Read -;
    DeleteBucket Users [Delete] - -;
    GetBucketVersioning Users [] - -;
    PutBucketVersioning Users [Write, Delete] - -;
    GetBucketTagging Users [] - -;
    PutBucketTagging Users [Write] - -;
    GetBucketCORS Users [] - -;
    PutBucketCORS Users [Write] - -;
    GetLifecycleConfiguration Users [] - -;
    PutLifecycleConfiguration Users [Write, Delete] - -;
    GetEncryptionConfiguration Users [] - -;
    PutEncryptionConfiguration Users [Write] - -;
    GetBucketObjectLockConfiguration Users [] - -;
    PutBucketObjectLockConfiguration Owners [Write, Delete] - -;
    GetBucketAcl Users [] ReadAcp -;
    PutBucketAcl Owners [Read, Write, Delete, List] WriteAcp -;
    GetBucketPolicy Users [] - -;
    GetBucketPolicyStatus Users [] - -;
    PutBucketPolicy Owners [Read, Write, Delete, List] - -;
    DeleteBucketPolicy Owners [Read, Write, Delete, List] - -;
    GetBucketPublicAccessBlock Users [] - -;
    PutBucketPublicAccessBlock Owners [Read, Write, Delete, List] - -;
    GetBucketOwnershipControls Users [] - -;
    PutBucketOwnershipControls Owners [Read, Write, Delete, List] - -;
    GetAccelerateConfiguration Users [] - -;
    GetBucketLogging Users [] - -;
    GetBucketNotification Users [] - -;
    GetBucketRequestPayment Users [] - -;
    GetBucketWebsite Users [] - -;
    GetReplicationConfiguration Users [] - -;
    GetObjectAttributes Anyone [Read] - Read;
    GetObjectVersionAttributes Anyone [Read] - Read;
    RestoreObject                    Users  [Read]                      -        Read;
    PutBucketNotification Owners [Read, Write, Delete, List] - -;
    PutReplicationConfiguration Owners [Read, Write, Delete, List] - -;
    PutBucketWebsite Owners [Read, Write, Delete, List] - -;
    DeleteBucketWebsite Owners [Read, Write, Delete, List] - -;
}

impl Permission {
    /// [`ALL`](Self::ALL), and Holdfast's own permissions.
    pub fn with_extensions() -> impl Iterator<Item = Self> {
        Self::ALL.iter().copied().chain([Self::ReadHistory])
    }

    /// Whether its resource is an object. Otherwise it is the bucket, and a listing's prefix is only a condition key.
    pub fn is_on_object(self) -> bool {
        (self as u8) < Self::ListBucket as u8 || self.granted_by() != self
    }

    /// Whether nodes below feature level 7 know its name. Later permissions follow these in the list.
    pub(super) fn is_known_at_level_6(self) -> bool {
        (self as u8) <= Self::DeleteBucketWebsite as u8
    }

    /// Whether it lists what a bucket holds.
    #[must_use]
    pub fn is_listing(self) -> bool {
        matches!(
            self,
            Self::ListBucket | Self::ListBucketVersions | Self::ListBucketMultipartUploads
        )
    }

    /// Whether it reads or changes the configuration of a bucket.
    #[must_use]
    pub fn is_on_configuration(self) -> bool {
        !self.is_on_object() && !self.is_listing() && !matches!(self, Self::DeleteBucket | Self::ReadHistory)
    }

    /// The permission that an Allow must name for it. A Deny of either one holds.
    #[must_use]
    pub fn granted_by(self) -> Self {
        match self {
            Self::GetObjectAttributes | Self::RestoreObject => Self::GetObject,
            Self::GetObjectVersionAttributes => Self::GetObjectVersion,
            _ => self,
        }
    }

    /// Whether it replaces or deletes whatever a key holds at the commit, which the decision cannot see.
    pub(super) fn can_destroy(self) -> bool {
        matches!(
            self,
            Self::PutObject
                | Self::DeleteObject
                | Self::DeleteObjectVersion
                | Self::BypassGovernanceRetention
        )
    }

    /// The inverse of [`of_version`](Self::of_version).
    pub(super) fn without_version(self) -> Self {
        let mut all = Self::ALL.iter().copied();
        all.find(|plain| plain.of_version(true) == self).unwrap_or(self)
    }

    /// The permission for a request that may name a version.
    pub fn of_version(self, names_version: bool) -> Self {
        match self {
            _ if !names_version => self,
            Self::GetObject => Self::GetObjectVersion,
            Self::GetObjectAttributes => Self::GetObjectVersionAttributes,
            Self::GetObjectTagging => Self::GetObjectVersionTagging,
            Self::GetObjectAcl => Self::GetObjectVersionAcl,
            Self::PutObjectTagging => Self::PutObjectVersionTagging,
            Self::DeleteObjectTagging => Self::DeleteObjectVersionTagging,
            Self::PutObjectAcl => Self::PutObjectVersionAcl,
            Self::DeleteObject => Self::DeleteObjectVersion,
            _ => self,
        }
    }
}
