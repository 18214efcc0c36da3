//! A small S3 client that signs with the `Authorization` header and returns every response as is, including errors.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use cluster_tests_kit::sigv4::{self, Signer};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use md5::Digest;

/// How long an answer may take. Far above what a busy machine needs: a request that hangs fails its
/// test instead of stopping it.
const PATIENCE: Duration = Duration::from_secs(120);

/// A client of one node with one key.
#[derive(Debug, Clone)]
pub struct Client {
    address: SocketAddr,
    access_key: String,
    secret_key: String,
    http: HttpClient<HttpConnector, Full<Bytes>>,
}

/// What came back.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

impl Answer {
    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// A header as text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// The text of the first XML element of this name.
    pub fn element(&self, name: &str) -> Option<String> {
        elements(&self.text(), name).into_iter().next()
    }

    /// The texts of all XML elements of this name.
    pub fn elements(&self, name: &str) -> Vec<String> {
        elements(&self.text(), name)
    }

    /// Expects a status.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status.as_u16(), status, "{}", self.text());
        self
    }
}

fn elements(text: &str, name: &str) -> Vec<String> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    text.split(&open)
        .skip(1)
        .filter_map(|rest| rest.split_once(&close).map(|(inner, _)| inner.to_owned()))
        .collect()
}

/// Something sent that got no answer: whether it happened is unknown.
#[derive(Debug)]
pub struct NoAnswer(pub String);

impl Client {
    /// A client of the node at `address`.
    pub fn new(address: SocketAddr, access_key: &str, secret_key: &str) -> Self {
        let http = HttpClient::builder(TokioExecutor::new()).build(HttpConnector::new());
        Self {
            address,
            access_key: access_key.to_owned(),
            secret_key: secret_key.to_owned(),
            http,
        }
    }

    /// The same client, but for one thing: it sends nothing twice, not even what an old connection did not
    /// take.
    #[must_use]
    pub fn without_retries(self) -> Self {
        let http = HttpClient::builder(TokioExecutor::new())
            .retry_canceled_requests(false)
            .build(HttpConnector::new());
        Self { http, ..self }
    }

    /// Sends a signed request.
    ///
    /// # Errors
    /// No answer came.
    pub async fn try_send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<Answer, NoAnswer> {
        let body = body.into();
        let request = self.sign(method, path, query, headers, &body);
        tokio::time::timeout(PATIENCE, self.exchange(request))
            .await
            .map_err(|_| NoAnswer(format!("nothing for {PATIENCE:?}")))?
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Answer, NoAnswer> {
        let response = self
            .http
            .request(request)
            .await
            .map_err(|error| NoAnswer(format!("{error:?}")))?;
        let (parts, body) = response.into_parts();
        let body = body
            .collect()
            .await
            .map_err(|error| NoAnswer(error.to_string()))?
            .to_bytes();
        Ok(Answer {
            status: parts.status,
            headers: parts.headers,
            body,
        })
    }

    /// Sends a signed request and expects any answer.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Answer {
        self.try_send(method, path, query, headers, body)
            .await
            .expect("an answer")
    }

    /// PUT of a bucket or an object.
    pub async fn put(&self, path: &str, body: impl Into<Bytes>) -> Answer {
        self.send(Method::PUT, path, &[], &[], body).await
    }

    /// Uploads an object in these parts.
    pub async fn put_in_parts(&self, path: &str, parts: &[Vec<u8>]) {
        let begun = self.send(Method::POST, path, &[("uploads", "")], &[], "").await;
        let upload = begun.expect(200).element("UploadId").expect("an id");
        let mut listed = String::new();
        for (number, part) in (1..).zip(parts) {
            let number = number.to_string();
            let query = [("partNumber", &*number), ("uploadId", &*upload)];
            let put = self.send(Method::PUT, path, &query, &[], part.clone()).await;
            let etag = put.expect(200).header("etag").expect("an ETag").to_owned();
            listed += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        let list = format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>");
        let query = [("uploadId", &*upload)];
        let done = self.send(Method::POST, path, &query, &[], list).await;
        assert!(done.expect(200).element("ETag").is_some());
    }

    /// GET.
    pub async fn get(&self, path: &str) -> Answer {
        self.send(Method::GET, path, &[], &[], Bytes::new()).await
    }

    /// HEAD.
    pub async fn head(&self, path: &str) -> Answer {
        self.send(Method::HEAD, path, &[], &[], Bytes::new()).await
    }

    /// DELETE.
    pub async fn delete(&self, path: &str) -> Answer {
        self.send(Method::DELETE, path, &[], &[], Bytes::new()).await
    }

    /// All keys of a bucket, page by page.
    pub async fn list(&self, bucket: &str) -> Vec<String> {
        let mut keys = Vec::new();
        let mut token: Option<String> = None;
        loop {
            let mut query = vec![("list-type", "2")];
            query.extend(token.as_deref().map(|token| ("continuation-token", token)));
            let page = self
                .send(Method::GET, &format!("/{bucket}"), &query, &[], Bytes::new())
                .await
                .expect(200);
            keys.extend(page.elements("Key"));
            token = page.element("NextContinuationToken");
            if token.is_none() {
                return keys;
            }
        }
    }

    /// Where it sends to.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn sign(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: &Bytes,
    ) -> Request<Full<Bytes>> {
        let target = sigv4::target(path, query);
        let mut headers = sigv4::headers(headers);
        headers.insert("host", self.address.to_string().parse().expect("a host"));
        let signer = Signer::new(
            &self.access_key,
            &self.secret_key,
            "us-east-1",
            jiff::Timestamp::now(),
        );
        // A caller may declare the payload hash itself, for example a wrong one.
        let declared = headers.remove("x-amz-content-sha256");
        let declared = declared.map(|hash| hash.to_str().expect("an ASCII hash").to_owned());
        let payload_hash = declared.unwrap_or_else(|| sigv4::sha256_hex(body));
        signer.sign(method.as_str(), &target, &mut headers, &payload_hash);
        // The sender adds `host` again.
        headers.remove("host");
        if matches!(method, Method::PUT | Method::POST) {
            headers.append("content-length", body.len().into());
        }
        let mut request = Request::new(Full::new(body.clone()));
        *request.method_mut() = method;
        *request.uri_mut() = format!("http://{}{target}", self.address).parse().expect("a URI");
        *request.headers_mut() = headers;
        request
    }
}

/// The ETag of a body written in one piece, with quotes.
pub fn etag_of(body: &[u8]) -> String {
    format!("\"{}\"", hex::encode(md5::Md5::digest(body)))
}
