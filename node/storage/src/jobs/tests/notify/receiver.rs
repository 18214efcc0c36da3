//! A webhook endpoint on the loopback interface.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use node_common::Webhook;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::net::TcpListener;

#[derive(Default)]
struct State {
    failures_left: usize,
    refused: Vec<Value>,
    accepted: Vec<Value>,
}

/// Serves until the test's runtime ends.
pub(super) struct Receiver {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Receiver {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(Mutex::new(State::default()));
        tokio::spawn(serve(listener, Arc::clone(&state)));
        Self { address, state }
    }

    /// Settings that send it every event, and retry without end.
    pub(super) fn webhook(&self) -> Webhook {
        let name = format!("http://{}/events", self.address);
        Webhook {
            url: name.parse().unwrap(),
            name,
            events: vec!["*".to_owned()],
            prefix: String::new(),
            secret: None,
            timeout: Duration::from_secs(30),
            max_retries: None,
        }
    }

    /// The query `redirect=URL` makes the receiver redirect.
    pub(super) fn webhook_with_query(&self, query: &str) -> Webhook {
        let mut webhook = self.webhook();
        webhook.url = format!("{}?{query}", webhook.name).parse().unwrap();
        webhook
    }

    pub(super) fn fail_next(&self, requests: usize) {
        self.state.lock().failures_left = requests;
    }

    pub(super) fn refused(&self) -> Vec<Value> {
        self.state.lock().refused.clone()
    }

    pub(super) fn accepted(&self) -> Vec<Value> {
        self.state.lock().accepted.clone()
    }
}

async fn serve(listener: TcpListener, state: Arc<Mutex<State>>) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let state = Arc::clone(&state);
        let service = service_fn(move |request| respond(Arc::clone(&state), request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(
    state: Arc<Mutex<State>>,
    request: Request<Incoming>,
) -> Result<Response<String>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    assert!(head.headers.contains_key("user-agent"));
    if let Some(target) = head.uri.query().and_then(|query| query.strip_prefix("redirect=")) {
        let response = Response::builder().status(StatusCode::TEMPORARY_REDIRECT);
        return Ok(response.header("location", target).body(String::new()).unwrap());
    }
    let event: Value = serde_json::from_slice(&body).unwrap();
    let mut response = Response::new(String::new());
    let mut state = state.lock();
    if state.failures_left > 0 {
        state.failures_left -= 1;
        state.refused.push(event);
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    } else {
        state.accepted.push(event);
    }
    Ok(response)
}
