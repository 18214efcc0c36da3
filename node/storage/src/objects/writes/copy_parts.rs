//! Writes a copy that is too large for one command as the parts of an upload.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use api_s3::port::Error;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use raft_machine::listed;
use raft_types::checksum::ChecksumScope;
use raft_types::commands::{AbortUpload, CommitPart, CopiedParts, CreateUpload, PartsDigest, UploadTarget};
use raft_types::records::Piece;
use raft_types::{Command, ETag, PartNumber, limits};

use crate::metadata::Metadata;
use crate::objects::encryption::rewrite::RewriteError;
use crate::objects::errors::execute_failed;
use crate::objects::transfers::copy_external::ObjectCopy;
use crate::objects::transfers::lost_copies::has_lost_piece;
use crate::objects::transfers::take_over::check_outcome;
use crate::objects::uploads::upload_id;

/// Eight blobs, so that one command can name 32 replicas of each. Unit tests use the smallest part.
const PART_SIZE: u64 = if cfg!(test) {
    limits::MIN_PART_SIZE
} else {
    8 * limits::BLOB_SIZE
};

pub(crate) struct WrittenParts {
    pub(crate) parts: CopiedParts,
    _upload: AbortOnDrop,
}

/// Frees the parts of a copy that fails or is cancelled. After the commit there is no upload left to abort.
struct AbortOnDrop {
    metadata: Metadata,
    target: UploadTarget,
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        let metadata = self.metadata.clone();
        let target = self.target.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                // If this fails, the job for stale uploads aborts it.
                let _ = metadata
                    .execute(Command::AbortUpload(AbortUpload { target }))
                    .await;
            });
        }
    }
}

impl ObjectCopy<'_> {
    /// Returns the parts, and the MD5 of all their bytes.
    pub(crate) async fn write_parts(
        &self,
        pieces: BoxStream<'static, Bytes>,
    ) -> Result<(WrittenParts, [u8; 16]), RewriteError> {
        let count = u16::try_from(self.object.size.div_ceil(PART_SIZE)).ok();
        let last = count
            .and_then(PartNumber::new)
            .ok_or(RewriteError::Impossible("it is larger than 78 TiB; split it"))?;
        let numbers: Vec<_> = (1..=last.get()).filter_map(PartNumber::new).collect();
        let upload = self.create_upload().await?;
        let splitter = Arc::new(Mutex::new(Splitter {
            pieces,
            rest: Bytes::new(),
            md5: Md5::new(),
        }));
        let mut digest = PartsDigest::new();
        let mut remaining = self.object.size;
        let mut written = Vec::new();
        for &number in &numbers {
            let size = remaining.min(PART_SIZE);
            let bytes = next_part(Arc::clone(&splitter), size);
            let blobs = self.write_part(&upload.target, number, bytes, size).await?;
            digest.add(number, &blobs);
            written.extend(blobs);
            remaining -= size;
        }
        if has_lost_piece(&upload.metadata.local(), &written)? {
            return Err(RewriteError::Impossible(
                "a part was lost while it was copied; run the transfer again",
            ));
        }
        let parts = CopiedParts {
            upload: upload.target.upload,
            listed: listed::encode(numbers),
            digest: digest.finish(),
        };
        let md5 = splitter.lock().md5.finalize_reset().into();
        Ok((
            WrittenParts {
                parts,
                _upload: upload,
            },
            md5,
        ))
    }

    async fn create_upload(&self) -> Result<AbortOnDrop, RewriteError> {
        let upload = AbortOnDrop {
            metadata: self.source.gateway.parts.metadata.clone(),
            target: UploadTarget {
                bucket: self.source.bucket,
                key: self.key.clone(),
                upload: upload_id::generate(raft_time::wall()).map_err(|_| Error::Internal)?,
            },
        };
        // A rebuild leaves the upload open, and completing it then restores the headers and metadata too.
        let command = Command::CreateUpload(Box::new(CreateUpload {
            target: upload.target.clone(),
            owner: None,
            headers: self.object.headers.clone(),
            metadata: self.object.metadata.clone(),
            storage_class: self.object.storage_class.clone(),
            algorithm: None,
            scope: ChecksumScope::Full,
            backends: Vec::new(),
            placement: self.object.placement,
        }));
        let outcome = upload.metadata.execute(command).await;
        check_outcome("CreateUpload", &outcome.map_err(execute_failed)?)?;
        Ok(upload)
    }

    async fn write_part(
        &self,
        target: &UploadTarget,
        number: PartNumber,
        bytes: BoxStream<'static, Bytes>,
        size: u64,
    ) -> Result<Vec<Piece>, RewriteError> {
        let gateway = &self.source.gateway;
        let body = gateway.body_from(bytes, size, None);
        let version = (target.bucket, self.key, self.object);
        let part = Some((target.upload, number));
        let body = Box::pin(gateway.write_again(version, self.bucket, part, None, body, 0)).await?;
        let mut pieces = Vec::new();
        for blob in &body.written.blobs {
            pieces.push(Piece {
                blob: blob.blob,
                length: blob.size,
            });
        }
        let command = Command::CommitPart(Box::new(CommitPart {
            target: target.clone(),
            number,
            written: body.written,
            size,
            etag: ETag::of_whole(body.digests.md5),
            checksums: Vec::new(),
        }));
        let outcome = body.attempts.commit(&gateway.parts.metadata, command).await;
        check_outcome("CommitPart", &outcome.map_err(execute_failed)?)?;
        Ok(pieces)
    }
}

/// Cuts one stream into consecutive parts.
struct Splitter {
    pieces: BoxStream<'static, Bytes>,
    /// The unread end of the last piece.
    rest: Bytes,
    md5: Md5,
}

impl Splitter {
    fn poll_piece(&mut self, context: &mut Context<'_>, remaining: &mut u64) -> Poll<Option<Bytes>> {
        if *remaining == 0 {
            return Poll::Ready(None);
        }
        if self.rest.is_empty() {
            let Some(piece) = ready!(self.pieces.poll_next_unpin(context)) else {
                return Poll::Ready(None);
            };
            self.md5.update(&piece);
            self.rest = piece;
        }
        let length = (self.rest.len() as u64).min(*remaining);
        *remaining -= length;
        Poll::Ready(Some(self.rest.split_to(length as usize)))
    }
}

fn next_part(splitter: Arc<Mutex<Splitter>>, mut remaining: u64) -> BoxStream<'static, Bytes> {
    stream::poll_fn(move |context| splitter.lock().poll_piece(context, &mut remaining)).boxed()
}
