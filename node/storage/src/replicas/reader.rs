//! Reads one piece of a blob, failing over between replicas until every chunk has been verified and returned.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::{BackendKey, ByteRange, Class, ErrorKind, GetOptions, ReadBody};
use node_common::CipherTime;
use node_crypto::frame::Decoder;
use node_crypto::keys;
use raft_types::address::{AttemptAddress, PhysicalKey};
use raft_types::ids::{BlobId, ClusterId, Incarnation, IncarnationCounter};
use raft_types::records::{Replica, ReplicaState};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::attached::{AttachedBackend, Backends};
use super::pieces::{OpenError, PieceOpener, PieceRead};
use crate::telemetry::sealing::{self, SealingFailure, SealingOperation};

/// Capacity of the queue of suspect replicas to report. An overflow indicates a failing backend or node, for which
/// more per-replica reports add nothing.
const SUSPICION_QUEUE: usize = 1_024;

/// Maximum number of reconnects for one piece, which is at most 1 GiB. A backend that disconnects more often is
/// failing, and each request to it is billed.
const REOPENINGS: u32 = 8;

/// A get that fails within this time was refused or reset, not timed out, so the client can wait for a retry.
const QUICK_FAILURE: Duration = Duration::from_secs(1);

/// Why a piece could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The piece cannot be opened. This does not indicate a bad replica.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Every replica failed.
    #[error("no replica of blob {blob} could be read")]
    Replicas {
        /// The blob.
        blob: BlobId,
        /// The error of the last replica tried.
        #[source]
        last: Option<ReplicaError>,
    },
}

/// Why reading one replica failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplicaError {
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] node_backend::Error),
    /// The data failed verification.
    #[error(transparent)]
    Damaged(#[from] node_crypto::frame::DecodeError),
    /// This node has not attached the backend.
    #[error("backend {0} is not attached on this node")]
    NotAttached(raft_types::ids::BackendId),
    /// The incarnation that wrote the replica is unknown.
    #[error("unknown incarnation {0}")]
    UnknownIncarnation(IncarnationCounter),
    /// An internal error.
    #[error("failed to build the backend key")]
    Key(#[from] node_backend::KeyError),
}

impl ReplicaError {
    /// Whether it suggests that the replica is missing or corrupt.
    pub(super) fn is_evidence(&self) -> bool {
        match self {
            Self::Backend(error) => error.class() == Class::Suspect,
            Self::Damaged(_) => true,
            Self::NotAttached(_) | Self::UnknownIncarnation(_) | Self::Key(_) => false,
        }
    }

    pub(crate) fn is_over_budget(&self) -> bool {
        matches!(self, Self::Backend(error) if error.is_over_budget())
    }
}

/// A report that a replica may be missing or corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Suspicion {
    /// The blob.
    pub blob: BlobId,
    /// The replica.
    pub address: AttemptAddress,
}

/// Reads blobs from the backends that this node has attached.
#[derive(Debug)]
pub struct BlobReader {
    cluster: ClusterId,
    incarnations: Vec<Incarnation>,
    backends: Arc<Backends>,
    suspicions: mpsc::Sender<Suspicion>,
}

/// One piece being read.
#[derive(Debug)]
pub struct PieceStream {
    reader: Arc<BlobReader>,
    piece: PieceRead,
    decoder: Decoder,
    cipher_time: CipherTime,
    /// Replicas still to be tried, best last.
    untried: Vec<Replica>,
    tried: Vec<AttemptAddress>,
    reopenings: u32,
    has_second_try: bool,
    source: Option<Source>,
    last: Option<ReplicaError>,
}

#[derive(Debug)]
struct Source {
    replica: Replica,
    body: ReadBody,
    /// Stored bytes that have been received but not decoded yet.
    buffered: Bytes,
    asked: Instant,
    /// Whether this source has returned at least one chunk.
    has_served: bool,
}

impl BlobReader {
    /// `incarnations` must list every incarnation of the cluster so far.
    pub fn new(
        cluster: ClusterId,
        incarnations: Vec<Incarnation>,
        backends: Arc<Backends>,
    ) -> (Self, mpsc::Receiver<Suspicion>) {
        let (suspicions, receiver) = mpsc::channel(SUSPICION_QUEUE);
        (
            Self {
                cluster,
                incarnations,
                backends,
                suspicions,
            },
            receiver,
        )
    }

