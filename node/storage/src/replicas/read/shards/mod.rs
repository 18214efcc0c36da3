//! Reads the stored bytes of an erasure-coded blob from its shards.

mod cursor;
mod stream;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use node_backend::{Backend, BackendKey, Class, Error, ErrorKind, Operation};
use node_crypto::frame::{ChunkSize, Layout};
use node_crypto::shard::{ShardError, ShardLayout};
use raft_types::BlobId;
use raft_types::address::AttemptAddress;
use raft_types::records::{BlobContent, Coding, Replica, ReplicaState};

use super::reader::BlobReader;
use crate::replicas::attached::AttachedBackend;

pub use cursor::ShardCursor;
pub(crate) use stream::{ShardReadError, ShardStream};

/// One shard on a backend.
#[derive(Debug, Clone)]
pub struct ShardFile {
    index: usize,
    backend: Arc<dyn Backend>,
    key: BackendKey,
    /// Where to record its response times.
    attached: Option<Arc<AttachedBackend>>,
    /// Whether decoding from other shards is preferred to reading it.
    is_avoided: bool,
    /// Where to report it as suspect.
    reporter: Option<(Arc<BlobReader>, AttemptAddress)>,
}

impl ShardFile {
    pub fn new(index: usize, backend: Arc<dyn Backend>, key: BackendKey) -> Self {
        Self {
            index,
            backend,
            key,
            attached: None,
            is_avoided: false,
            reporter: None,
        }
    }

    fn corrupt(&self, what: String) -> Error {
        Error::new(ErrorKind::corrupt(what), Operation::Get, self.backend.name()).with_key(&self.key)
    }

    fn report(&mut self, blob: BlobId, error: &Error) {
        tracing::warn!(%blob, shard = self.index, error = error as &dyn std::error::Error, "failed to read a shard");
        if error.class() == Class::Suspect
            && let Some((reader, address)) = self.reporter.take()
        {
            reader.suspect(blob, address);
        }
    }
}

/// The layout of a blob's shards under `coding`.
///
/// # Errors
/// The blob's row is corrupt.
pub fn shard_layout(blob: BlobId, content: &BlobContent, coding: Coding) -> Result<ShardLayout, ShardError> {
    let footer_len = footer_len(content).ok_or(ShardError::Invalid("blob row"))?;
    let blob = node_crypto::BlobId(blob.0);
    ShardLayout::new(
        blob,
        coding.data.into(),
        coding.parity.into(),
        content.stored,
        footer_len,
    )
}

fn footer_len(content: &BlobContent) -> Option<u32> {
    let chunk = ChunkSize::from_log2(u8::try_from(content.frame.chunk_log2).ok()?)?;
    let plaintext_len = match &content.frame.compression {
        Some(compression) => compression.frames.iter().copied().map(u64::from).sum(),
        None => content.size,
    };
    let body_len = Layout::new(chunk, plaintext_len).ok()?.body_len();
    u32::try_from(content.stored.checked_sub(body_len)?).ok()
}

impl BlobReader {
    /// Reads `range` of a blob's stored bytes from those `replicas` that are shards of `coding`. Missing and corrupt
    /// shards are reported as suspect.
    ///
    /// # Errors
    /// The blob's row is corrupt.
    pub(crate) fn open_shards(
        self: &Arc<Self>,
        blob: BlobId,
        content: &BlobContent,
        coding: Coding,
        replicas: &[Replica],
        range: Range<u64>,
    ) -> Result<ShardStream, ShardError> {
        let layout = shard_layout(blob, content, coding)?;
        let mut shards = replicas.to_vec();
        shards.retain(|replica| replica.coding() == Some(coding));
        self.backends
            .read_order(&mut shards, layout.piece_len().min(range.end - range.start));
        let files = shards
            .iter()
            .filter_map(|replica| self.shard_file(blob, replica))
            .collect();
        Ok(ShardStream::new(layout, files, range))
    }

    /// `None` if this node has not attached the shard's backend.
    fn shard_file(self: &Arc<Self>, blob: BlobId, replica: &Replica) -> Option<ShardFile> {
        let address = replica.address();
        let (attached, key) = self.locate(blob, &address).ok()?;
        let is_present = replica.state == ReplicaState::Present;
        Some(ShardFile {
            index: replica.shard?.index.into(),
            backend: Arc::clone(&attached.backend),
            key,
            attached: Some(attached),
            is_avoided: !self.is_healthy(replica),
            reporter: is_present.then(|| (Arc::clone(self), address)),
        })
    }
}
