//! Tells the replicas of a rolled-back history from those of a crash, where a footer can.
//!
//! A footer holds the log index that its writer had applied when the write began. A restart fences the node's previous
//! session, in an entry that is appended after the previous process has ended. That process therefore cannot have applied
//! it. If a footer in one of its epochs names that index or a later one, it has applied committed entries which this log
//! lacks.
//!
//! These prove nothing, and are skipped:
//! - A session that was fenced for another reason. Its process may still run, and apply the fence.
//! - A write that began after the fence. A second process with a copy of the node's data directory fences the session
//!   of the first, which then still runs.
//! - A footer of another incarnation or of a rewrite, whose index is not one that its writer has applied.
//!
//! A moved replica keeps its footer, whose index precedes the blob's commit and so the move.

use std::cmp::Reverse;

use bytes::Bytes;
use node_backend::{BackendKey, ByteRange, Class, GetOptions};
use node_crypto::footer::{Footer, FooterFacts, MAX_FOOTER_LEN, Trailer};
use node_crypto::frame::Protection;
use node_crypto::shard::{SHARD_TRAILER_LEN, ShardTrailer};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::{Seal, SealCause};
use raft_types::{BucketId, EpochId, IncarnationCounter};

use super::leftovers::UnknownReplica;
use crate::jobs::{JobError, Shared};
use crate::objects::WriteFacts;
use crate::replicas::AttachedBackend;
use crate::replicas::markers::{Conflict, ConflictState, Evidence};

/// Footers that are read per epoch. More than one, because the last attempt may be a move or a slow write.
const FOOTERS_READ: usize = 3;

/// The end of a file that holds any footer and shard trailer.
const TAIL: u64 = MAX_FOOTER_LEN as u64 + SHARD_TRAILER_LEN as u64;

/// The unknown replicas of one epoch with the highest attempt numbers, which began last.
#[derive(Debug, Default)]
pub(super) struct LatestReplicas(Vec<UnknownReplica>);

impl LatestReplicas {
    pub(super) fn add(&mut self, replicas: Vec<UnknownReplica>) {
        self.0.extend(replicas);
        self.0.sort_by_key(|replica| Reverse(replica.key.attempt));
        self.0.truncate(FOOTERS_READ);
    }
}

/// The fence of an epoch that was still in use when its session ended without being closed.
pub(super) fn interruption(tables: &impl ReadTables, epoch: EpochId) -> Result<Option<Seal>, Fault> {
    let Some(record) = queries::epoch(tables, epoch)?.filter(|record| record.seal.is_none()) else {
        return Ok(None);
    };
    let fence = queries::session(tables, record.session)?.and_then(|session| session.seal);
    Ok(fence.filter(|fence| fence.cause != SealCause::Ended))
}

fn proves_rollback(facts: &FooterFacts, incarnation: IncarnationCounter, fence: Seal) -> bool {
    let order = facts.order;
    fence.cause == SealCause::Rebooted
        && order.incarnation == u64::from(incarnation.0)
        && order.read_index >= fence.index
        && order.unix_ms < fence.at.0
        && WriteFacts::parse(&facts.system_metadata).rewrite.is_none()
}

impl Shared {
    /// Stores a conflict if one of these replicas of `epoch` proves a rollback. Returns whether it did.
    pub(super) async fn report_rollback(
        &self,
        attached: &AttachedBackend,
        epoch: EpochId,
        latest: &LatestReplicas,
    ) -> Result<bool, JobError> {
        let fence = interruption(&self.metadata.local(), epoch)?;
        let Some(fence) = fence.filter(|fence| fence.cause == SealCause::Rebooted) else {
            return Ok(false);
        };
        for replica in &latest.0 {
            let Some(footer) = self.read_footer(attached, replica).await? else {
                continue;
            };
            let index = footer.facts().order.read_index;
            let is_discarded = ConflictState::read(&self.metadata.local())?.may_be_discarded(index);
            if is_discarded || !proves_rollback(footer.facts(), self.incarnation.counter, fence) {
                continue;
            }
            let description = format!(
                "backend {} has a write that began after log entry {index}, but its node restarted at entry {}",
                attached.backend.name(),
                fence.index
            );
            Conflict::record(&self.metadata, &Evidence { description, index }, None).await?;
            return Ok(true);
        }
        Ok(false)
    }

