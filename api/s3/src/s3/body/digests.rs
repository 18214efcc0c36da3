//! The digests and checksums computed while a payload streams.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use crc_fast::CrcAlgorithm;

use super::engine::{Engine, Hash};
use super::lane::{Lane, Lost};
use super::pool::HashPool;
use crate::port::{Checksum, ChecksumAlgorithm};

/// The MD5 of a payload, its SHA-256 where that was signed, and one checksum.
#[derive(Debug)]
pub(super) struct Digesting {
    md5: Hashing,
    sha256: Option<Hashing>,
    checksum: Option<Summing>,
    /// If not, each piece is hashed before the next is read.
    pub(super) reads_ahead: bool,
}

/// What was computed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Computed {
    pub(super) md5: [u8; 16],
    pub(super) sha256: Option<[u8; 32]>,
    pub(super) checksum: Option<Checksum>,
}

#[derive(Debug)]
enum Hashing {
    Inline(Option<Engine>),
    Beside(Lane),
    Done(Hash),
}

/// How the checksum is computed.
#[derive(Debug)]
enum Summing {
    /// Computed inline, because a CRC runs at tens of gigabytes per second.
    Crc(ChecksumAlgorithm, crc_fast::Digest),
    Hash(ChecksumAlgorithm, Hashing),
    /// It is the payload's SHA-256.
    Sha256,
}

/// Payloads up to this size are hashed inline. MD5 takes at most 200 µs, less than the wait for a busy pool thread.
const INLINE: u64 = 128 * 1024;

/// Without read-ahead, pieces up to this size are hashed inline, which costs about as much as two thread handoffs.
const INLINE_PIECE: usize = 64 * 1024;

impl Digesting {
    /// Prepares for a payload of `length` bytes.
    pub(super) fn new(length: u64, sha256: Needed, checksum: Option<ChecksumAlgorithm>) -> Self {
        let hashing = |engine| match length {
            0..=INLINE => Hashing::Inline(Some(engine)),
            _ => Hashing::Beside(Lane::new(engine)),
        };
        let checksum = checksum.map(|algorithm| match Checksummer::new(algorithm) {
            _ if algorithm == ChecksumAlgorithm::Sha256 => Summing::Sha256,
            Checksummer(_, Sum::Crc(crc)) => Summing::Crc(algorithm, crc),
            Checksummer(_, Sum::Hash(engine)) => Summing::Hash(algorithm, hashing(engine)),
        });
        let sha256 = match (sha256, &checksum) {
            (Needed::Yes, _) | (_, Some(Summing::Sha256)) => Some(hashing(Engine::sha256())),
            (Needed::No, _) => None,
        };
        Self {
            reads_ahead: true,
            md5: hashing(Engine::md5()),
            sha256,
            checksum,
        }
    }

