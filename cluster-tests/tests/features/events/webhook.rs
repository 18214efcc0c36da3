//! A webhook that records its events.

use std::sync::{Arc, Mutex};

use cluster_tests::machine::Machine;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use super::{Event, add_target, events_in};

/// Adds a webhook target, whose requests hang until the listener is served.
pub(super) async fn add_webhook(machine: &Machine, name: &str) -> TcpListener {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    add_target(
        machine,
        name,
        &format!("--type webhook --endpoint http://{address}/"),
    );
    listener
}

#[derive(Clone, Default)]
pub(super) struct Webhook(Arc<Mutex<Vec<Event>>>);

impl Webhook {
    pub(super) fn serve(listener: TcpListener) -> Self {
        let webhook = Self::default();
        tokio::spawn(webhook.clone().accept(listener));
        webhook
    }

    pub(super) fn events(&self) -> Vec<Event> {
        self.0.lock().unwrap().clone()
    }

    async fn accept(self, listener: TcpListener) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let webhook = self.clone();
            let service = service_fn(move |request| webhook.clone().record(request));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }

    async fn record(self, request: Request<Incoming>) -> Result<Response<String>, hyper::Error> {
        let body = request.into_body().collect().await?.to_bytes();
        let events = events_in(&serde_json::from_slice(&body).unwrap());
        self.0.lock().unwrap().extend(events);
        Ok(Response::new(String::new()))
    }
}
