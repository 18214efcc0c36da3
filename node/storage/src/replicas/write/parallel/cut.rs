//! Decides whether a body is cut into blobs that are sent in parallel, and into which.

use node_crypto::compression::MAX_CONTENT_LEN;
use node_crypto::footer::MAX_FOOTER_LEN;
use raft_types::{BackendId, BucketName, limits};

use crate::replicas::attached::Backends;
use crate::replicas::extra_requests::ExtraRefusal;
use crate::replicas::placement::route::WriteRoute;
use crate::replicas::write::writer::BlobWriter;

/// The most blobs of one body that are in flight.
const WINDOW: usize = 4;

/// How a body is cut.
#[derive(Debug)]
pub(crate) struct BodyCut {
    /// The plaintext length of every blob but the last, which may be a few chunks shorter.
    pub(crate) blob_bytes: u64,
    pub(super) count: usize,
    /// The number of blobs in flight, and of buffers.
    pub(super) window: usize,
    /// The memory of one blob in flight: its stored bytes, and what its puts may still hold after the quorum.
    pub(super) buffer_bytes: u64,
    /// The memory for receiving the body, and one buffer. Even a slow client keeps it.
    pub(crate) kept_memory: u64,
    /// The backends that receive the blobs if none fails.
    pub(super) providers: Vec<BackendId>,
}

impl BodyCut {
    /// The memory of all buffers but one.
    pub(crate) fn extra_memory(&self) -> u64 {
        (self.window as u64 - 1) * self.buffer_bytes
    }
}

impl BlobWriter {
    /// Cuts a body of `length` bytes into equal blobs of whole chunks, unless it must be written as it is.
    pub(crate) fn cut(
        &self,
        backends: &Backends,
        route: &mut WriteRoute,
        bucket: &BucketName,
        length: u64,
    ) -> Result<BodyCut, ExtraRefusal> {
        let sizes = backends.extra_requests().sizes();
        let longest = sizes.cut_blob.min(self.blob_bytes());
        // A compressed body must be one blob.
        let may_be_compressed = route.compression.is_some() && length <= MAX_CONTENT_LEN;
        if length <= sizes.cut_above.max(longest) || length > sizes.cut_up_to || may_be_compressed {
            return Err(ExtraRefusal::NotApplicable);
        }

        let equal_share = length.div_ceil(length.div_ceil(longest));
        let blob_bytes = equal_share.next_multiple_of(self.chunk_bytes()).min(longest);
        let count = length.div_ceil(blob_bytes) as usize;
        let last_bytes = length - (count as u64 - 1) * blob_bytes;
        let providers = route.providers_for_cut(bucket, blob_bytes)?;

        let attempts = count * route.most_attempts_per_blob(bucket);
        if count > limits::INLINE_BLOBS || attempts > limits::ATTEMPTS {
            return Err(ExtraRefusal::NotApplicable);
        }

        // `erasure_min_size` applies to blobs, so cutting must not take the object below it.
        let policy = backends.policy();
        let mut coded = policy
            .classes
            .defined
            .values()
            .filter(|class| class.coding.is_some());
        if coded.any(|class| last_bytes < class.min_size && class.min_size <= route.stored_bytes()) {
            return Err(ExtraRefusal::NotApplicable);
        }

        // The tags of the smallest chunks add a 256th.
        let stored = blob_bytes + blob_bytes / 128 + u64::from(MAX_FOOTER_LEN);
        let buffer_bytes = stored + route.factor() as u64 * self.put_memory();
        Ok(BodyCut {
            blob_bytes,
            count,
            window: count.min(WINDOW),
            buffer_bytes,
            kept_memory: self.memory_for(length, 0) + buffer_bytes,
            providers,
        })
    }
}
