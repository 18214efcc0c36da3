//! Sends a snapshot, skipping data that the receiver already has.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::consensus::Vote;
use crate::network::gate::Gate;
use crate::network::links::Link;
use crate::network::wire::{Header, Malformed, OfferSnapshotRequest, SnapshotPiece, vote};
use crate::network::{CallFailed, within};
use crate::snapshot::SnapshotHandle;

/// Bytes of one piece.
const PIECE_BYTES: u64 = 1 << 20;
/// Pieces read ahead of the network.
const PIECES_AHEAD: usize = 2;
/// How long the receiver may look for what it has.
const OFFER_LIMIT: Duration = Duration::from_secs(30);
/// How long the receiver may take for one piece.
const PIECE_LIMIT: Duration = Duration::from_secs(30);
/// How long it may then check and install what it has. A receiver that has died is noticed by the
/// connection.
const INSTALL_LIMIT: Duration = Duration::from_secs(15 * 60);

/// Sends `snapshot` and waits until it is installed. Returns the receiver's vote: a higher one means that
/// nothing was installed.
pub(super) async fn send(
    mut link: Link,
    header: Header,
    leader: Vote,
    snapshot: SnapshotHandle,
    gate: Option<Arc<Gate>>,
) -> Result<Vote, CallFailed> {
    let offer = OfferSnapshotRequest {
        header: Some(header.clone()),
        leader: Some((&leader).into()),
        manifest: snapshot.manifest().encode_file().into(),
    };
    let answer = within(OFFER_LIMIT, link.offer_snapshot(offer)).await?;
    if let Some(higher) = answer.higher {
        return Ok(higher.into());
    }
    if answer.arrived.len() != snapshot.manifest().files.len() {
        return Err(Malformed("the file list does not match the snapshot").into());
    }
    // After the offer, so that an unreachable peer causes no scan.
    let unverified = snapshot.clone();
    let verified = raft_time::spawn_blocking(move || unverified.verify_rows()).await;
    if let Err(damage) = verified.map_err(unreadable)? {
        if let Some(gate) = gate {
            gate.state.generation().note_corruption(&damage);
        }
        return Err(unreadable(damage));
    }
    let (pieces, taken) = mpsc::channel(PIECES_AHEAD);
    let feed = Feed {
        snapshot,
        arrived: answer.arrived,
        pieces,
    };
    let first = SnapshotPiece {
        header: Some(header),
        leader: Some((&leader).into()),
        ..SnapshotPiece::default()
    };
    let reply = {
        let mut call = std::pin::pin!(link.send_snapshot(ReceiverStream::new(taken)));
        tokio::select! {
            // Refused, or cut off, before everything was sent.
            reply = &mut call => reply?,
            fed = feed.run(first) => {
                fed?;
                tokio::time::timeout(INSTALL_LIMIT, call)
                    .await
                    .map_err(|_| CallFailed::Silent(INSTALL_LIMIT))??
            }
        }
    };
    Ok(vote(reply.into_inner().ballot)?)
}

/// Reads the files and hands the pieces to the call.
struct Feed {
    snapshot: SnapshotHandle,
    arrived: Vec<u64>,
    pieces: mpsc::Sender<SnapshotPiece>,
}

impl Feed {
    async fn run(self, first: SnapshotPiece) -> Result<(), CallFailed> {
        self.hand_over(first).await?;
        for (number, (file, arrived)) in self
            .snapshot
            .manifest()
            .files
            .iter()
            .zip(&self.arrived)
            .enumerate()
        {
            if *arrived >= file.size {
                continue;
            }
            let path = self.snapshot.path().join(&file.name);
            let opened = raft_time::spawn_blocking(move || File::open(path)).await;
            let opened = Arc::new(
                opened
                    .map_err(io::Error::other)
                    .and_then(|file| file)
                    .map_err(unreadable)?,
            );
            let mut offset = *arrived;
            while offset < file.size {
                let length = PIECE_BYTES.min(file.size - offset);
                let bytes = read(Arc::clone(&opened), offset, length).await?;
                let piece = SnapshotPiece {
                    file: u32::try_from(number).unwrap_or(u32::MAX),
                    offset,
                    bytes,
                    ..SnapshotPiece::default()
                };
                self.hand_over(piece).await?;
                offset += length;
            }
        }
        Ok(())
    }

    async fn hand_over(&self, piece: SnapshotPiece) -> Result<(), CallFailed> {
        match self.pieces.send_timeout(piece, PIECE_LIMIT).await {
            Ok(()) => Ok(()),
            Err(mpsc::error::SendTimeoutError::Timeout(_)) => Err(CallFailed::Silent(PIECE_LIMIT)),
            // The call has ended; its answer says why.
            Err(mpsc::error::SendTimeoutError::Closed(_)) => std::future::pending().await,
        }
    }
}

async fn read(file: Arc<File>, offset: u64, length: u64) -> Result<Bytes, CallFailed> {
    let read = raft_time::spawn_blocking(move || {
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, offset)?;
        Ok(Bytes::from(bytes))
    });
    read.await
        .map_err(io::Error::other)
        .and_then(|read| read)
        .map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> CallFailed {
    tonic::Status::data_loss(format!("the snapshot cannot be read: {error}")).into()
}
