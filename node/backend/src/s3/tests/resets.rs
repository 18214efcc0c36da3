//! Tests of providers that respond during an upload, and reset the connection.

use futures_util::StreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::disk::DiskIo;
use crate::download::ReadBody;
use crate::plain::{NewVersion, Part, VersionedStore};

const SUCCESS: &str = "HTTP/1.1 200 OK\r\netag: \"opaque\"\r\ncontent-length: 0\r\n\r\n";

fn refusal(status: u16, code: &str, connection: &str) -> String {
    let document = format!("<Error><Code>{code}</Code></Error>");
    let headers = format!("connection: {connection}\r\ncontent-length: {}", document.len());
    format!("HTTP/1.1 {status} Refused\r\n{headers}\r\n\r\n{document}")
}

fn truncated(status: u16) -> String {
    format!("HTTP/1.1 {status} Refused\r\ncontent-length: 100\r\n\r\n<Error>")
}

/// A backend, and a future that waits for the first byte of its request, sends `response` and resets the connection.
async fn resetting(scheme: &'static str, response: String) -> (S3Backend, impl Future<Output = ()>) {
    let (acceptor, trust) = tls::localhost();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let accepted = tokio::spawn(async move {
        let (socket, _) = listener.accept().await.unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_zero_linger().unwrap();
        let mut connection: Box<dyn DiskIo> = match scheme {
            "https" => Box::new(acceptor.accept(socket).await.unwrap()),
            _ => Box::new(socket),
        };
        connection.read_u8().await.unwrap();
        connection
    });
    let respond = async move {
        let mut connection = accepted.await.unwrap();
        connection.write_all(response.as_bytes()).await.unwrap();
        connection.flush().await.unwrap();
    };
    let options = options(&format!("{scheme}://localhost:{port}"));
    let name = Arc::new(backend_name());
    let backend = S3Backend::trusting(Arc::new(trust), name, options, keys(), PATIENCE);
    (backend.await.unwrap(), respond)
}

#[tokio::test]
async fn only_a_refusal_counts_after_a_failed_write() {
    let findings = Rig::new().await.probe().await;
    for scheme in ["http", "https"] {
        for (response, expected) in [
            (refusal(412, "PreconditionFailed", "close"), "already_exists"),
            (refusal(403, "AccessDenied", "keep-alive"), "denied"),
            (refusal(403, "QuotaExceeded", "close"), "full"),
            (refusal(503, "SlowDown", "keep-alive"), "throttled"),
            (truncated(412), "already_exists"),
            (truncated(507), "full"),
            (truncated(403), "unavailable"),
            ("HTTP/1.1 412 Precon".to_owned(), "unavailable"),
            (String::new(), "unavailable"),
            (SUCCESS.to_owned(), "unavailable"),
        ] {
            let (backend, respond) = resetting(scheme, response.clone()).await;
            *backend.findings.lock() = Some(findings);
            // The provider responds while hyper polls the body, so hyper's next step is a write and not a read.
            let pieces = stream::once(respond).map(|()| Ok(Bytes::from_static(BODY)));
            let body = Body::from_stream(BODY.len() as u64, pieces);
            let stored = backend.put(&key("a"), body, PutOptions::default()).await;
            let error = stored.expect_err(&response);
            assert_eq!(error.kind().label(), expected, "{scheme} {response}: {error:?}");
            assert!(!error.is_unsent(), "{scheme} {response}: {error:?}");
        }
    }
}

#[tokio::test]
async fn only_a_refusal_counts_during_a_streamed_part() {
    let size = Part::LARGEST_BUFFERED + 1;
    let mut version = NewVersion::default();
    version.details.head.size = size;
    version.details.head.etag = Some("whole".to_owned());
    version.parts.push(Part {
        size,
        md5: Some([0; 16]),
    });
    for (response, expected) in [
        (SUCCESS.to_owned(), "unavailable"),
        (refusal(403, "QuotaExceeded", "close"), "full"),
        (truncated(429), "throttled"),
        (truncated(403), "unavailable"),
    ] {
        let (backend, respond) = resetting("http", response.clone()).await;
        let body = ReadBody::from_stream(size, Box::pin(stream::pending()), backend.name(), &key("a"));
        let (stored, ()) = tokio::join!(backend.put_version("a", &version, body, None), respond);
        assert_eq!(label(stored), expected, "{response}");
    }
}

#[tokio::test]
async fn success_before_a_buffered_body_is_read_fails() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options = options(&format!("http://{}", listener.local_addr().unwrap()));
    let backend = S3Backend::open(backend_name(), options, keys(), PATIENCE)
        .await
        .unwrap();
    let respond = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.read_u8().await.unwrap();
        socket.write_all(SUCCESS.as_bytes()).await.unwrap();
        // It stays open, so that no write fails.
        socket
    };
    // Longer than the buffers of both sockets.
    let content = Bytes::from(vec![7; 32 << 20]);
    let mut version = NewVersion::default();
    version.details.head.size = content.len() as u64;
    version.details.head.etag = Some("whole".to_owned());
    let put = backend.put_version("a", &version, ReadBody::from_bytes(content), None);
    let (stored, _socket) = tokio::join!(put, respond);
    assert_eq!(label(stored), "unavailable");
}
