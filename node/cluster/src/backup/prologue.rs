//! The backup header (prologue): magic, format, id, MAC and checksum.

use node_crypto::{ClusterSecret, Crc64Nvme, MAC_LEN, Purpose};

use super::InvalidBackup;

const MAGIC: &[u8; 8] = b"HFBACKUP";
/// The format that this release writes, and the newest that it reads.
const FORMAT: u32 = 1;
const ID_LEN: usize = 16;
/// Length of the prefix whose layout is the same in every format version.
const FIXED_LEN: usize = 12;
const CODE_AT: usize = FIXED_LEN + ID_LEN;
const CHECK_AT: usize = CODE_AT + MAC_LEN;

/// Total length of the prologue.
pub(super) const PROLOGUE_LEN: usize = CHECK_AT + 8;

/// The prologue, to which every piece is bound.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prologue([u8; PROLOGUE_LEN]);

impl Prologue {
    /// The prologue of a new backup.
    pub(super) fn new(secret: &ClusterSecret, id: [u8; ID_LEN]) -> Self {
        let mut bytes = Vec::with_capacity(PROLOGUE_LEN);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&id);
        bytes.extend_from_slice(&secret.mac(Purpose::Backups, &id));
        bytes.extend_from_slice(&check(&bytes));
        let mut prologue = [0; PROLOGUE_LEN];
        prologue.copy_from_slice(&bytes);
        Self(prologue)
    }

    /// Parses and verifies a prologue.
    pub(super) fn read(bytes: [u8; PROLOGUE_LEN], secret: &ClusterSecret) -> Result<Self, InvalidBackup> {
        let (fixed, _) = bytes.split_at(FIXED_LEN);
        let format = fixed
            .strip_prefix(MAGIC)
            .and_then(|format| format.try_into().ok());
        let format = u32::from_le_bytes(format.ok_or(InvalidBackup::NotOne)?);
        if format > FORMAT {
            return Err(InvalidBackup::Newer {
                found: format,
                supported: FORMAT,
            });
        }
        let (covered, expected) = bytes.split_at(CHECK_AT);
        if check(covered) != expected {
            return Err(InvalidBackup::Damaged("header checksum mismatch".to_owned()));
        }
        Self(bytes).signer(secret)?;
        Ok(Self(bytes))
    }

    /// The one generation of the secret that seals every piece.
    pub(super) fn signer(&self, secret: &ClusterSecret) -> Result<ClusterSecret, InvalidBackup> {
        let signer = secret.signer(
            Purpose::Backups,
            &self.0[FIXED_LEN..CODE_AT],
            &self.0[CODE_AT..CHECK_AT],
        );
        signer.ok_or(InvalidBackup::OtherSecret)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// The associated data for piece `number` of this kind.
    pub(super) fn binding(&self, number: u64, kind: Kind) -> Vec<u8> {
        let mut binding = self.0.to_vec();
        binding.extend_from_slice(&number.to_le_bytes());
        binding.push(kind as u8);
        binding
    }
}

/// Whether another piece follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    More = 0,
    Last = 1,
}

fn check(bytes: &[u8]) -> [u8; 8] {
    let mut crc = Crc64Nvme::new();
    crc.update(bytes);
    crc.value().to_le_bytes()
}
