//! The protocol between the leader and a worker: protobuf messages, each after its length in two bytes.
//!
//! A connection carries one [`Request`] at a time, and the worker responds with [`Report`]s. After `Progress` and
//! `Written` it waits for an empty message, which permits it to continue.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use prost::{Enumeration, Message};
use raft::PeerStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Request {
    /// The leader's incarnation counter.
    #[prost(uint32, tag = "1")]
    pub(super) incarnation: u32,
    #[prost(string, tag = "2")]
    pub(super) blob: String,
    /// An encoded `BlobContent`. The worker may not have applied the blob's row yet.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) content: Bytes,
    /// The encoded `AttemptAddress` of the replica to read.
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) source: Bytes,
    /// The backend to copy to. Without it, the source is only verified.
    #[prost(uint32, optional, tag = "5")]
    pub(super) target: Option<u32>,
    /// An encoded `Shard`, if the source is one. Then `content` has the shard's length and checksum. Shards exist only
    /// at a feature level at which every node reads this field.
    #[prost(bytes = "bytes", optional, tag = "6")]
    pub(super) shard: Option<Bytes>,
    /// Replaces all fields but `incarnation` and `content`. An older worker fails the request for its empty `blob`.
    #[prost(message, optional, tag = "7")]
    pub(super) coding: Option<CodingRequest>,
}

/// The wire form of [`CodingWork`](super::CodingWork). Byte fields hold encoded records.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct CodingRequest {
    #[prost(string, tag = "1")]
    pub(super) blob: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) coding: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) sources: Vec<Bytes>,
    #[prost(message, repeated, tag = "4")]
    pub(super) targets: Vec<ShardTarget>,
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub(super) siblings: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct ShardTarget {
    #[prost(uint32, tag = "1")]
    pub(super) index: u32,
    #[prost(uint32, tag = "2")]
    pub(super) backend: u32,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Report {
    #[prost(enumeration = "Status", tag = "1")]
    pub(super) status: i32,
    /// Bytes read since the previous report.
    #[prost(uint64, tag = "2")]
    pub(super) bytes: u64,
    /// With `Done`, the encoded `AttemptAddress` of the verified or added replica.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) replica: Bytes,
    /// With `Failed`, the cause.
    #[prost(string, tag = "4")]
    pub(super) cause: String,
    /// With `Done` for a [`CodingRequest`], the encoded `AttemptAddress` of each added shard.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub(super) shards: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub(super) enum Status {
    /// The worker failed, and closes the connection. An unknown status reads as this one.
    Failed = 0,
    Progress = 1,
    /// The new replica is confirmed on the target, but not committed.
    Written = 2,
    Done = 3,
    /// The worker is healthy, but the source seems damaged, the target is over quota or draining, or the commit was rejected.
    Declined = 4,
}

impl Report {
    pub(super) fn new(status: Status) -> Self {
        Self {
            status: status as i32,
            ..Self::default()
        }
    }
}

/// Must not be used again after an error, which may leave half a message in the stream.
pub(super) struct Connection {
    pub(super) stream: PeerStream,
    /// The timeout for each message.
    pub(super) timeout: Duration,
}

impl Connection {
    pub(super) async fn send<M: Message>(&mut self, message: &M) -> io::Result<()> {
        let length = u16::try_from(message.encoded_len())
            .map_err(|_| io::Error::other("the message exceeds 65,535 bytes"))?;
        let mut frame = length.to_be_bytes().to_vec();
        frame.extend(message.encode_to_vec());
        let stream = &mut self.stream.io;
        let write = async move {
            stream.write_all(&frame).await?;
            stream.flush().await
        };
        timeout(self.timeout, write).await?
    }

    pub(super) async fn receive<M: Message + Default>(&mut self) -> io::Result<M> {
        let stream = &mut self.stream.io;
        let read = async move {
            let length = stream.read_u16().await?;
            let mut frame = vec![0_u8; usize::from(length)];
            stream.read_exact(&mut frame).await?;
            M::decode(Bytes::from(frame)).map_err(io::Error::other)
        };
        timeout(self.timeout, read).await?
    }
}
