//! A blocking HTTP/1.1 client for one server, with a pool of keep-alive connections.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(120);

type Connection = BufReader<TcpStream>;

pub(super) struct HttpClient {
    address: SocketAddr,
    idle_connections: Mutex<Vec<Connection>>,
}

pub(super) struct Response {
    pub(super) head: String,
    pub(super) body: Vec<u8>,
    pub(super) took: Duration,
}

impl Response {
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The status line and the start of the body, unless the status is 2xx.
    pub(super) fn failure(&self) -> Option<String> {
        if self.head.starts_with("HTTP/1.1 2") {
            return None;
        }
        let status = self.head.lines().next().unwrap_or_default();
        Some(format!("{status}: {:.2000}", self.text()))
    }
}

impl HttpClient {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            idle_connections: Mutex::default(),
        }
    }

    /// `head` includes the empty line.
    pub(super) fn exchange(&self, head: &str, body: &[u8]) -> io::Result<Response> {
        let expects_body = !head.starts_with("HEAD ");
        // A small body shares a packet with its head.
        let (start, rest) = body.split_at(body.len().min(16 << 10));
        let packet = [head.as_bytes(), start].concat();
        let begun = Instant::now();
        let mut connection = self.connection()?;
        connection.get_mut().write_all(&packet)?;
        connection.get_mut().write_all(rest)?;
        let head = read_head(&mut connection)?;
        let body = if expects_body {
            read_body(&mut connection, &head)?
        } else {
            Vec::new()
        };
        let took = begun.elapsed();
        if header(&head, "connection") != Some("close") {
            self.idle().push(connection);
        }
        Ok(Response { head, body, took })
    }

    /// Reads the first `length` bytes of the response's body, and closes the connection.
    pub(super) fn abandon(&self, head: &str, length: usize) -> io::Result<Response> {
        let mut body = vec![0; length];
        let begun = Instant::now();
        let mut connection = self.connection()?;
        connection.get_mut().write_all(head.as_bytes())?;
        let head = read_head(&mut connection)?;
        connection.read_exact(&mut body)?;
        let took = begun.elapsed();
        Ok(Response { head, body, took })
    }

    /// The most recently used connection that the server has not closed, or a new one.
    fn connection(&self) -> io::Result<Connection> {
        while let Some(connection) = self.idle().pop() {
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

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle_connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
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

pub(super) fn content_length(head: &str) -> usize {
    let length = header(head, "content-length");
    length.and_then(|text| text.parse().ok()).unwrap_or(0)
}

pub(super) fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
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
