//! S3 operations: each turns a request into a gateway call, and the result into a response.

mod attributes;
mod bucket;
mod complete;
mod configuration;
mod copy;
mod delete;
mod document;
mod feed;
mod form;
mod list;
pub(crate) mod list_metadata;
mod multipart;
mod parameter;
mod put;
mod read;
mod replicate;
pub(crate) mod restore;
mod rules;
mod slow;
mod versions;

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderMap;
use http::header::{ETAG, HeaderName, HeaderValue};
use http::request::Parts;
use http_body::Body;

pub(crate) use copy::{COPY_SOURCE, copy_source_target};
pub(crate) use document::{DocumentMemory, read as read_document};
pub(crate) use feed::Waiters;
pub(crate) use form::{FORM_MEMORY, post_object};
pub(crate) use read::website_page;

use super::body::BodyKind;
use super::checksum::encode_object;
use super::code::ErrorCode;
use super::config::ServerSideEncryption;
use super::error::S3Error;
use super::incoming::Payload;
use super::reply::Reply;
use super::request::{Headers, Query, Target};
use super::service::Inner;
use crate::documents::{BucketDocuments, Permission};
use crate::port::{
    BucketName, Caller, ETag, Encryption, ObjectChecksum, ObjectGateway, ObjectKey, Operation, RequestId,
    Resource, VersionId,
};

const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");
const SERVER_SIDE_ENCRYPTION: HeaderName = HeaderName::from_static("x-amz-server-side-encryption");
const AES256: HeaderValue = HeaderValue::from_static("AES256");
const CHECKSUM_TYPE: HeaderName = HeaderName::from_static("x-amz-checksum-type");

/// One authenticated request, as an operation sees it.
pub(crate) struct Call<'r, G: ObjectGateway> {
    pub(crate) service: &'r Arc<Inner<G>>,
    pub(crate) parts: &'r Parts,
    pub(crate) host: &'r str,
    pub(crate) target: &'r Target,
    pub(crate) query: &'r Query<'r>,
    pub(crate) headers: &'r Headers<'r>,
    pub(crate) view: G::View,
    pub(crate) caller: Caller,
    pub(crate) id: RequestId,
    /// The bucket's documents, which the caller may not be allowed to see.
    pub(crate) documents: &'r BucketDocuments,
}

/// Carries out `operation`. Writes are boxed, because every request allocates and copies the largest inline future.
pub(crate) async fn dispatch<G, B>(
    operation: Operation,
    call: Call<'_, G>,
    payload: Payload<B>,
) -> Result<Reply<G::ReadBody>, S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    use Operation as Op;
    match operation {
        Op::PutObject => return Box::pin(put::put_object(call, payload)).await,
        Op::UploadPart => return Box::pin(put::upload_part(call, payload)).await,
        Op::CreateBucket => return Box::pin(bucket::create_bucket(call, payload)).await,
        Op::DeleteObjects => return Box::pin(delete::delete_objects(call, payload)).await,
        Op::CreateMultipartUpload => return Box::pin(multipart::create_upload(call, payload)).await,
        Op::CompleteMultipartUpload => return Box::pin(complete::complete_upload(call, payload)).await,
        Op::PutBucketVersioning => return Box::pin(versions::put_versioning(call, payload)).await,
        Op::Replicate => {
            let limit = if &**call.caller.user() == raft_types::pair::SITE_USER {
                raft_types::pair::peer::MAX_SEALED_REQUEST as u64
            } else {
                raft_types::replication::MAX_REQUEST as u64
            };
            let body = document::read(call.service, call.parts, payload, BodyKind::Document, limit).await?;
            return Box::pin(replicate::replicate(call, body.bytes.into())).await;
        }
        // Some SDKs frame the empty body of a copy in chunks.
        Op::CopyObject | Op::UploadPartCopy => {
            document::read_empty(call.service, call.parts, payload).await?;
        }
        _ if call.parts.method == http::Method::PUT || operation == Op::RestoreObject => {
            let limit = configuration::size_limit(operation);
            let document =
                document::read(call.service, call.parts, payload, BodyKind::Document, limit).await?;
            let text = String::from_utf8(document.bytes)
                .map_err(|_| S3Error::with_message(ErrorCode::MalformedXml, "The document is not UTF-8."))?;
            return match call.target.key() {
                Some(_) if operation == Op::RestoreObject => {
                    Box::pin(restore::restore_object(call, &text)).await
                }
                Some(_) => Box::pin(attributes::change(operation, call, &text)).await,
                None => Box::pin(configuration::change(operation, call, &text)).await,
            };
        }
        _ => payload.expect_none()?,
    }
    match operation {
        Op::ListBuckets => bucket::list_buckets(call).await,
        Op::DeleteBucket => Box::pin(bucket::delete_bucket(call)).await,
        Op::HeadBucket => bucket::head_bucket(call).await,
        Op::GetBucketLocation => bucket::bucket_location(call).await,
        Op::ListObjects => list::list_objects(call).await,
        Op::ListObjectsV2 => list::list_objects_v2(call).await,
        Op::GetObject => read::get_object(call).await,
        Op::HeadObject => read::head_object(call).await,
        Op::DeleteObject => Box::pin(delete::delete_object(call)).await,
        Op::ListParts => multipart::list_parts(call).await,
        Op::ListMultipartUploads => multipart::list_uploads(call).await,
        Op::AbortMultipartUpload => Box::pin(multipart::abort_upload(call)).await,
        Op::CopyObject => Box::pin(copy::copy_object(call)).await,
        Op::UploadPartCopy => Box::pin(copy::copy_part(call)).await,
        Op::ListObjectVersions => versions::list_versions(call).await,
        Op::GetBucketChanges => Box::pin(feed::get_changes(call)).await,
        Op::ListenBucketNotification => Box::pin(feed::listen(call)).await,
        Op::DeleteObjectTagging => Box::pin(attributes::change(operation, call, "")).await,
        _ if call.target.key().is_some() => Box::pin(attributes::get(operation, call)).await,
        _ if call.parts.method == http::Method::DELETE => {
            Box::pin(configuration::change(operation, call, "")).await
        }
        _ => Box::pin(configuration::get(operation, call)).await,
    }
}

