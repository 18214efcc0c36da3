//! S3 requests to the members, and their responses.

use std::time::Duration;

use api_s3::s3::S3Service;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cluster_tests_kit::sigv4::{self, Signer};
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use node_storage::objects::Gateway;
use sha2::{Digest, Sha256};
use tokio::task::JoinHandle;

use super::super::sim;
use super::Node;

#[derive(Debug)]
pub(crate) struct Response {
    /// 500 if the body breaks off.
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Node {
    /// `line` is a method and a target.
    pub(crate) fn send(
        &self,
        key: (&str, &str),
        line: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        self.handle(signed(key, line, headers, body))
    }

    /// Starts a request on one member, unless that is down. A kill cancels the task, and leaves the outcome unknown.
    pub(crate) fn begin(
        &self,
        index: usize,
        key: (&str, &str),
        line: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Option<JoinHandle<Response>> {
        self.begin_request(index, signed(key, line, headers, body))
    }

    pub(crate) fn begin_anonymous_get(&self, index: usize, target: &str) -> Option<JoinHandle<Response>> {
        let request = Request::get(target).header("host", "localhost");
        self.begin_request(index, request.body(Full::new(Bytes::new())).unwrap())
    }

    fn begin_request(&self, index: usize, request: Request<Full<Bytes>>) -> Option<JoinHandle<Response>> {
        let member = self.slots.get(index)?.member()?;
        Some(member.runtime.spawn(respond(member.s3.clone(), request)))
    }

    /// Sends a request later, while the test may be inside a command.
    pub(crate) fn begin_after(
        &self,
        delay: Duration,
        key: (&str, &str),
        line: &str,
        body: &[u8],
    ) -> JoinHandle<Response> {
        let member = self.own();
        let s3 = member.s3.clone();
        let request = signed(key, line, &[], body);
        member.runtime.spawn(async move {
            tokio::time::sleep(delay).await;
            respond(s3, request).await
        })
    }

    pub(crate) fn handle(&self, request: Request<Full<Bytes>>) -> Response {
        self.requests.update(|count| count + 1);
        let turn = self.requests.get() % self.members().count().max(1);
        let member = self.members().nth(turn).expect("a node is up");
        member.runtime.block_on(respond(member.s3.clone(), request))
    }
}

fn signed(
    (key, secret): (&str, &str),
    line: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Request<Full<Bytes>> {
    let (method, target) = line.split_once(' ').unwrap();
    let mut headers = sigv4::headers(headers);
    headers.insert("host", "localhost".parse().unwrap());
    headers.insert("content-length", body.len().into());
    let is_whole_put = method == "PUT" && !body.is_empty() && !target.contains("uploadId");
    if is_whole_put || target.ends_with("?delete=") {
        headers.insert(
            "x-amz-checksum-sha256",
            BASE64_STANDARD.encode(Sha256::digest(body)).parse().unwrap(),
        );
    }
    Signer::new(key, secret, "us-east-1", jiff::Timestamp::now()).sign(
        method,
        target,
        &mut headers,
        "UNSIGNED-PAYLOAD",
    );
    let connection = api_s3::port::Connection {
        address: None,
        is_https: true,
    };
    let request = Request::builder()
        .method(method)
        .uri(target)
        .extension(connection);
    let mut request = request.body(Full::new(Bytes::copy_from_slice(body))).unwrap();
    *request.headers_mut() = headers;
    request
}

async fn respond(s3: S3Service<Gateway>, request: Request<Full<Bytes>>) -> Response {
    let line = format!("{} {}", request.method(), request.uri().path());
    let (head, body) = Box::pin(s3.handle(request)).await.into_parts();
    let body = body.collect().await;
    let response = Response {
        status: if body.is_ok() { head.status.as_u16() } else { 500 },
        headers: head.headers,
        body: body.map(|body| body.to_bytes()).unwrap_or_default(),
    };
    let version = ["etag", "x-amz-version-id"].map(|name| response.header(name));
    sim::trace(&format!("{line}: {} {version:?}", response.status));
    response
}

impl Response {
    #[track_caller]
    pub(crate) fn ok(self) -> Self {
        assert!(self.status < 300, "{} {}", self.status, self.text());
        self
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        Some(self.headers.get(name)?.to_str().unwrap())
    }
}

/// The contents of the XML elements with this name.
pub(crate) fn elements(text: &str, name: &str) -> Vec<String> {
    let end = format!("</{name}>");
    let start = format!("<{name}>");
    text.split(&start)
        .skip(1)
        .map(|rest| rest.split_once(&end).unwrap().0.to_owned())
        .collect()
}
