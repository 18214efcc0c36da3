//! Verifies a replica's stored bytes against the length and checksum in the blob's row. Needs no key.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use node_backend::{
    Backend, BackendKey, ByteRange, Download, Error, ErrorKind, GetOptions, Operation, ReadBody, Result,
};
use node_crypto::Crc64Nvme;
use raft_types::BackendName;
use raft_types::checksum::Crc64;
use raft_types::records::BlobContent;

/// Bytes per get of a stepwise read.
const STEP: u64 = 64 << 10;

/// A replica being read. Its last piece comes only if all bytes were right, so a put that is fed from it never
/// completes with wrong ones.
#[derive(Debug)]
pub(crate) struct CheckedBody {
    body: ReadBody,
    left: u64,
    found: Crc64Nvme,
    expected: Crc64,
    backend: Arc<BackendName>,
    key: BackendKey,
}

impl CheckedBody {
    pub(crate) async fn open(backend: &dyn Backend, key: BackendKey, content: &BlobContent) -> Result<Self> {
        Self::open_stored(backend, key, content.stored, content.crc).await
    }

    pub(crate) async fn open_stored(
        backend: &dyn Backend,
        key: BackendKey,
        stored: u64,
        expected: Crc64,
    ) -> Result<Self> {
        // The range tells the meter the length in advance.
        let range = ByteRange::new(0, stored);
        let Download { head, body } = backend.get(&key, GetOptions { range }).await?;
        let opened = Self {
            left: body.length(),
            body,
            found: Crc64Nvme::new(),
            expected,
            backend: Arc::clone(backend.name()),
            key,
        };
        if head.size != stored {
            return Err(opened.corrupt(format!("found {} stored bytes, expected {stored}", head.size)));
        }
        Ok(opened)
    }

    /// Reads with one small get at a time, so that neither this node nor the disk's node buffers later bytes.
    pub(crate) fn stepwise(backend: Arc<dyn Backend>, key: BackendKey, stored: u64, expected: Crc64) -> Self {
        let name = Arc::clone(backend.name());
        let source = key.clone();
        let pieces = stream::iter((0..stored).step_by(STEP as usize)).then(move |offset| {
            let backend = Arc::clone(&backend);
            let key = source.clone();
            let range = ByteRange::new(offset, STEP.min(stored - offset));
            async move {
                let download = backend.get(&key, GetOptions { range }).await?;
                download.body.collect().await
            }
        });
        Self {
            body: ReadBody::from_stream(stored, Box::pin(pieces), &name, &key),
            left: stored,
            found: Crc64Nvme::new(),
            expected,
            backend: name,
            key,
        }
    }

    /// The next piece; `None` after the last.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        let Some(piece) = self.body.next().await.transpose()? else {
            return Ok(None);
        };
        self.check(&piece)?;
        Ok(Some(piece))
    }

    /// All of it in one piece.
    pub(crate) async fn collect(mut self) -> Result<Bytes> {
        let body = std::mem::replace(&mut self.body, ReadBody::from_bytes(Bytes::new()));
        let bytes = body.collect().await?;
        self.check(&bytes)?;
        Ok(bytes)
    }

    fn check(&mut self, piece: &[u8]) -> Result<()> {
        self.found.update(piece);
        // A `ReadBody` gives exactly its length, or fails.
        self.left = self.left.saturating_sub(piece.len() as u64);
        if self.left > 0 || self.found.value() == self.expected.0 {
            return Ok(());
        }
        let found = self.found.value();
        let expected = self.expected.0;
        Err(self.corrupt(format!(
            "checksum mismatch: found {found:016x}, expected {expected:016x}"
        )))
    }

    fn corrupt(&self, what: String) -> Error {
        Error::new(ErrorKind::corrupt(what), Operation::Get, &self.backend).with_key(&self.key)
    }
}
