//! Streams a backup from a running node.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use node_crypto::ClusterSecret;
use node_storage::metadata::Metadata;
use raft::{CopyAbout, ExecuteError};
use raft_types::commands::{BeginBackup, CompleteBackup};
use raft_types::{Command, Outcome};
use tokio::sync::mpsc;

use super::seal::SealedPieces;

/// Channel capacity in pieces, including the one being sealed. A slow consumer applies backpressure.
const PIECES_WAITING: usize = 3;

type Pieces = mpsc::Receiver<io::Result<Option<Bytes>>>;

/// Failure to start or confirm a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The backup command could not be committed.
    #[error("cannot register the backup with the cluster")]
    Announce(#[from] ExecuteError),
    /// The cluster returned an unexpected outcome.
    #[error("unexpected outcome of registering the backup: {0:?}")]
    Refused(Outcome),
    /// No such backup was taken.
    #[error("no backup can contain log entry {0}: the cluster has not reached that index")]
    Unknown(u64),
    /// The state could not be copied.
    #[error("the state could not be copied")]
    Copy(#[from] raft::Error),
    /// The random number generator failed.
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(getrandom::Error),
}

/// Makes backups of the metadata of a running node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Backup {
    pub(super) metadata: Metadata,
    pub(super) secret: Arc<ClusterSecret>,
}

impl Backup {
    /// Backs up `metadata`, encrypted with `secret`.
    pub fn new(metadata: Metadata, secret: Arc<ClusterSecret>) -> Self {
        Self { metadata, secret }
    }

    /// Starts a backup that includes every write acknowledged so far by any node, without blocking requests. Dropping
    /// the stream early leaves nothing behind. Once the whole stream is stored, [`confirm`](Self::confirm) it.
    ///
    /// # Errors
    /// There is no leader, or the disk of the metadata is full or fails.
    pub async fn stream(&self) -> Result<BackupStream, BackupError> {
        // Register the backup first, so that data deleted from now on is retained until its outcome is known.
        match self
            .metadata
            .execute(Command::BeginBackup(BeginBackup {}))
            .await?
        {
            Outcome::Done => {}
            outcome => return Err(BackupError::Refused(outcome)),
        }
        self.unregistered().await
    }

    /// A backup for which no garbage is retained.
    pub(super) async fn unregistered(&self) -> Result<BackupStream, BackupError> {
        let copy = self.metadata.copy_state().await?;
        let about = copy.about().clone();
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(BackupError::Random)?;
        let pieces = SealedPieces::new(copy, Arc::clone(&self.secret), id);
        let (sender, receiver) = mpsc::channel(PIECES_WAITING);
        tokio::spawn(send_pieces(pieces, sender));
        let pieces = stream::unfold(Some(receiver), next_piece).boxed();
        Ok(BackupStream { about, pieces })
    }

    /// Records that the backup up to log entry `index` is safely stored. Until then it does not count, and data that an
    /// earlier backup refers to is retained. Idempotent.
    ///
    /// # Errors
    /// There is no leader, or no backup with this index can exist.
    pub async fn confirm(&self, index: u64) -> Result<(), BackupError> {
        let complete = Command::CompleteBackup(CompleteBackup { index });
        match self.metadata.execute(complete).await? {
            Outcome::Done => Ok(()),
            Outcome::Rejected(_) => Err(BackupError::Unknown(index)),
            outcome => Err(BackupError::Refused(outcome)),
        }
    }
}

/// Runs until the pieces end or the stream is dropped. Reading `pieces` blocks, and so does dropping it.
async fn send_pieces(
    mut pieces: impl Iterator<Item = io::Result<Bytes>> + Send + 'static,
    sender: mpsc::Sender<io::Result<Option<Bytes>>>,
) {
    loop {
        let permit = sender.clone().reserve_owned().await;
        let sent = raft_time::spawn_blocking(move || {
            let permit = permit.ok()?;
            let piece = pieces.next();
            let rest = piece.is_some().then_some(pieces);
            permit.send(piece.transpose());
            rest
        });
        let Ok(Some(rest)) = sent.await else { return };
        pieces = rest;
    }
}

/// Receives the next piece from the sealing task, which sends `None` after the last one.
async fn next_piece(pieces: Option<Pieces>) -> Option<(io::Result<Bytes>, Option<Pieces>)> {
    let mut pieces = pieces?;
    match pieces.recv().await {
        Some(Ok(Some(piece))) => Some((Ok(piece), Some(pieces))),
        Some(Ok(None)) => None,
        Some(Err(error)) => Some((Err(error), None)),
        None => {
            let gone = io::Error::other("the backup encryption thread exited unexpectedly");
            Some((Err(gone), None))
        }
    }
}

/// The bytes of a backup, in pieces of about a mebibyte.
pub struct BackupStream {
    about: CopyAbout,
    pieces: BoxStream<'static, io::Result<Bytes>>,
}

impl BackupStream {
    /// The backup's cluster, point in time and length, excluding encryption overhead.
    #[must_use]
    pub fn about(&self) -> &CopyAbout {
        &self.about
    }
}

impl Stream for BackupStream {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.pieces.poll_next_unpin(context)
    }
}

impl std::fmt::Debug for BackupStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupStream")
            .field("about", &self.about)
            .finish_non_exhaustive()
    }
}
