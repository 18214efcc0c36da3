//! The AWS Security Token Service (STS) and IAM protocols, served on `POST /` of the S3 endpoint.

mod iam;
mod parameters;
mod port;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, Method};
use http_body::Body;

pub use self::iam::{IamError, IamService};
use self::parameters::{Action, assume_request, invalid};
pub use self::port::{AssumeRequest, Issued, StsError, TokenService};
use super::auth::{PayloadMode, StsSignature};
use super::body::BodyKind;
use super::code::ErrorCode;
use super::error::S3Error;
use super::incoming::{Payload, Tracked};
use super::observe::{RequestRecord, Watch};
use super::ops::read_document;
use super::reply::Reply;
use super::request::{Query, Target};
use super::service::{Inner, MISSING_CREDENTIALS, refused};
use super::signer::session_token;
use super::xml;
use crate::port::{Caller, ObjectGateway, Operation, RequestInfo, SecretKey, Session};

/// The body is read before authentication. This fits the largest identity token and policy.
const MAX_BODY: u64 = 64 * 1024;

/// AWS SDKs send the parameters as a form; some MinIO SDKs send them in the query.
pub(super) fn is_request(parts: &Parts, target: &Target) -> bool {
    if parts.method != Method::POST || !matches!(target, Target::Service) {
        return false;
    }
    let content_type = parts
        .headers
        .get(CONTENT_TYPE)
        .map(|value| value.as_bytes().to_ascii_lowercase());
    let query = parts.uri.query().unwrap_or_default();
    content_type.is_some_and(|value| value.starts_with(b"application/x-www-form-urlencoded"))
        || query.split('&').any(|parameter| parameter.starts_with("Action="))
}

pub(super) async fn answer<G, B>(
    service: &Inner<G>,
    tokens: &dyn TokenService,
    parts: &Parts,
    body: Tracked<B>,
    watch: &mut Watch,
) -> Result<Reply<G::ReadBody>, S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let is_iam = StsSignature::is_for_iam(parts);
    watch.set_sts_action(if is_iam { "IAM" } else { "unknown" });
    let payload = Payload {
        body,
        mode: PayloadMode::Unsigned,
    };
    let body = read_document(service, parts, payload, BodyKind::Document, MAX_BODY)
        .await
        .map_err(state_limit)?
        .bytes;
    let form =
        std::str::from_utf8(&body).map_err(|_| invalid("The body must be a URL-encoded form in UTF-8."))?;
    let encoded = format!("{}&{form}", parts.uri.query().unwrap_or_default());
    if is_iam {
        let document = answer_iam(service, parts, &body, &encoded, watch.record()).await?;
        return Ok(uncached(document));
    }
    let parameters = Query::parse(Some(&encoded))?;
    let action = Action::of(&parameters)?;
    watch.set_sts_action(action.name());

    let record = watch.record();
    let document = match action {
        Action::GetCallerIdentity => {
            let caller = authenticate(service, parts, &body, &parameters, record).await?;
            xml::sts::caller_identity(&caller, record.id)
        }
        Action::AssumeRole => {
            let caller = authenticate(service, parts, &body, &parameters, record).await?;
            let request = assume_request(&parameters, record.id)?;
            let session = tokens.assume_role(&caller, request).await?;
            xml::sts::credentials(action.name(), &session, record.id)
        }
        Action::AssumeRoleWithWebIdentity => {
            let session = assume_web_identity(tokens, &parameters, record).await?;
            xml::sts::credentials(action.name(), &session, record.id)
        }
    };
    Ok(uncached(document))
}

fn uncached<R>(document: String) -> Reply<R> {
    let mut reply = Reply::xml(document);
    reply
        .headers
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply
}

async fn answer_iam<G: ObjectGateway>(
    service: &Inner<G>,
    parts: &Parts,
    body: &[u8],
    encoded: &str,
    record: &mut RequestRecord,
) -> Result<String, S3Error> {
    let query = Query::parse(parts.uri.query())?;
    let caller = authenticate(service, parts, body, &query, record).await?;
    let Some(iam) = service.iam.get() else {
        let message = "The IAM API is off on this node. An operator must set server.iam_api to true.";
        return Err(S3Error::with_message(ErrorCode::AccessDenied, message));
    };
    // Fifty tags are more parameters than a `Query` takes.
    let parameters: BTreeMap<String, String> =
        serde_urlencoded::from_str(encoded).map_err(|error| invalid(&error.to_string()))?;
    let action = parameters.get("Action").map_or("", String::as_str);
    let result = iam.call(&caller, action, &parameters).await?;
    Ok(xml::sts::iam_result(action, &result, record.id))
}

/// An STS error has no element for details, so its message must have the limit.
fn state_limit(error: S3Error) -> S3Error {
    if error.code() == ErrorCode::MaxMessageLengthExceeded {
        return invalid(&format!(
            "The request has more than {MAX_BODY} bytes. Shorten its token or policy."
        ));
    }
    error
}

async fn authenticate<G: ObjectGateway>(
    service: &Inner<G>,
    parts: &Parts,
    body: &[u8],
    parameters: &Query<'_>,
    record: &mut RequestRecord,
) -> Result<Caller, S3Error> {
    let signature = StsSignature::parse(parts, body, &service.auth, raft_time::wall());
    let Some(signature) = signature.map_err(|error| refused(&error, record))? else {
        record.unauthenticated = Some(MISSING_CREDENTIALS);
        let message = "This action needs a Version 4 signature in the Authorization header.";
        return Err(S3Error::with_message(ErrorCode::AccessDenied, message));
    };
    let token = session_token(parts, parameters).map_err(|error| refused(&error, record))?;
    // Take the barrier of a write, which never falls back to stale permissions.
    let info = RequestInfo {
        id: record.id,
        operation: Operation::PostObject,
    };
    let verify = |secret: &SecretKey| signature.verify(secret);
    let (_, caller, ()) = service
        .verify_signer(&info, signature.access_key(), token, verify, record)
        .await?;
    service.gateway.admit(&caller)?;
    Ok(caller)
}

/// The identity token is the only credential; a signature is ignored.
async fn assume_web_identity(
    tokens: &dyn TokenService,
    parameters: &Query<'_>,
    record: &mut RequestRecord,
) -> Result<Arc<Session>, S3Error> {
    let token = parameters::identity_token(parameters)?;
    let role = parameters::role(parameters)?;
    let request = assume_request(parameters, record.id)?;
    let issued = tokens.assume_web_identity(token, role, request).await;
    match &issued {
        Ok(session) => record.user = Some(Arc::clone(&session.credential.user)),
        Err(StsError::InvalidIdentity(_) | StsError::ExpiredIdentity(_)) => {
            record.unauthenticated = Some("invalid_identity_token");
        }
        Err(_) => {}
    }
    issued.map_err(S3Error::from)
}