impl<'r, G: ObjectGateway> Call<'r, G> {
    /// The bucket of an operation that has one.
    fn bucket(&self) -> Result<&'r BucketName, S3Error> {
        self.target
            .bucket()
            .ok_or_else(|| ErrorCode::InternalError.into())
    }

    /// The bucket and key of an operation on an object.
    fn object(&self) -> Result<(&'r BucketName, &'r ObjectKey), S3Error> {
        match self.target {
            Target::Object(bucket, key) => Ok((bucket, key)),
            Target::Service | Target::Bucket(_) => Err(ErrorCode::InternalError.into()),
        }
    }

    /// The addressed bucket, key or version.
    fn resource(&self, permission: Permission) -> Result<Resource, S3Error> {
        let version = parameter::version_id(self.query)?;
        Ok(Resource {
            bucket: self.bucket()?.clone(),
            key: self.target.key().cloned(),
            permission: permission.of_version(version.is_some()),
            version,
        })
    }
}

fn quoted(etag: &ETag) -> Result<HeaderValue, S3Error> {
    let mut quoted = String::with_capacity(etag.as_str().len() + 2);
    quoted.push('"');
    quoted.push_str(etag.as_str());
    quoted.push('"');
    HeaderValue::try_from(quoted.into_bytes()).map_err(|_| ErrorCode::InternalError.into())
}

fn write_etag(headers: &mut HeaderMap, etag: &ETag) -> Result<(), S3Error> {
    headers.insert(ETAG, quoted(etag)?);
    Ok(())
}

fn write_version(headers: &mut HeaderMap, version: Option<&VersionId>) {
    if let Some(Ok(value)) = version.map(|version| HeaderValue::from_str(version.as_str())) {
        headers.insert(VERSION_ID, value);
    }
}

/// The headers of a response to a write. AWS names no version while versioning is suspended.
fn write_stored(headers: &mut HeaderMap, version: Option<&VersionId>, encryption: Encryption) {
    write_version(headers, version.filter(|version| version.as_str() != "null"));
    write_encryption(headers, encryption);
}

fn write_encryption(headers: &mut HeaderMap, encryption: Encryption) {
    match encryption {
        Encryption::None => {}
        Encryption::ServerManaged => {
            headers.insert(SERVER_SIDE_ENCRYPTION, AES256);
        }
    }
}

/// The gateway does not report the encryption of a part, so it is named only if the cluster encrypts every write.
fn write_part_encryption(headers: &mut HeaderMap, encryption: ServerSideEncryption) {
    if encryption == ServerSideEncryption::Always {
        write_encryption(headers, Encryption::ServerManaged);
    }
}

fn write_checksum(headers: &mut HeaderMap, checksum: &ObjectChecksum) {
    let name = HeaderName::from_static(checksum.checksum.algorithm().header());
    if let Ok(value) = HeaderValue::try_from(encode_object(checksum)) {
        headers.insert(name, value);
        headers.insert(CHECKSUM_TYPE, HeaderValue::from_static(checksum.kind.name()));
    }
}
