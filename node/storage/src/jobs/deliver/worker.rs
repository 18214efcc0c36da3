//! Sends one bucket's events to one target. The cursor moves after each batch, so a new leader may repeat one.

use std::error::Error;
use std::sync::Arc;

use api_s3::documents::notification::NotificationRules;
use api_s3::port::feed::event_name;
use api_s3::s3::event_record;
use node_common::names;
use raft::View;
use raft_machine::{feed, queries};
use raft_types::BucketId;
use raft_types::feed::{AdvanceTarget, FeedChange, FeedEvent, FeedEventKind, FeedRecord};
use raft_types::records::BucketRecord;
use serde_json::json;

use crate::jobs::Shared;
use crate::targets::Message;

const MAX_BATCH: u64 = 256;
const NOT_GRANTED: &str =
    "the target does not exist or is not granted to the bucket; grant it, or remove the rule";

type AnyError = Box<dyn Error + Send + Sync>;

#[derive(Clone)]
pub(super) struct Worker {
    pub(super) shared: Shared,
    pub(super) bucket: BucketId,
    pub(super) target: String,
}

pub(super) struct Failure {
    pub(super) reason: String,
    /// Whether the target accepted a batch before it failed.
    pub(super) made_progress: bool,
}

struct Batch {
    bucket: BucketRecord,
    messages: Vec<Message>,
    advance: AdvanceTarget,
    is_last: bool,
}

impl Worker {
    /// Delivers until it has caught up. A retry starts with one event and doubles its batches, so that a target that
    /// fails now and then still makes progress. It ends at the full size, which clears the failure.
    pub(super) async fn run(self, is_retry: bool) -> Result<(), Failure> {
        let mut size = if is_retry { 1 } else { MAX_BATCH };
        let mut made_progress = false;
        loop {
            let (sent, is_last) = self.deliver(size).await.map_err(|error| Failure {
                reason: node_common::chain(&*error),
                made_progress,
            })?;
            made_progress |= sent > 0;
            if is_last || (is_retry && made_progress && size == MAX_BATCH) {
                return Ok(());
            }
            size = MAX_BATCH.min(size * 2);
        }
    }

    /// Returns the number of messages, and whether to stop.
    async fn deliver(&self, size: u64) -> Result<(usize, bool), AnyError> {
        let worker = self.clone();
        let read = raft_time::spawn_blocking(move || worker.read(size)).await??;
        let Some(batch) = read else {
            return Ok((0, true));
        };
        let sent = batch.messages.len();
        if sent > 0 {
            let sink = self
                .shared
                .gateway
                .targets
                .sink(&self.target, &batch.bucket)
                .ok_or(NOT_GRANTED)?;
            Box::pin(sink.publish(&batch.messages)).await?;
            metrics::counter!(names::EVENTS_SENT, "target" => self.target.clone()).increment(sent as u64);
        }
        let dropped = batch.advance.dropped;
        let command = FeedChange::Advance(batch.advance).command(self.bucket);
        let has_moved = self.shared.compare_and_set(command).await?;
        if has_moved {
            metrics::counter!(names::EVENTS_DROPPED).increment(dropped);
        }
        Ok((sent, batch.is_last || !has_moved))
    }

    fn read(&self, size: u64) -> Result<Option<Batch>, AnyError> {
        let view = self.shared.metadata.local();
        let current = self
            .shared
            .gateway
            .rules
            .get::<NotificationRules>(&view, self.bucket)?;
        let bucket = queries::bucket(&view, self.bucket)?;
        let (Some(current), Some(bucket), Some(record)) =
            (current, bucket, feed::record(&view, self.bucket)?)
        else {
            return Ok(None);
        };
        let due = self.first_due(&view, &record)?;
        let start = due.max(record.first);
        let (rules, rules_end) = match feed::former_rules(&view, self.bucket, start)? {
            Some((end, former)) => (Arc::new(NotificationRules::parse(&former.text)?), end),
            None => (current, record.next),
        };
        let delivered = record.delivered(&self.target);
        // A target that is down would never record its drops, so the first batch of a retry only does that.
        let only_skips = start > delivered && size == 1;
        let next = if only_skips {
            start
        } else {
            rules_end.min(start + size)
        };
        let events = feed::events(&view, self.bucket, start..next)?;
        let messages = events
            .iter()
            .filter_map(|(number, event)| self.message(&rules, &bucket, *number, event))
            .collect();
        let advance = AdvanceTarget {
            feed: record.id,
            target: self.target.clone(),
            next,
            dropped: start - due,
        };
        Ok((next > delivered).then_some(Batch {
            bucket,
            messages,
            advance,
            is_last: next == record.next,
        }))
    }

    /// The first undelivered event since which the bucket's rules have named the target without a break.
    fn first_due(&self, view: &View, record: &FeedRecord) -> Result<u64, AnyError> {
        let mut due = record.delivered(&self.target);
        let mut covered = due;
        while let Some((end, former)) = feed::former_rules(view, self.bucket, covered)? {
            if !NotificationRules::parse(&former.text)?
                .targets()
                .contains(self.target.as_str())
            {
                due = end;
            } else if former.start > covered {
                due = former.start;
            }
            covered = end;
        }
        Ok(if record.rules_start > covered {
            record.rules_start
        } else {
            due
        })
    }

    fn message(
        &self,
        rules: &NotificationRules,
        bucket: &BucketRecord,
        number: u64,
        event: &FeedEvent,
    ) -> Option<Message> {
        if event.kind == FeedEventKind::Promoted {
            return None;
        }
        let key = event.key.as_str();
        let rule = rules.rule_for(&self.target, event_name(event.kind), key)?;
        let region = rule.arn.split(':').nth(3);
        let record = event_record(bucket, region, &rule.id, number, event);
        Some(Message {
            key: format!("{}/{key}", bucket.name),
            body: json!({"Records": [record]}).to_string().into(),
        })
    }
}
