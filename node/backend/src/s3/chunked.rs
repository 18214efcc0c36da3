//! The `aws-chunked` encoding of a streamed put, with its checksum in a trailer.
//!
//! The bytes are those of the SDK's encoder, but the payload is not copied, and the trailer reuses the upload's CRC.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use aws_sigv4::sign::v4::calculate_signature;
use bytes::Bytes;
use http_body::Frame;
use raft_types::checksum::Crc64;
use sha2::{Digest, Sha256};

use super::options::Payload;
use super::store::{CHECKSUM, encoded};
use super::upload::{GivenUp, Pieces};

/// Payload bytes in every chunk but the last.
const CHUNK: u64 = 64 << 10;
const CRLF: &str = "\r\n";
const CHUNK_SIGNATURE: &str = ";chunk-signature=";
const TRAILER_SIGNATURE: &str = "\r\nx-amz-trailer-signature:";
const SIGNATURE_DIGITS: usize = 64;
const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The `Content-Length` for `length` bytes of payload.
pub(super) fn encoded_length(length: u64, payload: Payload) -> u64 {
    let line = |text: String, label: &str| {
        let signature = match payload {
            Payload::Signed => label.len() + SIGNATURE_DIGITS,
            Payload::Unsigned => 0,
        };
        (text.len() + signature + CRLF.len()) as u64
    };
    let chunk = |size: u64| line(format!("{size:X}"), CHUNK_SIGNATURE) + size + CRLF.len() as u64;
    let partial = match length % CHUNK {
        0 => 0,
        size => chunk(size),
    };
    length / CHUNK * chunk(CHUNK) + partial + chunk(0) + line(trailer(Crc64(0)), TRAILER_SIGNATURE)
}

fn trailer(checksum: Crc64) -> String {
    format!("{CHECKSUM}:{}", encoded(checksum))
}

/// The chain of signatures that begins with the request's.
pub(super) struct ChunkSigner {
    pub(super) key: Vec<u8>,
    /// The request's `x-amz-date`.
    pub(super) timestamp: String,
    pub(super) scope: String,
    pub(super) previous: String,
}

impl ChunkSigner {
    fn sign_chunk(&mut self, slices: &[Bytes]) -> &str {
        let mut hash = Sha256::new();
        for slice in slices {
            hash.update(slice);
        }
        let hash = hex::encode(hash.finalize());
        self.sign("PAYLOAD", &format!("{EMPTY_SHA256}\n{hash}"))
    }

    fn sign_trailer(&mut self, trailer: &str) -> &str {
        self.sign("TRAILER", &hex::encode(Sha256::digest(format!("{trailer}\n"))))
    }

    fn sign(&mut self, kind: &str, hashes: &str) -> &str {
        let text = format!(
            "AWS4-HMAC-SHA256-{kind}\n{}\n{}\n{}\n{hashes}",
            self.timestamp, self.scope, self.previous
        );
        self.previous = calculate_signature(&self.key, text.as_bytes());
        &self.previous
    }
}

/// A request body of [`encoded_length`] bytes.
pub(super) struct Chunked {
    pieces: Pieces,
    signer: Option<ChunkSigner>,
    /// Payload bytes that are not in a complete chunk yet.
    remaining: u64,
    /// The part of the latest piece that belongs to later chunks.
    rest: Bytes,
    /// The chunk being collected.
    slices: Vec<Bytes>,
    /// The length of `slices` in bytes.
    collected: usize,
    output: VecDeque<Bytes>,
}

impl Chunked {
    pub(super) fn new(pieces: Pieces, signer: Option<ChunkSigner>) -> Self {
        Self {
            remaining: pieces.remaining(),
            pieces,
            signer,
            rest: Bytes::new(),
            slices: Vec::new(),
            collected: 0,
            output: VecDeque::new(),
        }
    }

    /// Encodes the next chunk, and after the last one the trailer.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), GivenUp>> {
        let size = self.remaining.min(CHUNK) as usize;
        while self.collected < size {
            if self.rest.is_empty() {
                self.rest = ready!(self.pieces.poll_piece(cx))?;
            }
            let taken = self.rest.len().min(size - self.collected);
            self.slices.push(self.rest.split_to(taken));
            self.collected += taken;
        }
        let header = self.chunk_header();
        self.output.push_back(Bytes::from(header));
        self.output.extend(self.slices.drain(..));
        self.output.push_back(Bytes::from(CRLF));
        self.collected = 0;
        self.remaining -= size as u64;
        if self.remaining == 0 {
            let checksum = self.pieces.checksum().ok_or(GivenUp)?;
            self.finish(checksum);
        }
        Poll::Ready(Ok(()))
    }

    fn chunk_header(&mut self) -> String {
        let size = self.collected;
        match &mut self.signer {
            Some(signer) => format!(
                "{size:X}{CHUNK_SIGNATURE}{}{CRLF}",
                signer.sign_chunk(&self.slices)
            ),
            None => format!("{size:X}{CRLF}"),
        }
    }

    /// Encodes the empty chunk and the trailer.
    fn finish(&mut self, checksum: Crc64) {
        let header = self.chunk_header();
        let trailer = trailer(checksum);
        let signature = match &mut self.signer {
            Some(signer) => format!("{TRAILER_SIGNATURE}{}", signer.sign_trailer(&trailer)),
            None => String::new(),
        };
        let end = format!("{header}{trailer}{signature}{CRLF}{CRLF}");
        self.output.push_back(Bytes::from(end));
    }
}

impl http_body::Body for Chunked {
    type Data = Bytes;
    type Error = GivenUp;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, GivenUp>>> {
        let this = self.get_mut();
        if this.output.is_empty() && this.remaining > 0 {
            ready!(this.poll_chunk(cx))?;
        }
        Poll::Ready(this.output.pop_front().map(|bytes| Ok(Frame::data(bytes))))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;
    use http_body_util::BodyExt;

    use super::*;
    use crate::body::Body;
    use crate::s3::upload::{Hasher, Upload};

    #[tokio::test]
    async fn the_payload_is_framed_without_a_copy() {
        let payload = Bytes::from("123456789");
        let (_upload, pieces) = Upload::begin(Body::from_bytes(payload.clone()), Hasher::new(None, None));
        let frames = Chunked::new(pieces, None).into_data_stream();
        let frames: Vec<Bytes> = frames.try_collect().await.unwrap();
        let expected = "9\r\n123456789\r\n0\r\nx-amz-checksum-crc64nvme:rosUhgp5mIg=\r\n\r\n";
        assert_eq!(frames.concat(), expected.as_bytes());
        assert_eq!(encoded_length(9, Payload::Unsigned), expected.len() as u64);
        assert_eq!(frames[1].as_ptr(), payload.as_ptr());
    }
}
