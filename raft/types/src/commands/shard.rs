use super::NewReplica;
use crate::address::{AttemptAddress, BlobAttempt};
use crate::codec::record;
use crate::ids::BlobId;
use crate::records::Shard;

record! {
    /// Adds verified shards to a live blob, all or none. A backend holds one present shard per coding. An index may be
    /// present on several backends, as it is during a move.
    pub struct AddShards {
        /// The blob.
        1 => blob: BlobId,
        /// 1 to [`limits::SHARDS`](crate::limits::SHARDS) shards.
        2 => shards: Vec<NewShard>,
    }
}

impl AddShards {
    /// The attempts by which the shards were written.
    pub fn attempts(&self) -> Vec<BlobAttempt> {
        self.shards
            .iter()
            .map(|new| new.replica.attempt(self.blob, new.shard.stored))
            .collect()
    }
}

record! {
    /// A shard that was written and verified.
    pub struct NewShard {
        /// Where it is stored.
        1 => replica: NewReplica,
        /// What it holds.
        2 => shard: Shard,
    }
}

record! {
    /// Moves a whole replica or a shard of a live blob into `garbage`. Rejected unless the other present replicas can
    /// recover the blob.
    pub struct RetireReplica {
        /// The blob.
        1 => blob: BlobId,
        /// The replica, present or suspect.
        2 => address: AttemptAddress,
        /// The replicas that the proposer relies on, at most [`limits::REPLICAS`](crate::limits::REPLICAS). Rejected
        /// unless all of them remain present.
        3 => keep: Vec<AttemptAddress>,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checksum::Crc64;
    use crate::codec::Record;
    use crate::commands::Command;
    use crate::ids::{Attempt, BackendId, EpochId, IncarnationCounter};
    use crate::records::{Coding, Replica, ReplicaState};

    const BLOB: BlobId = BlobId([7; 16]);
    const REPLICA: NewReplica = NewReplica {
        backend: BackendId(1),
        incarnation: IncarnationCounter(2),
        epoch: EpochId(3),
        attempt: Attempt(4),
        provider_version: None,
    };
    const SHARD: Shard = Shard {
        coding: Coding { data: 3, parity: 2 },
        index: 4,
        stored: 100,
        crc: Crc64(9),
    };
    const BLOB_HEX: &str = "07070707070707070707070707070707";
    const ADDRESS_HEX: &str = "0801100218032004";
    const SHARD_HEX: &str = "0a040803100210041864210900000000000000";

    fn assert_encoding<R: Record + PartialEq + std::fmt::Debug>(record: &R, expected: &str) {
        assert_eq!(hex::encode(record.encode()), expected);
        assert_eq!(&R::decode(record.encode()).unwrap(), record);
    }

    #[test]
    fn command_encoding_is_stable() {
        let shards = vec![NewShard {
            replica: REPLICA,
            shard: SHARD,
        }];
        let add = Command::AddShards(AddShards { blob: BLOB, shards });
        assert_encoding(
            &add,
            &format!("e20d330a10{BLOB_HEX}121f0a08{ADDRESS_HEX}1213{SHARD_HEX}"),
        );

        let address = REPLICA.address();
        let retire = Command::RetireReplica(RetireReplica {
            blob: BLOB,
            address,
            keep: vec![address],
        });
        assert_encoding(
            &retire,
            &format!("ea0d260a10{BLOB_HEX}1208{ADDRESS_HEX}1a08{ADDRESS_HEX}"),
        );
    }

    #[test]
    fn replica_encoding_is_stable() {
        let mut replica = Replica {
            backend: REPLICA.backend,
            incarnation: REPLICA.incarnation,
            epoch: REPLICA.epoch,
            attempt: REPLICA.attempt,
            state: ReplicaState::Present,
            provider_version: None,
            shard: None,
        };
        assert_encoding(&replica, ADDRESS_HEX);
        replica.shard = Some(SHARD);
        assert_encoding(&replica, &format!("{ADDRESS_HEX}3a13{SHARD_HEX}"));
    }
}
