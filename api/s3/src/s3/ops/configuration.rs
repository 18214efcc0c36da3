//! Getting, putting and deleting the configuration documents of a bucket.

use http::header::{CONTENT_TYPE, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use raft_types::records::{AclGrant, BucketDocument, BucketDocumentKind};

use super::{Call, rules};
use crate::documents::{
    self, Cors, EncryptionRule, Lifecycle, MAX_BUCKET_TAGS, Ownership, Permission, Policy, PublicAccessBlock,
    TransitionMinimum,
};
use crate::port::{BucketChange, ObjectGateway, Operation};
use crate::s3::code::ErrorCode;
use crate::s3::config::ServerSideEncryption;
use crate::s3::error::S3Error;
use crate::s3::reply::Reply;
use crate::s3::request::{Headers, acl_headers};
use crate::s3::xml::{self, constant};

/// The most bytes of the document of an operation.
pub(super) fn size_limit(operation: Operation) -> u64 {
    match operation {
        Operation::PutBucketPolicy => documents::MAX_POLICY_BYTES,
        Operation::PutBucketLifecycleConfiguration => documents::MAX_LIFECYCLE_BYTES,
        Operation::PutBucketCors => documents::MAX_CORS_BYTES,
        Operation::PutBucketNotificationConfiguration => documents::notification::MAX_BYTES,
        Operation::CreateBucket
        | Operation::PutBucketTagging
        | Operation::PutBucketAcl
        | Operation::PutBucketReplication
        | Operation::PutBucketWebsite
        | Operation::PutObjectAcl => 64 << 10,
        _ => super::document::MAX_CONFIGURATION,
    }
}

/// A configuration that cannot be set gets AWS's response for one that is not set, because clients misread a 501.
pub(super) async fn get<G: ObjectGateway>(
    operation: Operation,
    call: Call<'_, G>,
) -> Result<Reply<G::ReadBody>, S3Error> {
    use {BucketDocumentKind as Kind, ErrorCode as Code, Operation as Op, Permission as May};
    enum Source {
        Stored(Kind, Code),
        Constant(&'static str, &'static str),
        Computed,
    }
    use Source::{Computed, Constant, Stored};
    let encrypts = call.service.config.encryption == ServerSideEncryption::Always;
    let (permission, source) = match operation {
        Op::GetBucketCors => (
            May::GetBucketCORS,
            Stored(Kind::Cors, Code::NoSuchCorsConfiguration),
        ),
        Op::GetBucketOwnershipControls => (
            May::GetBucketOwnershipControls,
            Stored(Kind::Ownership, Code::NoOwnershipControls),
        ),
        Op::GetBucketPolicy => (
            May::GetBucketPolicy,
            Stored(Kind::Policy, Code::NoSuchBucketPolicy),
        ),
        Op::GetBucketTagging => (May::GetBucketTagging, Stored(Kind::Tagging, Code::NoSuchTagSet)),
        Op::GetPublicAccessBlock => (
            May::GetBucketPublicAccessBlock,
            Stored(
                Kind::PublicAccessBlock,
                Code::NoSuchPublicAccessBlockConfiguration,
            ),
        ),
        Op::GetBucketAccelerateConfiguration => (
            May::GetAccelerateConfiguration,
            Constant("AccelerateConfiguration", ""),
        ),
        Op::GetBucketLogging => (May::GetBucketLogging, Constant("BucketLoggingStatus", "")),
        Op::GetBucketRequestPayment => (
            May::GetBucketRequestPayment,
            Constant("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
        ),
        Op::GetBucketAcl => (May::GetBucketAcl, Computed),
        Op::GetBucketEncryption => (May::GetEncryptionConfiguration, Computed),
        Op::GetBucketLifecycleConfiguration => (May::GetLifecycleConfiguration, Computed),
        Op::GetBucketPolicyStatus => (May::GetBucketPolicyStatus, Computed),
        Op::GetBucketVersioning => (May::GetBucketVersioning, Computed),
        Op::GetObjectLockConfiguration => (May::GetBucketObjectLockConfiguration, Computed),
        _ => return rules::get(operation, call).await,
    };
    let resource = call.resource(permission)?;
    let bucket = call
        .service
        .gateway
        .bucket_settings(call.view, call.caller, resource)
        .await?;
    let mut headers = HeaderMap::new();
    let mut reply = Reply::xml(match (source, operation) {
        (Stored(kind, absent), _) => bucket
            .documents
            .text(kind)
            .ok_or(absent)?
            .trim_end_matches(PublicAccessBlock::BY_ADMIN)
            .to_owned(),
        (Constant(root, content), _) => constant(root, content),
        (Computed, Op::GetBucketAcl) => documents::bucket_acl_document(&bucket.owner.id, &bucket.documents),
        (Computed, Op::GetBucketEncryption) => {
            let document = bucket.documents.encryption.document(encrypts);
            document.ok_or(Code::NoEncryptionConfiguration)?
        }
        (Computed, Op::GetBucketLifecycleConfiguration) => {
            let stored = bucket.documents.text(Kind::Lifecycle);
            let (minimum, text) = TransitionMinimum::split(stored.ok_or(Code::NoSuchLifecycleConfiguration)?);
            write_minimum(&mut headers, minimum);
            text.to_owned()
        }
        (Computed, Op::GetBucketVersioning) => xml::versioning(bucket.versioning),
        (Computed, Op::GetObjectLockConfiguration) => {
            documents::lock_document(bucket.lock.ok_or(Code::NoObjectLockConfiguration)?)
        }
        (Computed, _) if bucket.documents.is_public() => {
            constant("PolicyStatus", "<IsPublic>true</IsPublic>")
        }
        (Computed, _) => constant("PolicyStatus", "<IsPublic>false</IsPublic>"),
    });
    if operation == Op::GetBucketPolicy {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    reply.headers.extend(headers);
    Ok(reply)
}

fn write_minimum(headers: &mut HeaderMap, minimum: TransitionMinimum) {
    headers.insert(
        TransitionMinimum::HEADER,
        HeaderValue::from_static(minimum.name()),
    );
}

/// Puts or deletes a document. A delete has an empty `text`.
pub(super) async fn change<G: ObjectGateway>(
    operation: Operation,
    call: Call<'_, G>,
    text: &str,
) -> Result<Reply<G::ReadBody>, S3Error> {
    use {BucketDocumentKind as Kind, Operation as Op, Permission as May};
    let put = |kind, text| BucketChange {
        document: Some(BucketDocument { kind, text }),
        ..BucketChange::default()
    };
    let delete = |kind| put(kind, String::new());
    let none = BucketChange::default();
    let mut headers = HeaderMap::new();
    let (permission, change) = match operation {
        Op::PutBucketAcl => (May::PutBucketAcl, acl_change(call.headers, text)?),
        Op::PutBucketCors => (May::PutBucketCORS, put(Kind::Cors, Cors::parse(text)?.document())),
        Op::PutBucketLifecycleConfiguration => {
            let minimum = TransitionMinimum::parse(call.headers.amz(TransitionMinimum::HEADER)?)?;
            write_minimum(&mut headers, minimum);
            let stored = minimum.join(Lifecycle::parse(text)?.document());
            (May::PutLifecycleConfiguration, put(Kind::Lifecycle, stored))
        }
        Op::PutBucketOwnershipControls => (
            May::PutBucketOwnershipControls,
            put(Kind::Ownership, Ownership::parse(text)?.document()),
        ),
        Op::PutBucketPolicy => {
            Policy::parse(text, call.bucket()?.as_str())?;
            (May::PutBucketPolicy, put(Kind::Policy, text.to_owned()))
        }
        Op::PutBucketTagging => (
            May::PutBucketTagging,
            put(
                Kind::Tagging,
                documents::tags_document(&documents::parse_tags(text, MAX_BUCKET_TAGS)?),
            ),
        ),
        Op::PutPublicAccessBlock => (
            May::PutBucketPublicAccessBlock,
            put(
                Kind::PublicAccessBlock,
                PublicAccessBlock::parse(text)?.document(),
            ),
        ),
        Op::PutObjectLockConfiguration => (
            May::PutBucketObjectLockConfiguration,
            BucketChange {
                lock: Some(documents::parse_lock(text)?),
                ..none
            },
        ),
        Op::PutBucketEncryption => {
            let encrypts = call.service.config.encryption == ServerSideEncryption::Always;
            let stored = EncryptionRule::parse(text)?.to_stored(encrypts)?;
            (May::PutEncryptionConfiguration, put(Kind::Encryption, stored))
        }
        Op::DeleteBucketEncryption => (May::PutEncryptionConfiguration, delete(Kind::Encryption)),
        Op::DeleteBucketCors => (May::PutBucketCORS, delete(Kind::Cors)),
        Op::DeleteBucketLifecycle => (May::PutLifecycleConfiguration, delete(Kind::Lifecycle)),
        Op::DeleteBucketOwnershipControls => (May::PutBucketOwnershipControls, delete(Kind::Ownership)),
        Op::DeleteBucketPolicy => (May::DeleteBucketPolicy, delete(Kind::Policy)),
        Op::DeleteBucketTagging => (May::PutBucketTagging, delete(Kind::Tagging)),
        Op::DeletePublicAccessBlock => (May::PutBucketPublicAccessBlock, delete(Kind::PublicAccessBlock)),
        _ => return rules::change(operation, call, text).await,
    };
    let resource = call.resource(permission)?;
    call.service
        .gateway
        .configure_bucket(call.view, call.caller, resource, change)
        .await?;
    let mut reply = Reply::empty(success_status(operation, call.parts));
    reply.headers.extend(headers);
    Ok(reply)
}

fn success_status(operation: Operation, parts: &Parts) -> StatusCode {
    let agent = parts
        .headers
        .get(USER_AGENT)
        .and_then(|agent| agent.to_str().ok());
    match operation {
        // AWS documents 200 and sends 204. minio-js accepts only 200.
        Operation::PutBucketTagging if agent.is_some_and(|agent| agent.contains("minio-js/")) => {
            StatusCode::OK
        }
        Operation::PutBucketPolicy | Operation::PutBucketTagging => StatusCode::NO_CONTENT,
        _ if parts.method == Method::DELETE => StatusCode::NO_CONTENT,
        _ => StatusCode::OK,
    }
}

/// No grants stand for the private ACL, so a body without grants is also passed as a document.
fn acl_change(headers: &Headers<'_>, text: &str) -> Result<BucketChange, S3Error> {
    let grants = acl(headers, text)?;
    let revokes_all = grants.is_empty() && !text.is_empty();
    Ok(BucketChange {
        document: revokes_all.then(|| BucketDocument {
            kind: BucketDocumentKind::Acl,
            text: documents::EMPTY_ACL.to_owned(),
        }),
        grants: Some(grants),
        lock: None,
    })
}

/// The ACL in the headers or in the body.
pub(super) fn acl(headers: &Headers<'_>, text: &str) -> Result<Vec<AclGrant>, S3Error> {
    match acl_headers(headers)? {
        None => Ok(documents::parse_acl(text)?),
        Some(grants) if text.is_empty() => Ok(grants),
        Some(_) => Err(S3Error::with_message(
            ErrorCode::InvalidRequest,
            "Give the ACL either in headers or in the body.",
        )),
    }
}
