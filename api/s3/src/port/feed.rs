//! Reads of a bucket's change feed.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use raft_types::feed::{FeedEvent, FeedEventKind};
use raft_types::history::Point;
use raft_types::records::BucketRecord;
use raft_types::{BucketId, Incarnation, VersionId};

use super::BucketName;
use crate::documents::notification::EventName;

/// A reader's position in a feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeedCursor {
    /// A restored cluster reuses event numbers.
    pub incarnation: Incarnation,
    /// The id of the feed, which no other bucket's feed has.
    pub feed: VersionId,
    /// The first event that the reader has not seen.
    pub next: u64,
    /// The event before `next`, if known. A machine snapshot brings back used numbers in the same incarnation.
    pub last: Option<Point>,
}

/// A request for the changes of current objects.
#[derive(Debug, Clone)]
pub struct ReadChanges {
    /// The bucket.
    pub bucket: BucketName,
    /// The caller must be allowed to list it.
    pub prefix: String,
    /// `None` starts at the present.
    pub after: Option<FeedCursor>,
    /// The most events to return; at least 1.
    pub limit: u32,
}

/// The result of a [`ReadChanges`].
#[derive(Debug)]
pub struct ChangePage {
    /// The bucket's id.
    pub bucket_id: BucketId,
    /// The bucket.
    pub bucket: BucketRecord,
    /// The events with their numbers.
    pub events: Vec<(u64, FeedEvent)>,
    /// Where to continue.
    pub cursor: FeedCursor,
    /// Whether the feed has events after the cursor.
    pub is_truncated: bool,
}

/// What a request that waits for changes needs from the listener.
pub trait Listener: Send + Sync {
    /// Stops counting the request against the limit of requests in flight.
    fn release_slot(&self);

    /// Completes when the listener waits for its requests to end.
    fn draining(&self) -> BoxFuture<'static, ()>;
}

/// The request extension that carries the [`Listener`].
pub type SharedListener = Arc<dyn Listener>;

/// The names under which a filter can select an event, the most exact first.
pub fn event_names(kind: FeedEventKind) -> impl Iterator<Item = EventName> {
    // Filters from before level 8 rely on such a copy being a `Put`.
    let former = (kind == FeedEventKind::CopyOfBytes).then_some(EventName::Put);
    std::iter::once(event_name(kind)).chain(former)
}

/// The S3 name of an event.
#[must_use]
pub(crate) fn event_name(kind: FeedEventKind) -> EventName {
    match kind {
        FeedEventKind::Put | FeedEventKind::Promoted => EventName::Put,
        FeedEventKind::Copy | FeedEventKind::CopyOfBytes => EventName::Copy,
        FeedEventKind::Complete => EventName::CompleteMultipartUpload,
        FeedEventKind::Delete => EventName::Delete,
        FeedEventKind::Marker => EventName::DeleteMarkerCreated,
        FeedEventKind::LifecycleDelete => EventName::LifecycleDelete,
        FeedEventKind::LifecycleMarker => EventName::LifecycleDeleteMarkerCreated,
        FeedEventKind::Tags => EventName::TaggingPut,
        FeedEventKind::NoTags => EventName::TaggingDelete,
        FeedEventKind::Acl => EventName::AclPut,
        FeedEventKind::Retention => EventName::RetentionPut,
        FeedEventKind::LegalHold => EventName::LegalHoldPut,
    }
}
