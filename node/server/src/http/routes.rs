//! Non-S3 routes.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api_s3::port::RequestId;
use api_s3::s3::WebsiteEndpoint;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HOST, LOCATION, RETRY_AFTER};
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::Service;
use node_common::names;
use node_config::{Config, NodeConfig, RequestLimits, RootAnswer};

use super::admin_api::{self, AdminApi};
use super::health::Health;
use super::limits::{Limits, Rejection};
use crate::lifecycle::{ConsoleBody, ConsoleClient, Readiness};
use crate::telemetry::Metrics;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");

/// The routes that a listener serves itself.
#[derive(Clone)]
pub struct Routes(Arc<Inner>);

struct Inner {
    place: ListenerKind,
    /// `None` if another listener serves it.
    admin_api: Option<AdminApi>,
    /// `None` if another listener serves it.
    console: Option<ConsoleRoute>,
    website: Option<WebsiteEndpoint>,
    limits: Limits,
    health: Health,
    metrics: Option<(String, Metrics)>,
    root: RootAnswer,
    /// The virtual-host domain with a leading dot. On its subdomains, `/health` is an object key.
    domain: Option<String>,
    /// Names this node in errors.
    host_id: String,
}

struct ConsoleRoute {
    shares_s3_port: bool,
    path: String,
    is_enabled: AtomicBool,
    has_tls: bool,
}

impl ConsoleRoute {
    /// The location is relative, like the console's links, so it also works below a path of a reverse proxy.
    fn redirect(&self) -> Option<Response<Full<Bytes>>> {
        let location = HeaderValue::try_from(format!(".{}/", self.path)).ok()?;
        let mut response = answer(
            StatusCode::FOUND,
            HeaderValue::from_static("text/plain"),
            Bytes::new(),
        );
        response.headers_mut().insert(LOCATION, location);
        Some(response)
    }
}

/// Which listener the routes belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ListenerKind {
    Shared,
    Own,
    Admin,
    Console,
    Website,
}

impl ListenerKind {
    fn is_limited(self) -> bool {
        matches!(self, Self::Shared | Self::Console | Self::Website)
    }
}

impl Routes {
    /// The non-S3 routes of the S3 listener.
    #[must_use]
    pub(crate) fn of_s3_listener(config: &Config, health: Health, metrics: &Metrics) -> Self {
        let domain = config.cluster.domain.as_ref().map(|domain| format!(".{domain}"));
        Self::new(
            config,
            health,
            metrics,
            ListenerKind::Shared,
            config.node.server.root,
            domain,
        )
    }

    /// The routes of the metrics listener.
    #[must_use]
    pub(crate) fn of_metrics_listener(config: &Config, health: Health, metrics: &Metrics) -> Self {
        Self::new(config, health, metrics, ListenerKind::Own, RootAnswer::S3, None)
    }

    /// The routes of the admin API listener.
    pub(crate) fn of_admin_listener(config: &Config, health: Health, metrics: &Metrics) -> Self {
        Self::new(config, health, metrics, ListenerKind::Admin, RootAnswer::S3, None)
    }

    /// The routes of the console listener.
    pub(crate) fn of_console_listener(config: &Config, health: Health, metrics: &Metrics) -> Self {
        Self::new(
            config,
            health,
            metrics,
            ListenerKind::Console,
            RootAnswer::S3,
            None,
        )
    }

    /// The website listener has no routes: every path belongs to a site.
    pub(crate) fn of_website_listener(config: &Config, health: Health, metrics: &Metrics) -> Self {
        let place = ListenerKind::Website;
        Self::new(config, health, metrics, place, RootAnswer::S3, None)
    }

    pub(super) fn website(&self) -> Option<&WebsiteEndpoint> {
        self.0.website.as_ref()
    }

