//! A stored request that can be resent.

use bytes::Bytes;
use cluster_tests::{Answer, Client};
use http::{Method, StatusCode};
use tokio::task::JoinHandle;

/// A request on its way. It ends with `None` where its outcome is unknown.
pub(crate) type Pending = JoinHandle<Option<Answer>>;

#[derive(Clone)]
pub(crate) struct Request {
    method: Method,
    path: String,
    query: Vec<(&'static str, String)>,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
}

impl Request {
    pub(crate) fn new(method: Method, path: &str, body: Bytes) -> Self {
        Self {
            method,
            path: path.to_owned(),
            query: Vec::new(),
            headers: Vec::new(),
            body,
        }
    }

    pub(crate) fn put(path: &str, body: &Bytes) -> Self {
        Self::new(Method::PUT, path, body.clone())
    }

    pub(crate) fn get(path: &str) -> Self {
        Self::new(Method::GET, path, Bytes::new())
    }

    pub(crate) fn delete(path: &str) -> Self {
        Self::new(Method::DELETE, path, Bytes::new())
    }

    pub(crate) fn query(mut self, name: &'static str, value: &str) -> Self {
        self.query.push((name, value.to_owned()));
        self
    }

    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    /// Sends it once.
    ///
    /// # Errors
    /// Its outcome is unknown: a 5xx came, or no whole answer.
    pub(crate) async fn send(&self, client: Client) -> Result<Answer, String> {
        let query = borrowed(&self.query);
        let headers = borrowed(&self.headers);
        let sent = client.try_send(
            self.method.clone(),
            &self.path,
            &query,
            &headers,
            self.body.clone(),
        );
        let mut answer = sent
            .await
            .map_err(|none| format!("{} {}: {}", self.method, self.path, none.0))?;
        // A Complete or a copy that takes long has sent its 200 before it fails, as at Amazon S3.
        if self.method != Method::GET && answer.status == StatusCode::OK {
            answer.status = match answer.element("Code").as_deref() {
                None => StatusCode::OK,
                Some("NoSuchUpload") => StatusCode::NOT_FOUND,
                Some("ServiceUnavailable" | "InternalError") => StatusCode::SERVICE_UNAVAILABLE,
                Some(_) => StatusCode::BAD_REQUEST,
            };
        }
        if answer.status.is_server_error() {
            return Err(format!("{} {}: {}", self.method, self.path, answer.text()));
        }
        Ok(answer)
    }

    pub(crate) fn begin(&self, client: Client) -> Pending {
        let request = self.clone();
        tokio::spawn(async move { request.send(client).await.ok() })
    }
}

fn borrowed<'a>(pairs: &'a [(&'static str, String)]) -> Vec<(&'a str, &'a str)> {
    pairs
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .collect()
}
