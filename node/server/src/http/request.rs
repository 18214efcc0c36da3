//! Handles one request: dispatches to the listener's own routes or to S3, and catches panics.

use std::convert::Infallible;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::TlsVersion;
use api_s3::port::feed::SharedListener;
use api_s3::s3::RequestIds;
use futures_util::FutureExt;
use http::header::{CONNECTION, CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body::Body;
use hyper::body::Incoming;
use raft_trace::Instrument;
use raft_trace::requester::Requester;
use raft_trace::shares::Shares;
use tokio::sync::{OwnedSemaphorePermit, SetOnce};
use tokio::time::{Instant, timeout};

use super::activity::Activity;
use super::date::set_date;
use super::phase::Phases;
use super::response_body::AnswerBody;
use super::routes::Routes;
use super::waiting::WaitingRequest;
use super::{S3Surface, server::Counters};
use crate::telemetry::{answered_for_the_surface, for_request, request_span};

const CLOSE: HeaderValue = HeaderValue::from_static("close");

/// State shared by all connections of a server.
pub(super) struct Shared<S> {
    pub(super) surface: Arc<SetOnce<S>>,
    pub(super) routes: Routes,
    pub(super) phases: Phases,
    pub(super) counters: Counters,
    pub(super) ids: RequestIds,
    pub(super) start_wait: Duration,
    pub(super) has_tls: bool,
    /// The connections that long transfers may hold.
    pub(super) transfers: Arc<Shares>,
}

impl<S> Shared<S> {
    /// For a request that has just been admitted.
    fn requester(&self, method: &Method, arrived: Instant) -> Requester {
        // Whole milliseconds, so that a request that was admitted at once reports no wait.
        let waited = Duration::from_millis(arrived.elapsed().as_millis() as u64);
        let requester = Requester::new(Some(Arc::clone(&self.transfers)), waited);
        if let Some(slots) = self.routes.limits().transfer_slots(method) {
            requester.set_request_slots(slots);
        }
        requester
    }
}

/// The other end of a connection.
#[derive(Clone, Copy)]
pub(super) struct Peer {
    pub(super) address: IpAddr,
    pub(super) tls_version: Option<TlsVersion>,
}

/// Counts a request as running until it is dropped.
pub(super) struct RequestGuard {
    gauge: metrics::Gauge,
    slot: Option<OwnedSemaphorePermit>,
    /// Holds the slot instead, for a request that may wait for changes.
    _waiting: Option<SharedListener>,
}

impl RequestGuard {
    pub(super) fn new(gauge: &metrics::Gauge, slot: Option<OwnedSemaphorePermit>) -> Self {
        gauge.increment(1.0);
        Self {
            gauge: gauge.clone(),
            slot,
            _waiting: None,
        }
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.gauge.decrement(1.0);
    }
}

/// The source of a response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Responder {
    /// The listener, which reads no body.
    Listener,
    /// The S3 service, which closes the connection if it leaves a body unread.
    Surface,
    /// The listener, after the handler panicked.
    AfterPanic,
}