    fn new(
        config: &Config,
        health: Health,
        metrics: &Metrics,
        place: ListenerKind,
        root: RootAnswer,
        domain: Option<String>,
    ) -> Self {
        let metrics = config
            .node
            .metrics
            .as_ref()
            .filter(|settings| {
                place
                    == if settings.address.is_none() {
                        ListenerKind::Shared
                    } else {
                        ListenerKind::Own
                    }
            })
            .map(|settings| (settings.path.clone(), metrics.clone()));
        let unlimited = RequestLimits::default();
        let admin_place = config
            .node
            .admin_api_addr
            .as_ref()
            .map_or(ListenerKind::Shared, |_| ListenerKind::Admin);
        let admin_api = (place == admin_place).then(AdminApi::default);
        admin_api
            .iter()
            .for_each(|api| api.token.write().clone_from(&config.node.admin_token));
        let console = &config.node.console;
        let console_place = console
            .listen_addr
            .as_ref()
            .map_or(ListenerKind::Shared, |_| ListenerKind::Console);
        Self(Arc::new(Inner {
            console: (place == console_place).then(|| ConsoleRoute {
                path: console.path.clone(),
                shares_s3_port: place == ListenerKind::Shared,
                is_enabled: console.enabled.into(),
                has_tls: config.node.server.tls.is_some(),
            }),
            website: (place == ListenerKind::Website).then(|| WebsiteEndpoint {
                domain: config.node.website.domain.as_deref().map(Arc::from),
            }),
            place,
            admin_api,
            limits: Limits::new(if place.is_limited() {
                &config.node.limits
            } else {
                &unlimited
            }),
            health,
            metrics,
            root,
            domain,
            host_id: config.node.name.to_string(),
        }))
    }

