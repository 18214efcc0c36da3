//! Reads the headers that make up a [`RequestContext`].

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use http::{HeaderMap, HeaderName, HeaderValue};
use md5::{Digest as _, Md5};
use raft_types::Record as _;
use raft_types::records::{
    AclGrant, AclPermission, BucketDocument, BucketDocumentKind, BucketLock, ObjectAttributes,
};
use raft_types::replication::{REPLICA_HEADER, Replica};
use zeroize::Zeroizing;

use super::Headers;
use super::encryption::requested_kms;
use super::metadata::website_redirect;
use crate::context::{STORAGE_CLASSES, Stated};
use crate::documents::{self, BucketDocuments, Ownership};
use crate::port::{BucketChange, Client, Connection, CustomerKey, Operation, RequestContext};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

pub(super) const SSE: &str = "x-amz-server-side-encryption";
/// Algorithm, key and key digest.
const SSE_C: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
const SOURCE_SSE_C: [&str; 3] = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];

/// An empty header counts as absent.
pub(super) fn given<'r>(headers: &Headers<'r>, name: &'static str) -> Result<Option<&'r str>, S3Error> {
    Ok(headers.amz(name)?.filter(|value| !value.is_empty()))
}

fn is_true(headers: &Headers<'_>, name: &'static str) -> Result<bool, S3Error> {
    Ok(given(headers, name)?.is_some_and(|value| value.eq_ignore_ascii_case("true")))
}

pub(crate) fn request_context(
    operation: Operation,
    headers: &Headers<'_>,
    connection: Connection,
    client: Client,
) -> Result<RequestContext, S3Error> {
    use Operation as Op;
    let mut context = RequestContext::of(connection);
    context.client = client;
    if matches!(operation, Op::CopyObject | Op::UploadPartCopy) {
        context.source = Some(Box::new(RequestContext {
            expected_owner: given(headers, "x-amz-source-expected-bucket-owner")?.map(str::to_owned),
            customer_key: customer_key(headers, SOURCE_SSE_C, connection)?,
            ..context.clone()
        }));
    }
    context.expected_owner = given(headers, "x-amz-expected-bucket-owner")?.map(str::to_owned);
    context.replica = replica(operation, headers)?;
    context.bypasses_governance = is_true(headers, "x-amz-bypass-governance-retention")?;
    context.customer_key = customer_key(headers, SSE_C, connection)?;
    context.creates_object = matches!(
        operation,
        Op::PutObject | Op::PostObject | Op::CopyObject | Op::CompleteMultipartUpload
    );
    context.continues_upload = matches!(
        operation,
        Op::UploadPart | Op::UploadPartCopy | Op::CompleteMultipartUpload
    );
    match operation {
        Op::PutObject | Op::PostObject | Op::CopyObject | Op::CreateMultipartUpload => {
            new_object(headers, &mut context)?;
        }
        Op::PutObjectAcl | Op::PutBucketAcl => {
            context.stated.canned_acl = given(headers, "x-amz-acl")?.map(str::to_owned);
        }
        Op::CreateBucket => {
            let ownership = given(headers, "x-amz-object-ownership")?
                .map(Ownership::named)
                .transpose()?;
            context.new_bucket = BucketChange {
                document: ownership.map(|ownership| BucketDocument {
                    kind: BucketDocumentKind::Ownership,
                    text: ownership.document(),
                }),
                grants: acl_headers(headers)?,
                lock: is_true(headers, "x-amz-bucket-object-lock-enabled")?.then(BucketLock::default),
            };
        }
        _ => {}
    }
    Ok(context)
}

/// The header gives the replication user a member's rights, so it must reach no other operation.
fn replica(operation: Operation, headers: &Headers<'_>) -> Result<Option<Box<Replica>>, S3Error> {
    use Operation as Op;
    let Some(text) = given(headers, REPLICA_HEADER)? else {
        return Ok(None);
    };
    let uploads = matches!(
        operation,
        Op::PutObject
            | Op::CreateMultipartUpload
            | Op::UploadPart
            | Op::CompleteMultipartUpload
            | Op::AbortMultipartUpload
    );
    match hex::decode(text).map(|bytes| Replica::decode(bytes.into())) {
        Ok(Ok(replica)) if uploads => Ok(Some(Box::new(replica))),
        _ => Err(S3Error::invalid_argument(
            REPLICA_HEADER,
            text,
            "This header is only for the uploads of a replicating cluster.",
        )),
    }
}

