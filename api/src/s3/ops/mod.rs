//! S3 operations: each turns a request into a gateway call, and the result into a response.

mod acl;
mod bucket;
mod complete;
mod copy;
mod defaults;
mod delete;
mod document;
mod list;
mod multipart;
mod parameter;
mod put;
mod read;
mod slow;
mod versions;

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderMap;
use http::header::{ETAG, HeaderName, HeaderValue};
use http::request::Parts;
use http_body::Body;

pub(crate) use copy::{COPY_SOURCE, copy_source_target};
pub(crate) use document::DocumentMemory;

use super::checksum::encode_object;
use super::code::ErrorCode;
use super::error::S3Error;
use super::incoming::Payload;
use super::reply::Reply;
use super::request::{Headers, Query, Target};
use super::service::Inner;
use crate::port::{
    BucketName, Caller, ETag, Encryption, FindObject, ObjectChecksum, ObjectGateway, ObjectKey, Operation,
    Owner, RequestId, VersionId,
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
}

/// Carries out `operation`.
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
        Op::PutObject => return put::put_object(call, payload).await,
        Op::UploadPart => return put::upload_part(call, payload).await,
        Op::CreateBucket => return bucket::create_bucket(call, payload).await,
        Op::DeleteObjects => return delete::delete_objects(call, payload).await,
        Op::CreateMultipartUpload => return multipart::create_upload(call, payload).await,
        Op::CompleteMultipartUpload => return complete::complete_upload(call, payload).await,
        Op::PutBucketVersioning => return versions::put_versioning(call, payload).await,
        Op::PutBucketAcl | Op::PutObjectAcl => return acl::put_acl(call, payload).await,
        // Some SDKs frame the empty body of a copy in chunks.
        Op::CopyObject | Op::UploadPartCopy => {
            document::read_empty(call.service, call.parts, payload).await?;
        }
        _ => payload.expect_none()?,
    }
    match operation {
        Op::ListBuckets => bucket::list_buckets(call).await,
        Op::DeleteBucket => bucket::delete_bucket(call).await,
        Op::HeadBucket => bucket::head_bucket(call).await,
        Op::GetBucketLocation => bucket::bucket_location(call).await,
        Op::ListObjects => list::list_objects(call).await,
        Op::ListObjectsV2 => list::list_objects_v2(call).await,
        Op::GetObject => read::get_object(call).await,
        Op::HeadObject => read::head_object(call).await,
        Op::DeleteObject => delete::delete_object(call).await,
        Op::ListParts => multipart::list_parts(call).await,
        Op::ListMultipartUploads => multipart::list_uploads(call).await,
        Op::AbortMultipartUpload => multipart::abort_upload(call).await,
        Op::CopyObject => copy::copy_object(call).await,
        Op::UploadPartCopy => copy::copy_part(call).await,
        Op::GetBucketVersioning => versions::get_versioning(call).await,
        Op::ListObjectVersions => versions::list_versions(call).await,
        Op::GetBucketAcl | Op::GetObjectAcl => acl::get_acl(call).await,
        _ => defaults::respond(operation, call).await,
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

    /// The owner of the addressed bucket or object version, after checking that it exists and may be accessed.
    async fn owner(self) -> Result<Owner, S3Error> {
        let (gateway, bucket) = (&self.service.gateway, self.bucket()?.clone());
        let Some(key) = self.target.key().cloned() else {
            return Ok(gateway
                .bucket_settings(self.view, self.caller, bucket)
                .await?
                .owner);
        };
        let (request, version) = (
            FindObject {
                bucket,
                key,
                part: None,
            },
            parameter::version_id(self.query)?,
        );
        Ok(gateway
            .object_owner(self.view, self.caller, request, version)
            .await?)
    }
}

fn quoted(etag: &ETag) -> Result<HeaderValue, S3Error> {
    let mut quoted = String::with_capacity(etag.as_str().len() + 2);
    quoted.push('"');
    quoted.push_str(etag.as_str());
    quoted.push('"');
    HeaderValue::try_from(quoted).map_err(|_| ErrorCode::InternalError.into())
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

fn write_checksum(headers: &mut HeaderMap, checksum: &ObjectChecksum) {
    let name = HeaderName::from_static(checksum.checksum.algorithm().header());
    if let Ok(value) = HeaderValue::try_from(encode_object(checksum)) {
        headers.insert(name, value);
        headers.insert(CHECKSUM_TYPE, HeaderValue::from_static(checksum.kind.name()));
    }
}
