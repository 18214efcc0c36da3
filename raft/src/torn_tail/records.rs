//! RocksDB's log file format: records split into fragments, fragments packed into blocks.

use crc_fast::{CrcAlgorithm, checksum};

/// No fragment goes beyond the end of a block. What is left there and too short for a header is zeros.
pub(super) const BLOCK: usize = 32 << 10;
/// A checksum (u32 LE), a length (u16 LE) and a kind.
const HEADER: usize = 7;
/// What RocksDB adds to a checksum, so that a checksum of checksums is none of its own.
const CHECKSUM_MASK: u32 = 0xa282_ead8;

/// Reads the records of a file, one after the other.
pub(super) struct Records<'a> {
    bytes: &'a [u8],
    /// Where the next fragment is looked for.
    at: usize,
    /// The record that is being put together.
    body: Vec<u8>,
}

/// A whole record.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Record<'r> {
    pub(super) start: usize,
    pub(super) body: &'r [u8],
}

/// A record that is not whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Flaw {
    /// Where the record begins.
    pub(super) record: usize,
    /// Where the first of its fragments begins that is not there.
    pub(super) fragment: usize,
    pub(super) kind: FlawKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FlawKind {
    /// The file ends too early.
    Short,
    /// There are bytes, but not those of a fragment.
    Unreadable,
    /// There is a fragment, but of another record.
    Misplaced,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Full,
    First,
    Middle,
    Last,
}

struct Fragment<'a> {
    part: Part,
    body: &'a [u8],
    end: usize,
}

impl<'a> Records<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            at: 0,
            body: Vec::new(),
        }
    }

    /// The next record; `None` at the end. After a flaw, [`Records::seek_readable`] goes on.
    pub(super) fn next(&mut self) -> Result<Option<Record<'_>>, Flaw> {
        self.body.clear();
        let mut start = None;
        loop {
            self.skip_rest_of_block();
            let here = self.at;
            let flaw = |kind| Flaw {
                record: start.unwrap_or(here),
                fragment: here,
                kind,
            };
            if here >= self.bytes.len() {
                return match start {
                    None => Ok(None),
                    Some(_) => Err(flaw(FlawKind::Short)),
                };
            }
            let fragment = fragment_at(self.bytes, here).map_err(flaw)?;
            let continues = matches!(fragment.part, Part::Middle | Part::Last);
            if continues != start.is_some() {
                return Err(flaw(FlawKind::Misplaced));
            }
            self.body.extend_from_slice(fragment.body);
            self.at = fragment.end;
            let start = *start.get_or_insert(here);
            if matches!(fragment.part, Part::Full | Part::Last) {
                return Ok(Some(Record {
                    start,
                    body: &self.body,
                }));
            }
        }
    }

    /// Goes on to the next fragment that can be read after a flaw, and answers where it begins; the end of
    /// the file if there is none.
    pub(super) fn seek_readable(&mut self, flaw: &Flaw) -> usize {
        self.at = match (flaw.kind, fragment_at(self.bytes, flaw.fragment)) {
            // The rest of a record whose beginning is lost. One that begins is read as such.
            (FlawKind::Misplaced, Ok(fragment)) if matches!(fragment.part, Part::Middle | Part::Last) => {
                fragment.end
            }
            (FlawKind::Misplaced, _) => flaw.fragment,
            (FlawKind::Short | FlawKind::Unreadable, _) => flaw.fragment + 1,
        };
        // A length that cannot be trusted does not say where the next fragment begins.
        while self.at < self.bytes.len() && fragment_at(self.bytes, self.at).is_err() {
            self.at += 1;
        }
        self.at.min(self.bytes.len())
    }

    fn skip_rest_of_block(&mut self) {
        let end = end_of_block(self.at);
        if end - self.at < HEADER {
            self.at = end;
        }
    }
}

fn end_of_block(at: usize) -> usize {
    (at / BLOCK + 1) * BLOCK
}

fn fragment_at(bytes: &[u8], at: usize) -> Result<Fragment<'_>, FlawKind> {
    let body = at + HEADER;
    let Some(&[a, b, c, d, low, high, kind]) = bytes.get(at..body) else {
        return Err(FlawKind::Short);
    };
    let part = match kind {
        1 => Part::Full,
        2 => Part::First,
        3 => Part::Middle,
        4 => Part::Last,
        _ => return Err(FlawKind::Unreadable),
    };
    let end = body + usize::from(u16::from_le_bytes([low, high]));
    if end > end_of_block(at) {
        return Err(FlawKind::Unreadable);
    }
    // The kind is checked with what follows it.
    let Some(checked) = bytes.get(body - 1..end) else {
        return Err(FlawKind::Short);
    };
    if masked_checksum(checked) != u32::from_le_bytes([a, b, c, d]) {
        return Err(FlawKind::Unreadable);
    }
    Ok(Fragment {
        part,
        body: &checked[1..],
        end,
    })
}

fn masked_checksum(bytes: &[u8]) -> u32 {
    // A CRC-32 fills the low half of what is returned.
    let checksum = checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32;
    checksum.rotate_right(15).wrapping_add(CHECKSUM_MASK)
}
