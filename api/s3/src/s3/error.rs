//! S3 errors, with their code, message, details and headers.

use std::borrow::Cow;

use http::{HeaderName, HeaderValue, header};

use super::auth::AuthError;
use super::body::SpecError;
use super::code::ErrorCode;
use super::time::http_date;
use crate::documents::Invalid;
use crate::port::{self, BodyError, Condition, SessionError};

/// A refused or failed request: what the error document says and which headers go with it.
#[derive(Debug, Clone)]
pub(crate) struct S3Error {
    code: ErrorCode,
    /// Replaces the name of `code` in the document.
    name: Option<&'static str>,
    /// Replaces the status of `code`.
    status: Option<http::StatusCode>,
    message: Option<Cow<'static, str>>,
    details: Vec<(&'static str, String)>,
    headers: Vec<(HeaderName, HeaderValue)>,
    framing: Framing,
}

/// Whether the start of the next request on the connection is still known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// Known once the body has been read.
    Sound,
    /// Possibly unknown, so the connection is closed after the response.
    Doubtful,
}

impl S3Error {
    /// An error with the code's default message.
    #[must_use]
    pub(crate) fn new(code: ErrorCode) -> Self {
        Self {
            code,
            name: None,
            status: None,
            message: None,
            details: Vec::new(),
            headers: Vec::new(),
            framing: Framing::Sound,
        }
    }

    /// An error with a more precise message.
    #[must_use]
    pub(crate) fn with_message(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            message: Some(message.into()),
            ..Self::new(code)
        }
    }

    /// Appends a sentence to the message.
    #[must_use]
    pub(crate) fn with_hint(mut self, hint: &str) -> Self {
        self.message = Some(format!("{}. {hint}", self.message().trim_end_matches('.')).into());
        self
    }

    /// 400 `InvalidArgument` for the parameter or header `name`.
    #[must_use]
    pub(crate) fn invalid_argument(name: &str, value: &str, message: impl Into<Cow<'static, str>>) -> Self {
        Self::with_message(ErrorCode::InvalidArgument, message)
            .detail("ArgumentName", name)
            .detail("ArgumentValue", value)
    }

    /// 501 for a header that requests an unimplemented feature.
    #[must_use]
    pub(crate) fn header_not_implemented(name: &str) -> Self {
        Self::with_message(
            ErrorCode::NotImplemented,
            // Command-line clients show the message alone.
            format!("The header {name} implies functionality that is not implemented."),
        )
        .detail("Header", name)
    }

    /// 501 for a query parameter that requests an unimplemented feature.
    #[must_use]
    pub(crate) fn query_not_implemented(name: &str) -> Self {
        Self::with_message(
            ErrorCode::NotImplemented,
            format!("The query parameter {name} implies functionality that is not implemented."),
        )
        .detail("Parameter", name)
    }

    /// Adds an element to the error document.
    #[must_use]
    pub(crate) fn detail(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.details.push((name, value.into()));
        self
    }

    /// Adds a header to the response.
    #[must_use]
    pub(crate) fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// Closes the connection after the response.
    #[must_use]
    pub(crate) fn close(mut self) -> Self {
        self.framing = Framing::Doubtful;
        self
    }

    /// The code.
    #[must_use]
    pub(crate) fn code(&self) -> ErrorCode {
        self.code
    }

    /// Sends a code that the public [`ErrorCode`] lacks. The status, logs and metrics keep the general code.
    pub(crate) fn named(mut self, name: &'static str) -> Self {
        self.name = Some(name);
        self
    }

    /// Sends a status that no [`ErrorCode`] has.
    pub(crate) fn with_status(mut self, status: http::StatusCode) -> Self {
        self.status = Some(status);
        self
    }

    pub(crate) fn status(&self) -> http::StatusCode {
        self.status.unwrap_or(self.code.status())
    }

    /// The text of `<Code>`.
    pub(crate) fn name(&self) -> &'static str {
        self.name.unwrap_or(self.code.name())
    }

    /// The text of `<Message>`.
    #[must_use]
    pub(crate) fn message(&self) -> &str {
        self.message.as_deref().unwrap_or(self.code.message())
    }

    pub(crate) fn details(&self) -> &[(&'static str, String)] {
        &self.details
    }

    pub(crate) fn headers(&self) -> &[(HeaderName, HeaderValue)] {
        &self.headers
    }

    pub(crate) fn framing(&self) -> Framing {
        self.framing
    }
}