    /// Starts reading a piece. Replicas that are being removed are tried too, because a long-running read may have no
    /// other.
    ///
    /// # Errors
    /// The piece cannot be opened.
    pub fn open(
        self: &Arc<Self>,
        piece: PieceRead,
        opener: PieceOpener<'_>,
    ) -> Result<PieceStream, OpenError> {
        let decoder = opener
            .decoder(&piece)
            .inspect_err(|error| count_open_failure(&piece, error))?;
        count_opened(&piece);
        let mut untried = piece.replicas.clone();
        self.backends
            .read_order(&mut untried, piece.range.end - piece.range.start);
        untried.reverse();
        let reader = Arc::clone(self);
        Ok(PieceStream {
            reader,
            cipher_time: CipherTime::decrypting(piece.content.frame.sealing.is_some()),
            piece,
            decoder,
            untried,
            tried: Vec::new(),
            reopenings: 0,
            has_second_try: true,
            source: None,
            last: None,
        })
    }

    async fn get(
        &self,
        blob: BlobId,
        address: &AttemptAddress,
        range: std::ops::Range<u64>,
    ) -> Result<ReadBody, ReplicaError> {
        let (attached, key) = self.locate(blob, address)?;
        let options = GetOptions {
            range: ByteRange::new(range.start, range.end - range.start),
        };
        Ok(attached.backend.get(&key, options).await?.body)
    }

    pub(super) fn locate(
        &self,
        blob: BlobId,
        address: &AttemptAddress,
    ) -> Result<(Arc<AttachedBackend>, BackendKey), ReplicaError> {
        let attached = self.attached(address)?;
        let incarnation = self.incarnation(address.incarnation)?;
        let physical = PhysicalKey {
            cluster: self.cluster,
            incarnation,
            epoch: address.epoch,
            blob,
            attempt: address.attempt,
        };
        let key = attached.key(&physical)?;
        Ok((attached, key))
    }

    fn attached(&self, address: &AttemptAddress) -> Result<Arc<AttachedBackend>, ReplicaError> {
        self.backends
            .get(address.backend)
            .ok_or(ReplicaError::NotAttached(address.backend))
    }

    fn incarnation(&self, counter: IncarnationCounter) -> Result<Incarnation, ReplicaError> {
        let known = self
            .incarnations
            .iter()
            .find(|incarnation| incarnation.counter == counter);
        known.copied().ok_or(ReplicaError::UnknownIncarnation(counter))
    }

    /// Reports a suspect replica. Drops the report if the queue is full.
    pub(super) fn suspect(&self, blob: BlobId, address: AttemptAddress) {
        metrics::counter!("s3o_replicas_suspected_total").increment(1);
        let _ = self.suspicions.try_send(Suspicion { blob, address });
    }
}

