//! Reads a blob as stripes of k data blocks, from one whole replica or from exactly k shards.
//!
//! There is no failover: a trial decode must prove the shards that it was given, and the planner chooses other sources
//! after a failure. Memory use is a few blocks per source, whatever the blob's length.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use node_backend::{ByteRange, GetOptions, ReadBody};
use node_crypto::footer::{MAX_FOOTER_LEN, Trailer};
use node_crypto::shard::{SHARD_TRAILER_LEN, ShardLayout, StripeDecoder};
use raft_types::AttemptAddress;
use raft_types::records::{Coding, Replica};

use super::coding::CodingError;
use super::transfer::{Transfer, file_of};
use crate::jobs::JobError;
use crate::replicas::CheckedBody;

pub(super) struct Stripes {
    pub(super) layout: ShardLayout,
    /// The length of each shard.
    pub(super) shard_len: u64,
    inputs: Vec<Input>,
    origin: Origin,
}

enum Origin {
    Replica { footer: Bytes },
    Shards(Box<StripeDecoder>),
}

/// One shard, or the range of a replica that becomes one.
struct Input {
    address: AttemptAddress,
    index: u8,
    body: InputBody,
    /// The offsets that have not been taken yet.
    left: Range<u64>,
    buffered: Bytes,
}

enum InputBody {
    Range(Box<ReadBody>),
    Shard(Box<CheckedBody>),
}

impl Stripes {
    pub(super) async fn of_replica(
        transfer: &Transfer<'_>,
        address: AttemptAddress,
        coding: Coding,
    ) -> Result<Self, CodingError> {
        let failed = |error| CodingError::Source(address, error);
        let layout = layout(transfer, coding)?;
        let footer = read_footer(transfer, address).await.map_err(failed)?;
        let mut inputs = Vec::new();
        for index in 0..coding.data {
            let left = layout.piece(index);
            let body = open_range(transfer, address, left.clone())
                .await
                .map_err(failed)?;
            inputs.push(Input {
                address,
                index,
                body: InputBody::Range(Box::new(body)),
                left,
                buffered: Bytes::new(),
            });
        }
        Ok(Self {
            layout,
            shard_len: layout.shard_len(footer.len() as u64),
            inputs,
            origin: Origin::Replica { footer },
        })
    }

    pub(super) async fn of_shards(transfer: &Transfer<'_>, shards: &[Replica]) -> Result<Self, CodingError> {
        let first = shards.first().and_then(|replica| replica.shard);
        let first = first.ok_or_else(|| CodingError::Undecodable("no shard was given".to_owned()))?;
        let layout = layout(transfer, first.coding)?;
        let mut inputs = Vec::new();
        for replica in shards {
            let Some(shard) = replica.shard else { continue };
            let address = replica.address();
            let opened = transfer
                .open_file(address, &file_of(transfer.content, replica))
                .await;
            let body = opened.map_err(|error| CodingError::Source(address, error))?;
            inputs.push(Input {
                address,
                index: shard.index,
                body: InputBody::Shard(Box::new(body)),
                left: 0..shard.stored,
                buffered: Bytes::new(),
            });
        }
        Ok(Self {
            layout,
            shard_len: first.stored,
            inputs,
            origin: Origin::Shards(Box::new(StripeDecoder::new(layout)?)),
        })
    }

    /// The padded data blocks of the next stripe, whose number is `stripe`.
    pub(super) async fn read(
        &mut self,
        transfer: &Transfer<'_>,
        stripe: u64,
    ) -> Result<Vec<Bytes>, CodingError> {
        let layout = self.layout;
        match &mut self.origin {
            Origin::Replica { footer } => {
                let length = layout.block_len(stripe);
                let footer_start = transfer.content.stored - footer.len() as u64;
                let mut blocks = Vec::new();
                for input in &mut self.inputs {
                    let start = input.left.start;
                    let mut block = input.take(length).await?;
                    // The footer was read separately, so the blob's checksum does not cover it.
                    if !overlap_matches(&block, start, footer, footer_start) {
                        return Err(input.corrupt(transfer, "two reads of the footer differ".to_owned()));
                    }
                    block.resize(length, 0);
                    blocks.push(block.freeze());
                }
                Ok(blocks)
            }
            Origin::Shards(decoder) => {
                let mut blocks = Vec::new();
                for input in &mut self.inputs {
                    let framed = input.take(layout.framed_len(stripe)).await?;
                    let opened = layout.open_block(input.index, stripe, framed.freeze());
                    let block = opened.map_err(|error| input.corrupt(transfer, error.to_string()))?;
                    blocks.push((input.index, block));
                }
                Ok(decoder.decode(&blocks)?)
            }
        }
    }

