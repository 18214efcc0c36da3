//! The condition keys: their names, the values that they can have, and the permissions for which they have one.

use super::Permission;
use crate::context::STORAGE_CLASSES;

/// The values that a key can have.
#[derive(Debug, Clone, Copy)]
pub(super) enum Domain {
    Text,
    Number,
    Time,
    Address,
    Version,
    /// `bucket/key`.
    Path,
    /// `id=NAME` or `uri=URI`.
    Grantee,
    OneOf(&'static [&'static str]),
}

/// The requests in which a key can have a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// All. The value is the same for every decision of a request.
    Client,
    /// All.
    Operation,
    Listing,
    Version,
    ExistingObject,
    /// Those that commit an object.
    Commit,
    CommitOrDelete,
    /// This and the following ones describe a new object, or a new attribute.
    NewObject,
    Acl,
    Lock,
    CustomerKey,
}

const BOOLEAN: Domain = Domain::OneOf(&["true", "false"]);
const CANNED_ACLS: &[&str] = &[
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
];

macro_rules! keys {
    ($($key:ident $name:literal $scope:ident $domain:expr;)+) => {
        /// A condition key of a bucket policy.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ConditionKey {
            $(#[doc = concat!("`", $name, "`")] $key,)+
        }

        impl ConditionKey {
            /// Every key.
            pub const ALL: &[Self] = &[$(Self::$key),+];

            /// Its name in a policy. A name that ends with a slash is followed by the key of a tag.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$key => $name),+ }
            }

            pub(super) const fn scope(self) -> Scope {
                match self { $(Self::$key => Scope::$scope),+ }
            }

            pub(super) const fn domain(self) -> Domain {
                use Domain::{Address, Grantee, Number, OneOf, Path, Text, Time, Version};
                match self { $(Self::$key => $domain),+ }
            }
        }
    };
}

keys! {
    CurrentTime "aws:CurrentTime" Client Time;
    EpochTime "aws:EpochTime" Client Number;
    Referer "aws:Referer" Client Text;
    SecureTransport "aws:SecureTransport" Client BOOLEAN;
    SourceIp "aws:SourceIp" Client Address;
    UserAgent "aws:UserAgent" Client Text;
    UserId "aws:userid" Client Text;
    UserName "aws:username" Client Text;
    AuthType "s3:authType" Client OneOf(&["REST-HEADER", "REST-QUERY-STRING", "POST"]);
    SignatureAge "s3:signatureAge" Client Number;
    TlsVersion "s3:TlsVersion" Client Number;
    CreatesObject "s3:ObjectCreationOperation" Operation BOOLEAN;
    Prefix "s3:prefix" Listing Text;
    Delimiter "s3:delimiter" Listing Text;
    MaxKeys "s3:max-keys" Listing Number;
    VersionId "s3:VersionId" Version Version;
    ExistingTag "s3:ExistingObjectTag/" ExistingObject Text;
    IfMatch "s3:if-match" CommitOrDelete Text;
    IfNoneMatch "s3:if-none-match" Commit OneOf(&["*"]);
    RequestTag "s3:RequestObjectTag/" NewObject Text;
    RequestTagKeys "s3:RequestObjectTagKeys" NewObject Text;
    CopySource "s3:x-amz-copy-source" NewObject Path;
    MetadataDirective "s3:x-amz-metadata-directive" NewObject OneOf(&["COPY", "REPLACE"]);
    StorageClass "s3:x-amz-storage-class" NewObject OneOf(STORAGE_CLASSES);
    Encryption "s3:x-amz-server-side-encryption" NewObject OneOf(&["AES256", "aws:kms", "aws:kms:dsse"]);
    KmsKey "s3:x-amz-server-side-encryption-aws-kms-key-id" NewObject Text;
    CustomerAlgorithm "s3:x-amz-server-side-encryption-customer-algorithm" CustomerKey OneOf(&["AES256"]);
    CannedAcl "s3:x-amz-acl" Acl OneOf(CANNED_ACLS);
    GrantFullControl "s3:x-amz-grant-full-control" Acl Grantee;
    GrantRead "s3:x-amz-grant-read" Acl Grantee;
    GrantReadAcp "s3:x-amz-grant-read-acp" Acl Grantee;
    GrantWrite "s3:x-amz-grant-write" Acl Grantee;
    GrantWriteAcp "s3:x-amz-grant-write-acp" Acl Grantee;
    LegalHold "s3:object-lock-legal-hold" Lock OneOf(&["ON", "OFF"]);
    LockMode "s3:object-lock-mode" Lock OneOf(&["GOVERNANCE", "COMPLIANCE"]);
    RetentionDays "s3:object-lock-remaining-retention-days" Lock Number;
}

impl ConditionKey {
    /// Returns the key, and what follows the slash of a tag key.
    pub(super) fn parse(text: &str) -> Option<(Self, &str)> {
        let (name, tag) = text.split_once('/').unwrap_or((text, ""));
        let name = if tag.is_empty() {
            name
        } else {
            &text[..=name.len()]
        };
        let key = Self::ALL
            .iter()
            .find(|key| key.name().eq_ignore_ascii_case(name))?;
        Some((*key, tag))
    }

    /// Whether it can have a value when a permission is decided.
    #[must_use]
    pub fn is_known_for(self, permission: Permission) -> bool {
        use Permission as May;
        let plain = permission.without_version();
        let writes = matches!(
            plain,
            May::PutObject
                | May::PutObjectTagging
                | May::PutObjectAcl
                | May::PutObjectRetention
                | May::PutObjectLegalHold
        );
        let is_on_lock = matches!(
            plain,
            May::GetObjectRetention
                | May::GetObjectLegalHold
                | May::PutObjectRetention
                | May::PutObjectLegalHold
        );
        let is_on_upload = matches!(plain, May::AbortMultipartUpload | May::ListMultipartUploadParts);
        let bypasses = plain == May::BypassGovernanceRetention;
        match self.scope() {
            Scope::Client | Scope::Operation => true,
            Scope::Listing => permission.is_listing(),
            Scope::Version => plain != permission || is_on_lock || bypasses,
            Scope::ExistingObject => permission.is_on_object() && !(permission.can_destroy() || is_on_upload),
            Scope::Commit | Scope::NewObject => writes,
            Scope::CommitOrDelete => writes || permission.can_destroy(),
            Scope::Acl => writes || plain == May::PutBucketAcl,
            Scope::Lock => writes || bypasses,
            Scope::CustomerKey => writes || matches!(plain, May::GetObject | May::GetObjectAttributes),
        }
    }

    /// Whether only the first request of a multipart upload has its value.
    pub(super) fn is_about_new_object(self) -> bool {
        matches!(
            self.scope(),
            Scope::NewObject | Scope::Acl | Scope::Lock | Scope::CustomerKey
        )
    }

    /// Whether every request of its scope has a value for it.
    pub(super) fn is_always_set(self) -> bool {
        matches!(
            self,
            Self::CurrentTime
                | Self::EpochTime
                | Self::SecureTransport
                | Self::SourceIp
                | Self::CreatesObject
                | Self::Prefix
                | Self::MaxKeys
        )
    }

    pub(super) fn needs_level_6(self) -> bool {
        matches!(
            self,
            Self::AuthType | Self::SignatureAge | Self::TlsVersion | Self::RetentionDays
        )
    }
}
