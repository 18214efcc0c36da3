//! A blocking S3 client for one bucket. Unlike the load generator, it keeps response bodies and verifies them.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::relay::lock;
use crate::cluster::HOST;
use crate::presign::Presigner;
use crate::suite::{MIB, SuiteError};

const TIMEOUT: Duration = Duration::from_secs(120);
/// The default part size of aws-cli. It sends ten parts at a time, which is more than any object here has.
const PART: usize = 8 * MIB;

type Connection = BufReader<TcpStream>;

/// Requests return their duration, which leaves out signing and verification.
pub(super) struct Client {
    pub(super) address: SocketAddr,
    pub(super) signer: Presigner,
    pub(super) bucket: String,
    idle_connections: Mutex<Vec<Connection>>,
}

#[derive(Default)]
struct Request<'a> {
    method: &'a str,
    /// Empty for the bucket itself.
    key: &'a str,
    query: &'a [(&'a str, &'a str)],
    range: Option<Range<usize>>,
    body: &'a [u8],
}

impl<'a> Request<'a> {
    fn new(method: &'a str, key: &'a str) -> Self {
        Self {
            method,
            key,
            ..Self::default()
        }
    }
}

struct Response {
    head: String,
    body: Vec<u8>,
    took: Duration,
}

impl Client {
    pub(super) fn new(address: SocketAddr, signer: Presigner, bucket: &str) -> Self {
        Self {
            address,
            signer,
            bucket: bucket.to_owned(),
            idle_connections: Mutex::default(),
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
        let mut body = vec![0; start.len()];
        let begun = Instant::now();
        let mut connection = self.connection()?;
        connection.get_mut().write_all(head.as_bytes())?;
        read_head(&mut connection)?;
        connection.read_exact(&mut body)?;
        let took = begun.elapsed();
        drop(connection);
        self.verify(key, &body, start)?;
        Ok(took)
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

    /// Uploads as `aws s3 cp` does.
    pub(super) fn put_in_parts(&self, key: &str, content: &[u8]) -> Result<Duration, SuiteError> {
        let begun = Instant::now();
        let created = self.send(&Request {
            query: &[("uploads", "")],
            ..Request::new("POST", key)
        })?;
        let created = String::from_utf8_lossy(&created.body);
        let id = created.split("<UploadId>").nth(1);
        let id = id.and_then(|rest| rest.split('<').next());
        let id = id.ok_or_else(|| self.invalid(key, "got no upload id"))?;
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

    fn send(&self, request: &Request<'_>) -> Result<Response, SuiteError> {
        let response = self
            .exchange(request)
            .map_err(|error| self.invalid(request.key, &format!("failed a {}: {error}", request.method)))?;
        if !response.head.starts_with("HTTP/1.1 2") {
            let status = response.head.lines().next().unwrap_or_default();
            let body = String::from_utf8_lossy(&response.body);
            let failure = format!("failed a {} with {status}: {body}", request.method);
            return Err(self.invalid(request.key, &failure));
        }
        Ok(response)
    }

    fn exchange(&self, request: &Request<'_>) -> io::Result<Response> {
        // A small body shares a packet with its head.
        let (start, rest) = request.body.split_at(request.body.len().min(16 << 10));
        let packet = [self.head_of(request).as_bytes(), start].concat();
        let begun = Instant::now();
        let mut connection = self.connection()?;
        connection.get_mut().write_all(&packet)?;
        connection.get_mut().write_all(rest)?;
        let head = read_head(&mut connection)?;
        let body = match request.method {
            "HEAD" => Vec::new(),
            _ => read_body(&mut connection, &head)?,
        };
        let took = begun.elapsed();
        if header(&head, "connection") != Some("close") {
            lock(&self.idle_connections).push(connection);
        }
        Ok(Response { head, body, took })
    }

    fn head_of(&self, request: &Request<'_>) -> String {
        let path = format!("/{}/{}", self.bucket, request.key);
        let method = request.method;
        let target = self
            .signer
            .target(method, path.trim_end_matches('/'), request.query);
        let mut head = format!("{method} {target} HTTP/1.1\r\nHost: {HOST}\r\n");
        if let Some(range) = &request.range {
            head += &format!("Range: bytes={}-{}\r\n", range.start, range.end - 1);
        }
        if matches!(method, "PUT" | "POST") {
            head += &format!("Content-Length: {}\r\n", request.body.len());
        }
        head + "\r\n"
    }

    /// The most recently used connection that the server has not closed, or a new one.
    fn connection(&self) -> io::Result<Connection> {
        while let Some(connection) = lock(&self.idle_connections).pop() {
            if is_open(connection.get_ref())? {
                return Ok(connection);
            }
        }
        let stream = TcpStream::connect(self.address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(BufReader::new(stream))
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

fn is_open(stream: &TcpStream) -> io::Result<bool> {
    stream.set_nonblocking(true)?;
    let peeked = stream.peek(&mut [0]);
    stream.set_nonblocking(false)?;
    Ok(peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock))
}

fn read_head(source: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if source.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(head)
}

fn read_body(source: &mut impl BufRead, head: &str) -> io::Result<Vec<u8>> {
    if header(head, "transfer-encoding") != Some("chunked") {
        let mut body = vec![0; content_length(head)];
        source.read_exact(&mut body)?;
        return Ok(body);
    }
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        source.read_line(&mut line)?;
        let length = usize::from_str_radix(line.trim(), 16).map_err(io::Error::other)?;
        let mut chunk = vec![0; length + "\r\n".len()];
        source.read_exact(&mut chunk)?;
        if length == 0 {
            return Ok(body);
        }
        body.extend_from_slice(&chunk[..length]);
    }
}

fn content_length(head: &str) -> usize {
    let length = header(head, "content-length");
    length.and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = headers.find(|(found, _)| found.eq_ignore_ascii_case(name))?;
    Some(value.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_end_at_their_length_or_last_chunk() {
        let mut source =
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n\
                          HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nde"
                .as_bytes();
        for expected in ["abc", "de"] {
            let head = read_head(&mut source).unwrap();
            assert_eq!(read_body(&mut source, &head).unwrap(), expected.as_bytes());
        }
        assert!(read_head(&mut source).is_err());
    }
}
