//! CopyObject and UploadPartCopy.

use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue};

use super::multipart::checksum_algorithm;
use super::slow::SlowReply;
use super::{Call, parameter, put, write_part_encryption, write_stored};
use crate::port::{
    BucketName, ByteRange, CopyObject, CopyPart, CopySource, Error, ObjectGateway, ObjectKey, VersionId,
};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::percent::{Plus, decode};
use crate::s3::reply::Reply;
use crate::s3::request::{
    Headers, Query, Target, WEBSITE_REDIRECT, metadata, source_conditions, write_conditions, write_kms,
};
use crate::s3::xml;

/// The header that turns a PUT into a copy.
pub(crate) const COPY_SOURCE: &str = "x-amz-copy-source";
const RANGE: &str = "x-amz-copy-source-range";
const DIRECTIVE: &str = "x-amz-metadata-directive";

pub(super) async fn copy_object<G: ObjectGateway>(call: Call<'_, G>) -> Result<Reply<G::ReadBody>, S3Error> {
    let headers = call.headers;
    let (bucket, key) = call.object()?;
    if let Some(range) = headers.amz(RANGE)? {
        return Err(S3Error::invalid_argument(
            RANGE,
            range,
            "Only UploadPartCopy can copy a range.",
        ));
    }
    let request = CopyObject {
        source: source(headers)?,
        bucket: bucket.clone(),
        key: key.clone(),
        metadata: match headers.amz(DIRECTIVE)? {
            None | Some("" | "COPY") => None,
            Some("REPLACE") => Some(metadata(headers)?),
            Some(other) => {
                let message = "Unknown metadata directive. Use COPY or REPLACE.";
                return Err(S3Error::invalid_argument(DIRECTIVE, other, message));
            }
        },
        checksum: checksum_algorithm(headers)?,
        conditions: write_conditions(headers, &[IF_MATCH, IF_NONE_MATCH])?,
    };
    refuse_pointless_copy(headers, &request)?;
    let reply = SlowReply::new(&call)?;
    let early_kms = reply.early_kms.clone();
    let gateway = call.service.gateway.clone();
    let view = call.view;
    let caller = call.caller;
    let source = request.source.clone();
    let operation = async move {
        let copied = gateway
            .copy_object(view, caller, request, early_kms)
            .await
            .map_err(|error| copy_failed(error, &source))?;
        let mut headers = source_version(copied.source_version.as_ref());
        write_stored(
            &mut headers,
            copied.stored.version.as_ref(),
            copied.stored.encryption,
        );
        write_kms(&mut headers, copied.stored.kms.as_ref());
        Ok((headers, xml::copy_object_result(&copied)))
    };
    reply.run(operation).await
}

pub(super) async fn copy_part<G: ObjectGateway>(call: Call<'_, G>) -> Result<Reply<G::ReadBody>, S3Error> {
    let request = CopyPart {
        source: source(call.headers)?,
        range: call.headers.amz(RANGE)?.map(range).transpose()?,
        part: put::part_of(&call)?,
    };
    let encryption = call.service.config.encryption;
    let reply = SlowReply::new(&call)?;
    let early_kms = reply.early_kms.clone();
    let gateway = call.service.gateway.clone();
    let view = call.view;
    let caller = call.caller;
    let source = request.source.clone();
    let operation = async move {
        let copied = gateway
            .copy_part(view, caller, request, early_kms)
            .await
            .map_err(|error| copy_failed(error, &source))?;
        let mut headers = source_version(copied.source_version.as_ref());
        write_part_encryption(&mut headers, encryption);
        write_kms(&mut headers, copied.stored.kms.as_ref());
        Ok((headers, xml::copy_part_result(&copied)))
    };
    reply.run(operation).await
}

