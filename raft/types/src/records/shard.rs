//! Shards of erasure-coded blobs, and the rule that decides whether a blob can be recovered.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{BlobRecord, Replica, ReplicaState};
use crate::checksum::Crc64;
use crate::codec::record;
use crate::limits;

record! {
    /// The parameters of a Reed-Solomon code, written `k+m`.
    #[derive(Copy, Hash, PartialOrd, Ord)]
    pub struct Coding {
        /// k: the number of data shards. Any k distinct shards recover the blob.
        1 => data: u8,
        /// m: the number of parity shards.
        2 => parity: u8,
    }
}

impl Coding {
    /// k + m.
    pub fn shards(self) -> usize {
        usize::from(self.data) + usize::from(self.parity)
    }

    /// Whether k is at least 2, m at least 1, and their sum at most [`limits::SHARDS`].
    pub fn is_valid(self) -> bool {
        self.data >= 2 && self.parity >= 1 && self.shards() <= limits::SHARDS
    }
}

impl fmt::Display for Coding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}+{}", self.data, self.parity)
    }
}

record! {
    /// Describes a replica that holds one shard instead of the whole blob.
    #[derive(Copy)]
    pub struct Shard {
        /// The code that produced it.
        1 => coding: Coding,
        /// Its position, from 0. Data shards come first.
        2 => index: u8,
        /// Length of the shard file in bytes.
        3 => stored: u64,
        /// Checksum of the shard file.
        4 => crc: Crc64,
    }
}

impl Shard {
    /// Whether the coding is valid and has this index.
    pub fn is_valid(&self) -> bool {
        self.coding.is_valid() && usize::from(self.index) < self.coding.shards()
    }
}

impl BlobRecord {
    /// Whether the `usable` replicas include a whole one, or k distinct shards of one coding. Replicas that are being
    /// removed never count.
    pub fn is_recoverable(&self, usable: impl Fn(&Replica) -> bool) -> bool {
        self.redundancy_of(usable) > 0
    }

    /// The number of whole replicas that the present ones are worth: k distinct shards count as one, and each further
    /// index as another. Whole replicas and codings may share backends, so the best of them counts, not their sum.
    pub fn redundancy(&self) -> usize {
        self.redundancy_of(|replica| replica.state == ReplicaState::Present)
    }

    fn redundancy_of(&self, usable: impl Fn(&Replica) -> bool) -> usize {
        let counts = |replica: &&Replica| replica.state != ReplicaState::Removing && usable(replica);
        let mut whole = 0;
        let mut indexes = BTreeMap::<Coding, BTreeSet<u8>>::new();
        for replica in self.replicas.iter().filter(counts) {
            if let Some(shard) = replica.shard {
                indexes.entry(shard.coding).or_default().insert(shard.index);
            } else {
                whole += 1;
            }
        }
        indexes
            .iter()
            .map(|(coding, indexes)| (indexes.len() + 1).saturating_sub(usize::from(coding.data)))
            .fold(whole, usize::max)
    }
}