    /// Waits until another piece may be added. This applies backpressure if the network is faster than MD5.
    pub(super) fn poll_ready(&mut self, pool: &HashPool, cx: &mut Context<'_>) -> Poll<Result<(), Lost>> {
        let reads_ahead = self.reads_ahead;
        for hashing in self.hashings() {
            match hashing {
                Hashing::Beside(lane) if reads_ahead => ready!(lane.poll_ready(pool, cx))?,
                Hashing::Beside(lane) => ready!(lane.poll_idle(pool, cx))?,
                Hashing::Inline(_) | Hashing::Done(_) => {}
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Adds a piece.
    pub(super) fn add(&mut self, piece: &Bytes, pool: &HashPool) {
        if let Some(Summing::Crc(_, crc)) = &mut self.checksum {
            crc.update(piece);
        }
        let prefers_inline = !self.reads_ahead && piece.len() <= INLINE_PIECE;
        for hashing in self.hashings() {
            let is_hashed =
                prefers_inline && matches!(hashing, Hashing::Beside(lane) if lane.try_hash_inline(piece));
            if !is_hashed {
                hashing.add(piece, pool);
            }
        }
    }

    /// Finalizes all digests.
    pub(super) fn poll_finish(
        &mut self,
        pool: &HashPool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Computed, Lost>> {
        let md5 = ready!(self.md5.poll_finish(pool, cx))?;
        let sha256 = match &mut self.sha256 {
            Some(hashing) => Some(ready!(hashing.poll_finish(pool, cx))?),
            None => None,
        };
        let checksum = match &mut self.checksum {
            None => None,
            Some(Summing::Crc(algorithm, crc)) => crc_value(*algorithm, crc.finalize()),
            Some(Summing::Hash(algorithm, hashing)) => {
                let hash = ready!(hashing.poll_finish(pool, cx))?;
                Checksum::new(*algorithm, hash.bytes())
            }
            Some(Summing::Sha256) => {
                sha256.and_then(|hash| Checksum::new(ChecksumAlgorithm::Sha256, hash.bytes()))
            }
        };
        let sha256 = sha256.map(|hash| hash.exactly().ok_or(Lost)).transpose()?;
        Poll::Ready(Ok(Computed {
            md5: md5.exactly().ok_or(Lost)?,
            sha256,
            checksum,
        }))
    }

    fn hashings(&mut self) -> impl Iterator<Item = &mut Hashing> {
        let other = match &mut self.checksum {
            Some(Summing::Hash(_, hashing)) => Some(hashing),
            Some(Summing::Crc(..) | Summing::Sha256) | None => None,
        };
        std::iter::once(&mut self.md5)
            .chain(self.sha256.as_mut())
            .chain(other)
    }
}

/// Whether a hash is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Needed {
    Yes,
    No,
}

impl Hashing {
    fn add(&mut self, piece: &Bytes, pool: &HashPool) {
        match self {
            Self::Inline(Some(engine)) => engine.update(piece),
            Self::Beside(lane) => lane.add(piece, pool),
            Self::Inline(None) | Self::Done(_) => {}
        }
    }

    fn poll_finish(&mut self, pool: &HashPool, cx: &mut Context<'_>) -> Poll<Result<Hash, Lost>> {
        let hash = match self {
            Self::Inline(engine) => engine.take().ok_or(Lost)?.finish(),
            Self::Beside(lane) => ready!(lane.poll_finish(pool, cx))?,
            Self::Done(hash) => *hash,
        };
        *self = Self::Done(hash);
        Poll::Ready(Ok(hash))
    }
}

/// A CRC as S3 writes it: big-endian, as many bytes as it has.
pub(super) fn crc_value(algorithm: ChecksumAlgorithm, crc: u64) -> Option<Checksum> {
    let bytes = crc.to_be_bytes();
    let from = bytes.len().saturating_sub(algorithm.length());
    Checksum::new(algorithm, bytes.get(from..).unwrap_or_default())
}

/// Computes one checksum on the calling thread.
pub(crate) struct Checksummer(ChecksumAlgorithm, Sum);

enum Sum {
    Crc(crc_fast::Digest),
    Hash(Engine),
}

impl Checksummer {
    pub(crate) fn new(algorithm: ChecksumAlgorithm) -> Self {
        let crc = match algorithm {
            ChecksumAlgorithm::Crc32 => CrcAlgorithm::Crc32IsoHdlc,
            ChecksumAlgorithm::Crc32c => CrcAlgorithm::Crc32Iscsi,
            _ => CrcAlgorithm::Crc64Nvme,
        };
        Self(
            algorithm,
            Engine::of(algorithm).map_or_else(|| Sum::Crc(crc_fast::Digest::new(crc)), Sum::Hash),
        )
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        match &mut self.1 {
            Sum::Crc(crc) => crc.update(bytes),
            Sum::Hash(engine) => engine.update(bytes),
        }
    }

    pub(crate) fn finish(self) -> Option<Checksum> {
        match self.1 {
            Sum::Crc(crc) => crc_value(self.0, crc.finalize()),
            Sum::Hash(engine) => Checksum::new(self.0, engine.finish().bytes()),
        }
    }
}