/// Parses `[/]bucket/key[?versionId=id]`.
pub(crate) fn copy_source_target(value: &str) -> Result<(BucketName, ObjectKey, Option<VersionId>), S3Error> {
    let invalid = || {
        let message =
            "The copy source must be a URL-encoded bucket/key, optionally followed by ?versionId=ID.";
        S3Error::invalid_argument(COPY_SOURCE, value, message)
    };
    let (path, version) = match value.rfind("?versionId=").map(|at| value.split_at(at)) {
        Some((path, query)) => (path, parameter::version_id(&Query::parse(query.get(1..))?)?),
        None => (value, None),
    };
    // Some SDKs escape the slashes too, so the path is decoded before it is split. AWS reads `+` as a space here.
    let path = decode(path, Plus::Space).map_err(|_| invalid())?;
    let (bucket, key) = path
        .strip_prefix('/')
        .unwrap_or(&path)
        .split_once('/')
        .ok_or_else(invalid)?;
    let Target::Object(bucket, key) = Target::named(bucket, key)? else {
        return Err(invalid());
    };
    Ok((bucket, key, version))
}

fn source(headers: &Headers<'_>) -> Result<CopySource, S3Error> {
    let (bucket, key, version) = copy_source_target(headers.amz(COPY_SOURCE)?.unwrap_or_default())?;
    Ok(CopySource {
        bucket,
        key,
        version,
        conditions: source_conditions(headers)?,
    })
}

/// Parses `bytes=first-last`, the only form that a copy takes.
fn range(value: &str) -> Result<ByteRange, S3Error> {
    let number = |text: &str| text.parse::<u64>().ok().filter(|_| !text.starts_with('+'));
    let parsed = || {
        let (first, last) = value.strip_prefix("bytes=")?.split_once('-')?;
        let offset = number(first)?;
        let length = number(last)?.checked_sub(offset)?.checked_add(1)?;
        Some(ByteRange { offset, length })
    };
    let message =
        "The range must be bytes=first-last, with the zero-based offsets of the first and last byte to copy.";
    parsed().ok_or_else(|| S3Error::invalid_argument(RANGE, value, message))
}

fn refuse_pointless_copy(headers: &Headers<'_>, request: &CopyObject) -> Result<(), S3Error> {
    let CopyObject {
        source, bucket, key, ..
    } = request;
    let onto_itself = (&source.bucket, &source.key, &source.version) == (bucket, key, &None);
    let changes = request.metadata.is_some()
        || request.checksum.is_some()
        || headers.amz(WEBSITE_REDIRECT)?.is_some()
        || headers.amz("x-amz-storage-class")?.is_some()
        || headers
            .all_amz()
            .flatten()
            .any(|(name, _)| name.as_str().contains("server-side-encryption"));
    if onto_itself && !changes {
        let message = "This copy request is illegal because it is trying to copy an object to itself without changing \
                       the object's metadata, storage class, checksum or encryption attributes.";
        return Err(S3Error::with_message(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

fn source_version(version: Option<&VersionId>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Some(Ok(value)) = version.map(|version| HeaderValue::from_str(version.as_str())) {
        headers.insert("x-amz-copy-source-version-id", value);
    }
    headers
}

fn copy_failed(error: Error, source: &CopySource) -> S3Error {
    let message = match error {
        Error::CopySource(error) => return source_failed(*error, source),
        Error::IsDeleteMarker { .. } => {
            "The source of a copy may not name a delete marker by version id.".to_owned()
        }
        Error::TooLarge { maximum } => {
            format!(
                "One request copies at most {maximum} bytes. Copy the object in ranges with UploadPartCopy."
            )
        }
        other => return other.into(),
    };
    S3Error::with_message(ErrorCode::InvalidRequest, message)
}

/// Names the source, where the error document would otherwise name the destination.
fn source_failed(error: Error, source: &CopySource) -> S3Error {
    match error {
        Error::NoSuchBucket => {
            S3Error::new(ErrorCode::NoSuchBucket).detail("BucketName", source.bucket.as_str())
        }
        // Without the delete marker: the response headers describe the destination.
        Error::NoSuchKey { .. } => S3Error::new(ErrorCode::NoSuchKey).detail("Key", source.key.as_str()),
        Error::PreconditionFailed(condition) => S3Error::new(ErrorCode::PreconditionFailed)
            .detail("Condition", format!("{COPY_SOURCE}-{}", condition.header())),
        other => other.into(),
    }
}
