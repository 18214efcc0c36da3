//! Records the latest restores of a bucket in [`JobRow::Restores`], so that they can be undone later.
//!
//! The history cannot tell a restored object from an uploaded one, and does not know the path of a restore.
//! A page is recorded before its commit, which may be interrupted, and again after it, to extend its end.

use api_admin::proto::{PastRestore, RestoreProgress};
use node_storage::objects::history::RestoreScope;
use prost::Message;
use raft::View;
use raft_machine::{history, job_rows, queries};
use raft_types::history::HistoryChange;
use raft_types::rules::JobRow;
use raft_types::{BucketId, Feature, MillisUtc, Outcome, limits};

use super::shared::execute;
use crate::base::error::Error;
use crate::base::service::AdminService;

/// Leaves room for the other fields of an entry in the row.
const LONGEST_PATH: usize = 900;
/// After a longer pause, the same plan counts as another restore, whose undo spares what clients wrote in between.
const LONGEST_PAUSE_MS: u64 = 60_000;
/// Concurrent restores of a bucket compete for its row.
const ATTEMPTS: usize = 3;

/// When a page is recorded.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Stage {
    BeforeCommit,
    /// With the number of objects that the page has changed.
    AfterCommit(u64),
}

/// Stored data. The oldest entry is first.
#[derive(Clone, PartialEq, Message)]
struct RestoreLog {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

/// See [`PastRestore`].
#[derive(Clone, PartialEq, Message)]
struct Entry {
    /// The log index of the plan's `until_position`. With the path, it identifies the pages of one restore.
    #[prost(uint64, tag = "1")]
    plan: u64,
    #[prost(uint64, tag = "2")]
    at_ms: u64,
    #[prost(uint64, tag = "3")]
    until_ms: u64,
    #[prost(string, optional, tag = "4")]
    path: Option<String>,
    #[prost(bool, tag = "5")]
    is_key: bool,
    #[prost(bool, tag = "6")]
    overwrites: bool,
    #[prost(bool, tag = "7")]
    remove_new: bool,
    #[prost(uint64, tag = "8")]
    objects: u64,
}

impl RestoreLog {
    fn read(tables: &View, bucket: BucketId) -> Result<Self, Error> {
        let stored = job_rows::read(tables, JobRow::Restores(bucket), Self::decode)?;
        Ok(stored.unwrap_or_default())
    }

