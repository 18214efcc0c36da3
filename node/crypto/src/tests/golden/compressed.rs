//! The compressed blobs in `tests/golden-compressed`. zstd's output varies between its versions, so these tests take the
//! frames from the files and pin everything around them.

use std::ops::Range;

use super::*;
use crate::chunk::{Header, HeaderError, Opener};
use crate::compression::{FRAME_LEN, FrameIndex};
use crate::footer::{Footer, FooterError};
use crate::frame::{DecodeError, Decoder};

/// Two zstd frames, and a short one that is stored unchanged and crosses a chunk boundary.
const LEN: u64 = 2 * FRAME_LEN + 5000;

struct Golden {
    case: Case,
    keyring: Keyring,
    stored: Bytes,
    trailer: Trailer,
}

fn goldens() -> [Golden; 2] {
    [None, Some(1)].map(|version| {
        let case = case("compressed", version, ChunkSize::MIN, LEN as usize);
        let path = folder()
            .with_file_name("golden-compressed")
            .join(format!("{}.blob", case.name));
        let stored = Bytes::from(fs::read(path).unwrap());
        Golden {
            case,
            keyring: Keyring::unlock(&contents(1), &[master()]).unwrap(),
            trailer: Trailer::parse(&stored).unwrap(),
            stored,
        }
    })
}

impl Golden {
    fn plain_opener(&self) -> Opener {
        let header = self.trailer.header();
        self.keyring
            .opener(header.blob, header.chunk, self.trailer.protection())
            .unwrap()
    }

    fn opener(&self) -> Opener {
        self.plain_opener().for_trailer(&self.trailer)
    }

    fn index(&self) -> FrameIndex {
        let mut verifier = Verifier::new(self.opener(), self.trailer.layout(), self.trailer.stored_len());
        verifier.push(self.stored.clone()).unwrap();
        let footer = verifier.finish().unwrap().footer;
        assert_eq!(footer.size(), LEN);
        footer.frames().unwrap().clone()
    }

    fn decoder(&self, range: Range<u64>) -> Decoder {
        Decoder::decompressing(self.plain_opener(), self.index(), range).unwrap()
    }

    /// Resumes the decoder on a source that ends after at most `limit` bytes.
    fn feed(&self, decoder: &mut Decoder, limit: usize) -> Result<Vec<u8>, DecodeError> {
        let range = decoder.resume().unwrap();
        let mut input = self.stored.slice(range.start as usize..range.end as usize);
        input.truncate(limit);
        let mut output = Vec::new();
        while let Some(bytes) = decoder.push(&mut input)? {
            output.extend_from_slice(&bytes);
        }
        Ok(output)
    }
}

#[test]
fn frames_are_sealed_byte_for_byte() {
    for golden in goldens() {
        let mut decoder = Decoder::new(golden.opener(), golden.trailer.layout().whole());
        let frames = golden.feed(&mut decoder, usize::MAX).unwrap();
        let index = golden.index();
        let case = golden.case;
        let blob = case.facts.place.body;
        let sealer = match case.key_version {
            Some(_) => golden
                .keyring
                .sealer_with(BUCKET, blob, case.chunk, key(&case.name))
                .unwrap(),
            None => Sealer::clear(blob, case.chunk, EncryptionDisabled::by_settings()),
        };
        let plan = FooterPlan::compressed(case.facts, case.expected, index).unwrap();
        let mut encoder = Encoder::new(sealer, frames.len() as u64, plan).unwrap();
        assert_eq!(encoder.push(&mut frames.as_slice()).unwrap(), None);
        assert!(encoder.finish(case.results).unwrap().tail == golden.stored);
    }
}

#[test]
fn ranges_decompress() {
    let edges = [
        0,
        1,
        FRAME_LEN - 1,
        FRAME_LEN,
        FRAME_LEN + 1,
        2 * FRAME_LEN,
        LEN - 1,
        LEN,
    ];
    for golden in goldens() {
        for start in edges {
            for end in edges.into_iter().filter(|end| *end > start) {
                let mut decoder = golden.decoder(start..end);
                let read = golden.feed(&mut decoder, usize::MAX).unwrap();
                decoder.finish().unwrap();
                assert!(
                    read == golden.case.plaintext[start as usize..end as usize],
                    "{start}..{end}"
                );
            }
        }
        for range in [5..5, 0..LEN + 1] {
            Decoder::decompressing(golden.plain_opener(), golden.index(), range).unwrap_err();
        }
    }
}

#[test]
fn reads_resume_within_a_frame() {
    for golden in goldens() {
        for limit in (0..golden.trailer.layout().body_len() as usize).step_by(500) {
            let mut decoder = golden.decoder(0..LEN);
            let mut read = golden.feed(&mut decoder, limit).unwrap();
            decoder.finish().unwrap_err();
            assert_eq!(decoder.position(), read.len() as u64);
            read.extend(golden.feed(&mut decoder, usize::MAX).unwrap());
            assert_eq!(decoder.resume(), None);
            assert!(read == golden.case.plaintext, "{limit}");
        }
    }
}

#[test]
fn an_invalid_frame_fails_on_every_source() {
    for golden in goldens() {
        let mut lengths = golden.index().lengths().to_vec();
        lengths[0] -= 1;
        lengths[1] += 1;
        let index = FrameIndex::new(LEN, lengths).unwrap();
        let mut decoder = Decoder::decompressing(golden.plain_opener(), index, 0..1).unwrap();
        for _ in 0..2 {
            golden.feed(&mut decoder, usize::MAX).unwrap_err();
            decoder.finish().unwrap_err();
        }
    }
}

#[test]
fn version_1_readers_get_no_compressed_bytes() {
    for golden in goldens() {
        assert_eq!(
            Header::decode(golden.stored.first_chunk().unwrap()),
            Err(HeaderError::Version(2))
        );
        let footer = Footer::open(
            &golden.stored,
            golden.trailer.stored_len(),
            &golden.plain_opener(),
        );
        assert_eq!(footer, Err(FooterError::OtherBlob));
        // This range does not include the header.
        let map = golden.trailer.layout().range(4096..4097).unwrap();
        let mut decoder = Decoder::new(golden.plain_opener(), map);
        golden.feed(&mut decoder, usize::MAX).unwrap_err();
    }
}
