//! On-disk sorted catalog of the replicas and footers found on the backends.
//!
//! | table | key | value | kept for the next run |
//! |---|---|---|---|
//! | verified | backend, size, physical key | [`Inspected`] | yes: the bytes under a key never change |
//! | decoded | backend, size, physical key | nothing | yes |
//! | corrupt | backend, size, physical key | [`Inspected`] | no |
//! | undecoded | blob, address | backend, size, physical key | no |
//! | listed | blob, address | nothing | no |
//! | garbage | blob, address | the key of its garbage row | no |
//! | originals | bucket, transfer, key | the tag at the store | no |
//! | copies | blob, address | [`NewBlob`] with that one replica | no |
//! | shards | blob, address | [`ShardRow`] | no |
//! | footers | bucket, key, upload, part, order, first blob, index | the stored footer | no |

use bytes::Bytes;
use node_crypto::footer::FooterFacts;
use prost::Message;
use raft::Scratch;
use raft_types::commands::{NewBlob, NewShard};
use raft_types::keys::{GarbageKey, RowKey, TransferKey};
use raft_types::{AttemptAddress, BackendId, BlobId, BucketId, PhysicalKey, Record, limits};

use super::inspect::Inspected;
use super::{Forks, RebuildError};

const VERIFIED: u8 = 1;
const LISTED: u8 = 2;
const COPIES: u8 = 3;
const FOOTERS: u8 = 4;
const GARBAGE: u8 = 5;
const ORIGINALS: u8 = 6;
const SHARDS: u8 = 7;
const UNDECODED: u8 = 8;
const DECODED: u8 = 9;
const CORRUPT: u8 = 10;

#[derive(Clone, PartialEq, Eq, Message)]
struct ShardRow {
    /// A [`NewBlob`] without replicas.
    #[prost(bytes = "bytes", tag = "1")]
    blob: Bytes,
    /// A [`NewShard`].
    #[prost(bytes = "bytes", tag = "2")]
    shard: Bytes,
}

/// An attempt as a backend lists it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Listed {
    pub(crate) backend: BackendId,
    pub(crate) key: PhysicalKey,
    pub(crate) size: u64,
}

impl Listed {
    pub(crate) fn address(&self) -> AttemptAddress {
        AttemptAddress {
            backend: self.backend,
            incarnation: self.key.incarnation.counter,
            epoch: self.key.epoch,
            attempt: self.key.attempt,
        }
    }

    fn encode(&self) -> Vec<u8> {
        format!("{} {} {}", self.backend.0, self.size, self.key).into_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = std::str::from_utf8(bytes).ok()?.split(' ');
        Some(Self {
            backend: BackendId(fields.next()?.parse().ok()?),
            size: fields.next()?.parse().ok()?,
            key: fields.next()?.parse().ok()?,
        })
    }
}

/// The on-disk catalog. The module documentation lists its tables.
#[derive(Debug)]
pub(crate) struct Catalog(Scratch);

impl Catalog {
    /// Keeps from an earlier run only the results that do not depend on its backup or options.
    pub(crate) fn open(scratch: Scratch) -> Result<Self, RebuildError> {
        for table in [
            LISTED, COPIES, FOOTERS, GARBAGE, ORIGINALS, SHARDS, UNDECODED, CORRUPT,
        ] {
            scratch.clear(table)?;
        }
        Ok(Self(scratch))
    }

    pub(super) fn verified(&self, listed: &Listed) -> Result<Option<Inspected>, RebuildError> {
        let row = self.0.get(VERIFIED, &listed.encode())?;
        Ok(row.and_then(|row| Inspected::decode(row.as_slice()).ok()))
    }

    pub(super) fn add_verified(&self, listed: &Listed, inspected: &Inspected) -> Result<(), RebuildError> {
        Ok(self
            .0
            .put(VERIFIED, &listed.encode(), &inspected.encode_to_vec())?)
    }

    /// A shard whose footer and trailer are intact, but whose checksum is wrong.
    pub(super) fn corrupt(&self, listed: &Listed) -> Result<Option<Inspected>, RebuildError> {
        let row = self.0.get(CORRUPT, &listed.encode())?;
        Ok(row.and_then(|row| Inspected::decode(row.as_slice()).ok()))
    }

    pub(super) fn add_corrupt(&self, listed: &Listed, inspected: &Inspected) -> Result<(), RebuildError> {
        Ok(self
            .0
            .put(CORRUPT, &listed.encode(), &inspected.encode_to_vec())?)
    }

