//! Request bodies, verified while they stream.
//!
//! [`BodySpec::parse`] validates the headers that describe the body before any of it is read, so a client that waits
//! for `100 Continue` never sends a body that would be rejected. [`BodyResources::open`] creates the reader, which
//! decodes `aws-chunked` framing, yields the payload without copying and hashes it concurrently.
//! [`VerifiedBody::finish`](crate::port::VerifiedBody::finish) succeeds only if the body matches everything declared.
//!
//! ```text
//!  http body ──▶ source ──▶ decoder ──┬──▶ consumer (encrypts, sends on)
//!               time, pace, framing,  └──▶ digests: CRC at once, MD5 and SHA on the hash pool
//!               length      chunk signatures
//! ```
//!
//! Bytes of an unsigned or unchunked payload are yielded as they arrive, because nothing is committed before `finish`.
//! Bytes of a signed chunk are yielded only after the chunk's signature is verified.
//!
//! A body holds at most [`MAX_SIGNED_CHUNK`] for a signed chunk, plus 512 KiB waiting to be hashed. Signed chunks of
//! all bodies share [`BodyConfig::chunk_memory`]. Memory is never allocated in advance for a length that a client
//! declares.
//!
//! Storage, metadata and the choice of an object's ETag belong elsewhere.

mod budget;
mod chunked;
mod copied;
mod declared;
mod digests;
mod engine;
mod error;
mod headers;
mod held;
mod lane;
mod md5_blocks;
mod md5_stream;
mod multipart;
mod pool;
mod reader;
mod source;
mod trailer;

pub use chunked::MAX_SIGNED_CHUNK;
pub use copied::CopiedBody;
pub use declared::{BodyKind, BodySpec};
pub(crate) use digests::Checksummer;
pub use error::SpecError;
pub use headers::stored_content_encoding;
pub use multipart::{MultipartChecksum, MultipartMd5};
pub use reader::{BodyConfig, BodyResources, RequestBody};
pub use source::{MIN_BYTES_PER_SECOND, Pace};
