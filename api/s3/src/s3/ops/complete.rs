//! CompleteMultipartUpload.

use bytes::Bytes;
use http::HeaderMap;
use http::header::{IF_MATCH, IF_NONE_MATCH};
use http_body::Body;

use super::slow::SlowReply;
use super::{Call, document, parameter, write_stored};
use crate::port::{Checksum, ChecksumAlgorithm, ChecksumType, CompleteUpload, ObjectGateway, UploadRef};
use crate::s3::body::BodyKind;
use crate::s3::checksum;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::incoming::Payload;
use crate::s3::reply::Reply;
use crate::s3::request::{Headers, write_conditions, write_kms};
use crate::s3::xml::{self, CompleteError};

/// Maximum size in bytes of a list of parts: 10,000 of them with SHA-256, on lines of their own.
const MAX_DOCUMENT: u64 = 4 << 20;

pub(super) async fn complete_upload<G, B>(
    call: Call<'_, G>,
    payload: Payload<B>,
) -> Result<Reply<G::ReadBody>, S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let (bucket, key) = call.object()?;
    let upload = UploadRef {
        bucket: bucket.clone(),
        key: key.clone(),
        upload: parameter::upload_id(call.query)?,
    };
    let conditions = write_conditions(call.headers, &[IF_MATCH, IF_NONE_MATCH])?;
    let checksum_type = match call.headers.amz("x-amz-checksum-type")? {
        None => None,
        Some(name) => Some(ChecksumType::from_name(name).ok_or_else(|| {
            S3Error::with_message(
                ErrorCode::InvalidRequest,
                "Value for x-amz-checksum-type header is invalid.",
            )
        })?),
    };
    let checksum = object_checksum(call.headers)?;
    let size = object_size(call.headers)?;
    let service = call.service;
    let parts = call.parts;
    let document = document::read(service, parts, payload, BodyKind::Completion, MAX_DOCUMENT).await?;
    let listed = xml::complete_upload(&document.bytes)?;
    drop(document);

    let location = service.request_url(parts, call.host);
    let request = CompleteUpload {
        upload,
        parts: listed,
        conditions,
        checksum,
        checksum_type,
        size,
    };
    let reply = SlowReply::new(&call)?;
    let early_kms = reply.early_kms.clone();
    let gateway = service.gateway.clone();
    let view = call.view;
    let caller = call.caller;
    let bucket = bucket.clone();
    let key = key.clone();
    let operation = async move {
        let object = gateway.complete_upload(view, caller, request, early_kms).await?;
        let mut headers = HeaderMap::new();
        write_stored(&mut headers, object.version.as_ref(), object.encryption);
        write_kms(&mut headers, object.kms.as_ref());
        Ok((headers, xml::complete_result(&location, &bucket, &key, &object)))
    };
    reply.run(operation).await
}

/// The checksum that the client expects of the whole object. A composite one may say the number of its
/// parts, which the node knows itself.
fn object_checksum(headers: &Headers<'_>) -> Result<Option<Checksum>, S3Error> {
    let mut expected = None;
    for algorithm in ChecksumAlgorithm::ALL {
        let Some(text) = headers.amz(algorithm.header())? else {
            continue;
        };
        let value = text.split_once('-').map_or(text, |(value, _)| value);
        let checksum = checksum::decode(algorithm, value).ok_or_else(|| invalid_checksum(algorithm))?;
        if expected.replace(checksum).is_some() {
            return Err(S3Error::with_message(
                ErrorCode::InvalidRequest,
                "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
            ));
        }
    }
    Ok(expected)
}

fn invalid_checksum(algorithm: ChecksumAlgorithm) -> S3Error {
    let message = format!("Value for {} header is invalid.", algorithm.header());
    S3Error::with_message(ErrorCode::InvalidRequest, message)
}

fn object_size(headers: &Headers<'_>) -> Result<Option<u64>, S3Error> {
    let Some(text) = headers.amz("x-amz-mp-object-size")? else {
        return Ok(None);
    };
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| digits).map(Some).ok_or_else(|| {
        S3Error::invalid_argument(
            "x-amz-mp-object-size",
            text,
            "The size must be a number of bytes.",
        )
    })
}

impl From<CompleteError> for S3Error {
    fn from(error: CompleteError) -> Self {
        match error {
            CompleteError::Xml(error) => error.into(),
            CompleteError::Order => ErrorCode::InvalidPartOrder.into(),
            CompleteError::Number => Self::with_message(
                ErrorCode::InvalidArgument,
                "PartNumber must be an integer between 1 and 10000, inclusive",
            ),
            CompleteError::Checksum(algorithm) => Self::with_message(
                ErrorCode::InvalidRequest,
                format!("A {} is invalid.", algorithm.name()),
            ),
        }
    }
}
