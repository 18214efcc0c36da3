//! Splits a state copy into the encrypted pieces of a backup.

use std::io::{self, Read};
use std::sync::Arc;

use bytes::Bytes;
use node_crypto::{ClusterSecret, Purpose};

use super::PIECE_BYTES;
use super::prologue::{Kind, Prologue};

/// Seals what is read from `source`, piece by piece. The first item is the prologue. Blocks on the disk.
pub(super) struct SealedPieces<R> {
    source: R,
    secret: Arc<ClusterSecret>,
    prologue: Prologue,
    /// Read-ahead, to detect the last piece.
    ahead: Option<Vec<u8>>,
    number: u64,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Prologue,
    Pieces,
    Ended,
}

impl<R: Read> SealedPieces<R> {
    pub(super) fn new(source: R, secret: Arc<ClusterSecret>, id: [u8; 16]) -> Self {
        Self {
            source,
            prologue: Prologue::new(&secret, id),
            secret,
            ahead: None,
            number: 0,
            state: State::Prologue,
        }
    }

    fn next_piece(&mut self) -> io::Result<Bytes> {
        let piece = match self.ahead.take() {
            Some(piece) => piece,
            None => read_piece(&mut self.source)?,
        };
        // A piece that is not full is the last; a full one may be, too.
        let following = if piece.len() < PIECE_BYTES {
            Vec::new()
        } else {
            read_piece(&mut self.source)?
        };
        let kind = if following.is_empty() {
            Kind::Last
        } else {
            Kind::More
        };
        let binding = self.prologue.binding(self.number, kind);
        let secret = self.prologue.signer(&self.secret).map_err(io::Error::other)?;
        let sealed = secret.seal(Purpose::Backups, &binding, &piece);
        let sealed = sealed.map_err(io::Error::other)?;
        let mut bytes = Vec::with_capacity(5 + sealed.len());
        bytes.push(kind as u8);
        // The length is bounded by one piece plus the encryption overhead.
        bytes.extend_from_slice(&(sealed.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&sealed);
        self.number += 1;
        match kind {
            Kind::More => self.ahead = Some(following),
            Kind::Last => self.state = State::Ended,
        }
        Ok(bytes.into())
    }
}

impl<R: Read> Iterator for SealedPieces<R> {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.state {
            State::Prologue => {
                self.state = State::Pieces;
                Some(Ok(Bytes::copy_from_slice(self.prologue.bytes())))
            }
            State::Pieces => {
                let piece = self.next_piece();
                if piece.is_err() {
                    self.state = State::Ended;
                }
                Some(piece)
            }
            State::Ended => None,
        }
    }
}

/// Reads until a piece is full or the source ends.
fn read_piece(source: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    source.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok(piece)
}
