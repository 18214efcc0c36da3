//! Reads a bucket's change feed for a client, and reports the progress of its targets.

use std::time::Duration;

use api_s3::documents::Permission;
use api_s3::documents::notification::NotificationRules;
use api_s3::port::feed::{ChangePage, FeedCursor, ReadChanges};
use api_s3::port::{Caller, Error, Intent};
use api_s3::s3::ErrorCode;
use raft::View;
use raft_machine::{feed, queries};
use raft_types::feed::{FeedChange, RETENTION};
use raft_types::{BucketId, Feature, MillisUtc};

use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::authorize::Guarded;

/// Events that one page scans for its prefix.
const MAX_SCANNED: u64 = 2000;
/// The least time between two lookups of a waiting reader.
const WAKE_INTERVAL: Duration = Duration::from_millis(50);

/// The progress of one target of a bucket's notification rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryStatus {
    /// The target's name.
    pub target: String,
    /// Events that wait, whether or not a rule matches them.
    pub pending: u64,
    /// The time of the oldest of them.
    pub oldest: Option<MillisUtc>,
    /// Events that were evicted while they waited.
    pub dropped: u64,
    /// When that last happened.
    pub dropped_at: Option<MillisUtc>,
}

impl Gateway {
    pub(crate) async fn do_read_changes(
        &self,
        mut view: RequestView,
        caller: Caller,
        request: ReadChanges,
    ) -> Result<Option<ChangePage>, Error> {
        let caller = caller.intending(Intent::List(None, request.limit));
        let (context, unleased) = view
            .query(
                (self.clone(), caller, request),
                |view, (gateway, caller, request)| {
                    let bucket = gateway.listable(view.tables(), caller, request)?.bucket.id;
                    let now = gateway.parts.metadata.agreed_now();
                    Ok(needs_lease(view.tables(), bucket, now)?.then_some(bucket))
                },
            )
            .await?;
        if let Some(bucket) = unleased {
            self.execute(FeedChange::Lease.command(bucket)).await?;
            view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
        }
        let (_, page) = view
            .query_on_disk(context, |view, (gateway, caller, request)| {
                gateway.change_page(view.tables(), caller, request)
            })
            .await?;
        Ok(page)
    }

    fn listable(&self, tables: &View, caller: &Caller, request: &ReadChanges) -> Result<Guarded, Error> {
        let guarded = self.guarded(tables, caller, &request.bucket)?;
        self.decide(caller, &guarded, Permission::ListBucket, &request.prefix, None)?;
        Ok(guarded)
    }

    fn change_page(
        &self,
        tables: &View,
        caller: &Caller,
        request: &ReadChanges,
    ) -> Result<Option<ChangePage>, Error> {
        let guarded = self.listable(tables, caller, request)?;
        let bucket_id = guarded.bucket.id;
        let Some(record) = feed::record(tables, bucket_id).map_err(state_fault)? else {
            return Ok(None);
        };
        let identity = queries::identity(tables).map_err(state_fault)?;
        let incarnation = identity.ok_or(Error::Internal)?.incarnation;
        let mut cursor = request.after.unwrap_or(FeedCursor {
            incarnation,
            feed: record.id,
            next: record.next,
            last: None,
        });
        let is_of_feed = cursor.incarnation == incarnation && cursor.feed == record.id;
        if !is_of_feed || !(record.first..=record.next).contains(&cursor.next) {
            return Ok(None);
        }
        let last = feed::point_before(tables, bucket_id, &record, cursor.next).map_err(state_fault)?;
        if cursor.last.zip(last).is_some_and(|(seen, stored)| seen != stored) {
            return Ok(None);
        }
        cursor.last = last;
        let shows_versions = self
            .decide(
                caller,
                &guarded,
                Permission::ListBucketVersions,
                &request.prefix,
                None,
            )
            .is_ok();
        let numbers = cursor.next..record.next.min(cursor.next + MAX_SCANNED);
        let mut events = Vec::new();
        for (number, mut event) in feed::events(tables, bucket_id, numbers).map_err(state_fault)? {
            if events.len() == request.limit as usize {
                break;
            }
            cursor.next = number + 1;
            cursor.last = Some(event.point());
            if event.is_current && event.key.as_str().starts_with(&request.prefix) {
                event.version = event.version.filter(|_| shows_versions);
                events.push((number, event));
            }
        }
        Ok(Some(ChangePage {
            bucket_id,
            bucket: guarded.bucket.record,
            events,
            cursor,
            is_truncated: cursor.next < record.next,
        }))
    }

    /// Also returns after a failure, which the next read reports.
    pub(crate) async fn do_await_changes(&self, bucket: BucketId, cursor: FeedCursor) {
        let metadata = &self.parts.metadata;
        let mut applied = metadata.applied();
        loop {
            tokio::time::sleep(WAKE_INTERVAL).await;
            applied.mark_unchanged();
            let record = metadata
                .local()
                .query(move |view| feed::record(view, bucket))
                .await;
            let is_unchanged =
                matches!(record, Ok(Some(now)) if now.id == cursor.feed && now.next == cursor.next);
            if !is_unchanged || applied.changed().await.is_err() {
                return;
            }
        }
    }

    /// The progress of each target of a bucket's rules. It authorizes nothing, and may block on the disk.
    ///
    /// # Errors
    /// The state could not be read.
    pub fn deliveries(&self, tables: &View, bucket: BucketId) -> Result<Vec<DeliveryStatus>, Error> {
        let record = feed::record(tables, bucket).map_err(state_fault)?;
        let Some((record, rules)) = record.zip(self.rules.get::<NotificationRules>(tables, bucket)?) else {
            return Ok(Vec::new());
        };
        let mut statuses = Vec::new();
        for target in rules.targets() {
            let cursor = record.cursor(target).cloned().unwrap_or_default();
            let next = cursor.next.max(record.first);
            let oldest = feed::event(tables, bucket, next).map_err(state_fault)?;
            statuses.push(DeliveryStatus {
                target: target.to_owned(),
                pending: record.next.saturating_sub(next),
                oldest: oldest.map(|event| event.time),
                dropped: cursor.dropped,
                dropped_at: cursor.dropped_at,
            });
        }
        Ok(statuses)
    }
}

/// Whether a write is a copy, and the bucket has a feed that can report it as one.
pub(crate) fn reports_copy(tables: &View, caller: &Caller, bucket: BucketId) -> Result<bool, Error> {
    Ok(caller.context().source.is_some()
        && queries::has_feature(tables, Feature::EventDelivery).map_err(state_fault)?
        && feed::record(tables, bucket).map_err(state_fault)?.is_some())
}

/// Whether the bucket's feed lease is missing or ends within `RETENTION`. Changes are recorded for readers only under
/// a lease, so it must outlast a cursor issued now.
fn needs_lease(tables: &View, bucket: BucketId, now: MillisUtc) -> Result<bool, Error> {
    if !queries::has_feature(tables, Feature::Targets).map_err(state_fault)? {
        let level = Feature::Targets.since();
        let message =
            format!("The change feed needs feature level {level}. Ask an operator to finalize the upgrade.");
        return Err(Error::refused(ErrorCode::NotImplemented, message));
    }
    let record = feed::record(tables, bucket).map_err(state_fault)?;
    Ok(record.is_none_or(|record| record.leased_until < now.plus_millis(RETENTION)))
}
