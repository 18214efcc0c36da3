//! Compresses a body in memory before it is written, because backends need the stored length first.
//!
//! A frame may hold its bytes unchanged, so compression can stop after any frame. The rest of the body is then streamed.
//! While it waits for the client, compression holds only the frames. It takes zstd's memory for one frame at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use api_s3::port::{BodyError, ChecksumAlgorithm, Digests, VerifiedBody};
use bytes::{Bytes, BytesMut};
use node_backend::Taken;
use node_common::{CompressionSettings, names};
use node_crypto::compression::{Compressor, FRAME_LEN, FrameIndex, MAX_CONTENT_LEN, may_shrink};
use raft_types::BlobId;

use crate::objects::gateway::Gateway;
use crate::replicas::{WriteError, WriteMemory};

/// A body whose beginning may have been replaced by compressed frames. Its digests describe the client's bytes.
pub(crate) struct FramedBody<B> {
    frames: VecDeque<Bytes>,
    /// Bytes that were read beyond the last frame.
    rest: Bytes,
    body: B,
    /// By how many bytes the frames are shorter than their content.
    saved: u64,
}

impl Gateway {
    /// Compresses `body`, of which nothing has been read. Returns its index if it shrank.
    pub(crate) async fn compress<B: VerifiedBody>(
        &self,
        user: &Arc<str>,
        body: &mut FramedBody<B>,
        memory: &WriteMemory,
        settings: CompressionSettings,
    ) -> Result<Option<FrameIndex>, WriteError> {
        let length = body.length();
        let reason = if length < settings.min_size.max(1) {
            "too_small"
        } else if length > MAX_CONTENT_LEN.min(self.parts.writer.blob_bytes()) {
            "too_large"
        } else {
            let take = |bytes: u64| self.parts.budget.take_for_compression(user, bytes);
            if body.compress(settings.level, memory, take).await? {
                "incompressible"
            } else {
                "no_memory"
            }
        };
        if body.saved == 0 {
            metrics::counter!(names::COMPRESSION_BODIES, "result" => reason).increment(1);
            return Ok(None);
        }
        metrics::counter!(names::COMPRESSION_BODIES, "result" => "compressed").increment(1);
        metrics::counter!(names::COMPRESSION_SAVED).increment(body.saved);
        body.index().map(Some)
    }
}

impl<B: VerifiedBody> FramedBody<B> {
    pub(crate) fn new(body: B) -> Self {
        Self {
            frames: VecDeque::new(),
            rest: Bytes::new(),
            body,
            saved: 0,
        }
    }

    /// Compresses frames until the body ends or most frames did not shrink. Returns `false` if it stopped earlier,
    /// because `take` granted no memory.
    async fn compress(
        &mut self,
        level: i32,
        memory: &WriteMemory,
        take: impl Fn(u64) -> Option<Taken> + Send + Sync,
    ) -> Result<bool, WriteError> {
        let length = self.body.length();
        let mut unchanged = 0;
        for index in 0..length.div_ceil(FRAME_LEN) {
            let content_len = content_in(length, index);
            let Some(mut grant) = take(content_len as u64) else {
                return Ok(false);
            };
            let mut frame = self.read(content_len, memory).await?;
            if may_shrink(&frame) {
                let compressor = Compressor::new(level);
                let Some(workspace) = take(compressor.memory_for(content_len as u64)) else {
                    self.frames.push_back(grant.attach(frame));
                    return Ok(false);
                };
                frame = compress_frame(compressor, frame).await?;
                drop(workspace);
                grant = take(frame.len() as u64).unwrap_or(grant);
            }
            self.saved += (content_len - frame.len()) as u64;
            unchanged += usize::from(frame.len() == content_len);
            self.frames.push_back(grant.attach(frame));
            if 2 * unchanged > self.frames.len() {
                break;
            }
        }
        Ok(true)
    }

    /// The next `length` bytes, copied so that they do not keep the connection's buffers in memory.
    async fn read(&mut self, length: usize, memory: &WriteMemory) -> Result<Bytes, BodyError> {
        let mut content = BytesMut::with_capacity(length);
        while content.len() < length {
            if self.rest.is_empty() {
                let piece = memory.receive(&mut self.body, || ()).await?;
                self.rest = piece.ok_or(BodyError::Incomplete)?;
            }
            let available = self.rest.len().min(length - content.len());
            content.extend_from_slice(&self.rest.split_to(available));
        }
        Ok(content.freeze())
    }

    /// The lengths of the frames in memory and of the unchanged frames after them.
    fn index(&self) -> Result<FrameIndex, WriteError> {
        let length = self.body.length();
        let lengths = (0..length.div_ceil(FRAME_LEN)).map(|index| {
            let frame = self.frames.get(index as usize);
            frame.map_or(content_in(length, index), Bytes::len) as u32
        });
        FrameIndex::new(length, lengths.collect()).ok_or_else(|| internal("invalid frame lengths"))
    }
}

impl<B: VerifiedBody> VerifiedBody for FramedBody<B> {
    fn length(&self) -> u64 {
        self.body.length() - self.saved
    }

    fn declared_checksum(&self) -> Option<ChecksumAlgorithm> {
        self.body.declared_checksum()
    }

    fn compute_checksum(&mut self, algorithm: ChecksumAlgorithm) {
        self.body.compute_checksum(algorithm);
    }

    fn allow_read_ahead(&mut self, is_allowed: bool) {
        self.body.allow_read_ahead(is_allowed);
    }

    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        if let Some(frame) = self.frames.pop_front() {
            return Ok(Some(frame));
        }
        if !self.rest.is_empty() {
            return Ok(Some(std::mem::take(&mut self.rest)));
        }
        self.body.next().await
    }

    fn finish(self) -> impl Future<Output = Result<Digests, BodyError>> + Send {
        self.body.finish()
    }
}

/// Client bytes in frame `index` of a body of `length` bytes.
fn content_in(length: u64, index: u64) -> usize {
    (length - index * FRAME_LEN).min(FRAME_LEN) as usize
}

/// Makes the frame for `content` on a blocking thread.
async fn compress_frame(mut compressor: Compressor, content: Bytes) -> Result<Bytes, WriteError> {
    let task = raft_time::spawn_blocking(move || compressor.compress(&content).map_or(content, Bytes::from));
    task.await.map_err(|error| internal(&error.to_string()))
}

fn internal(cause: &str) -> WriteError {
    WriteError::Internal {
        blob: BlobId([0; 16]),
        what: format!("compression failed: {cause}"),
    }
}