    /// The error response for an S3 request that arrives before the node can serve, or whose handler failed.
    pub(super) fn s3_error(&self, status: StatusCode, id: RequestId, path: &str) -> Response<Full<Bytes>> {
        let (code, message) = match status {
            StatusCode::SERVICE_UNAVAILABLE => (
                "ServiceUnavailable",
                "The node is starting or out of service. Please try again.",
            ),
            _ => (
                "InternalError",
                "We encountered an internal error. Please try again.",
            ),
        };
        let retry_after = (status == StatusCode::SERVICE_UNAVAILABLE).then_some(1);
        self.error_document((status, code, message), retry_after, id, path)
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// Applies a reloaded rate limit, list of trusted proxies, admin token and `ui.enabled`.
    pub(crate) fn reload(&self, config: &NodeConfig) {
        if self.0.place.is_limited() {
            self.0.limits.reload(&config.limits);
        }
        if let Some(console) = &self.0.console {
            console
                .is_enabled
                .store(config.console.enabled, Ordering::Relaxed);
        }
        self.0
            .admin_api
            .iter()
            .for_each(|api| api.token.write().clone_from(&config.admin_token));
    }

    /// The admin API, if the request is for it. While it is off, only requests with a token are, because a
    /// pass-through bucket can be named `admin`.
    pub(super) fn admin_api<B>(&self, request: &Request<B>) -> Option<&AdminApi> {
        let api = self
            .0
            .admin_api
            .as_ref()
            .filter(|_| request.uri().path().starts_with(admin_api::PREFIX))?;
        let is_for_api = api.token.read().is_some() || admin_api::token(request.headers()).is_some();
        (is_for_api && !self.0.names_a_bucket(request)).then_some(api)
    }

    pub(super) async fn answer_admin(
        &self,
        api: &AdminApi,
        peer: IpAddr,
        request: Request<Incoming>,
    ) -> Response<Full<Bytes>> {
        api.answer(
            &self.0.health,
            self.0.limits.client(peer, request.headers()),
            request,
        )
        .await
    }

    /// Whether this listener serves the console, so that its other responses share the console's origin.
    pub(super) fn has_console(&self) -> bool {
        self.0
            .console
            .as_ref()
            .is_some_and(|console| console.is_enabled.load(Ordering::Relaxed))
    }

    /// The client of a request for the console; `None` for any other request.
    pub(super) fn console_client<B>(&self, peer: IpAddr, request: &Request<B>) -> Option<ConsoleClient> {
        let console = self.0.console.as_ref().filter(|_| self.has_console())?;
        let limits = &self.0.limits;
        let rest = request.uri().path().strip_prefix(&console.path)?;
        // An S3 client needs an S3 error for the reserved name.
        let authorization = request.headers().get(http::header::AUTHORIZATION);
        if console.shares_s3_port
            && rest.len() <= 1
            && authorization.is_some_and(|value| value.as_bytes().starts_with(b"AWS"))
        {
            return None;
        }
        ((rest.is_empty() || rest.starts_with('/')) && !self.0.names_a_bucket(request)).then(|| {
            ConsoleClient {
                address: limits.client(peer, request.headers()),
                is_https: console.has_tls || limits.is_forwarded_https(peer, request.headers()),
            }
        })
    }

    pub(super) async fn answer_console(
        &self,
        client: ConsoleClient,
        request: Request<Incoming>,
    ) -> Response<ConsoleBody> {
        let (status, text) = match self
            .0
            .health
            .lifecycle()
            .map(|node| node.console_request(client, request))
        {
            Some(Some(response)) => return response.await,
            Some(None) => (
                StatusCode::NOT_FOUND,
                "A process without `backends` has no console.\n",
            ),
            None => (
                StatusCode::SERVICE_UNAVAILABLE,
                "This node is starting. Try again in a moment.\n",
            ),
        };
        let response = answer(status, HeaderValue::from_static("text/plain"), text.into());
        response.map(|body| body.map_err(|never| match never {}).boxed_unsync())
    }

    /// The response to a request that a limit has rejected.
    pub(super) fn slow_down(
        &self,
        rejection: &Rejection,
        id: RequestId,
        path: &str,
    ) -> Response<Full<Bytes>> {
        let (status, seconds) = match rejection {
            Rejection::RateLimited(wait) => (StatusCode::TOO_MANY_REQUESTS, wait.as_secs() + 1),
            Rejection::Overloaded => (StatusCode::SERVICE_UNAVAILABLE, 1),
        };
        self.error_document(
            (status, "SlowDown", "Please reduce your request rate."),
            Some(seconds),
            id,
            path,
        )
    }

    fn error_document(
        &self,
        (status, code, message): (StatusCode, &str, &str),
        retry_after: Option<u64>,
        id: RequestId,
        path: &str,
    ) -> Response<Full<Bytes>> {
        // The other characters that XML must escape cannot occur in a path.
        let resource = path.replace('&', "&amp;");
        let host = &self.0.host_id;
        let body = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>{code}</Code><Message>{message}</Message>\
             <Resource>{resource}</Resource><RequestId>{id}</RequestId><HostId>{host}</HostId></Error>"
        );
        let mut response = answer(status, HeaderValue::from_static("application/xml"), body.into());
        for (name, value) in [(REQUEST_ID, id.to_string()), (HOST_ID, host.clone())] {
            if let Ok(value) = HeaderValue::try_from(value) {
                response.headers_mut().insert(name, value);
            }
        }
        if let Some(seconds) = retry_after {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        response
    }

    /// The response to a request for one of these paths; `None` for everything else.
    pub(super) fn answer<B>(&self, request: &Request<B>) -> Option<Response<Full<Bytes>>> {
        if self.website().is_some() || !matches!(*request.method(), Method::GET | Method::HEAD) {
            return None;
        }
        let inner = &*self.0;
        let answer = match request.uri().path() {
            // These two are valid bucket names.
            "/healthz" | "/readyz" if !is_unsigned(request) => return None,
            // So is `minio`.
            path if path.starts_with("/minio/health/") && !is_unsigned(request) => return None,
            // A 200 would tell the caller that the cluster can do without this node.
            "/minio/health/cluster" | "/minio/health/cluster/read" if is_maintenance_check(request) => json(
                StatusCode::NOT_IMPLEMENTED,
                r#"{"error":"maintenance checks are not supported; use `holdfast admin status`"}"#,
            ),
            "/health" | "/healthz" | "/minio/health/live" => json(StatusCode::OK, r#"{"status":"ok"}"#),
            "/health/ready"
            | "/readyz"
            | "/minio/health/ready"
            | "/minio/health/cluster"
            | "/minio/health/cluster/read" => match inner.health.readiness() {
                Readiness::Ready => json(StatusCode::OK, r#"{"status":"ready"}"#),
                Readiness::NotReady(_) => json(StatusCode::SERVICE_UNAVAILABLE, r#"{"status":"not ready"}"#),
            },
            "/" if inner.root == RootAnswer::Health && is_unsigned(request) => {
                json(StatusCode::OK, r#"{"status":"ok"}"#)
            }
            "/" if self.has_console() && is_page_load(request) => inner.console.as_ref()?.redirect()?,
            path => {
                let (_, metrics) = inner
                    .metrics
                    .as_ref()
                    .filter(|(of_metrics, _)| of_metrics == path)?;
                metrics::gauge!(names::READY).set(u8::from(inner.health.readiness() == Readiness::Ready));
                text(metrics.render())
            }
        };
        // Checked last, because few requests get this far.
        if inner.names_a_bucket(request) {
            None
        } else {
            Some(answer)
        }
    }
}

impl Inner {
    /// Whether the host is a bucket's virtual host, where every path is an object key.
    fn names_a_bucket<B>(&self, request: &Request<B>) -> bool {
        let Some(domain) = &self.domain else {
            return false;
        };
        let header = request.headers().get(HOST).and_then(|host| host.to_str().ok());
        let Some(host) = request.uri().host().or(header) else {
            return false;
        };
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        let start = name.len().checked_sub(domain.len());
        start
            .filter(|start| *start > 0)
            .and_then(|start| name.get(start..))
            .is_some_and(|end| end.eq_ignore_ascii_case(domain))
    }
}

fn is_maintenance_check<B>(request: &Request<B>) -> bool {
    let query = request.uri().query().unwrap_or_default();
    query.split('&').any(|parameter| parameter == "maintenance=true")
}

/// Whether a browser has opened the bare address. A query may be an unsigned STS call.
fn is_page_load<B>(request: &Request<B>) -> bool {
    let accepted = request
        .headers()
        .get(ACCEPT)
        .and_then(|value| value.to_str().ok());
    request.method() == Method::GET
        && request.uri().query().is_none()
        && is_unsigned(request)
        && accepted.is_some_and(|types| types.contains("text/html"))
}

fn is_unsigned<B>(request: &Request<B>) -> bool {
    let query = request.uri().query().unwrap_or_default();
    !request.headers().contains_key(AUTHORIZATION)
        && !query.contains("X-Amz-")
        && !query.contains("Signature=")
}

pub(super) fn json(status: StatusCode, body: &'static str) -> Response<Full<Bytes>> {
    answer(
        status,
        HeaderValue::from_static("application/json"),
        Bytes::from_static(body.as_bytes()),
    )
}

fn text(body: String) -> Response<Full<Bytes>> {
    answer(
        StatusCode::OK,
        HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"),
        body.into(),
    )
}

fn answer(status: StatusCode, content: HeaderValue, body: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, content);
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// A placeholder for listeners that do not serve S3.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoSurface;

impl Service<Request<Incoming>> for NoSurface {
    type Response = Response<Full<Bytes>>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn call(&self, _request: Request<Incoming>) -> Self::Future {
        ready(Ok(json(StatusCode::NOT_FOUND, r#"{"status":"not found"}"#)))
    }
}
