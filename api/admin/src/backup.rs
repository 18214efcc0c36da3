//! Backup stream framing: content pieces, then an end message with the total length. A broken stream has no end
//! message.

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tonic::{Status, Streaming};

use crate::port::{Backup, Error};
use crate::status::CallError;
use crate::wire::backup_piece::Piece;
use crate::wire::{BackupEnd, BackupPiece};

/// Encodes a backup as a stream of messages.
pub(super) fn pieces(
    backup: Backup<impl Stream<Item = Result<Bytes, Error>> + Send + 'static>,
) -> impl Stream<Item = Result<BackupPiece, Status>> + Send + 'static {
    let Backup { index, content } = backup;
    let state = Some((Box::pin(content), 0));
    stream::unfold(state, move |state| async move {
        let (mut content, length) = state?;
        let (piece, state) = match content.next().await {
            Some(Ok(bytes)) => {
                let length = length + bytes.len() as u64;
                (Ok(Piece::Content(bytes)), Some((content, length)))
            }
            Some(Err(error)) => (Err(Status::from(error)), None),
            None => (Ok(Piece::End(BackupEnd { length, index })), None),
        };
        Some((piece.map(|piece| BackupPiece { piece: Some(piece) }), state))
    })
}

/// An incoming backup stream.
#[derive(Debug)]
pub struct BackupPieces {
    messages: Streaming<BackupPiece>,
    length: u64,
    /// Set once the backup is complete.
    index: Option<u64>,
}

impl BackupPieces {
    pub(super) fn new(messages: Streaming<BackupPiece>) -> Self {
        Self {
            messages,
            length: 0,
            index: None,
        }
    }

    /// Returns the next bytes, or `None` once the backup is complete.
    ///
    /// # Errors
    /// The stream failed or ended early.
    pub async fn next(&mut self) -> Result<Option<Bytes>, CallError> {
        let broken = |why: &str| Err(CallError::Broken(why.to_owned()));
        match self.messages.message().await?.and_then(|message| message.piece) {
            Some(Piece::Content(bytes)) => {
                self.length += bytes.len() as u64;
                Ok(Some(bytes))
            }
            Some(Piece::End(BackupEnd { length, index })) if length == self.length => {
                self.index = Some(index);
                Ok(None)
            }
            Some(Piece::End(_)) => broken("the received backup has the wrong length"),
            None => broken("the backup stream ended early"),
        }
    }

    /// The index that confirms the backup; known once it is complete.
    pub(super) fn index(&self) -> Option<u64> {
        self.index
    }
}
