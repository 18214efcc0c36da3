//! Blob framing: header, chunks, and the mapping between plaintext and stored offsets.
//!
//! Both suites use the same layout: each chunk is followed by a 16-byte tag that binds its contents to its position
//! and blob.

mod decoder;
mod encoder;
mod verifier;

pub use decoder::{DecodeError, Decoder};
pub use encoder::{EncodeError, Encoder, Sealed};
pub use verifier::{Verified, Verifier, VerifyError};

pub use crate::chunk::{
    ChunkSize, Commitment, EncryptionDescriptor, Header, HeaderError, Layout, LayoutError, MAGIC,
    MAX_PLAINTEXT_LEN, Opener, Protection, RangeMap, Sealer, Suite, TAG_LEN,
};
