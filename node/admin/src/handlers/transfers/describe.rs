//! Describes a transfer for operators.

use api_admin::proto::{Transfer, TransferOptions, TransferStatus};
use node_common::human::span;
use node_storage::jobs::{HELD_AFTER_RECOVERY, JobId, holds_transfer};
use raft_machine::{ReadTables, RecoveryHold, queries};
use raft_time::{Clock, SystemClock};
use raft_types::keys::TransferKey;
use raft_types::records::{Tally, TransferPhase, TransferRecord};

use crate::base::error::Error;

/// How far a transfer may lag beyond its interval before that is a problem.
const TOLERATED_LAG_MS: u64 = 86_400_000;

pub(super) fn is_following(row: &TransferRecord) -> bool {
    row.spec.follow_ms > 0 && !row.is_cancelled
}

fn lag_ms(row: &TransferRecord, now_ms: u64) -> Option<u64> {
    let as_of = row.progress.current_as_of.0;
    (is_following(row) && as_of > 0).then(|| now_ms.saturating_sub(as_of))
}

/// The line in `admin status` for a transfer that needs attention.
pub(crate) fn problem(bucket: &str, id: u32, row: &TransferRecord, now_ms: u64) -> Option<String> {
    let TransferRecord { spec, progress, .. } = row;
    let is_finished_migration = spec.backend.is_none() && progress.phase == TransferPhase::Done;
    let what = if !progress.waits_for.is_empty() {
        format!(
            "is stalled: {}; to retry now, run `holdfast admin jobs run transfer`",
            progress.waits_for
        )
    } else if progress.skipped > 0 {
        format!(
            "has skipped {} objects; see `holdfast admin transfers skipped {bucket} {id}`",
            progress.skipped
        )
    } else if is_finished_migration && row.external.objects > 0 {
        format!(
            "has left {} objects only at {}; run it again",
            row.external.objects, spec.store
        )
    } else {
        let lag = lag_ms(row, now_ms).filter(|lag| lag.saturating_sub(spec.follow_ms) > TOLERATED_LAG_MS)?;
        format!("is {} behind; see `holdfast admin transfers`", span(lag))
    };
    Some(format!("transfer {id} of bucket {bucket} {what}"))
}

pub(super) fn status(
    tables: &impl ReadTables,
    key: &TransferKey,
    row: &TransferRecord,
) -> Result<TransferStatus, Error> {
    let mut options = TransferOptions {
        update: row.spec.updates,
        deletes: row.spec.deletes,
        versions: row.spec.copies_versions,
        follow_ms: is_following(row).then_some(row.spec.follow_ms),
        ..TransferOptions::default()
    };
    options.source_bucket.clone_from(&row.spec.source_bucket);
    let status = TransferStatus {
        transfer: Some(describe(tables, key, row)?),
        options: Some(options),
        lag_ms: lag_ms(row, SystemClock.now().0),
        deleted: row.progress.deleted,
        ..TransferStatus::default()
    };
    Ok(status)
}

pub(super) fn describe(
    tables: &impl ReadTables,
    key: &TransferKey,
    row: &TransferRecord,
) -> Result<Transfer, Error> {
    let TransferRecord {
        spec,
        progress,
        originals,
        ..
    } = row;
    let mut done = progress.copied;
    let mut left = row.external;
    if spec.is_export && progress.phase != TransferPhase::Done {
        let all = queries::bucket_counters(tables, key.bucket)?;
        done = progress.listed;
        left = Tally {
            objects: all.objects.saturating_sub(done.objects),
            bytes: all.bytes.saturating_sub(done.bytes),
        };
    }
    // Small objects cost requests and large ones bandwidth, so the longer estimate counts.
    let elapsed = u128::from(progress.saved.0.saturating_sub(progress.began.0));
    // The requests for one object take about as long as moving 1 MiB.
    let work = |objects: u64, bytes: u64| objects.saturating_mul(1 << 20).saturating_add(bytes);
    let estimate =
        |done: u64, left: u64| u64::try_from((elapsed * u128::from(left)).checked_div(done.into())?).ok();
    let is_paused =
        progress.phase != TransferPhase::Done && queries::job(tables, JobId::Transfer.name())?.paused;
    let hold = RecoveryHold::on(tables, JobId::Transfer.name())?;
    let is_held = (progress.phase != TransferPhase::Done || is_following(row))
        && hold.is_some_and(|hold| holds_transfer(&hold, row));
    Ok(Transfer {
        bucket: queries::bucket(tables, key.bucket)?
            .map(|record| record.name.to_string())
            .unwrap_or_default(),
        id: key.transfer.0,
        kind: match (spec.is_export, spec.backend) {
            (true, _) => "export",
            (false, Some(_)) => "import",
            (false, None) => "migrate",
        }
        .to_owned(),
        store: spec.store.to_string(),
        prefix: spec.prefix.clone(),
        state: match (progress.phase, row.is_cancelled) {
            (TransferPhase::Done, true) => "cancelled",
            (_, true) => "cancelling",
            (TransferPhase::Listing, _) => "listing",
            (TransferPhase::Copying, _) => "copying",
            (TransferPhase::Done, _) => "done",
        }
        .to_owned(),
        committed: row.is_committed,
        listed_objects: progress.listed.objects,
        listed_bytes: progress.listed.bytes,
        copied_objects: progress.copied.objects,
        copied_bytes: progress.copied.bytes,
        left_objects: left.objects,
        left_bytes: left.bytes,
        superseded: progress.superseded,
        skipped: progress.skipped,
        original_objects: originals.objects,
        original_bytes: originals.bytes,
        remaining_ms: estimate(work(done.objects, done.bytes), work(left.objects, left.bytes))
            .filter(|_| progress.phase == TransferPhase::Copying),
        waits_for: match &progress.waits_for {
            _ if is_held => Some(HELD_AFTER_RECOVERY.to_owned()),
            _ if is_paused => Some("paused; `holdfast admin jobs resume transfer` continues it".to_owned()),
            reason => Some(reason.clone()).filter(|reason| !reason.is_empty()),
        },
        node: progress.node.clone(),
    })
}
