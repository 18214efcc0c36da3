//! Streams a client's body to the provider. The last bytes are held back until the body is verified, so a provider
//! never sees the end of a bad one.

use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use http::header::CONTENT_ENCODING;
use http::{HeaderMap, HeaderValue};

use super::Body;
use crate::port::{BodyError, Checksum, ChecksumAlgorithm, VerifiedBody};
use crate::s3::ErrorCode;
use crate::s3::checksum::encode;

/// The size of the `aws-chunked` chunks that are sent.
const CHUNK: u64 = 64 << 10;

pub(super) fn add_checksum(headers: &mut HeaderMap, checksum: Option<Checksum>) {
    if let Some(checksum) = checksum
        && let Ok(value) = encode(&checksum).try_into()
    {
        headers.insert(checksum.algorithm().header(), value);
    }
}

/// Reads and verifies a whole body. Its checksum goes into the headers.
pub(super) async fn buffered(
    mut body: impl VerifiedBody,
    headers: &mut HeaderMap,
) -> Result<Bytes, BodyError> {
    let mut all = BytesMut::new();
    while let Some(bytes) = body.next().await? {
        all.extend_from_slice(&bytes);
    }
    add_checksum(headers, body.finish().await?.checksum);
    Ok(all.freeze())
}

/// Streams a body that is not empty, with a checksum trailer if there is a `trailer`. Sets `failure` if it is bad.
pub(super) fn streamed(
    body: impl VerifiedBody,
    trailer: Option<ChecksumAlgorithm>,
    headers: &mut HeaderMap,
    failure: Arc<OnceLock<BodyError>>,
) -> Body {
    let length = body.length();
    let pieces = stream::try_unfold((Some(body), 0), move |(body, offset)| async move {
        let Some(mut body) = body else { return Ok(None) };
        let piece = body.next().await?.ok_or(BodyError::Incomplete)?;
        let end = offset + piece.len() as u64;
        let (body, checksum) = if end < length {
            (Some(body), None)
        } else if body.next().await?.is_some() {
            return Err(BodyError::TooLong);
        } else {
            (None, body.finish().await?.checksum)
        };
        let piece = if trailer.is_some() {
            frame(&piece, offset, length, checksum)
        } else {
            piece
        };
        Ok(Some((piece, (body, end))))
    });
    let stream = pieces.map(move |piece| {
        piece.map_err(|error| {
            let _ = failure.set(error);
            ErrorCode::IncompleteBody.into()
        })
    });
    Body {
        length: Some(trailer.map_or(length, |algorithm| announce(headers, algorithm, length))),
        stream: stream.boxed(),
    }
}

/// Adds the headers of `aws-chunked` framing. Returns the framed length.
fn announce(headers: &mut HeaderMap, algorithm: ChecksumAlgorithm, length: u64) -> u64 {
    let codings = headers
        .get(CONTENT_ENCODING)
        .and_then(|codings| format!("aws-chunked,{}", codings.to_str().ok()?).try_into().ok());
    headers.insert(
        CONTENT_ENCODING,
        codings.unwrap_or(HeaderValue::from_static("aws-chunked")),
    );
    headers.insert(
        "x-amz-content-sha256",
        HeaderValue::from_static("STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
    );
    headers.insert("x-amz-decoded-content-length", length.into());
    headers.insert("x-amz-trailer", HeaderValue::from_static(algorithm.header()));
    let framed = |size: u64| {
        if size == 0 {
            0
        } else {
            format!("{size:x}\r\n\r\n").len() as u64 + size
        }
    };
    let trailer = format!("0\r\n{}:\r\n\r\n", algorithm.header()).len() + algorithm.length().div_ceil(3) * 4;
    length / CHUNK * framed(CHUNK) + framed(length % CHUNK) + trailer as u64
}

/// Frames the piece at `offset` of a body of `length` bytes.
fn frame(mut piece: &[u8], mut offset: u64, length: u64, checksum: Option<Checksum>) -> Bytes {
    let mut out = BytesMut::with_capacity(piece.len() + 128);
    while !piece.is_empty() {
        let left = (CHUNK - offset % CHUNK).min(length - offset) as usize;
        if offset.is_multiple_of(CHUNK) {
            out.put_slice(format!("{left:x}\r\n").as_bytes());
        }
        let taken;
        (taken, piece) = piece.split_at(left.min(piece.len()));
        out.put_slice(taken);
        offset += taken.len() as u64;
        if taken.len() == left {
            out.put_slice(b"\r\n");
        }
    }
    if let Some(checksum) = checksum {
        out.put_slice(
            format!(
                "0\r\n{}:{}\r\n\r\n",
                checksum.algorithm().header(),
                encode(&checksum)
            )
            .as_bytes(),
        );
    }
    out.freeze()
}
