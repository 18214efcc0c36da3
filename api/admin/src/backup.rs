//! Backup stream framing: content pieces, then an end message with the total length. A broken stream has no end
//! message.

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use tonic::{Status, Streaming};

use crate::error::CallError;
use crate::proto::backup_piece::Piece;
use crate::proto::{BackupEnd, BackupPiece, ConfirmBackupRequest};

/// An outgoing backup stream.
pub type BackupStream = BoxStream<'static, Result<BackupPiece, Status>>;

/// Encodes a backup as a stream of messages. `index` is that of the last log entry included.
pub fn backup_stream(
    index: u64,
    content: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> BackupStream {
    let state = Some((Box::pin(content), 0));
    let pieces = stream::unfold(state, move |state| async move {
        let (mut content, length) = state?;
        let (piece, state) = match content.next().await {
            Some(Ok(bytes)) => {
                let length = length + bytes.len() as u64;
                (Ok(Piece::Content(bytes.into())), Some((content, length)))
            }
            Some(Err(status)) => (Err(status), None),
            None => (Ok(Piece::End(BackupEnd { length, index })), None),
        };
        Some((piece.map(|piece| BackupPiece { piece: Some(piece) }), state))
    });
    pieces.boxed()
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
    /// Reads the response to `Backup`.
    pub fn new(messages: Streaming<BackupPiece>) -> Self {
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
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, CallError> {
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

    /// The request that confirms the backup, once it is safely stored.
    ///
    /// # Errors
    /// The backup is incomplete.
    pub fn confirmation(&self) -> Result<ConfirmBackupRequest, CallError> {
        let request = self.index.map(|index| ConfirmBackupRequest { index });
        request.ok_or_else(|| CallError::Broken("the backup is incomplete".to_owned()))
    }
}
