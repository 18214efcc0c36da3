//! Refuses server-side encryption headers that are invalid, whichever methods are implemented.

use http::Method;

use super::context::{SSE, given};
use super::headers::Headers;
use crate::port::current::Operation;
use crate::s3::error::S3Error;

const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-key";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";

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
        Some(name) if writes && !ALGORITHMS.contains(&name) => "Unknown encryption algorithm. Use AES256.",
        _ if writes && has_kms_key && !uses_kms => {
            "Only SSE-KMS takes a KMS key. Remove x-amz-server-side-encryption-aws-kms-key-id."
        }
        _ => return Ok(()),
    };
    Err(S3Error::invalid_argument(
        SSE,
        algorithm.unwrap_or_default(),
        message,
    ))
}
