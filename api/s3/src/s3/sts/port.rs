//! What the STS front end needs from the node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::port::{self, Caller, RequestId, Session, SessionError};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

/// Issues sessions.
pub trait TokenService: Send + Sync + 'static {
    /// A session with at most the rights of an authenticated caller.
    fn assume_role<'a>(&'a self, caller: &'a Caller, request: AssumeRequest<'a>) -> BoxFuture<'a, Issued>;

    /// A session for the subject of an unverified JWT: with the named role, or else with all that match.
    fn assume_web_identity<'a>(
        &'a self,
        token: &'a str,
        role: Option<&'a str>,
        request: AssumeRequest<'a>,
    ) -> BoxFuture<'a, Issued>;
}

/// The outcome of a request for a session.
pub type Issued = Result<Arc<Session>, StsError>;

/// The parameters that both ways to get a session share.
#[derive(Debug, Clone, Copy)]
pub struct AssumeRequest<'a> {
    /// The id of the request, for the audit log.
    pub id: RequestId,
    /// `RoleSessionName`.
    pub name: &'a str,
    /// The last segment of `RoleArn`, which is not validated.
    pub role: Option<&'a str>,
    /// `DurationSeconds`.
    pub lifetime: Duration,
    /// `Policy`, not parsed yet.
    pub policy: Option<&'a str>,
}

/// Why no session was issued. The texts are sent to the client.
#[derive(Debug)]
pub enum StsError {
    /// The identity token failed a check.
    InvalidIdentity(String),
    /// The identity token has expired.
    ExpiredIdentity(String),
    /// The issuer's keys could not be fetched.
    IssuerUnavailable(String),
    /// The cluster's feature level is too low.
    NotEnabled(String),
    /// The session was refused.
    Session(SessionError),
    /// The cluster's settings could not be read.
    Gateway(port::Error),
}

impl From<StsError> for S3Error {
    fn from(error: StsError) -> Self {
        let of_token =
            |name, message: String| Self::with_message(ErrorCode::InvalidToken, message).named(name);
        match error {
            StsError::InvalidIdentity(message) => of_token("InvalidIdentityToken", message),
            StsError::ExpiredIdentity(message) => of_token("ExpiredTokenException", message),
            StsError::IssuerUnavailable(message) => of_token("IDPCommunicationError", message),
            StsError::NotEnabled(message) => Self::with_message(ErrorCode::NotImplemented, message),
            StsError::Session(error) => error.into(),
            StsError::Gateway(error) => error.into(),
        }
    }
}