impl From<ErrorCode> for S3Error {
    fn from(code: ErrorCode) -> Self {
        Self::new(code)
    }
}

impl From<port::Error> for S3Error {
    fn from(error: port::Error) -> Self {
        use port::Error as E;
        match error {
            E::AccessDenied => ErrorCode::AccessDenied.into(),
            E::NoSuchBucket => ErrorCode::NoSuchBucket.into(),
            E::BucketAlreadyExists => ErrorCode::BucketAlreadyExists.into(),
            E::BucketAlreadyOwnedByYou => ErrorCode::BucketAlreadyOwnedByYou.into(),
            E::BucketNotEmpty => ErrorCode::BucketNotEmpty.into(),
            E::ReservedBucketName => Self::with_message(
                ErrorCode::InvalidBucketName,
                "The name of this bucket is reserved.",
            ),
            E::TooManyBuckets => ErrorCode::TooManyBuckets.into(),
            E::NoSuchKey { marker } => Self::new(ErrorCode::NoSuchKey).delete_marker(marker.as_ref()),
            E::NoSuchUpload => ErrorCode::NoSuchUpload.into(),
            E::InvalidPart(number) => {
                Self::new(ErrorCode::InvalidPart).detail("PartNumber", number.get().to_string())
            }
            E::PartTooSmall {
                number,
                size,
                minimum,
            } => Self::new(ErrorCode::EntityTooSmall)
                .detail("ProposedSize", size.to_string())
                .detail("MinSizeAllowed", minimum.to_string())
                .detail("PartNumber", number.get().to_string()),
            E::NoSuchPart(number) => Self::new(ErrorCode::InvalidPartNumber)
                .detail("PartNumberRequested", number.get().to_string()),
            E::TooLarge { maximum } => {
                Self::new(ErrorCode::EntityTooLarge).detail("MaxSizeAllowed", maximum.to_string())
            }
            E::ChecksumKindMismatch => Self::with_message(
                ErrorCode::InvalidRequest,
                "The checksum algorithm or type is not the one that the upload was created with.",
            ),
            E::ChecksumMismatch => ErrorCode::BadDigest.into(),
            E::SizeMismatch => Self::with_message(
                ErrorCode::InvalidRequest,
                "The size of the object is not the one given in x-amz-mp-object-size.",
            ),
            E::PreconditionFailed(condition) => precondition_failed(condition),
            E::ConditionalConflict => ErrorCode::ConditionalRequestConflict.into(),
            E::OperationAborted => ErrorCode::OperationAborted.into(),
            E::QuotaExceeded => ErrorCode::QuotaExceeded.into(),
            E::Body(error) => error.into(),
            E::BudgetSpent => Self::with_message(
                ErrorCode::TooManyRequests,
                "The monthly budget of every backend that holds this object is spent.",
            )
            .retry_after(std::time::Duration::from_secs(60)),
            E::SlowDown { retry_after } => Self::new(ErrorCode::SlowDown).retry_after(retry_after),
            E::Unavailable { retry_after } => {
                Self::new(ErrorCode::ServiceUnavailable).retry_after(retry_after)
            }
            E::ReadOnly => Self::with_message(
                ErrorCode::ServiceUnavailable,
                "The cluster was rebuilt and is read-only until an operator accepts the result.",
            ),
            E::Internal => ErrorCode::InternalError.into(),
            E::NoSuchVersion => ErrorCode::NoSuchVersion.into(),
            E::InvalidVersion(version) => {
                Self::invalid_argument("versionId", version.as_str(), "Invalid version id specified")
            }
            E::IsDeleteMarker {
                version,
                last_modified,
            } => {
                let mut error = Self::new(ErrorCode::MethodNotAllowed)
                    .detail("ResourceType", "DeleteMarker")
                    .header(header::ALLOW, HeaderValue::from_static("DELETE"))
                    .delete_marker(Some(&version));
                error
                    .headers
                    .extend(http_date(last_modified).map(|date| (header::LAST_MODIFIED, date)));
                error
            }
            E::InvalidCopyRange { size } => Self::with_message(
                ErrorCode::InvalidRange,
                format!("The range is not valid for a source object of {size} bytes."),
            ),
            E::CopySource(error) => (*error).into(),
            E::Refused(invalid) => invalid.into(),
            E::NotImplemented => ErrorCode::NotImplemented.into(),
        }
    }
}

