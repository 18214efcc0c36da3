//! Sends one bucket's events to one target. The cursor moves after each batch, so a new leader may repeat one.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

use api_s3::documents::notification::NotificationRules;
use node_common::names;
use parking_lot::Mutex;
use raft::View;
use raft_machine::{feed, queries};
use raft_types::feed::{AdvanceTarget, FeedChange, FeedRecord};
use raft_types::records::BucketRecord;
use raft_types::{BucketId, VersionId};

use crate::jobs::Shared;
use crate::targets::Message;

const MAX_BATCH: u64 = 256;
const NOT_GRANTED: &str =
    "the target does not exist or is not granted to the bucket; grant it, or remove the rule";

type AnyError = Box<dyn Error + Send + Sync>;
/// The events beyond the cursor that the target has accepted, by feed id and number. A retry omits them.
pub(super) type Acknowledged = Arc<Mutex<BTreeSet<(VersionId, u64)>>>;

#[derive(Clone)]
pub(super) struct Worker {
    pub(super) shared: Shared,
    pub(super) bucket: BucketId,
    pub(super) target: String,
    pub(super) acknowledged: Acknowledged,
}

pub(super) struct Failure {
    pub(super) reason: String,
    /// Whether the target accepted a batch before it failed.
    pub(super) made_progress: bool,
}

struct Batch {
    bucket: BucketRecord,
    messages: Vec<Message>,
    /// The event of each message.
    numbers: Vec<u64>,
    /// The cursor before this batch.
    delivered: u64,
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
        let Some(mut batch) = read else {
            return Ok((0, true));
        };
        let sent = batch.messages.len();
        let published = self.publish(&mut batch).await;
        let AdvanceTarget {
            feed, next, dropped, ..
        } = batch.advance;
        let command = FeedChange::Advance(batch.advance).command(self.bucket);
        let has_moved = next > batch.delivered && self.shared.compare_and_set(command).await?;
        if has_moved {
            metrics::counter!(names::EVENTS_DROPPED).increment(dropped);
            self.acknowledged.lock().retain(|event| *event >= (feed, next));
        }
        published?;
        Ok((sent, batch.is_last || !has_moved))
    }

    /// A failure ends the batch at the first event that the target has not accepted, and names that event.
    async fn publish(&self, batch: &mut Batch) -> Result<(), String> {
        let target = &self.target;
        let Some(&first) = batch.numbers.first() else {
            return Ok(());
        };
        let Some(sink) = self.shared.gateway.targets.sink(target, &batch.bucket) else {
            batch.advance.next = first;
            return Err(NOT_GRANTED.to_owned());
        };
        let mut result = Box::pin(sink.publish(&batch.messages)).await;
        let sent = metrics::counter!(names::EVENTS_SENT, "target" => target.clone());
        for (&number, message) in batch.numbers.iter().zip(&batch.messages) {
            if message.is_acknowledged() {
                sent.increment(1);
                self.acknowledged.lock().insert((batch.advance.feed, number));
            } else if let Err(reason) = &mut result
                && number < batch.advance.next
            {
                batch.advance.next = number;
                let key = message.key.escape_debug().to_string();
                *reason = format!(
                    "{reason:.250}; the next event is for {key:.150}; if the target will never accept it, \
                     run `holdfast admin cluster settings targets skip {target} {} {number}`",
                    batch.bucket.name
                );
            }
        }
        result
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
        let mut messages = Vec::new();
        let mut numbers = Vec::new();
        for (number, event) in feed::events(&view, self.bucket, start..next)? {
            let is_due = !self.acknowledged.lock().contains(&(record.id, number));
            if is_due && let Some(message) = self.message(&view, &rules, &bucket, number, &event)? {
                messages.push(message);
                numbers.push(number);
            }
        }
        let advance = AdvanceTarget {
            feed: record.id,
            target: self.target.clone(),
            next,
            dropped: start - due,
        };
        Ok((next > delivered).then_some(Batch {
            bucket,
            messages,
            numbers,
            delivered,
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
}
