//! Compression of a blob's content in independent zstd frames, before encryption.
//!
//! The concatenated frames are the plaintext of the blob's chunks. To write, pass each [`FRAME_LEN`] bytes through a
//! [`Compressor`] and give the [`FrameIndex`] to [`crate::footer::FooterPlan::compressed`]. To read, use
//! [`crate::frame::Decoder::decompressing`].

mod compressor;
mod decompressor;
mod index;

pub use compressor::{Compressor, may_shrink};
pub(crate) use decompressor::Decompressor;
pub use index::{FRAME_LEN, FrameIndex, MAX_CONTENT_LEN};
