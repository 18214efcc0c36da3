//! Computes the footer length before the ETag and checksums are known.

use crate::aead;
use crate::chunk::{Layout, Sealer, TAG_LEN, Version};
use crate::compression::FrameIndex;
use crate::footer::payload::{
    BodyResults, Checksum, ChecksumAlgorithm, FooterFacts, FooterResults, MAX_BUCKET_NAME_LEN, MAX_ETAG_LEN,
    MAX_METADATA_ENTRIES, MAX_OBJECT_KEY_LEN, MAX_UPLOAD_ID_LEN,
};
use crate::footer::wire::{PREFIX_LEN, Payload};
use crate::footer::{MAX_FOOTER_LEN, PAYLOAD_ALIGN, TRAILER_LEN, Trailer};

/// An error fitting the fields into a footer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// A field is empty or too long.
    #[error("footer field {field} has {len} bytes or entries; the allowed range is {min} to {max}")]
    Field {
        /// The field.
        field: &'static str,
        /// Its length.
        len: usize,
        /// The minimum length.
        min: usize,
        /// The maximum length.
        max: usize,
    },
    /// All fields together are too long.
    #[error("the footer would be {0} bytes; the limit is {MAX_FOOTER_LEN}")]
    TooLong(usize),
    /// The results exceed the reserved space: they include an undeclared checksum, or an ETag although the blob was
    /// not declared the last of its body.
    #[error("the ETag and checksums exceed the footer space reserved for them")]
    NotReserved,
    /// A digest does not have its algorithm's length.
    #[error("a {0:?} digest has the wrong length")]
    Digest(ChecksumAlgorithm),
    /// More client bytes than the blob has plaintext, or lengths that differ from those of its frames.
    #[error("the footer's content length of {0} bytes exceeds the blob's plaintext length")]
    ContentLength(u64),
}

/// Why a footer could not be sealed.
#[derive(Debug)]
pub(crate) enum SealError {
    Plan(PlanError),
    Cipher(aead::Error),
}

/// The results for which a footer must reserve space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected<'a> {
    /// More blobs of the same body follow.
    Inner,
    /// The blob is or may be the last of its body, whose ETag and these checksums will be known.
    Last(&'a [ChecksumAlgorithm]),
}

/// A footer's planned contents and exact length.
#[derive(Debug, Clone)]
pub struct FooterPlan {
    payload: Payload,
    padded_len: usize,
    footer_len: u32,
    frames: Option<FrameIndex>,
}

impl FooterPlan {
    /// Computes the length from `facts` and the largest possible `expected` results.
    pub fn new(facts: FooterFacts, expected: Expected<'_>) -> Result<Self, PlanError> {
        Self::of(facts, expected, None)
    }

    /// Like [`FooterPlan::new`], for a blob whose plaintext is these frames. Its header gets version 2.
    pub fn compressed(
        facts: FooterFacts,
        expected: Expected<'_>,
        frames: FrameIndex,
    ) -> Result<Self, PlanError> {
        Self::of(facts, expected, Some(frames))
    }

    fn of(facts: FooterFacts, expected: Expected<'_>, frames: Option<FrameIndex>) -> Result<Self, PlanError> {
        check(&facts)?;
        let mut payload = Payload::of(facts);
        if let Some(frames) = &frames {
            payload.set_frames(frames.lengths());
        }
        payload.set_results(longest(expected));
        let padded_len = (PREFIX_LEN + prost::Message::encoded_len(&payload)).next_multiple_of(PAYLOAD_ALIGN);
        let footer_len = padded_len + TAG_LEN + TRAILER_LEN;
        match u32::try_from(footer_len) {
            Ok(len) if len <= MAX_FOOTER_LEN => Ok(Self {
                payload,
                padded_len,
                footer_len: len,
                frames,
            }),
            _ => Err(PlanError::TooLong(footer_len)),
        }
    }

    /// Length in bytes of the footer.
    pub const fn footer_len(&self) -> u32 {
        self.footer_len
    }

    pub(crate) const fn version(&self) -> Version {
        if self.frames.is_some() {
            Version::Compressed
        } else {
            Version::Plain
        }
    }

    /// The footer of a blob of this layout, exactly as long as planned.
    pub(crate) fn seal(
        mut self,
        sealer: &Sealer,
        layout: &Layout,
        results: FooterResults,
    ) -> Result<Vec<u8>, SealError> {
        check_results(&results, layout, self.frames.as_ref()).map_err(SealError::Plan)?;
        self.payload.set_results(results);
        let trailer = Trailer::new(sealer.header, *layout, sealer.protection, self.footer_len)
            .with_version(self.version())
            .encode();
        let mut out = self
            .payload
            .encode_padded(self.padded_len)
            .ok_or(SealError::Plan(PlanError::NotReserved))?;
        let tag = sealer
            .codec
            .seal_footer(&trailer, &mut out)
            .map_err(SealError::Cipher)?;
        out.extend_from_slice(&tag);
        out.extend_from_slice(&trailer);
        debug_assert_eq!(out.len(), self.footer_len as usize);
        Ok(out)
    }
}

fn longest(expected: Expected<'_>) -> FooterResults {
    let body = match expected {
        Expected::Inner => None,
        Expected::Last(algorithms) => Some(BodyResults {
            len: u64::MAX,
            etag: "f".repeat(MAX_ETAG_LEN),
            checksums: algorithms
                .iter()
                .map(|algorithm| Checksum {
                    algorithm: *algorithm,
                    value: vec![0xff; algorithm.digest_len()],
                })
                .collect(),
        }),
    };
    FooterResults {
        content_len: u64::MAX,
        body,
    }
}

fn check(facts: &FooterFacts) -> Result<(), PlanError> {
    within("bucket name", facts.bucket_name.len(), 1, MAX_BUCKET_NAME_LEN)?;
    within("object key", facts.object_key.len(), 1, MAX_OBJECT_KEY_LEN)?;
    within(
        "system metadata",
        facts.system_metadata.len(),
        0,
        MAX_METADATA_ENTRIES,
    )?;
    within(
        "user metadata",
        facts.user_metadata.len(),
        0,
        MAX_METADATA_ENTRIES,
    )?;
    let Some(upload) = &facts.upload else {
        return Ok(());
    };
    within("upload id", upload.upload_id.len(), 1, MAX_UPLOAD_ID_LEN)?;
    within("part number", upload.part_number as usize, 1, 10_000)
}

fn check_results(
    results: &FooterResults,
    layout: &Layout,
    frames: Option<&FrameIndex>,
) -> Result<(), PlanError> {
    let fits = match frames {
        Some(frames) => {
            results.content_len == frames.content_len() && layout.plaintext_len() == frames.compressed_len()
        }
        None => results.content_len <= layout.plaintext_len(),
    };
    if !fits {
        return Err(PlanError::ContentLength(results.content_len));
    }
    let Some(body) = &results.body else { return Ok(()) };
    within("ETag", body.etag.len(), 0, MAX_ETAG_LEN)?;
    within("checksums", body.checksums.len(), 0, ChecksumAlgorithm::ALL.len())?;
    match body
        .checksums
        .iter()
        .find(|checksum| checksum.value.len() != checksum.algorithm.digest_len())
    {
        Some(wrong) => Err(PlanError::Digest(wrong.algorithm)),
        None => Ok(()),
    }
}

fn within(field: &'static str, len: usize, min: usize, max: usize) -> Result<(), PlanError> {
    if (min..=max).contains(&len) {
        Ok(())
    } else {
        Err(PlanError::Field { field, len, min, max })
    }
}
