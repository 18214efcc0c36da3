//! The header, layout and sealing of a blob's chunks, on which both the footer and the framing build.

mod codec;
mod header;
mod layout;
mod opener;

pub(crate) use codec::WrongKey;
pub(crate) use codec::{Codec, Position, xxh3_128};
pub(crate) use header::HEADER_LEN;
pub(crate) use header::Version;
pub use header::{Header, HeaderError, MAGIC, Suite};
pub use layout::{ChunkSize, Layout, LayoutError, MAX_PLAINTEXT_LEN, RangeMap, TAG_LEN};
pub use opener::{Commitment, EncryptionDescriptor, EncryptionDisabled, Opener, Protection, Sealer};