    /// Adds a page to its restore, and drops the oldest entries that no longer fit.
    fn add(&mut self, mut page: Entry, stage: Stage, now: MillisUtc) {
        page.at_ms = now.seconds() * 1000;
        page.until_ms = page.at_ms + 1000;
        // A long commit is no pause.
        let is_end = stage != Stage::BeforeCommit;
        let same = self.entries.iter().rposition(|entry| {
            entry.plan == page.plan
                && entry.path == page.path
                && entry.is_key == page.is_key
                && (is_end || now.0 < entry.until_ms + LONGEST_PAUSE_MS)
        });
        if let Some(index) = same {
            let earlier = self.entries.remove(index);
            page.at_ms = page.at_ms.min(earlier.at_ms);
            page.overwrites |= earlier.overwrites;
            page.remove_new |= earlier.remove_new;
            page.objects += earlier.objects;
        }
        self.entries.push(page);
        while self.encoded_len() > limits::JOB_FIELD {
            self.entries.remove(0);
        }
    }
}

/// The restores that began at `earliest` or later, newest first.
pub(super) fn list(tables: &View, bucket: BucketId, earliest: u64) -> Result<Vec<PastRestore>, Error> {
    let entries = RestoreLog::read(tables, bucket)?.entries.into_iter().rev();
    let restores = entries
        .filter(|entry| entry.at_ms >= earliest)
        .map(|entry| PastRestore {
            at_ms: entry.at_ms,
            until_ms: entry.until_ms,
            path: entry.path,
            is_key: entry.is_key,
            overwrites: entry.overwrites,
            remove_new: entry.remove_new,
            objects: entry.objects,
        });
    Ok(restores.collect())
}

/// Records a page. A failure is only logged, because it must not stop a restore.
pub(super) async fn record(
    service: &AdminService,
    scope: &RestoreScope,
    planned: &RestoreProgress,
    stage: Stage,
) {
    let objects = match stage {
        Stage::BeforeCommit => 0,
        Stage::AfterCommit(objects) => objects,
    };
    let page = Entry {
        plan: scope.until.index,
        path: (scope.prefix.len() <= LONGEST_PATH).then(|| scope.prefix.clone()),
        is_key: scope.is_exact,
        overwrites: planned.replaced > 0,
        remove_new: planned.restored > 0,
        objects,
        ..Entry::default()
    };
    if let Err(error) = Box::pin(store(service, scope.bucket.id, page, stage)).await {
        tracing::warn!(bucket = %scope.bucket.record.name, %error, "cannot record a restore; the list of changes may lack it");
    }
}

async fn store(service: &AdminService, bucket: BucketId, page: Entry, stage: Stage) -> Result<(), Error> {
    if stage == Stage::BeforeCommit {
        // Only a command advances the cluster's time. Otherwise the entry would begin at a client's last write.
        execute(service, bucket, HistoryChange::FollowDefault).await?;
    }
    for _ in 0..ATTEMPTS {
        let page = page.clone();
        let prepared = service.query(move |tables| {
            let record = history::record(tables, bucket)?;
            if record.window_millis == 0 || !queries::has_feature(tables, Feature::RestoreLog)? {
                return Ok(None);
            }
            // The time of the last command is not after any later change, and not before any earlier one.
            let now = queries::clock(tables)?;
            let mut log = RestoreLog::read(tables, bucket)?;
            log.entries
                .retain(|entry| entry.until_ms > record.expires_before(now).0);
            log.add(page, stage, now);
            let command = job_rows::replace(tables, JobRow::Restores(bucket), log.encode_to_vec())?;
            Ok(Some(command))
        });
        let Some(command) = prepared.await? else {
            return Ok(());
        };
        if !matches!(service.metadata.execute(command).await?, Outcome::Rejected(_)) {
            return Ok(());
        }
    }
    Err(Error::Changed("the cluster rejected the record".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(plan: u64, path: &str) -> Entry {
        Entry {
            plan,
            path: Some(path.to_owned()),
            objects: 1,
            ..Entry::default()
        }
    }

    #[test]
    fn pages_of_one_plan_merge_until_a_pause() {
        let mut log = RestoreLog::default();
        for (plan, now) in [(1, 1_500), (2, 2_000), (1, 3_000), (1, 64_000)] {
            log.add(page(plan, "a/"), Stage::BeforeCommit, MillisUtc(now));
        }
        let spans = log
            .entries
            .iter()
            .map(|entry| [entry.at_ms, entry.until_ms, entry.objects]);
        assert_eq!(
            spans.collect::<Vec<_>>(),
            [[2_000, 3_000, 1], [1_000, 4_000, 2], [64_000, 65_000, 1]]
        );
    }

    #[test]
    fn a_long_commit_extends_the_latest_entry() {
        let mut log = RestoreLog::default();
        log.add(page(1, "a/"), Stage::BeforeCommit, MillisUtc(1_000));
        log.add(page(1, "a/"), Stage::BeforeCommit, MillisUtc(100_000));
        log.add(page(1, "a/"), Stage::AfterCommit(1), MillisUtc(200_000));
        let spans = Vec::from_iter(log.entries.iter().map(|entry| [entry.at_ms, entry.until_ms]));
        assert_eq!(spans, [[1_000, 2_000], [100_000, 201_000]]);
    }

    #[test]
    fn longest_entry_displaces_older_ones() {
        let mut log = RestoreLog::default();
        for plan in [1, u64::MAX] {
            log.add(
                page(plan, &"x".repeat(LONGEST_PATH)),
                Stage::BeforeCommit,
                MillisUtc(1 << 50),
            );
        }
        assert_eq!(log.entries.len(), 1);
        assert_eq!(log.entries[0].plan, u64::MAX);
    }

    #[test]
    fn encoding_is_pinned() {
        let mut log = RestoreLog::default();
        let entry = Entry {
            is_key: true,
            overwrites: true,
            remove_new: true,
            ..page(7, "a")
        };
        log.add(entry, Stage::BeforeCommit, MillisUtc(1_000));
        let expected = [
            10, 19, 8, 7, 16, 232, 7, 24, 208, 15, 34, 1, b'a', 40, 1, 48, 1, 56, 1, 64, 1,
        ];
        assert_eq!(log.encode_to_vec(), expected);
    }
}