    /// Returns the blob's footer. Reads each shard to its end, which checks its checksum.
    pub(super) async fn finish(mut self) -> Result<Bytes, CodingError> {
        if let Origin::Replica { footer } = &self.origin {
            return Ok(footer.clone());
        }
        let mut tail = BytesMut::new();
        for input in &mut self.inputs {
            tail = input.take(MAX_FOOTER_LEN as usize + SHARD_TRAILER_LEN).await?;
            if !input.left.is_empty() {
                return Err(CodingError::Undecodable(format!(
                    "shard {} is too long",
                    input.index
                )));
            }
        }
        tail.truncate(tail.len().saturating_sub(SHARD_TRAILER_LEN));
        Ok(tail.freeze())
    }
}

impl Input {
    /// The next `length` bytes; fewer only at the end.
    async fn take(&mut self, length: usize) -> Result<BytesMut, CodingError> {
        let mut taken = BytesMut::with_capacity(length);
        while taken.len() < length {
            if self.buffered.is_empty() {
                let next = match &mut self.body {
                    _ if self.left.is_empty() => break,
                    InputBody::Range(body) => body.next().await.transpose(),
                    InputBody::Shard(body) => body.next().await,
                };
                let Some(piece) = next.map_err(|error| CodingError::Source(self.address, error.into()))?
                else {
                    break;
                };
                self.buffered = piece;
            }
            let count = self.buffered.len().min(length - taken.len());
            taken.extend_from_slice(&self.buffered.split_to(count));
            self.left.start += count as u64;
        }
        Ok(taken)
    }

    fn corrupt(&self, transfer: &Transfer<'_>, what: String) -> CodingError {
        CodingError::Source(self.address, transfer.corrupt(self.address, what))
    }
}

fn layout(transfer: &Transfer<'_>, coding: Coding) -> Result<ShardLayout, CodingError> {
    let content = transfer.content;
    Ok(ShardLayout::new(
        transfer.blob.0,
        coding.data,
        coding.parity,
        content.stored,
        content.crc.0,
    )?)
}

async fn open_range(
    transfer: &Transfer<'_>,
    address: AttemptAddress,
    range: Range<u64>,
) -> Result<ReadBody, JobError> {
    if range.is_empty() {
        return Ok(ReadBody::from_bytes(Bytes::new()));
    }
    let (attached, key) = transfer.locate(address)?;
    let range = ByteRange::new(range.start, range.end - range.start);
    let download = attached.backend.get(&key, GetOptions { range }).await?;
    let found = download.head.size;
    let stored = transfer.content.stored;
    if found != stored {
        return Err(transfer.corrupt(address, format!("found {found} stored bytes, expected {stored}")));
    }
    Ok(download.body)
}

async fn read_footer(transfer: &Transfer<'_>, address: AttemptAddress) -> Result<Bytes, JobError> {
    let stored = transfer.content.stored;
    let range = stored.saturating_sub(MAX_FOOTER_LEN.into())..stored;
    let tail = open_range(transfer, address, range).await?.collect().await?;
    let trailer = Trailer::parse(&tail).map_err(|error| transfer.corrupt(address, error.to_string()))?;
    Ok(tail.slice(tail.len().saturating_sub(trailer.footer_len() as usize)..))
}

/// Whether two ranges of one file agree where they overlap.
fn overlap_matches(one: &[u8], one_start: u64, other: &[u8], other_start: u64) -> bool {
    let one = one.iter().skip(other_start.saturating_sub(one_start) as usize);
    let other = other.iter().skip(one_start.saturating_sub(other_start) as usize);
    one.zip(other).all(|(one, other)| one == other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_overlap_is_compared() {
        assert!(overlap_matches(b"abcd", 0, b"cdef", 2));
        assert!(overlap_matches(b"ef", 4, b"cdef", 2));
        assert!(overlap_matches(b"ab", 0, b"cdef", 2));
        assert!(!overlap_matches(b"abcX", 0, b"cdef", 2));
    }
}