impl PieceStream {
    /// The next verified plaintext; `None` at the end of the piece.
    ///
    /// # Errors
    /// Every replica failed. The bytes already returned are valid.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        loop {
            let mut source = match self.source.take() {
                Some(source) => source,
                None => match self.next_source().await? {
                    Some(source) => source,
                    None => return Ok(None),
                },
            };
            match self.advance(&mut source).await {
                Ok(Some(bytes)) => {
                    source.has_served = true;
                    self.source = Some(source);
                    raft::failpoint::reach(&["cp_p10"]).await;
                    return Ok(Some(bytes));
                }
                Ok(None) => return Ok(None),
                Err(error) => self.note_break(source, error),
            }
        }
    }

    /// Adds newly discovered replicas. Returns whether any of them has not been tried yet.
    pub(crate) fn add_replicas(&mut self, mut replicas: Vec<Replica>) -> bool {
        replicas.retain(|replica| !self.tried.contains(&replica.address()));
        self.reader
            .backends
            .read_order(&mut replicas, self.piece.range.end - self.piece.range.start);
        replicas.reverse();
        self.untried = replicas;
        !self.untried.is_empty()
    }

    /// Decodes until plaintext is available, the range is complete, or the source fails.
    async fn advance(&mut self, source: &mut Source) -> Result<Option<Bytes>, ReplicaError> {
        loop {
            if let Some(bytes) = self
                .cipher_time
                .measure(|| self.decoder.push(&mut source.buffered))?
            {
                return Ok(Some(bytes));
            }
            match source.body.next().await {
                Some(bytes) => source.buffered = bytes?,
                None => {
                    self.decoder.finish()?;
                    return Ok(None);
                }
            }
        }
    }

    /// Opens the next replica where the last one left off; `None` when nothing is left to read.
    async fn next_source(&mut self) -> Result<Option<Source>, ReadError> {
        let Some(range) = self.decoder.resume() else {
            return Ok(None);
        };
        while let Some(replica) = self.untried.pop() {
            let address = replica.address();
            self.tried.push(address);
            let asked = Instant::now();
            match self.reader.get(self.piece.blob, &address, range.clone()).await {
                Ok(body) => {
                    return Ok(Some(Source {
                        replica,
                        body,
                        buffered: Bytes::new(),
                        asked,
                        has_served: false,
                    }));
                }
                Err(error) => self.note_refusal(replica, error, asked.elapsed()),
            }
        }
        Err(ReadError::Replicas {
            blob: self.piece.blob,
            last: self.last.take(),
        })
    }

    /// Providers return a 500 for one request in a few hundred and expect a retry. One replica per piece is
    /// therefore retried, after the others, unless its backend is throttling or known to be down.
    fn note_refusal(&mut self, replica: Replica, error: ReplicaError, waited: Duration) {
        let may_pass =
            matches!(&error, ReplicaError::Backend(error) if matches!(error.kind(), ErrorKind::Unavailable));
        self.note_failure(&replica, error);
        if may_pass
            && self.has_second_try
            && waited < QUICK_FAILURE
            && self.reader.backends.is_usable(replica.backend)
        {
            self.has_second_try = false;
            self.untried.insert(0, replica);
        }
    }

    /// A connection that breaks after serving data is weak evidence against its replica, because providers close
    /// connections that a slow client leaves idle. That replica is retried after the others. An earlier break counts
    /// as a refusal.
    fn note_break(&mut self, source: Source, error: ReplicaError) {
        if !source.has_served {
            return self.note_refusal(source.replica, error, source.asked.elapsed());
        }
        let may_pass = matches!(&error, ReplicaError::Backend(error) if error.class() == Class::Retry);
        self.note_failure(&source.replica, error);
        if may_pass && self.reopenings < REOPENINGS {
            self.reopenings += 1;
            self.untried.insert(0, source.replica);
        }
    }

    fn note_failure(&mut self, replica: &Replica, error: ReplicaError) {
        if error.is_over_budget() {
            // Expected for the rest of the month, so not logged. Another replica's failure says more.
            self.last.get_or_insert(error);
            return;
        }
        let address = replica.address();
        tracing::warn!(
            blob = %self.piece.blob,
            replica = %address,
            error = &error as &dyn std::error::Error,
            "failed to read a replica"
        );
        let in_doubt = error.is_evidence();
        if let ReplicaError::Damaged(_) = &error {
            sealing::wrong_read();
            if let Some(operation) = opening(&self.piece) {
                operation.failed(SealingFailure::Damaged);
            }
        }
        // Replicas that are already suspect or being removed need no report.
        if in_doubt && replica.state == ReplicaState::Present {
            self.reader.suspect(self.piece.blob, address);
        }
        self.last = Some(error);
    }
}

/// The decrypt operation to count for a piece, or `None` if it is unencrypted.
fn opening(piece: &PieceRead) -> Option<SealingOperation> {
    piece.content.frame.sealing.as_ref()?;
    let whole = piece.range == (0..piece.content.size);
    Some(if whole {
        SealingOperation::Decrypt
    } else {
        SealingOperation::DecryptRange
    })
}

fn count_opened(piece: &PieceRead) {
    sealing::verifying_read();
    if let Some(operation) = opening(piece) {
        operation.done();
    }
}

fn count_open_failure(piece: &PieceRead, error: &OpenError) {
    if let OpenError::UnknownKey { .. }
    | OpenError::Key(
        keys::Error::UnknownKey(_) | keys::Error::UnknownVersion(_) | keys::Error::Locked { .. },
    ) = error
    {
        sealing::unknown_key();
    }
    if let Some(operation) = opening(piece) {
        operation.failed(SealingFailure::DataKey);
    }
}