    /// A failure that may pass is an error, so that the sweep is repeated. Any other must not hold it up for good.
    async fn read_footer(
        &self,
        attached: &AttachedBackend,
        replica: &UnknownReplica,
    ) -> Result<Option<Footer>, JobError> {
        let length = replica.size.min(TAIL);
        let Some(range) = ByteRange::new(replica.size - length, length) else {
            return Ok(None);
        };
        let key = BackendKey::attempt(&attached.prefix, &replica.key)?;
        let options = GetOptions::range(range);
        let read = async { attached.backend.get(&key, options).await?.body.collect().await };
        match read.await {
            Ok(tail) => Ok(self.open_footer(replica, tail)),
            Err(error) if error.class() == Class::Retry && !error.is_over_budget() => Err(error.into()),
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(backend = %attached.backend.name(), error, "failed to read a kept replica's footer");
                Ok(None)
            }
        }
    }

    /// `None` if it is damaged, or this metadata lacks its key.
    fn open_footer(&self, replica: &UnknownReplica, mut tail: Bytes) -> Option<Footer> {
        if ShardTrailer::parse(&tail).is_ok() {
            tail.truncate(tail.len() - SHARD_TRAILER_LEN);
        }
        let trailer = Trailer::parse(&tail).ok()?;
        let keys = self.keys.refresh().ok()?;
        let table = match trailer.protection() {
            Protection::Encrypted(descriptor) => keys.holding(descriptor.key)?,
            Protection::Clear => keys.of(BucketId(0)),
        };
        let header = trailer.header();
        let opener = table
            .keyring()
            .opener(header.blob, header.chunk, trailer.protection())
            .ok()?;
        let footer = Footer::open(&tail, trailer.stored_len(), &opener.for_trailer(&trailer)).ok()?;
        let is_own = header.blob.0 == replica.key.blob.0 && footer.facts().cluster.0 == self.cluster.0;
        is_own.then_some(footer)
    }
}

#[cfg(test)]
mod tests {
    use node_crypto::footer::{Order, Place};
    use raft_types::MillisUtc;

    use super::*;

    const INCARNATION: IncarnationCounter = IncarnationCounter(2);
    const FENCE: Seal = Seal {
        index: 100,
        at: MillisUtc(5_000),
        cause: SealCause::Rebooted,
    };

    fn facts(incarnation: u64, read_index: u64, unix_ms: u64) -> FooterFacts {
        FooterFacts {
            cluster: node_crypto::ClusterId([1; 16]),
            bucket: node_crypto::BucketId(1),
            bucket_name: "data".to_owned(),
            object_key: "key".to_owned(),
            upload: None,
            place: Place::first(node_crypto::BlobId([1; 16])),
            system_metadata: Vec::new(),
            user_metadata: Vec::new(),
            order: Order {
                incarnation,
                read_index,
                unix_ms,
            },
        }
    }

    #[test]
    fn a_write_at_or_above_a_restart_proves_a_rollback() {
        for (read_index, expected) in [(99, false), (100, true), (101, true)] {
            let facts = facts(2, read_index, 4_000);
            assert_eq!(proves_rollback(&facts, INCARNATION, FENCE), expected);
        }
    }

    #[test]
    fn a_process_that_may_have_seen_its_fence_proves_nothing() {
        assert!(!proves_rollback(&facts(2, 101, 5_000), INCARNATION, FENCE));
        for cause in [SealCause::Silent, SealCause::NodeRemoved, SealCause::Ended] {
            let fence = Seal { cause, ..FENCE };
            assert!(!proves_rollback(&facts(2, 101, 4_000), INCARNATION, fence));
        }
    }

    #[test]
    fn an_index_that_the_writer_has_not_applied_proves_nothing() {
        assert!(!proves_rollback(&facts(1, 101, 4_000), INCARNATION, FENCE));
        let mut rewrite = facts(2, 101, 4_000);
        rewrite.system_metadata = vec![("x-holdfast-rewritten".to_owned(), "7".to_owned())];
        assert!(!proves_rollback(&rewrite, INCARNATION, FENCE));
    }
}
