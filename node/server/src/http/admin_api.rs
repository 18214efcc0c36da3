//! Authenticates requests to the HTTP admin API. The node answers them.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{AUTHORIZATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use node_config::Secret;
use parking_lot::{Mutex, RwLock};
use tokio::time::timeout;

use super::health::Health;
use super::routes::json;

pub(super) const PREFIX: &str = "/admin/api/";
const MAX_BODY: usize = 1 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// After this many failures a client is turned away for the rest of the window, whatever token it sends.
const MAX_FAILURES: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);
const MAX_CLIENTS: usize = 10_000;

#[derive(Default)]
pub(super) struct AdminApi {
    pub(super) token: RwLock<Option<Secret>>,
    /// The start of each client's window, and its failures since.
    failures: Mutex<HashMap<IpAddr, (Instant, u32)>>,
}

impl AdminApi {
    pub(super) async fn answer(
        &self,
        health: &Health,
        client: IpAddr,
        request: Request<Incoming>,
    ) -> Response<Full<Bytes>> {
        if let Some(refusal) = self.refusal(client, request.headers()) {
            return refusal;
        }
        let Some(node) = health.lifecycle() else {
            return json(
                StatusCode::SERVICE_UNAVAILABLE,
                r#"{"error":"the node is starting"}"#,
            );
        };
        let (head, body) = request.into_parts();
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

    fn refusal(&self, client: IpAddr, headers: &HeaderMap) -> Option<Response<Full<Bytes>>> {
        let mut failures = self.failures.lock();
        let recent = failures
            .get(&client)
            .filter(|(since, _)| since.elapsed() < WINDOW);
        let (since, count) = recent.copied().unwrap_or((Instant::now(), 0));
        if count >= MAX_FAILURES {
            let mut response = json(
                StatusCode::TOO_MANY_REQUESTS,
                r#"{"error":"too many failed requests"}"#,
            );
            response
                .headers_mut()
                .insert(RETRY_AFTER, WINDOW.as_secs().into());
            return Some(response);
        }
        let text = |name: &str| headers.get(name)?.to_str().ok();
        let bearer = text(AUTHORIZATION.as_str()).and_then(|value| value.split_once(' '));
        let bearer = bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let given = bearer.map(|(_, token)| token).or_else(|| text("x-admin-token"));
        // `Secret` compares in constant time.
        if given.is_some_and(|given| Some(Secret::new(given.to_owned())) == *self.token.read()) {
            return None;
        }
        if failures.len() >= MAX_CLIENTS {
            failures.clear();
        }
        failures.insert(client, (since, count + 1));
        tracing::warn!(%client, "admin API request with a wrong or missing token");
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
    fn a_client_that_keeps_failing_is_turned_away_even_with_the_token() {
        let api = AdminApi::default();
        *api.token.write() = Some(Secret::new("right".to_owned()));
        let status = |client: u8, header| {
            api.refusal([192, 0, 2, client].into(), &headers(&[header]))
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
