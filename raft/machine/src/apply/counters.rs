//! Derived counters. Handlers record row transitions; the totals are written once, at the end of a command.

use raft_types::keys::{BackendCountersKey, BucketCountersKey, WrapKey};
use raft_types::records::{IncidentKind, Replica, WrapRecord};
use raft_types::{BackendId, BucketId, EpochId, KeyVersion};

use super::class_counts::ClassDelta;
use super::context::Context;
use super::reservation;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::queries;

/// Changes of what a bucket holds.
#[derive(Debug, Default)]
pub(super) struct BucketDelta {
    pub(super) objects: i64,
    pub(super) versions: i64,
    pub(super) bytes: i64,
    pub(super) uploads: i64,
    pub(super) part_bytes: i64,
    pub(super) classes: ClassDelta,
    pub(super) removed_versions: i64,
    pub(super) removed_bytes: i64,
    /// Whether a version or delete marker was written or removed.
    pub(super) changes_entries: bool,
}

/// Changes of what a backend holds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BackendDelta {
    pub(super) replicas: i64,
    pub(super) stored_bytes: i64,
    pub(super) garbage: i64,
    pub(super) garbage_bytes: i64,
    pub(super) original_bytes: i64,
}

/// All changes of one command. It concerns few buckets and backends, so lists beat maps.
#[derive(Debug, Default)]
pub(super) struct Deltas {
    buckets: Vec<(BucketId, BucketDelta)>,
    backends: Vec<(BackendId, BackendDelta)>,
    wraps: Vec<((BucketId, KeyVersion), i64)>,
    spent: Vec<((BackendId, EpochId), u64)>,
}

pub(super) fn entry<I: PartialEq, D: Default>(list: &mut Vec<(I, D)>, id: I) -> &mut D {
    let place = list
        .iter()
        .position(|(other, _)| *other == id)
        .unwrap_or(list.len());
    if place == list.len() {
        list.push((id, D::default()));
    }
    // The place exists: it was found, or has just been pushed.
    &mut list[place].1
}

impl Deltas {
    pub(super) fn bucket(&mut self, bucket: BucketId) -> &mut BucketDelta {
        entry(&mut self.buckets, bucket)
    }

    pub(super) fn backend(&mut self, backend: BackendId) -> &mut BackendDelta {
        entry(&mut self.backends, backend)
    }

    /// Notes that an attempt enters the counters of its backend, as a replica or as garbage.
    pub(super) fn spend(&mut self, attempt: &Replica, stored: u64) {
        let spent = entry(&mut self.spent, (attempt.backend, attempt.epoch));
        *spent = spent.saturating_add(stored);
    }

    pub(super) fn wrap(&mut self, bucket: BucketId, version: KeyVersion) -> &mut i64 {
        entry(&mut self.wraps, (bucket, version))
    }
}

/// A length as a change. Lengths are far below the range: a larger one counts as the largest.
pub(super) fn signed(length: u64) -> i64 {
    i64::try_from(length).unwrap_or(i64::MAX)
}

pub(super) fn add(value: &mut u64, delta: i64, what: &str) -> Result<(), Stop> {
    *value = value.checked_add_signed(delta).ok_or_else(|| {
        let detail = format!("{what}: {value} changes by {delta}");
        Stop::broken(IncidentKind::CounterUnderflow, detail)
    })?;
    Ok(())
}

/// Writes the sums.
pub(super) fn settle<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    let deltas = std::mem::take(&mut context.deltas);
    for (bucket, delta) in deltas.buckets {
        settle_bucket(context, bucket, &delta)?;
    }
    for (backend, delta) in deltas.backends {
        settle_backend(context, backend, delta)?;
    }
    for ((backend, epoch), bytes) in deltas.spent {
        reservation::spend(context, backend, epoch, bytes)?;
    }
    for ((bucket, version), delta) in deltas.wraps {
        let key = WrapKey { bucket, version };
        let mut blobs = queries::wrapped_blobs(&*context.tx, bucket, version)?;
        add(&mut blobs, delta, "wraps")?;
        if blobs == 0 {
            context.delete(&key);
        } else {
            context.put(&key, &WrapRecord { blobs });
        }
    }
    Ok(())
}

/// The counters of a destroyed bucket are gone, and what is released of it later changes none.
fn settle_bucket<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    delta: &BucketDelta,
) -> Result<(), Stop> {
    if crate::history::live_or_deleted_bucket(&*context.tx, bucket)?.is_none() {
        return Ok(());
    }
    super::history::removed::settle(context, bucket, delta)?;
    let mut counters = queries::bucket_counters(&*context.tx, bucket)?;
    add(&mut counters.objects, delta.objects, "objects of a bucket")?;
    add(&mut counters.versions, delta.versions, "versions of a bucket")?;
    add(&mut counters.bytes, delta.bytes, "bytes of a bucket")?;
    add(&mut counters.uploads, delta.uploads, "uploads of a bucket")?;
    add(
        &mut counters.part_bytes,
        delta.part_bytes,
        "part bytes of a bucket",
    )?;
    delta.classes.apply(&mut counters.class_counts, &bucket)?;
    context.put(&BucketCountersKey { bucket }, &counters);
    Ok(())
}

fn settle_backend<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    backend: BackendId,
    delta: BackendDelta,
) -> Result<(), Stop> {
    let mut counters = queries::backend_counters(&*context.tx, backend)?;
    add(&mut counters.replicas, delta.replicas, "replicas of a backend")?;
    add(
        &mut counters.stored_bytes,
        delta.stored_bytes,
        "stored bytes of a backend",
    )?;
    add(&mut counters.garbage, delta.garbage, "garbage of a backend")?;
    add(
        &mut counters.garbage_bytes,
        delta.garbage_bytes,
        "garbage bytes of a backend",
    )?;
    add(
        &mut counters.original_bytes,
        delta.original_bytes,
        "original bytes of a backend",
    )?;
    context.put(&BackendCountersKey { backend }, &counters);
    Ok(())
}
