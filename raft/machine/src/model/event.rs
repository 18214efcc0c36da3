//! Event notifications: one list that only grows, and a position in it for each endpoint.

use raft_types::commands::AdvanceEvents;
use raft_types::records::{Event, EventKind, EventsRecord, VersionName, Versioning};
use raft_types::{BucketId, Committed, Feature, Gone, ObjectKey, Outcome, Record, limits};

use super::{Model, No, malformed};

/// Names the version that a delete removed, or else the marker that it added.
pub(super) fn delete_event(key: &ObjectKey, gone: &Gone) -> Event {
    Event {
        key: key.clone(),
        version: gone.removed.or(gone.marker),
        size: 0,
        etag: None,
        is_marker: gone.removed_marker || gone.marker.is_some(),
    }
}

impl Model {
    /// The event matches the response to the writer. A version that was replicated beneath a newer one has none.
    pub(super) fn record_write(
        &mut self,
        kind: EventKind,
        bucket: BucketId,
        key: &ObjectKey,
        committed: &Committed,
    ) -> Result<(), No> {
        if committed.version.is_late() {
            return Ok(());
        }
        let version = match committed.versioning {
            Versioning::Off => None,
            Versioning::Suspended => Some(VersionName::Null),
            Versioning::Enabled => Some(VersionName::Id(committed.version)),
        };
        let event = Event {
            key: key.clone(),
            version,
            size: committed.size,
            etag: Some(committed.etag),
            is_marker: false,
        };
        self.record_events(kind, bucket, vec![event])
    }

    /// Nothing is recorded without an endpoint, or by a rebuild.
    pub(super) fn record_events(
        &mut self,
        kind: EventKind,
        bucket: BucketId,
        events: Vec<Event>,
    ) -> Result<(), No> {
        if events.is_empty() || self.cursors.is_empty() || self.adopts() || self.follows_site(bucket) {
            return Ok(());
        }
        let record = EventsRecord {
            kind,
            bucket: self.bucket_or_none(bucket)?.name.clone(),
            time: self.now,
            events,
        };
        self.events.push(record);
        Ok(())
    }

    /// A cursor starts at the end of the list, or from level 6 at a given event that is still queued. It only moves
    /// forward. With a limit, the oldest queued events are then dropped until the others fit.
    pub(super) fn advance_events(&mut self, command: &AdvanceEvents) -> Result<Outcome, No> {
        self.require(Feature::BucketConfiguration)?;
        if command.max_bytes.is_some() {
            self.require(Feature::EventBacklog)?;
        }
        let end = self.events.len() as u64;
        let slowest = self.cursors.values().copied().min().unwrap_or(end);
        let identity = self.identity.as_ref();
        let may_start_early =
            identity.is_some_and(|identity| identity.feature_level >= Feature::StableEventCursors.since());
        for endpoint in &command.remove {
            self.cursors.remove(endpoint);
        }
        for endpoint in &command.add {
            let has_position = command.advance.iter().any(|cursor| cursor.endpoint == *endpoint);
            let start = if may_start_early && has_position {
                slowest
            } else {
                end
            };
            self.cursors.entry(endpoint.clone()).or_insert(start);
        }
        for (endpoint, next) in &mut self.cursors {
            if let Some(cursor) = command.advance.iter().find(|cursor| cursor.endpoint == *endpoint) {
                *next = cursor.next.clamp(*next, end);
            }
        }
        if self.cursors.len() > 2 * limits::EVENT_ENDPOINTS {
            return malformed("too many endpoints");
        }
        if let Some(max_bytes) = command.max_bytes {
            let mut newer_bytes = 0;
            for number in (0..end).rev() {
                let Some(row) = self.queued_events(number) else {
                    break;
                };
                newer_bytes += row.encoded_len() as u64 + 512;
                if newer_bytes > max_bytes {
                    self.dropped_events.push(number);
                }
            }
        }
        Ok(Outcome::Done)
    }

    /// The events of one command, while an endpoint still needs them and they are not dropped.
    pub fn queued_events(&self, number: u64) -> Option<EventsRecord> {
        let is_needed = self.cursors.values().any(|next| *next <= number);
        let is_queued = is_needed && !self.dropped_events.contains(&number);
        self.events.get(number as usize).filter(|_| is_queued).cloned()
    }
}
