//! Verifies a replica's stored bytes against the length and checksum in the blob's row. Needs no key.

use std::sync::Arc;

use bytes::Bytes;
use node_backend::{Backend, BackendKey, Error, ErrorKind, GetOptions, Operation, ReadBody, Result};
use node_crypto::Crc64Nvme;
use raft_types::BackendName;
use raft_types::checksum::Crc64;
use raft_types::records::BlobContent;

/// A replica being read. Its last piece comes only if all bytes were right, so a put that is fed from it never
/// completes with wrong ones.
#[derive(Debug)]
pub(super) struct CheckedBody {
    body: ReadBody,
    left: u64,
    found: Crc64Nvme,
    expected: Crc64,
    backend: Arc<BackendName>,
    key: BackendKey,
}

impl CheckedBody {
    pub(super) async fn open(backend: &dyn Backend, key: BackendKey, content: &BlobContent) -> Result<Self> {
        let body = backend.get(&key, GetOptions::default()).await?.body;
        let opened = Self {
            left: body.length(),
            body,
            found: Crc64Nvme::new(),
            expected: content.crc,
            backend: Arc::clone(backend.name()),
            key,
        };
        if opened.left != content.stored {
            return Err(opened.corrupt(format!(
                "found {} stored bytes, expected {}",
                opened.left, content.stored
            )));
        }
        Ok(opened)
    }

    /// The next piece; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>> {
        let Some(piece) = self.body.next().await.transpose()? else {
            return Ok(None);
        };
        self.check(&piece)?;
        Ok(Some(piece))
    }

    /// All of it in one piece.
    pub(super) async fn collect(mut self) -> Result<Bytes> {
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
        let (found, expected) = (self.found.value(), self.expected.0);
        Err(self.corrupt(format!(
            "checksum mismatch: found {found:016x}, expected {expected:016x}"
        )))
    }

    fn corrupt(&self, what: String) -> Error {
        Error::new(ErrorKind::corrupt(what), Operation::Get, &self.backend).with_key(&self.key)
    }
}
