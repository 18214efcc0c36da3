//! A blocking S3 client for one bucket. Unlike the load generator, it keeps response bodies and verifies them.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::HOST;
use super::http::{HttpClient, Response, content_length, header};
use crate::presign::Presigner;
use crate::suite::{MIB, SuiteError};

/// The default part size of aws-cli. It sends ten parts at a time, which is more than any object here has.
const PART: usize = 8 * MIB;

/// Requests return their duration, which leaves out signing and verification.
pub(super) struct Client {
    pub(super) address: SocketAddr,
    pub(super) signer: Presigner,
    pub(super) bucket: String,
    http: HttpClient,
}

#[derive(Default)]
pub(super) struct Request<'a> {
    pub(super) method: &'a str,
    /// Empty for the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    /// Signed. Names are in lower case.
    pub(super) headers: &'a [(&'a str, &'a str)],
    pub(super) range: Option<Range<usize>>,
    pub(super) body: &'a [u8],
}

impl<'a> Request<'a> {
    pub(super) fn new(method: &'a str, key: &'a str) -> Self {
        Self {
            method,
            key,
            ..Self::default()
        }
    }
}

impl Client {
    pub(super) fn new(address: SocketAddr, signer: Presigner, bucket: &str) -> Self {
        Self {
            address,
            signer,
            bucket: bucket.to_owned(),
            http: HttpClient::new(address),
        }
    }

    pub(super) fn create_bucket(&self) -> Result<(), SuiteError> {
        self.send(&Request::new("PUT", "")).map(drop)
    }

    pub(super) fn put(&self, key: &str, body: &[u8]) -> Result<Duration, SuiteError> {
        let request = Request {
            body,
            ..Request::new("PUT", key)
        };
        Ok(self.send(&request)?.took)
    }

    pub(super) fn get(&self, key: &str, content: &[u8]) -> Result<Duration, SuiteError> {
        let response = self.send(&Request::new("GET", key))?;
        self.verify(key, &response.body, content)?;
        Ok(response.took)
    }

    /// `content` is that of the whole object.
    pub(super) fn get_range(
        &self,
        key: &str,
        content: &[u8],
        range: Range<usize>,
    ) -> Result<Duration, SuiteError> {
        let response = self.send(&Request {
            range: Some(range.clone()),
            ..Request::new("GET", key)
        })?;
        self.verify(key, &response.body, &content[range])?;
        Ok(response.took)
    }

    /// Requests the whole object, reads as many bytes as `start` has, and closes the connection.
    pub(super) fn abandon_get(&self, key: &str, start: &[u8]) -> Result<Duration, SuiteError> {
        let head = self.head_of(&Request::new("GET", key));
        let response = self.http.abandon(&head, start.len())?;
        self.verify(key, &response.body, start)?;
        Ok(response.took)
    }

    pub(super) fn head(&self, key: &str, length: usize) -> Result<Duration, SuiteError> {
        let response = self.send(&Request::new("HEAD", key))?;
        if content_length(&response.head) != length {
            return Err(self.invalid(key, "has the wrong length"));
        }
        Ok(response.took)
    }

    pub(super) fn list(&self, prefix: &str, keys: usize) -> Result<Duration, SuiteError> {
        let response = self.send(&Request {
            query: &[("list-type", "2"), ("prefix", prefix)],
            ..Request::new("GET", "")
        })?;
        let listed = String::from_utf8_lossy(&response.body).matches("<Key>").count();
        if listed != keys {
            return Err(self.invalid(prefix, &format!("lists {listed} keys instead of {keys}")));
        }
        Ok(response.took)
    }

    /// Returns the id of a new multipart upload.
    pub(super) fn create_upload(&self, key: &str) -> Result<String, SuiteError> {
        let created = self.send(&Request {
            query: &[("uploads", "")],
            ..Request::new("POST", key)
        })?;
        let created = created.text();
        let id = created.split("<UploadId>").nth(1);
        let id = id.and_then(|rest| rest.split('<').next());
        id.map(str::to_owned)
            .ok_or_else(|| self.invalid(key, "got no upload id"))
    }

    /// Uploads as `aws s3 cp` does.
    pub(super) fn put_in_parts(&self, key: &str, content: &[u8]) -> Result<Duration, SuiteError> {
        let begun = Instant::now();
        let id = self.create_upload(key)?;
        let id = id.as_str();
        let parts = concurrently(content.chunks(PART).zip(1_u32..), |(body, number)| {
            let number = number.to_string();
            let response = self.send(&Request {
                query: &[("partNumber", number.as_str()), ("uploadId", id)],
                body,
                ..Request::new("PUT", key)
            })?;
            let etag = header(&response.head, "etag").unwrap_or_default();
            Ok(format!(
                "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            ))
        })?;
        let list = format!(
            "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
            parts.concat()
        );
        self.send(&Request {
            query: &[("uploadId", id)],
            body: list.as_bytes(),
            ..Request::new("POST", key)
        })?;
        Ok(begun.elapsed())
    }

    /// Downloads as `aws s3 cp` does: a HEAD, and then a range for each part.
    pub(super) fn get_in_parts(&self, key: &str, content: &[u8]) -> Result<Duration, SuiteError> {
        let head = self.head(key, content.len())?;
        let ranges = concurrently((0..content.len()).step_by(PART), |start| {
            self.get_range(key, content, start..content.len().min(start + PART))
        })?;
        Ok(head + ranges.into_iter().max().unwrap_or_default())
    }

    /// Fails unless the status is 2xx.
    pub(super) fn send(&self, request: &Request<'_>) -> Result<Response, SuiteError> {
        let response = self
            .http
            .exchange(&self.head_of(request), request.body)
            .map_err(|error| self.invalid(request.key, &format!("failed a {}: {error}", request.method)))?;
        if let Some(failure) = response.failure() {
            let failure = format!("failed a {} with {failure}", request.method);
            return Err(self.invalid(request.key, &failure));
        }
        Ok(response)
    }

    fn head_of(&self, request: &Request<'_>) -> String {
        let path = format!("/{}/{}", self.bucket, request.key);
        let method = request.method;
        let target = self.signer.target_with_headers(
            method,
            path.trim_end_matches('/'),
            request.query,
            request.headers,
        );
        let mut head = format!("{method} {target} HTTP/1.1\r\nHost: {HOST}\r\n");
        for (name, value) in request.headers {
            head += &format!("{name}: {value}\r\n");
        }
        if let Some(range) = &request.range {
            head += &format!("Range: bytes={}-{}\r\n", range.start, range.end - 1);
        }
        if matches!(method, "PUT" | "POST") {
            head += &format!("Content-Length: {}\r\n", request.body.len());
        }
        head + "\r\n"
    }

    fn verify(&self, key: &str, read: &[u8], expected: &[u8]) -> Result<(), SuiteError> {
        if read != expected {
            return Err(self.invalid(key, "returned the wrong bytes"));
        }
        Ok(())
    }

    fn invalid(&self, key: &str, failure: &str) -> SuiteError {
        SuiteError::Invalid(format!("{}/{key} {failure}", self.bucket))
    }
}

/// Runs `work` for each item on a thread of its own, and returns the results in order.
pub(super) fn concurrently<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T, SuiteError> + Sync,
) -> Result<Vec<T>, SuiteError> {
    let work = &work;
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for item in items {
            threads.push(scope.spawn(move || work(item)));
        }
        threads
            .into_iter()
            .map(|thread| {
                thread
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
            .collect()
    })
}
