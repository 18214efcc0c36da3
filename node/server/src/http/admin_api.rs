//! Authenticates requests to the HTTP admin API. The node answers them.

use std::net::IpAddr;
use std::time::Duration;

use api_admin::AdminCaller;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use node_config::Secret;
use parking_lot::RwLock;
use tokio::time::timeout;

use super::health::Health;
use super::routes::json;
use super::throttle::Throttle;

pub(super) const PREFIX: &str = "/admin/api/";
const MAX_BODY: usize = 1 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// After this many failures a client is rejected for the rest of the window, whatever token it sends.
const MAX_FAILURES: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);

pub(super) struct AdminApi {
    pub(super) token: RwLock<Option<Secret>>,
    throttle: Throttle,
}

impl Default for AdminApi {
    fn default() -> Self {
        Self {
            token: RwLock::default(),
            throttle: Throttle::new(MAX_FAILURES, WINDOW),
        }
    }
}

/// The credentials of the `Authorization` header, if it has this scheme.
fn credentials<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (name, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    name.eq_ignore_ascii_case(scheme).then_some(value)
}

/// The token that a request presents.
pub(super) fn token(headers: &HeaderMap) -> Option<&str> {
    credentials(headers, "bearer").or_else(|| headers.get("x-admin-token")?.to_str().ok())
}

impl AdminApi {
    pub(super) async fn answer(
        &self,
        health: &Health,
        client: IpAddr,
        request: Request<Incoming>,
    ) -> Response<Full<Bytes>> {
        if self.token.read().is_none() {
            return json(
                StatusCode::NOT_FOUND,
                r#"{"error":"the admin API is off; set admin_api.token and send that token, not ui.admin_key"}"#,
            );
        }
        let basic =
            credentials(request.headers(), "basic").and_then(|text| BASE64_STANDARD.decode(text).ok());
        let basic = basic
            .and_then(|text| String::from_utf8(text).ok())
            .filter(|_| !self.throttle.is_blocked(client));
        let mut user = None;
        if let Some(((key, secret), node)) = basic
            .as_ref()
            .and_then(|text| text.split_once(':'))
            .zip(health.lifecycle())
        {
            user = node.caller_of(key, secret).await;
        }
        if let Some(refusal) = self.refusal(client, request.headers(), user.as_ref()) {
            return refusal;
        }
        let Some(node) = health.lifecycle() else {
            return json(
                StatusCode::SERVICE_UNAVAILABLE,
                r#"{"error":"the node is starting"}"#,
            );
        };
        let (mut head, body) = request.into_parts();
        head.extensions.insert(user);
        let Ok(Ok(body)) = timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY).collect()).await else {
            return json(
                StatusCode::BAD_REQUEST,
                r#"{"error":"the body must be at most 1 MiB and arrive within 30 s"}"#,
            );
        };
        node.admin_request(client, Request::from_parts(head, body.to_bytes()))
            .await
            .map(Full::new)
    }

    fn refusal(
        &self,
        client: IpAddr,
        headers: &HeaderMap,
        user: Option<&AdminCaller>,
    ) -> Option<Response<Full<Bytes>>> {
        if self.throttle.is_blocked(client) {
            let mut response = json(
                StatusCode::TOO_MANY_REQUESTS,
                r#"{"error":"too many failed requests"}"#,
            );
            response
                .headers_mut()
                .insert(RETRY_AFTER, WINDOW.as_secs().into());
            return Some(response);
        }
        let given = token(headers);
        // `Secret` compares in constant time.
        if user.is_some()
            || given.is_some_and(|given| Some(Secret::new(given.to_owned())) == *self.token.read())
        {
            return None;
        }
        self.throttle.fail(client);
        tracing::warn!(%client, "admin API request with wrong or missing credentials");
        let mut response = json(StatusCode::UNAUTHORIZED, r#"{"error":"unauthorized"}"#);
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        Some(response)
    }
}

#[cfg(test)]
mod tests {
    use cluster_tests_kit::sigv4::headers;

    use super::*;

    #[test]
    fn repeated_failures_block_a_valid_token() {
        let api = AdminApi::default();
        *api.token.write() = Some(Secret::new("right".to_owned()));
        let status = |client: u8, header| {
            api.refusal([192, 0, 2, client].into(), &headers(&[header]), None)
                .map(|refusal| refusal.status().as_u16())
        };
        assert_eq!(status(1, ("authorization", "Bearer right")), None);
        for _ in 0..MAX_FAILURES {
            assert_eq!(status(1, ("authorization", "Basic right")), Some(401));
        }
        assert_eq!(
            [1, 2].map(|client| status(client, ("x-admin-token", "right"))),
            [Some(429), None]
        );
    }
}