impl From<Invalid> for S3Error {
    fn from(Invalid { code, message, .. }: Invalid) -> Self {
        Self::with_message(code, message)
    }
}

impl From<SessionError> for S3Error {
    fn from(error: SessionError) -> Self {
        let with_code = |code| Self::with_message(code, error.to_string());
        match &error {
            SessionError::Invalid | SessionError::Revoked => with_code(ErrorCode::InvalidToken),
            SessionError::Expired => with_code(ErrorCode::InvalidToken).named("ExpiredToken"),
            SessionError::Denied(_) => with_code(ErrorCode::AccessDenied),
            SessionError::Malformed(_) => with_code(ErrorCode::InvalidArgument).named("ValidationError"),
            SessionError::Policy(_) => with_code(ErrorCode::MalformedPolicy).named("MalformedPolicyDocument"),
            SessionError::Internal => ErrorCode::InternalError.into(),
        }
    }
}

impl From<&AuthError> for S3Error {
    fn from(error: &AuthError) -> Self {
        Self {
            details: error.details(),
            ..Self::with_message(error.code(), error.to_string())
        }
    }
}

impl From<SpecError> for S3Error {
    fn from(error: SpecError) -> Self {
        Self {
            details: error.details(),
            ..Self::with_message(error.code(), error.to_string())
        }
    }
}

impl From<BodyError> for S3Error {
    fn from(error: BodyError) -> Self {
        // After a body that did not match its framing, the start of the next request is unknown.
        match error {
            BodyError::Disconnected | BodyError::Incomplete => Self::new(ErrorCode::IncompleteBody).close(),
            BodyError::TimedOut => Self::new(ErrorCode::RequestTimeout).close(),
            BodyError::TooLong => Self::with_message(
                ErrorCode::InvalidRequest,
                "The body is longer than its declared length.",
            )
            .close(),
            BodyError::Sha256Mismatch => ErrorCode::XAmzContentSha256Mismatch.into(),
            BodyError::Md5Mismatch => Self::with_message(
                ErrorCode::BadDigest,
                "The Content-MD5 you specified did not match what we received.",
            ),
            BodyError::ChecksumMismatch(algorithm) => Self::with_message(
                ErrorCode::BadDigest,
                format!(
                    "The {} you specified did not match the calculated checksum.",
                    algorithm.name()
                ),
            ),
            BodyError::MalformedChunk => Self::with_message(
                ErrorCode::InvalidRequest,
                "The aws-chunked encoding of the body is malformed.",
            )
            .close(),
            BodyError::ChunkTooLarge => Self::new(ErrorCode::InvalidChunkSize).close(),
            BodyError::ChunkSignatureMismatch => Self::new(ErrorCode::SignatureDoesNotMatch).close(),
            BodyError::MalformedTrailer => Self::new(ErrorCode::MalformedTrailer).close(),
            BodyError::Unread => Self::new(ErrorCode::InternalError).close(),
        }
    }
}

pub(crate) fn precondition_failed(condition: Condition) -> S3Error {
    S3Error::new(ErrorCode::PreconditionFailed).detail("Condition", condition.header())
}

impl S3Error {
    /// Adds the headers that name a delete marker.
    fn delete_marker(self, marker: Option<&port::VersionId>) -> Self {
        let Some(Ok(version)) = marker.map(|marker| HeaderValue::from_str(marker.as_str())) else {
            return self;
        };
        self.header(
            HeaderName::from_static("x-amz-delete-marker"),
            HeaderValue::from_static("true"),
        )
        .header(HeaderName::from_static("x-amz-version-id"), version)
    }

    pub(crate) fn retry_after(self, after: std::time::Duration) -> Self {
        // Round up to whole seconds, because an early retry would fail again.
        let seconds = after.as_secs() + u64::from(after.subsec_nanos() > 0);
        self.header(header::RETRY_AFTER, HeaderValue::from(seconds.max(1)))
    }
}
