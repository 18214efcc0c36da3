//! Reads XML request bodies into memory.

use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http_body::Body;
use raft_trace::requester::Requester;
use raft_trace::shares::{Permit, Shares};
use raft_trace::timings::{Cause, wait_for};
use tokio::time::timeout;

use crate::port::{BodyError, ObjectGateway, VerifiedBody as _};
use crate::s3::body::{BodyKind, BodySpec, SpecError};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::incoming::Payload;
use crate::s3::service::Inner;

/// Maximum size in bytes of a bucket configuration or an ACL.
pub(super) const MAX_CONFIGURATION: u64 = 16 * 1024;

/// A document, verified to its last byte.
pub(crate) struct Document {
    pub(crate) bytes: Vec<u8>,
    pub(super) integrity: Integrity,
}

/// Whether the client vouched for a document with a digest of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Integrity {
    /// By `Content-MD5` or a checksum.
    Declared,
    /// Not at all, or only by its signature.
    None,
}

/// Initial buffer size. The declared length is not trusted for allocation.
const FIRST_ALLOCATION: usize = 16 * 1024;

/// Documents up to this size bypass the memory budget: a connection buffers as much anyway, and a typical completion or
/// delete then never waits.
const UNCOUNTED: u64 = 64 * 1024;

/// Time limit for reading a large document, which holds memory that other requests wait for. An object body has no such
/// limit while it makes progress.
const LONGEST: Duration = Duration::from_secs(120);

/// The memory that all documents together may take.
#[derive(Debug)]
pub(crate) struct DocumentMemory {
    kibibytes: Shares,
}

impl DocumentMemory {
    /// A budget of `bytes`. A document larger than the budget waits for the whole budget.
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            kibibytes: Shares::new(bytes as u64 / 1024),
        }
    }

    /// Reserves memory for a document, within its user's share.
    pub(super) async fn reserve(&self, bytes: u64) -> Option<Permit> {
        if bytes <= UNCOUNTED {
            return None;
        }
        let _timer = wait_for(Cause::Memory);
        let user = Requester::current().user();
        Some(self.kibibytes.take(user.as_ref(), bytes.div_ceil(1024)).await)
    }
}

/// Reads the body of a request as a document of at most `maximum` bytes.
pub(crate) async fn read<G, B>(
    service: &Inner<G>,
    parts: &Parts,
    payload: Payload<B>,
    kind: BodyKind,
    maximum: u64,
) -> Result<Document, S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let Payload { body, mode } = payload;
    let spec = BodySpec::parse(parts, mode, kind, maximum).map_err(refused)?;
    let integrity = if spec.has_integrity() {
        Integrity::Declared
    } else {
        Integrity::None
    };
    // Wait for memory before reading the first byte.
    let _room = service.documents.reserve(spec.length()).await;
    let length = spec.length();
    let mut body = service.bodies.open(spec, body);
    let reading = async {
        let first = usize::try_from(length)
            .unwrap_or(usize::MAX)
            .min(FIRST_ALLOCATION);
        let mut bytes = Vec::with_capacity(first);
        while let Some(piece) = body.next().await? {
            bytes.extend_from_slice(&piece);
        }
        body.finish().await?;
        Ok::<_, BodyError>(bytes)
    };
    let read = match length {
        0..=UNCOUNTED => reading.await,
        _ => timeout(LONGEST, reading)
            .await
            .unwrap_or(Err(BodyError::TimedOut)),
    };
    let bytes = read?;
    Ok(Document { bytes, integrity })
}

/// Reads a body that must be empty, however it is framed.
pub(super) async fn read_empty<G, B>(
    service: &Inner<G>,
    parts: &Parts,
    payload: Payload<B>,
) -> Result<(), S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    read(service, parts, payload, BodyKind::Document, 0)
        .await
        .map(drop)
}

/// Converts the error, using AWS's error code for an oversized document.
fn refused(error: SpecError) -> S3Error {
    match error {
        SpecError::TooLarge { length, maximum } => S3Error::new(ErrorCode::MaxMessageLengthExceeded)
            .detail("MaxMessageLengthBytes", maximum.to_string())
            .detail("MessageLengthBytes", length.to_string()),
        other => other.into(),
    }
}
