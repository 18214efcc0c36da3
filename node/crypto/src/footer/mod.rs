//! The blob footer. It makes a blob self-describing, so data can be recovered from the backends and the master key
//! alone.
//!
//! ```text
//! body ‖ payload (padded, sealed) ‖ tag ‖ trailer (184 bytes, clear)
//! ```
//!
//! The trailer is last and has a fixed size, so one range read of the end of a blob (at most [`MAX_FOOTER_LEN`]
//! bytes) returns the whole footer. The payload is sealed with its own key, derived from the data key. Its length is
//! fixed before the blob's first byte is sent, although the ETag and checksums are known only after the last:
//! [`FooterPlan`] reserves space for them.

mod payload;
mod plan;
mod trailer;
pub(crate) mod wire;

pub use payload::{
    BodyResults, Checksum, ChecksumAlgorithm, FooterFacts, FooterResults, MAX_BUCKET_NAME_LEN, MAX_ETAG_LEN,
    MAX_METADATA_ENTRIES, MAX_OBJECT_KEY_LEN, MAX_UPLOAD_ID_LEN, Metadata, Order, PayloadError, Place,
    UploadPart,
};
pub(crate) use plan::SealError;
pub use plan::{Expected, FooterPlan, PlanError};
pub use trailer::{TRAILER_LEN, TRAILER_MAGIC, Trailer};

use crate::chunk::{HeaderError, Opener, TAG_LEN, Version};
use crate::compression::FrameIndex;

/// Maximum footer length: twice the 16 KiB limit of a version's record. One range read of this length from the end
/// of any blob returns its whole footer.
pub const MAX_FOOTER_LEN: u32 = 32 << 10;

/// The payload is padded to a multiple of this, which partly hides the lengths of names.
const PAYLOAD_ALIGN: usize = 64;

/// An error parsing or opening a footer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FooterError {
    /// The bytes do not end with a blob trailer.
    #[error("no blob trailer found at the end of the data")]
    NotABlob,
    /// Written by a later release.
    #[error("footer version {0} is not supported by this release")]
    Version(u8),
    /// The trailer's checksum does not match.
    #[error("the trailer is corrupt: checksum mismatch")]
    Damaged,
    /// The checksum matches, but a trailer field is invalid.
    #[error("invalid {0} in the trailer")]
    Malformed(&'static str),
    /// The header in the trailer is invalid.
    #[error("invalid header in the trailer: {0}")]
    Header(#[from] HeaderError),
    /// Fewer bytes were given than the footer has.
    #[error("incomplete footer: need {needed} bytes, got {given}")]
    Incomplete {
        /// Length of the footer.
        needed: u32,
        /// Bytes available.
        given: usize,
    },
    /// The blob's stored length differs from that in its trailer.
    #[error("the trailer declares {said} stored bytes, found {found}")]
    StoredLength {
        /// Length according to the trailer.
        said: u64,
        /// Length found.
        found: u64,
    },
    /// A valid footer, but for another blob or layout.
    #[error("the footer belongs to another blob")]
    OtherBlob,
    /// The payload failed authentication.
    #[error("the footer payload failed its integrity check")]
    Authentication,
    /// The payload is authentic but cannot be decoded.
    #[error("invalid footer payload: {0}")]
    Payload(#[from] PayloadError),
}

/// A footer, checked and opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Footer {
    trailer: Trailer,
    facts: FooterFacts,
    results: FooterResults,
    frames: Option<FrameIndex>,
}

impl Footer {
    /// Opens the footer at the end of `tail`, which are the last bytes (or all) of a blob that is
    /// stored in `stored_len` bytes.
    ///
    /// # Errors
    /// The bytes are not exactly the footer that was written for `opener`'s blob.
    pub fn open(tail: &[u8], stored_len: u64, opener: &Opener) -> Result<Self, FooterError> {
        let trailer = Trailer::parse(tail)?;
        if trailer.stored_header() != *opener.codec.header() {
            return Err(FooterError::OtherBlob);
        }
        if trailer.stored_len() != stored_len {
            return Err(FooterError::StoredLength {
                said: trailer.stored_len(),
                found: stored_len,
            });
        }
        let needed = trailer.footer_len();
        let incomplete = FooterError::Incomplete {
            needed,
            given: tail.len(),
        };
        let start = tail.len().checked_sub(needed as usize).ok_or(incomplete)?;
        let (sealed, raw_trailer) = tail[start..]
            .split_last_chunk::<TRAILER_LEN>()
            .ok_or(FooterError::NotABlob)?;
        let (payload, tag) = sealed
            .split_last_chunk::<TAG_LEN>()
            .ok_or(FooterError::Malformed("footer length"))?;
        let mut payload = payload.to_vec();
        opener
            .codec
            .open_footer(raw_trailer, &mut payload, tag)
            .map_err(|_| FooterError::Authentication)?;
        let (facts, results, lengths) = wire::decode(&payload)?;
        let frames = match trailer.version() {
            Version::Plain => None,
            Version::Compressed => {
                let frames = FrameIndex::new(results.content_len, lengths)
                    .filter(|frames| frames.compressed_len() == trailer.layout().plaintext_len());
                Some(frames.ok_or(PayloadError::Field("frame lengths"))?)
            }
        };
        if frames.is_none() && results.content_len > trailer.layout().plaintext_len() {
            return Err(PayloadError::Field("content length").into());
        }
        Ok(Self {
            trailer,
            facts,
            results,
            frames,
        })
    }

    /// The unencrypted part.
    pub const fn trailer(&self) -> &Trailer {
        &self.trailer
    }

    /// The fields that are known before the blob's first byte is sent.
    pub const fn facts(&self) -> &FooterFacts {
        &self.facts
    }

    /// The fields that are known after the blob's last byte is verified.
    pub const fn results(&self) -> &FooterResults {
        &self.results
    }

    /// The frame lengths, if the blob is compressed.
    pub const fn frames(&self) -> Option<&FrameIndex> {
        self.frames.as_ref()
    }

    /// The blob's size as its metadata records it: the length of its plaintext after any decompression.
    pub fn size(&self) -> u64 {
        self.frames()
            .map_or(self.trailer.layout().plaintext_len(), FrameIndex::content_len)
    }

    /// The parts by value.
    pub fn into_parts(self) -> (Trailer, FooterFacts, FooterResults) {
        (self.trailer, self.facts, self.results)
    }
}
