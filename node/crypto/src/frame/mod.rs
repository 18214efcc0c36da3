//! Blob framing: header, chunks, and the mapping between plaintext and stored offsets.
//!
//! Both suites use the same layout: each chunk is followed by a 16-byte tag that binds its contents to its position
//! and blob.

mod codec;
mod decoder;
mod encoder;
mod header;
mod layout;
mod opener;
mod verifier;

pub use codec::WrongKey;
pub(crate) use codec::{Codec, Position, xxh3_128};
pub use decoder::{DecodeError, Decoder};
pub use encoder::{EncodeError, Encoder, Sealed};
pub(crate) use header::Version;
pub use header::{HEADER_LEN, Header, HeaderError, MAGIC, Suite};
pub use layout::{ChunkSize, Layout, LayoutError, MAX_PLAINTEXT_LEN, RangeMap, TAG_LEN};
pub use opener::{Commitment, EncryptionDescriptor, Opener, Protection, Sealer};
pub use verifier::{Verified, Verifier, VerifyError};
