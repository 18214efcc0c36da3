//! The HTTP admin API: every gRPC admin call as JSON, and the endpoints of s3-orchestrator. The listener has
//! authenticated each request.

mod openapi;
mod orchestrator;
mod rpc;

use api_admin::{AdminCaller, CredentialKind};
use axum::body::Body;
use axum::extract::Path;
use axum::middleware::map_request;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use rpc::Caller;
pub(crate) use rpc::DESCRIPTORS;
#[cfg(test)]
pub(crate) use rpc::all_methods;
use serde_json::{Value, json};
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::Administrator;
use crate::base::error::Error;

const PREFIX: &str = "/admin/api";

/// Serves the admin API over HTTP.
#[derive(Debug)]
pub struct HttpApi {
    administrator: Administrator,
    services: Routes,
    router: Router,
}

/// A JSON response.
struct Json(StatusCode, Value);

/// Both sides are responses.
type Reply = Result<Json, Json>;

impl HttpApi {
    pub(crate) fn new(administrator: Administrator, services: Routes) -> Self {
        let mut router = Router::new().route("/v1/{service}/{method}", post(call)).route(
            "/openapi.json",
            get(async || Ok::<_, Json>(ok(openapi::document()?))),
        );
        for endpoint in orchestrator::endpoints() {
            let guard = move |Extension(caller): Extension<Caller>, request: Request<Body>| async move {
                crate::base::roles::authorize(&caller.administrator, &caller.admin, endpoint.call).await?;
                Ok::<_, Json>(request)
            };
            router = router.route(endpoint.path, endpoint.handler.route_layer(map_request(guard)));
        }
        let unknown = async |status| {
            Json(
                status,
                json!({"error": "no such path and method; see /admin/api/openapi.json"}),
            )
        };
        let router = router.method_not_allowed_fallback(move || unknown(StatusCode::METHOD_NOT_ALLOWED));
        let router = Router::new()
            .nest(PREFIX, router)
            .fallback(move || unknown(StatusCode::NOT_FOUND));
        Self {
            administrator,
            services,
            router,
        }
    }

    /// Handles one request of an authenticated caller.
    pub async fn answer(&self, admin: AdminCaller, mut request: Request<Bytes>) -> http::Response<Bytes> {
        let is_exposed = admin.credential() == CredentialKind::Token
            && self.administrator.service().is_ok_and(|service| {
                let token = service.config.lock().node.admin_token.clone();
                token.is_some_and(|token| service.is_exposed(token.expose()))
            });
        request.extensions_mut().insert(Caller {
            administrator: self.administrator.clone(),
            services: self.services.clone(),
            admin,
        });
        let response = node_cluster::warnings::attach_to(async {
            if is_exposed {
                let why = "a lost machine or kit has this token; change admin_api.token and reload";
                return Json::from(Status::permission_denied(why)).into_response();
            }
            let Ok(response) = self.router.clone().oneshot(request.map(Body::from)).await;
            response
        })
        .await;
        let (head, body) = response.into_parts();
        http::Response::from_parts(head, body.collect().await.unwrap_or_default().to_bytes())
    }
}

async fn call(
    Extension(caller): Extension<Caller>,
    Path((service, method)): Path<(String, String)>,
    body: Bytes,
) -> Reply {
    Ok(ok(caller.call(&service, &method, parse(&body)?).await?))
}

/// An empty body is an empty object.
fn parse(body: &[u8]) -> Result<Value, Status> {
    if body.is_empty() {
        return Ok(json!({}));
    }
    serde_json::from_slice(body)
        .map_err(|error| Status::invalid_argument(format!("the body is not JSON: {error}")))
}

fn ok(body: Value) -> Json {
    Json(StatusCode::OK, body)
}

impl IntoResponse for Json {
    fn into_response(self) -> Response {
        let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
        (self.0, headers, format!("{}\n", self.1)).into_response()
    }
}

impl From<Status> for Json {
    fn from(status: Status) -> Self {
        Self(http_status(&status), json!({"error": status.message()}))
    }
}

/// The HTTP status that corresponds to a gRPC status.
pub fn http_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists => StatusCode::CONFLICT,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<Error> for Json {
    fn from(error: Error) -> Self {
        Status::from(error).into()
    }
}
