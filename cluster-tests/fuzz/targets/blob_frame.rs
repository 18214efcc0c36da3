//! Input: a stored blob. The result must not depend on how it is split. The footer's checksums are recomputed, so that
//! mutations reach the fields behind them. Of an encrypted blob, only the trailer is parsed.

#![no_main]

use bytes::Bytes;
use node_crypto::footer::{Footer, TRAILER_LEN, Trailer};
use node_crypto::frame::{Opener, TAG_LEN, Verifier};
use xxhash_rust::xxh3::xxh3_128;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut blob = input.to_vec();
    if let Some(trailer) = repair_footer(&mut blob) {
        assert_eq!(
            verify(&blob, &trailer, usize::MAX),
            verify(&blob, &trailer, 1 + blob.len() % 64)
        );
    }
});

/// The offsets and the label are those of `docs/reference/blob-format.md`.
fn repair_footer(blob: &mut [u8]) -> Option<Trailer> {
    let (rest, raw) = blob.split_last_chunk_mut::<TRAILER_LEN>()?;
    let checksum = xxh3_128(&raw[..160]);
    raw[160..176].copy_from_slice(&checksum.to_be_bytes());
    let trailer = Trailer::parse(raw).ok()?;
    let start = (rest.len() + TRAILER_LEN).saturating_sub(trailer.footer_len() as usize);
    let (payload, tag) = rest[start..].split_last_chunk_mut::<TAG_LEN>()?;
    *tag = xxh3_128(&[&b"holdfast/footer-key/v1\0"[..], raw, payload].concat()).to_be_bytes();
    Some(trailer)
}

fn verify(blob: &[u8], trailer: &Trailer, piece_size: usize) -> Option<(Footer, u64)> {
    let opener = Opener::clear(trailer.header().blob, trailer.header().chunk).for_trailer(trailer);
    // Like a rebuild, read the footer without the body first.
    let footer = Footer::open(blob, trailer.stored_len(), &opener).ok();
    let mut verifier = Verifier::new(opener, trailer.layout(), trailer.stored_len());
    for piece in blob.chunks(piece_size) {
        verifier.push(Bytes::copy_from_slice(piece)).ok()?;
    }
    let verified = verifier.finish().ok()?;
    assert_eq!(footer.as_ref(), Some(&verified.footer));
    Some((verified.footer, verified.crc64_nvme))
}
