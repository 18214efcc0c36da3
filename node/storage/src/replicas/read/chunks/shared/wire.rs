//! The messages between a reading node and a home. A connection carries one request at a time.
//!
//! ```text
//! get       1, blob id, first number: u64, count: u8
//! update    2, count: u8, then for each: blob id, number: u64, chunk
//! response  capacity: u64, count: u8, then for each: chunk
//! chunk     length: u32, bytes
//! ```
//!
//! Integers are big-endian. In an update, an empty chunk removes the entry. The response to an update has no chunks.
//! Each chunk is read into a buffer of its own, so that keeping one does not keep a whole message in memory.

use std::io;
use std::ops::Range;

use bytes::{BufMut, Bytes};
use raft_types::BlobId;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::replicas::ChunkStore;

const GET: u8 = 1;
const UPDATE: u8 = 2;

/// The most chunks in a message.
pub(super) const MAX_CHUNKS: usize = 64;

/// The longest chunk: the largest chunk size, and a margin for the tag.
pub(super) const MAX_CHUNK_BYTES: usize = (1 << 20) + 4096;

/// The most bytes of chunks in a message. It holds the longest chunk.
pub(super) const MAX_MESSAGE_BYTES: usize = 2 << 20;

/// A change to one entry.
pub(super) struct Update {
    pub(super) blob: BlobId,
    pub(super) number: u64,
    /// `None` removes the entry.
    pub(super) chunk: Option<Bytes>,
}

pub(super) enum Request {
    Get { blob: BlobId, numbers: Range<u64> },
    Update(Vec<Update>),
}

pub(super) struct Response {
    /// The capacity of the home's store.
    pub(super) capacity: u64,
    pub(super) chunks: Vec<Bytes>,
}

impl Update {
    pub(super) fn bytes(&self) -> usize {
        self.chunk.as_ref().map_or(0, Bytes::len)
    }

    pub(super) fn apply(self, store: &dyn ChunkStore) {
        match self.chunk {
            Some(chunk) => store.put(self.blob, self.number, chunk),
            None => store.remove(self.blob, self.number),
        }
    }
}

impl Request {
    /// The most chunks that the response may have.
    pub(super) fn wanted(&self) -> usize {
        match self {
            Self::Get { numbers, .. } => (numbers.end - numbers.start).min(MAX_CHUNKS as u64) as usize,
            Self::Update(_) => 0,
        }
    }

    /// The caller keeps an update within the limits of a message.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut message = Vec::new();
        match self {
            Self::Get { blob, numbers } => {
                message.put_u8(GET);
                message.put_slice(blob.as_bytes());
                message.put_u64(numbers.start);
                message.put_u8(self.wanted() as u8);
            }
            Self::Update(updates) => {
                message.reserve(updates.iter().map(|update| update.bytes() + 32).sum());
                message.put_u8(UPDATE);
                message.put_u8(updates.len() as u8);
                for update in updates {
                    message.put_slice(update.blob.as_bytes());
                    message.put_u64(update.number);
                    put_chunk(&mut message, update.chunk.as_deref().unwrap_or_default());
                }
            }
        }
        message
    }

    /// Reads the rest of the request whose first byte is `kind`.
    pub(super) async fn read(kind: u8, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        match kind {
            GET => {
                let blob = read_blob(stream).await?;
                let first = stream.read_u64().await?;
                let count = read_count(stream, MAX_CHUNKS).await?;
                let numbers = first..first.saturating_add(count as u64);
                Ok(Self::Get { blob, numbers })
            }
            UPDATE => {
                let mut updates = Vec::new();
                let mut space = MAX_MESSAGE_BYTES;
                for _ in 0..read_count(stream, MAX_CHUNKS).await? {
                    let blob = read_blob(stream).await?;
                    let number = stream.read_u64().await?;
                    let chunk = read_chunk(stream, &mut space).await?;
                    let chunk = (!chunk.is_empty()).then_some(chunk);
                    updates.push(Update { blob, number, chunk });
                }
                Ok(Self::Update(updates))
            }
            _ => Err(invalid(format!("unknown request {kind}"))),
        }
    }
}

impl Response {
    /// Leaves out the chunks from the first on that exceeds a limit.
    pub(super) fn encode(self) -> Vec<u8> {
        let mut bytes = 0;
        let mut count = 0;
        for chunk in self.chunks.iter().take(MAX_CHUNKS) {
            if chunk.len() > MAX_CHUNK_BYTES.min(MAX_MESSAGE_BYTES - bytes) {
                break;
            }
            bytes += chunk.len();
            count += 1;
        }
        let mut message = Vec::with_capacity(9 + 4 * count + bytes);
        message.put_u64(self.capacity);
        message.put_u8(count as u8);
        for chunk in self.chunks.iter().take(count) {
            put_chunk(&mut message, chunk);
        }
        message
    }

    pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin), wanted: usize) -> io::Result<Self> {
        let capacity = stream.read_u64().await?;
        let mut chunks = Vec::new();
        let mut space = MAX_MESSAGE_BYTES;
        for _ in 0..read_count(stream, wanted).await? {
            chunks.push(read_chunk(stream, &mut space).await?);
        }
        Ok(Self { capacity, chunks })
    }
}

pub(super) async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    stream.write_all(message).await?;
    stream.flush().await
}

fn put_chunk(message: &mut Vec<u8>, chunk: &[u8]) {
    message.put_u32(chunk.len() as u32);
    message.put_slice(chunk);
}

async fn read_blob(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<BlobId> {
    let mut id = [0_u8; 16];
    stream.read_exact(&mut id).await?;
    Ok(BlobId(id))
}

async fn read_count(stream: &mut (impl AsyncRead + Unpin), limit: usize) -> io::Result<usize> {
    let count = usize::from(stream.read_u8().await?);
    if count > limit {
        return Err(invalid(format!("{count} chunks exceed the limit of {limit}")));
    }
    Ok(count)
}

/// Takes the chunk's length from `space`, the bytes that the message may still have.
async fn read_chunk(stream: &mut (impl AsyncRead + Unpin), space: &mut usize) -> io::Result<Bytes> {
    let length = stream.read_u32().await? as usize;
    let limit = MAX_CHUNK_BYTES.min(*space);
    if length > limit {
        return Err(invalid(format!(
            "a chunk of {length} bytes exceeds the limit of {limit}"
        )));
    }
    *space -= length;
    let mut chunk = vec![0_u8; length];
    stream.read_exact(&mut chunk).await?;
    Ok(Bytes::from(chunk))
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}