    pub(super) fn corrupt_shards(&self) -> impl Iterator<Item = Result<Listed, RebuildError>> {
        let rows = self.0.rows(CORRUPT, &[]);
        rows.map(|row| Listed::decode(&row?.0).ok_or(RebuildError::Lost("a shard")))
    }

    /// Whether a shard has passed a trial decode.
    pub(super) fn is_decoded(&self, listed: &Listed) -> Result<bool, RebuildError> {
        Ok(self.0.get(DECODED, &listed.encode())?.is_some())
    }

    pub(super) fn add_decoded(&self, listed: &Listed) -> Result<(), RebuildError> {
        Ok(self.0.put(DECODED, &listed.encode(), &[])?)
    }

    pub(super) fn add_undecoded(&self, listed: &Listed) -> Result<(), RebuildError> {
        let key = replica_key(listed.key.blob, &listed.address());
        Ok(self.0.put(UNDECODED, &key, &listed.encode())?)
    }

    /// The shards that await a trial decode, grouped by blob.
    pub(super) fn undecoded(&self) -> impl Iterator<Item = Result<Vec<Listed>, RebuildError>> {
        let rows = self.0.rows(UNDECODED, &[]);
        let mut files = rows
            .map(|row| Listed::decode(&row?.1).ok_or(RebuildError::Lost("a shard")))
            .peekable();
        std::iter::from_fn(move || {
            let first = match files.next()? {
                Ok(first) => first,
                Err(error) => return Some(Err(error)),
            };
            let mut group = vec![first];
            let blob = first.key.blob;
            while let Some(Ok(file)) = files.next_if(|next| matches!(next, Ok(file) if file.key.blob == blob))
            {
                group.push(file);
            }
            Some(Ok(group))
        })
    }

    pub(crate) fn is_listed(&self, blob: BlobId, address: &AttemptAddress) -> Result<bool, RebuildError> {
        Ok(self.0.get(LISTED, &replica_key(blob, address))?.is_some())
    }

    pub(crate) fn listed(&self, blob: BlobId) -> Result<Vec<AttemptAddress>, RebuildError> {
        let mut addresses = Vec::new();
        for row in self.0.rows(LISTED, &blob.0) {
            let address = <AttemptAddress as Record>::decode(Bytes::from(row?.0).slice(blob.0.len()..));
            addresses.push(address.map_err(|_| RebuildError::Lost("a listing"))?);
        }
        Ok(addresses)
    }

    pub(super) fn add_garbage(&self, key: &GarbageKey, address: &AttemptAddress) -> Result<(), RebuildError> {
        Ok(self
            .0
            .put(GARBAGE, &replica_key(key.blob, address), &key.to_bytes())?)
    }

    pub(super) fn garbage(
        &self,
        blob: BlobId,
        address: &AttemptAddress,
    ) -> Result<Option<GarbageKey>, RebuildError> {
        Ok(self
            .0
            .get(GARBAGE, &replica_key(blob, address))?
            .and_then(|key| GarbageKey::parse(&key).ok()))
    }

    pub(crate) fn add_original(
        &self,
        transfer: &TransferKey,
        key: &str,
        tag: &str,
    ) -> Result<(), RebuildError> {
        Ok(self.0.put(
            ORIGINALS,
            &[&transfer.to_bytes(), key.as_bytes()].concat(),
            tag.as_bytes(),
        )?)
    }

    /// The tag under which an original was listed; empty if its store lists none.
    pub(crate) fn original(
        &self,
        transfer: &TransferKey,
        key: &str,
    ) -> Result<Option<Vec<u8>>, RebuildError> {
        Ok(self
            .0
            .get(ORIGINALS, &[&transfer.to_bytes(), key.as_bytes()].concat())?)
    }

    pub(crate) fn add_listed(&self, listed: &Listed) -> Result<(), RebuildError> {
        self.add_all_listed(std::slice::from_ref(listed))
    }

    pub(crate) fn add_all_listed(&self, all: &[Listed]) -> Result<(), RebuildError> {
        let keys = all
            .iter()
            .map(|listed| replica_key(listed.key.blob, &listed.address()));
        Ok(self.0.put_keys(LISTED, &Vec::from_iter(keys))?)
    }

