//! Decrypts and verifies a backup, yielding the state copy inside it.

use std::io::{self, Read};

use node_crypto::{ClusterSecret, Purpose, SEALED_OVERHEAD};
use zeroize::Zeroizing;

use super::prologue::{Kind, PROLOGUE_LEN, Prologue};
use super::{InvalidBackup, PIECE_BYTES};

/// Reads a backup's plaintext. Returns only verified bytes; errors are [`InvalidBackup`] within an [`io::Error`], or
/// those of the source.
pub struct SealedReader<'a, R> {
    source: R,
    secret: &'a ClusterSecret,
    prologue: Prologue,
    number: u64,
    piece: Zeroizing<Vec<u8>>,
    /// Bytes of the current piece already returned.
    taken: usize,
    ended: bool,
}

impl<'a, R: Read> SealedReader<'a, R> {
    /// Reads and verifies the backup's prologue.
    ///
    /// # Errors
    /// The source is not a backup, or was encrypted with another cluster's secret.
    pub fn new(mut source: R, secret: &'a ClusterSecret) -> io::Result<Self> {
        let mut first = [0; PROLOGUE_LEN];
        source
            .read_exact(&mut first)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => invalid(InvalidBackup::NotOne),
                _ => error,
            })?;
        Ok(Self {
            prologue: Prologue::read(first, secret).map_err(invalid)?,
            source,
            secret,
            number: 0,
            piece: Zeroizing::default(),
            taken: 0,
            ended: false,
        })
    }

    /// Whether another generation of the secret than the current one has sealed it.
    pub fn has_replaced_secret(&self) -> bool {
        let current = self.secret.mac(Purpose::Backups, b"");
        self.prologue
            .signer(self.secret)
            .is_ok_and(|signer| !signer.verify_mac(Purpose::Backups, b"", &current))
    }

    /// Opens the next piece. After the last one nothing may follow.
    fn next_piece(&mut self) -> io::Result<()> {
        let mut head = [0; 5];
        self.fill(&mut head)?;
        let [kind, length @ ..] = head;
        let damaged = |what: String| invalid(InvalidBackup::Damaged(what));
        let kind = match kind {
            0 => Kind::More,
            1 => Kind::Last,
            _ => return Err(damaged(format!("piece {} has an unknown kind", self.number))),
        };
        let length = u32::from_le_bytes(length) as usize;
        if !(SEALED_OVERHEAD..=SEALED_OVERHEAD + PIECE_BYTES).contains(&length) {
            return Err(damaged(format!(
                "piece {} has an invalid length of {length} bytes",
                self.number
            )));
        }
        let mut sealed = vec![0; length];
        self.fill(&mut sealed)?;
        let binding = self.prologue.binding(self.number, kind);
        let secret = self.prologue.signer(self.secret).map_err(invalid)?;
        let opened = secret.open(Purpose::Backups, &binding, &sealed);
        let opened = opened.map_err(|error| damaged(format!("piece {}: {error}", self.number)))?;
        self.piece = opened;
        self.taken = 0;
        self.number += 1;
        if kind == Kind::Last {
            self.ended = true;
            if self.source.read(&mut [0])? > 0 {
                return Err(invalid(InvalidBackup::Trailing));
            }
        }
        Ok(())
    }

    fn fill(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.source
            .read_exact(buffer)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => invalid(InvalidBackup::CutShort(self.number)),
                _ => error,
            })
    }
}

impl<R: Read> Read for SealedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let mut left = self.piece.get(self.taken..).unwrap_or_default();
            let read = left.read(buffer)?;
            if read > 0 || self.ended || buffer.is_empty() {
                self.taken += read;
                return Ok(read);
            }
            self.next_piece()?;
        }
    }
}

/// Where the next file of a backup begins. Files end between pieces.
#[derive(Clone, Copy, Debug)]
pub(super) struct Continuation {
    prologue: Prologue,
    number: u64,
}

/// Verifies every piece in one file of a backup. `after` is the result for the previous file. Returns `None` if the
/// backup ends with this file.
pub(super) fn verify_file(
    source: &[u8],
    after: Option<Continuation>,
    secret: &ClusterSecret,
) -> io::Result<Option<Continuation>> {
    let mut reader = match after {
        None => SealedReader::new(source, secret)?,
        Some(Continuation { prologue, number }) => SealedReader {
            source,
            secret,
            prologue,
            number,
            piece: Zeroizing::default(),
            taken: 0,
            ended: false,
        },
    };
    while !reader.source.is_empty() {
        reader.next_piece()?;
    }
    Ok((!reader.ended).then_some(Continuation {
        prologue: reader.prologue,
        number: reader.number,
    }))
}

fn invalid(what: InvalidBackup) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
