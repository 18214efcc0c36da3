//! The on-disk format of a pack: a table of slots, followed by records.

use std::ops::Range;

use bytes::{Buf, BufMut};
use crc_fast::CrcAlgorithm;
use raft_types::address::FOLDER;

use crate::fs::place::{fan_of, is_hex};
use crate::key::BackendKey;

/// The longest body that is packed.
pub(crate) const MAX_BODY: u64 = u16::MAX as u64;

/// Attempt numbers per pack.
const SLOTS: u32 = 4_096;

pub(super) const HEADER_BYTES: usize = 32;

pub(super) const TABLE_BYTES: u64 = SLOTS as u64 * HEADER_BYTES as u64;

/// Records start at multiples of this.
pub(super) const ALIGNMENT: u64 = 8;

const SUFFIX: &str = ".pack";

/// Where an attempt is stored if it is packed.
#[derive(Clone, Debug)]
pub(crate) struct Address {
    /// The pack's path relative to the root.
    pub(super) path: String,
    pub(super) blob: u128,
    pub(super) slot: u16,
}

/// Describes one record. It is stored twice, in the table and before the body, so that either copy can be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) offset: u32,
    pub(super) length: u16,
    pub(super) slot: u16,
    pub(super) blob: u128,
    body_crc: u32,
}

impl Address {
    /// Returns `None` unless the key's last segment is the name of an attempt.
    pub(crate) fn of(key: &BackendKey) -> Option<Self> {
        fan_of(key.name())?;
        let (blob, attempt) = key.name().split_once('-')?;
        if attempt.len() != 8 || !may_hold_packs(key.folder()) {
            return None;
        }
        let attempt = u32::from_str_radix(attempt, 16).ok()?;
        Some(Self {
            path: pack_path(key.folder(), attempt / SLOTS),
            blob: u128::from_str_radix(blob, 16).ok()?,
            slot: (attempt % SLOTS) as u16,
        })
    }

    pub(super) fn is_of(&self, header: &Header) -> bool {
        self.slot == header.slot && self.blob == header.blob
    }
}

impl Header {
    /// Returns `None` if the offset or the length is too large for the format.
    pub(super) fn new(address: &Address, offset: u64, body: &[u8]) -> Option<Self> {
        Some(Self {
            offset: offset.try_into().ok()?,
            length: body.len().try_into().ok()?,
            slot: address.slot,
            blob: address.blob,
            body_crc: crc32(body),
        })
    }

    pub(super) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let (fields, mut crc) = bytes.split_at_mut(HEADER_BYTES - 4);
        let mut rest = &mut *fields;
        rest.put_u32(self.offset);
        rest.put_u16(self.length);
        rest.put_u16(self.slot);
        rest.put_u128(self.blob);
        rest.put_u32(self.body_crc);
        crc.put_u32(crc32(fields));
        bytes
    }

    /// Decodes the header at the start of `bytes`. Returns `None` for zeros and for damage.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.get(..HEADER_BYTES)?;
        let offset = rest.get_u32();
        if u64::from(offset) < TABLE_BYTES {
            return None;
        }
        let header = Self {
            offset,
            length: rest.get_u16(),
            slot: rest.get_u16(),
            blob: rest.get_u128(),
            body_crc: rest.get_u32(),
        };
        let is_valid = u32::from(header.slot) < SLOTS && rest.get_u32() == crc32(&bytes[..HEADER_BYTES - 4]);
        is_valid.then_some(header)
    }

    pub(super) fn matches(&self, body: &[u8]) -> bool {
        crc32(body) == self.body_crc
    }

    pub(super) fn body(&self) -> Range<u64> {
        let start = u64::from(self.offset) + HEADER_BYTES as u64;
        start..start + u64::from(self.length)
    }

    /// The header, the body and the padding.
    pub(super) fn record(&self) -> Range<u64> {
        u64::from(self.offset)..self.body().end.next_multiple_of(ALIGNMENT)
    }

    pub(super) fn attempt(&self, pack: u32) -> u32 {
        pack * SLOTS + u32::from(self.slot)
    }
}

/// The number of the pack, within its epoch, in which a node disk stores an attempt of `length` bytes. `None` if the
/// attempt is too long to be packed.
pub fn pack_of(attempt: u32, length: u64) -> Option<u32> {
    (length <= MAX_BODY).then_some(attempt / SLOTS)
}

pub(super) fn slot_range(slot: u16) -> Range<u64> {
    let start = u64::from(slot) * HEADER_BYTES as u64;
    start..start + HEADER_BYTES as u64
}

pub(super) fn pack_path(prefix: &str, number: u32) -> String {
    format!("{prefix}{number:05x}{SUFFIX}")
}

/// The number of the pack with this file name; `None` for any other file.
pub(crate) fn pack_number(prefix: &str, name: &str) -> Option<u32> {
    let digits = name.strip_suffix(SUFFIX).filter(|_| may_hold_packs(prefix))?;
    (digits.len() == 5 && is_hex(digits)).then(|| u32::from_str_radix(digits, 16).ok())?
}

/// Outside Holdfast's own directory, a file with the name of a pack belongs to another program.
fn may_hold_packs(prefix: &str) -> bool {
    prefix.split('/').any(|segment| segment == FOLDER)
}

fn crc32(bytes: &[u8]) -> u32 {
    crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, bytes) as u32
}

#[cfg(test)]
mod tests {
    use super::{Address, Header, TABLE_BYTES};

    /// The offline reader is tested against the same example, from `docs/reference/disk-format.md`.
    #[test]
    fn header_matches_the_specified_example() {
        let address = Address {
            path: String::new(),
            blob: 0x0001_0203_0405_0607_0809_0a0b_0c0d_0e0f,
            slot: 0x234,
        };
        let header = Header::new(&address, TABLE_BYTES, b"123456789").unwrap();
        assert_eq!(
            hex::encode(header.encode()),
            "0002000000090234000102030405060708090a0b0c0d0e0fcbf439266c906326"
        );
    }
}
