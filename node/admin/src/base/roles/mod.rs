//! Authorizes admin calls, for gRPC, the HTTP API and the console alike.

mod permission;
mod table;
#[cfg(test)]
mod tests;

use api_admin::{AdminCaller, AdminRole, CredentialKind};
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use futures_util::StreamExt;
use http_body_util::{BodyStream, StreamBody};
pub use permission::{Permission, Refusal};
use raft_types::MillisUtc;
pub use table::AdminCall;
pub(crate) use table::Http;
use tonic::Status;
use tonic::service::Routes;

use crate::base::administrator::Administrator;
use crate::base::error::Error;

/// Fails unless the row of `call` admits the caller.
pub async fn authorize(node: &Administrator, caller: &AdminCaller, call: AdminCall) -> Result<(), Status> {
    call.permission().require(caller, node).await.map_err(denied)
}

/// The status of a call whose permission check failed.
pub fn denied(error: Error) -> Status {
    match error {
        Error::Refused(why) => Status::permission_denied(why),
        other => other.into(),
    }
}

/// The caller that an access key stands for.
pub fn of_key(user: &str, role: AdminRole, expires: Option<MillisUtc>) -> AdminCaller {
    AdminCaller::new(
        audit_name(user, expires),
        role,
        CredentialKind::AccessKey,
        expires,
    )
}

/// The caller that a sign-on session stands for.
pub fn of_sign_on(user: &str, role: AdminRole, expires: Option<MillisUtc>) -> AdminCaller {
    AdminCaller::new(audit_name(user, expires), role, CredentialKind::SignOn, expires)
}

fn audit_name(user: &str, expires: Option<MillisUtc>) -> String {
    match expires.and_then(|time| jiff::Timestamp::from_millisecond(time.0.cast_signed()).ok()) {
        Some(time) => format!("{user} with a key until {time}"),
        None => format!("{user} with a key"),
    }
}

/// Authorizes every call of these services.
pub(crate) fn guarded(node: Administrator, services: Routes) -> Routes {
    let guard = async |State(node): State<Administrator>, request: Request, next: Next| {
        let call = request
            .uri()
            .path()
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .to_owned();
        let caller = request.extensions().get::<AdminCaller>().cloned();
        let admitted = admit(&node, caller, &call).await;
        match admitted {
            Ok((caller, call @ AdminCall::Backup)) => next
                .run(request)
                .await
                .map(|body| until_revoked(node, caller, call, body)),
            Ok(_) => node_cluster::warnings::attach_to(next.run(request)).await,
            Err(status) => status.into_http(),
        }
    };
    services
        .into_axum_router()
        .layer(from_fn_with_state(node, guard))
        .into()
}

async fn admit(
    node: &Administrator,
    caller: Option<AdminCaller>,
    call: &str,
) -> Result<(AdminCaller, AdminCall), Status> {
    let caller =
        caller.ok_or_else(|| Status::unauthenticated("the connection is not authenticated as an admin"))?;
    // A newer client falls back to older calls on this code.
    let unknown = || Status::unimplemented("this node's release has no such admin call; upgrade the node");
    let call = AdminCall::named(call).ok_or_else(unknown)?;
    authorize(node, &caller, call).await?;
    Ok((caller, call))
}

/// Ends a streamed response once its caller is refused.
fn until_revoked(node: Administrator, caller: AdminCaller, call: AdminCall, body: Body) -> Body {
    if body.is_end_stream() {
        return body;
    }
    let frames = BodyStream::new(body).take_while(move |_| {
        let view = node.service().map(|service| service.metadata.local());
        std::future::ready(view.is_ok_and(|view| call.permission().check_credential(&caller, &view).is_ok()))
    });
    Body::new(StreamBody::new(frames))
}
