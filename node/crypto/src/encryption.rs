//! The encryption mode for bodies, as a type that forces callers to choose explicitly.

use std::sync::Arc;

use crate::chunk::{ChunkSize, EncryptionDisabled, Sealer};
use crate::keys::{self, Keyring};
use crate::{BlobId, BucketId};

/// How new bodies are written. Has no default.
#[derive(Debug, Clone)]
pub enum Encryption {
    /// Suite 1 under the bucket's active key. Never falls back to plaintext.
    Enabled(Arc<Keyring>),
    /// Suite 0.
    Disabled(EncryptionDisabled),
}

impl Encryption {
    /// Returns a sealer for one new blob of a bucket. Generates a data key if encryption is enabled.
    ///
    /// # Errors
    /// The bucket's active key is missing or locked on this node, or the random number generator failed.
    pub fn sealer(&self, bucket: BucketId, blob: BlobId, chunk: ChunkSize) -> Result<Sealer, keys::Error> {
        match self {
            Self::Enabled(keyring) => keyring.sealer(bucket, blob, chunk),
            Self::Disabled(disabled) => Ok(Sealer::clear(blob, chunk, *disabled)),
        }
    }
}
