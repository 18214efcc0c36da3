//! What the front end needs from the node to serve the IAM API, which shares the query protocol of STS.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use http::StatusCode;
use serde_json::Value;

use crate::port::Caller;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

/// Authorizes and runs IAM actions.
pub trait IamService: Send + Sync {
    /// Returns the fields of the result, and fails for an unknown `action`.
    fn call<'a>(
        &'a self,
        caller: &'a Caller,
        action: &'a str,
        parameters: &'a BTreeMap<String, String>,
    ) -> BoxFuture<'a, Result<Value, IamError>>;
}

/// An error response of the IAM API.
#[derive(Debug)]
pub struct IamError {
    /// The HTTP status.
    pub status: StatusCode,
    /// IAM's error code, such as `NoSuchEntity`.
    pub code: &'static str,
    /// The explanation for the client.
    pub message: String,
}

impl From<IamError> for S3Error {
    fn from(error: IamError) -> Self {
        let general = match error.status {
            StatusCode::FORBIDDEN => ErrorCode::AccessDenied,
            status if status.is_server_error() => ErrorCode::InternalError,
            _ => ErrorCode::InvalidRequest,
        };
        Self::with_message(general, error.message)
            .named(error.code)
            .with_status(error.status)
    }
}
