//! Helpers of the fuzz targets in `targets/`. Parsers that `api-s3` does not export are reached through [`send`].

#![allow(clippy::expect_used, reason = "a fuzz target fails by panicking")]

mod gateway;

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use api_s3::port::{BodyError, Caller, Digests, VerifiedBody};
use api_s3::s3::body::{BodyConfig, BodyResources};
use api_s3::s3::{Limits, S3Config, S3Service, ServerSideEncryption, TokenKey};
use bytes::Bytes;
use http::request::{Builder, Parts};
use http::{Request, StatusCode};
use http_body::{Body, Frame};
use http_body_util::StreamBody;
use tokio::runtime::Runtime;

use crate::gateway::Gateway;

/// The secret of every access key.
pub const SECRET: &str = "secret";
/// The time of the signatures in the seeds.
pub const NOW: jiff::Timestamp = jiff::Timestamp::constant(1_369_353_600, 0);

/// [`NOW`], as the server's clock shows it.
pub fn server_time() -> std::time::SystemTime {
    std::time::UNIX_EPOCH + NOW.as_duration().unsigned_abs()
}

/// The hash pool and memory budget of all bodies.
pub static BODIES: LazyLock<BodyResources> =
    LazyLock::new(|| BodyResources::new(&BodyConfig::default()).expect("hash threads"));

/// A runtime on the fuzzer's thread, without sockets.
pub static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().build().expect("a runtime")
});

static SERVICE: LazyLock<S3Service<Gateway>> = LazyLock::new(|| {
    let config = S3Config {
        domain: None,
        region: None,
        scheme: http::uri::Scheme::HTTP,
        host_id: "fuzz".to_owned(),
        token_key: TokenKey::new(&[1; 32]),
        encryption: ServerSideEncryption::Always,
        options: Default::default(),
        limits: Limits::default(),
    };
    let gateway = Gateway::default();
    S3Service::new(gateway.clone(), config, BODIES.clone(), Arc::new(gateway))
});

/// Splits an input at its first `\n\n`.
pub fn split(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = input.windows(2).position(|pair| pair == b"\n\n")?;
    Some((&input[..at], &input[at + 2..]))
}

/// Parses a line `METHOD TARGET`, followed by lines `name:value`.
pub fn head(input: &[u8]) -> Option<Parts> {
    let mut lines = input.trim_ascii_end().split(|byte| *byte == b'\n');
    let mut words = lines.next()?.split(|byte| *byte == b' ');
    let mut request = Request::builder().method(words.next()?).uri(words.next()?);
    for line in lines {
        let mut halves = line.splitn(2, |byte| *byte == b':');
        request = request.header(halves.next()?, halves.next()?.trim_ascii());
    }
    Some(request.body(()).ok()?.into_parts().0)
}

/// A body that arrives in frames of `size` bytes.
pub fn frames(bytes: &[u8], size: usize) -> impl Body<Data = Bytes, Error = Infallible> + use<> {
    let frame = |piece| Ok(Frame::data(Bytes::copy_from_slice(piece)));
    StreamBody::new(futures_util::stream::iter(Vec::from_iter(
        bytes.chunks(size).map(frame),
    )))
}

/// Reads and verifies a whole body.
pub async fn read(mut body: impl VerifiedBody) -> Result<(Vec<u8>, Digests), BodyError> {
    let mut payload = Vec::new();
    while let Some(piece) = body.next().await? {
        payload.extend_from_slice(&piece);
        assert!(payload.len() as u64 <= body.length(), "more bytes than declared");
    }
    Ok((payload, body.finish().await?))
}

/// Sends a request to the S3 front end, in frames of `size` bytes. Only a form is authenticated. Returns the status,
/// and the object or bucket document that the request stored.
pub fn send(request: Builder, body: &[u8], size: usize) -> (StatusCode, Option<Vec<u8>>) {
    let request = request
        .header("host", "localhost")
        .header("content-length", body.len())
        .body(frames(body, size))
        .expect("a valid request");
    let caller = Caller::verified(gateway::credential());
    let status = RUNTIME.block_on(SERVICE.handle_as(caller, request)).status();
    assert_ne!(status, StatusCode::INTERNAL_SERVER_ERROR);
    (status, SERVICE.gateway().stored.lock().expect("a lock").take())
}
