//! Finds who signed a request: an access key, or the session of its token.

use std::sync::Arc;

use http::HeaderName;
use http::request::Parts;

use super::auth::AuthError;
use super::error::S3Error;
use super::observe::RequestRecord;
use super::request::Query;
use super::service::{Inner, refused};
use crate::port::{Caller, ObjectGateway, RequestInfo, SecretKey, SessionError};

const SESSION_TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// The session token in the header or the query. Some clients send an empty header with a permanent key.
pub(super) fn session_token<'r>(
    parts: &'r Parts,
    query: &'r Query<'_>,
) -> Result<Option<&'r str>, AuthError> {
    let header = parts.headers.get(SESSION_TOKEN).filter(|value| !value.is_empty());
    let text = header.map(|value| std::str::from_utf8(value.as_bytes()));
    let mut token = text.transpose().map_err(|_| AuthError::SessionToken)?;
    for (_, value) in query.session_tokens() {
        if token.replace(value).is_some_and(|other| other != value) {
            return Err(AuthError::DuplicateParameter("X-Amz-Security-Token"));
        }
    }
    Ok(token)
}

impl<G: ObjectGateway> Inner<G> {
    /// Looks up the key or session after a read barrier, and checks the signature with its secret.
    pub(super) async fn verify_signer<T>(
        &self,
        info: &RequestInfo,
        access_key: &str,
        token: Option<&str>,
        verify: impl FnOnce(&SecretKey) -> Result<T, AuthError>,
        record: &mut RequestRecord,
    ) -> Result<(G::View, Caller, T), S3Error> {
        let barrier = self.gateway.begin(info);
        let (view, credential) = self.gateway.identify(barrier, access_key).await?;
        let mut caller = match (credential, token) {
            (Some(credential), None) => Caller::verified(credential),
            (None, Some(token)) => {
                let session = self.gateway.open_session(&view, access_key, token);
                Caller::of_session(session.map_err(|error| refused_session(error, record))?)
            }
            (Some(_), Some(_)) => return Err(refused(&AuthError::SessionToken, record)),
            (None, None) => return Err(refused(&AuthError::InvalidAccessKeyId(access_key.into()), record)),
        };
        if self.iam.get().is_some() {
            caller.set_at_iam_node();
        }
        let verified = verify(&caller.credential().secret).map_err(|error| refused(&error, record))?;
        record.access_key = Some(Arc::clone(caller.access_key()));
        record.user = Some(Arc::clone(caller.user()));
        Ok((view, caller, verified))
    }
}

pub(super) fn refused_session(error: SessionError, record: &mut RequestRecord) -> S3Error {
    record.unauthenticated = Some(match error {
        SessionError::Expired => "expired_token",
        SessionError::Revoked => "revoked_token",
        _ => "invalid_token",
    });
    error.into()
}