fn new_object(headers: &Headers<'_>, context: &mut RequestContext) -> Result<(), S3Error> {
    const DIRECTIVE: &str = "x-amz-tagging-directive";
    context.replaces_tags = match given(headers, DIRECTIVE)? {
        _ if context.source.is_none() => true,
        None | Some("COPY") => false,
        Some("REPLACE") => true,
        Some(other) => {
            return Err(S3Error::invalid_argument(
                DIRECTIVE,
                other,
                "Unknown tagging directive. Use COPY or REPLACE.",
            ));
        }
    };
    context.website_redirect = website_redirect(headers)?;
    context.replaces_redirect = true;
    let tags = given(headers, "x-amz-tagging")?.filter(|_| context.replaces_tags);
    context.attributes = ObjectAttributes {
        tags: tags
            .map(documents::parse_tag_header)
            .transpose()?
            .unwrap_or_default(),
        retention: documents::retention_of(
            given(headers, "x-amz-object-lock-mode")?,
            given(headers, "x-amz-object-lock-retain-until-date")?,
        )?,
        legal_hold: documents::legal_hold_status(
            given(headers, "x-amz-object-lock-legal-hold")?.unwrap_or("OFF"),
        )?,
        grants: acl_headers(headers)?.unwrap_or_default(),
        customer_key: None,
    };
    context.kms = requested_kms(headers)?;
    context.stated = Stated {
        canned_acl: given(headers, "x-amz-acl")?.map(str::to_owned),
        encryption: given(headers, SSE)?.is_some(),
        legal_hold: given(headers, "x-amz-object-lock-legal-hold")?.is_some(),
        metadata_directive: given(headers, "x-amz-metadata-directive")?.is_some(),
        storage_class: given(headers, "x-amz-storage-class")?.is_some(),
    };
    context.storage_class = match given(headers, "x-amz-storage-class")? {
        None | Some("STANDARD") => None,
        Some(class) if STORAGE_CLASSES.contains(&class) => Some(class.to_owned()),
        Some(other) => {
            return Err(S3Error::new(ErrorCode::InvalidStorageClass).detail("StorageClassRequested", other));
        }
    };
    Ok(())
}

/// The ACL of `x-amz-acl` or `x-amz-grant-*`.
pub(crate) fn acl_headers(headers: &Headers<'_>) -> Result<Option<Vec<AclGrant>>, S3Error> {
    let mut grants = Vec::new();
    for (name, permission) in [
        ("x-amz-grant-read", AclPermission::Read),
        ("x-amz-grant-write", AclPermission::Write),
        ("x-amz-grant-read-acp", AclPermission::ReadAcp),
        ("x-amz-grant-write-acp", AclPermission::WriteAcp),
        ("x-amz-grant-full-control", AclPermission::FullControl),
    ] {
        if let Some(value) = given(headers, name)? {
            grants.extend(documents::grant_header(value, permission)?);
        }
    }
    match given(headers, "x-amz-acl")? {
        None => Ok((!grants.is_empty()).then_some(grants)),
        Some(name) if grants.is_empty() => Ok(Some(documents::canned_acl(name)?)),
        Some(_) => Err(S3Error::with_message(
            ErrorCode::InvalidRequest,
            "Give either x-amz-acl or x-amz-grant-* headers.",
        )),
    }
}

/// Errors never repeat the key.
fn customer_key(
    headers: &Headers<'_>,
    names: [&'static str; 3],
    connection: Connection,
) -> Result<Option<CustomerKey>, S3Error> {
    let refuse = |message| Err(S3Error::with_message(ErrorCode::InvalidArgument, message));
    let [algorithm, key, digest] = names.map(|name| given(headers, name));
    match (algorithm?, key?, digest?) {
        (None, None, None) => Ok(None),
        _ if !connection.is_https => {
            refuse("SSE-C requires HTTPS, to this server or to a proxy in its trusted_proxies.")
        }
        (Some("AES256"), Some(key), Some(digest)) => {
            let key = Zeroizing::new(STANDARD.decode(key).unwrap_or_default());
            match <[u8; 32]>::try_from(&key[..]) {
                Ok(key) if STANDARD.encode(Md5::digest(key)) == digest => Ok(Some(CustomerKey(key.into()))),
                Ok(_) => refuse("The MD5 of the SSE-C key does not match the key."),
                Err(_) => refuse("The SSE-C key must be the Base64 of 32 bytes."),
            }
        }
        (Some(_), Some(_), Some(_)) => Err(ErrorCode::InvalidEncryptionAlgorithm.into()),
        _ => refuse("SSE-C needs the algorithm, the key and the MD5 of the key."),
    }
}

/// Refuses a write with SSE-C to a bucket whose encryption rule blocks it.
pub(crate) fn refuse_blocked_key(
    context: &RequestContext,
    documents: &BucketDocuments,
) -> Result<(), S3Error> {
    if context.customer_key.is_some() && documents.blocks_customer_keys() {
        return Err(S3Error::with_message(
            ErrorCode::AccessDenied,
            "This bucket blocks uploads with SSE-C. Omit the key, or change the bucket's BlockedEncryptionTypes.",
        ));
    }
    Ok(())
}

/// Confirms the request's SSE-C key in a successful response.
pub(crate) fn echo_customer_key(request: &Headers<'_>, response: &mut HeaderMap) {
    let [algorithm, _, digest] = SSE_C;
    for name in [algorithm, digest] {
        if let Ok(Some(Ok(value))) = given(request, name).map(|value| value.map(HeaderValue::from_str)) {
            response.remove(SSE);
            response.insert(HeaderName::from_static(name), value);
        }
    }
}
