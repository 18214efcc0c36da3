//! The network between two sites, and a webhook behind it.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;

use api_s3::s3::S3Service;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use node_storage::objects::Gateway;
use parking_lot::Mutex;
use serde_json::Value;

use super::model::Name;

pub(super) const WEBHOOK: &str = "/webhook";

#[derive(Default)]
pub(super) struct Link {
    /// How many more requests arrive; `None` for all. The response to the last one is lost.
    pub(super) remaining: Mutex<Option<u8>>,
    /// The version in each event that the webhook has received.
    pub(super) events: Mutex<Vec<Name>>,
}

impl Link {
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener, s3: S3Service<Gateway>) {
        listener.set_nonblocking(true).unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        while let Ok((stream, _)) = listener.accept().await {
            let link = Arc::clone(&self);
            let s3 = s3.clone();
            let service = service_fn(move |request| Arc::clone(&link).forward(request, s3.clone()));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }

    async fn forward(
        self: Arc<Self>,
        request: Request<Incoming>,
        s3: S3Service<Gateway>,
    ) -> io::Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let remaining = self.count_request();
        let mut response = Response::new(Full::new(Bytes::new()));
        if remaining == Some(0) {
            // A sender would retry a closed connection in real time, in every round of the jobs.
            *response.status_mut() = StatusCode::FORBIDDEN;
        } else if head.uri.path() == WEBHOOK {
            self.record_event(&body);
        } else {
            let mut request = Request::from_parts(head, Full::new(body));
            request.extensions_mut().insert(api_s3::port::Connection {
                address: None,
                is_https: true,
            });
            let (head, body) = Box::pin(s3.handle(request)).await.into_parts();
            let body = body
                .collect()
                .await
                .map_err(|_| io::Error::other("the body broke off"))?;
            response = Response::from_parts(head, Full::new(body.to_bytes()));
        }
        if remaining == Some(1) {
            return Err(io::Error::other("the link is cut"));
        }
        node_server::http::set_date(response.headers_mut());
        Ok(response)
    }

    /// Returns what remained before.
    fn count_request(&self) -> Option<u8> {
        let mut remaining = self.remaining.lock();
        let before = *remaining;
        *remaining = before.map(|count| count.saturating_sub(1));
        before
    }

    fn record_event(&self, body: &[u8]) {
        let message: Value = serde_json::from_slice(body).unwrap();
        let event = &message["Records"][0]["s3"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        self.events.lock().push(Name {
            bucket: text(&event["bucket"]["name"]),
            key: text(&event["object"]["key"]),
            id: text(&event["object"]["versionId"]),
        });
    }
}
