//! Validates the server-side encryption headers, and reads and writes those of SSE-KMS.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, Method};

use super::context::{SSE, given};
use super::headers::Headers;
use crate::port::{KmsEncryption, Operation};
use crate::s3::error::S3Error;

const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-key";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const KMS_CONTEXT: &str = "x-amz-server-side-encryption-context";

/// Maximum size in bytes of an encoded encryption context.
const MAX_CONTEXT: usize = 2048;

/// The values of `x-amz-server-side-encryption` that AWS defines.
const ALGORITHMS: &[&str] = &["AES256", "aws:fsx", "aws:kms", "aws:kms:dsse"];

pub(super) fn check(headers: &Headers<'_>, method: &Method, operation: Operation) -> Result<(), S3Error> {
    let algorithm = given(headers, SSE)?;
    let uses_kms = algorithm.is_some_and(|name| name.starts_with("aws:kms"));
    let has_customer_key = given(headers, CUSTOMER_KEY)?.is_some();
    let has_kms_key = given(headers, KMS_KEY)?.is_some();
    let writes = !method.is_safe();
    let message = match algorithm {
        Some(_) if matches!(operation, Operation::GetObject | Operation::HeadObject) => {
            "x-amz-server-side-encryption applies only to writes. Remove it from this request."
        }
        Some(_) if has_customer_key => {
            "SSE-C cannot be combined with x-amz-server-side-encryption. Remove one."
        }
        Some(name) if writes && !ALGORITHMS.contains(&name) => {
            "Unknown encryption algorithm. Use AES256 or aws:kms."
        }
        _ if writes && has_kms_key && !uses_kms => {
            "Only SSE-KMS takes a KMS key. Remove x-amz-server-side-encryption-aws-kms-key-id."
        }
        _ if writes && !uses_kms && given(headers, KMS_CONTEXT)?.is_some() => {
            "Only SSE-KMS takes an encryption context. Remove x-amz-server-side-encryption-context."
        }
        _ => return Ok(()),
    };
    Err(S3Error::invalid_argument(
        SSE,
        algorithm.unwrap_or_default(),
        message,
    ))
}

/// The SSE-KMS parameters of a new object.
pub(super) fn requested_kms(headers: &Headers<'_>) -> Result<Option<KmsEncryption>, S3Error> {
    if given(headers, SSE)? != Some("aws:kms") {
        return Ok(None);
    }
    let key_id = given(headers, KMS_KEY)?;
    if let Some(id) = key_id.filter(|id| id.len() > KmsEncryption::MAX_KEY_ID) {
        return Err(S3Error::invalid_argument(
            KMS_KEY,
            id,
            "A KMS key id has at most 256 bytes.",
        ));
    }
    let context = given(headers, KMS_CONTEXT)?;
    if let Some(context) = context.filter(|context| !is_context(context)) {
        let message =
            "The encryption context must be a JSON object of strings, in at most 2048 bytes of Base64.";
        return Err(S3Error::invalid_argument(KMS_CONTEXT, context, message));
    }
    Ok(Some(KmsEncryption {
        key_id: key_id.map(str::to_owned),
        context: context.map(str::to_owned),
    }))
}

fn is_context(encoded: &str) -> bool {
    let is_object = |json: Vec<u8>| serde_json::from_slice::<BTreeMap<String, String>>(&json).is_ok();
    encoded.len() <= MAX_CONTEXT && STANDARD.decode(encoded).is_ok_and(is_object)
}

/// Describes an SSE-KMS object in a response, in place of `AES256`.
pub(crate) fn write_kms(response: &mut HeaderMap, kms: Option<&KmsEncryption>) {
    let Some(kms) = kms else { return };
    response.insert(SSE, HeaderValue::from_static("aws:kms"));
    for (name, value) in [(KMS_KEY, &kms.key_id), (KMS_CONTEXT, &kms.context)] {
        if let Some(Ok(value)) = value.as_deref().map(str::as_bytes).map(HeaderValue::from_bytes) {
            response.insert(name, value);
        }
    }
}