/// Handles one request.
pub(super) async fn answer<S: S3Surface>(
    shared: Arc<Shared<S>>,
    activity: Arc<Activity>,
    Peer {
        address: peer,
        tls_version,
    }: Peer,
    mut request: Request<Incoming>,
) -> Result<Response<AnswerBody<S::Body>>, Infallible> {
    let in_flight = activity.begin();
    let version = request.version();
    let has_body = !request.body().is_end_stream();
    if let Some(api) = shared.routes.admin_api(&request) {
        let mut response = Box::pin(shared.routes.answer_admin(api, peer, request)).await;
        set_date(response.headers_mut());
        if has_body && !response.status().is_success() {
            activity.leave_unread();
        }
        return Ok(response.map(|body| AnswerBody::own(body, in_flight)));
    }
    // A proxy's TLS version does not describe the client's connection.
    if let Some(tls_version) = tls_version
        && !shared.routes.limits().is_forwarded_https(peer, request.headers())
    {
        request.extensions_mut().insert(tls_version);
    }
    let mut answered = Responder::Listener;
    let client = shared.routes.limits().client(peer, request.headers());
    let mut own = shared.routes.answer(&request);
    let mut slot = None;
    let arrived = Instant::now();
    // Health checks and metrics are never limited.
    if own.is_none() {
        let limits = shared.routes.limits();
        let method = request.method().clone();
        let admitted = match limits.check_rate(peer, request.headers()) {
            Ok(()) => limits.admit(&method).await,
            Err(rejection) => Err(rejection),
        };
        match admitted {
            Ok(taken) => slot = taken,
            Err(rejection) => {
                let id = shared.ids.next();
                let response = shared.routes.slow_down(&rejection, id, request.uri().path());
                answered_for_the_surface(id, client, &method, response.status());
                own = Some(response);
            }
        }
    }
    let surface = match (&own, shared.surface.get()) {
        (None, None) => timeout(shared.start_wait, shared.surface.wait()).await.ok(),
        (_, surface) => surface,
    };
    let requester = shared.requester(request.method(), arrived);
    let mut response = match (own, surface) {
        (Some(own), _) => own.map(|body| AnswerBody::own(body, in_flight)),
        (None, _) if let Some(client) = shared.routes.console_client(peer, &request) => {
            let counted = RequestGuard::new(shared.counters.in_flight(request.method()), slot);
            let response = Box::pin(requester.scope(shared.routes.answer_console(client, request))).await;
            if response.status().is_success() {
                answered = Responder::Surface;
            }
            response.map(|body| AnswerBody::console(body, in_flight, counted))
        }
        (None, None) => {
            let id = shared.ids.next();
            let status = StatusCode::SERVICE_UNAVAILABLE;
            answered_for_the_surface(id, client, request.method(), status);
            let answer = shared.routes.s3_error(status, id, request.uri().path());
            answer.map(|body| AnswerBody::own(body, in_flight))
        }
        (None, Some(surface)) => {
            let mut counted = RequestGuard::new(shared.counters.in_flight(request.method()), slot);
            if request.method() == Method::GET && request.uri().query().is_some() {
                let waiting: SharedListener = Arc::new(WaitingRequest::new(
                    counted.slot.take(),
                    shared.phases.subscribe(),
                ));
                request.extensions_mut().insert(Arc::clone(&waiting));
                counted._waiting = Some(waiting);
            }
            let id = shared.ids.next();
            let path = request.uri().clone();
            request.extensions_mut().insert(id);
            request.extensions_mut().insert(client);
            request.extensions_mut().insert(requester);
            let connection = shared
                .routes
                .limits()
                .connection(peer, shared.has_tls, request.headers());
            request.extensions_mut().insert(connection);
            if let Some(endpoint) = shared.routes.website() {
                request.extensions_mut().insert(endpoint.clone());
            }
            let span = request_span(request.headers());
            // Unwind safety: after a panic, the handler's state is dropped and the connection is closed.
            match AssertUnwindSafe(
                for_request(id, async { surface.call(request).await }).instrument(span.clone()),
            )
            .catch_unwind()
            .await
            {
                Ok(Ok(mut response)) => {
                    // Otherwise a script in an object could act with the session of a console user who opens it.
                    if shared.routes.has_console() {
                        let headers = response.headers_mut();
                        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
                        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
                    }
                    answered = Responder::Surface;
                    response.map(|body| AnswerBody::surface(body, in_flight, counted, id, span))
                }
                Ok(Err(never)) => match never {},
                Err(_) => {
                    answered = Responder::AfterPanic;
                    let answer = shared
                        .routes
                        .s3_error(StatusCode::INTERNAL_SERVER_ERROR, id, path.path());
                    answer.map(|body| AnswerBody::own(body, in_flight))
                }
            }
        }
    };
    if has_body && (answered != Responder::Surface || response.headers().get(CONNECTION) == Some(&CLOSE)) {
        activity.leave_unread();
    }
    let leaving = shared.phases.current().closes_after_response(|| activity.age());
    // HTTP/2 has no such header; there a connection ends by GOAWAY.
    if (answered == Responder::AfterPanic || leaving) && version <= Version::HTTP_11 {
        response.headers_mut().insert(CONNECTION, CLOSE);
    }
    set_date(response.headers_mut());
    Ok(response)
}