    pub(crate) fn add_replica(&self, listed: &Listed, copy: &NewBlob) -> Result<(), RebuildError> {
        Ok(self.0.put(
            COPIES,
            &replica_key(copy.blob, &listed.address()),
            &Record::encode(copy),
        )?)
    }

    pub(crate) fn add_shard(&self, blob: &NewBlob, shard: &NewShard) -> Result<(), RebuildError> {
        let row = ShardRow {
            blob: Record::encode(blob),
            shard: Record::encode(shard),
        };
        let key = replica_key(blob.blob, &shard.replica.address());
        Ok(self.0.put(SHARDS, &key, &row.encode_to_vec())?)
    }

    /// Whether any blob has [`shards`](Self::shards).
    pub(crate) fn has_shards(&self) -> Result<bool, RebuildError> {
        Ok(self.0.rows(SHARDS, &[]).next().transpose()?.is_some())
    }

    /// The shards that no backup knows, each with its description of the blob.
    pub(crate) fn shards(&self, blob: BlobId) -> Result<Vec<(NewBlob, NewShard)>, RebuildError> {
        let decode = |bytes: Bytes| {
            let row = <ShardRow as Message>::decode(bytes).ok()?;
            let described = <NewBlob as Record>::decode(row.blob).ok()?;
            Some((described, <NewShard as Record>::decode(row.shard).ok()?))
        };
        let mut shards = Vec::new();
        for row in self.0.rows(SHARDS, &blob.0) {
            shards.push(decode(Bytes::from(row?.1)).ok_or(RebuildError::Lost("a shard"))?);
        }
        Ok(shards)
    }

    /// A blob with the intact, matching replicas that `fits` accepts, one per backend.
    pub(crate) fn blob(
        &self,
        blob: BlobId,
        fits: impl Fn(&NewBlob) -> bool,
    ) -> Result<Option<NewBlob>, RebuildError> {
        let mut found: Option<NewBlob> = None;
        for row in self.0.rows(COPIES, &blob.0) {
            let copy = <NewBlob as Record>::decode(Bytes::from(row?.1));
            let copy = copy.map_err(|_| RebuildError::Lost("a copy"))?;
            match &mut found {
                _ if !fits(&copy) => {}
                None => found = Some(copy),
                Some(first) if first.crc == copy.crc => {
                    first.replicas.extend(copy.replicas);
                    // Replicas on the same backend are adjacent.
                    first.replicas.dedup_by_key(|replica| replica.backend);
                    first.replicas.truncate(limits::REPLICAS);
                }
                Some(_) => {}
            }
        }
        Ok(found)
    }

    pub(crate) fn add_footer(
        &self,
        bucket: BucketId,
        facts: &FooterFacts,
        forks: &Forks,
        stored: &[u8],
    ) -> Result<(), RebuildError> {
        Ok(self.0.put(FOOTERS, &footer_key(bucket, facts, forks), stored)?)
    }

    /// All distinct footers, grouped by key or part, then ordered by write (oldest first) and by blob.
    pub(crate) fn footers(&self) -> impl Iterator<Item = Result<(BucketId, Box<[u8]>), RebuildError>> {
        self.0.rows(FOOTERS, &[]).map(|row| {
            let (key, stored) = row?;
            let bucket = key.first_chunk().ok_or(RebuildError::Lost("a footer"))?;
            Ok((BucketId(u64::from_be_bytes(*bucket)), stored))
        })
    }
}

fn replica_key(blob: BlobId, address: &AttemptAddress) -> Vec<u8> {
    [&blob.0[..], &Record::encode(address)[..]].concat()
}

pub(crate) fn footer_key(bucket: BucketId, facts: &FooterFacts, forks: &Forks) -> Vec<u8> {
    let (incarnation, rank) = forks.rank_of_write(&facts.order);
    let (upload, part) = match &facts.upload {
        Some(part) => (part.upload_id.as_slice(), part.part_number),
        None => (&[][..], 0),
    };
    let key: [&[u8]; 11] = [
        &bucket.0.to_be_bytes(),
        facts.object_key.as_bytes(),
        // This byte never occurs in UTF-8.
        &[0xff],
        &upload.len().to_be_bytes(),
        upload,
        &part.to_be_bytes(),
        &incarnation.to_be_bytes(),
        &rank.to_be_bytes(),
        &facts.order.unix_ms.to_be_bytes(),
        facts.place.body.as_bytes(),
        &facts.place.index.to_be_bytes(),
    ];
    key.concat()
}
