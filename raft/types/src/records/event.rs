//! The queue of event notifications, which all endpoints share.

use crate::codec::{numbered, record};
use crate::etag::ETag;
use crate::names::{BucketName, ObjectKey};
use crate::records::VersionName;
use crate::time::MillisUtc;

record! {
    /// The bounds of the queue. Events are recorded while it has a cursor.
    #[derive(Default)]
    pub struct EventQueueRecord {
        /// The number of the oldest row in `events`.
        1 => first: u64,
        /// The number of the next row.
        2 => next: u64,
        /// Events in the queue.
        3 => events: u64,
        /// The size of their rows, which limits apply to.
        4 => bytes: u64,
        /// Events that were dropped because the queue was full.
        5 => dropped: u64,
        /// One for each endpoint.
        6 => cursors: Vec<EventCursor>,
        /// From level 11: when events were last dropped.
        7 => dropped_at: Option<MillisUtc>,
    }
}

record! {
    /// How far an endpoint has come.
    pub struct EventCursor {
        /// The endpoint's name.
        1 => endpoint: String,
        /// The first row that it has not received.
        2 => next: u64,
    }
}

numbered! {
    /// The operation behind an event.
    pub enum EventKind {
        /// An upload, or a copy that moved bytes.
        1 => Put,
        /// A copy by reference.
        2 => Copy,
        /// A completed multipart upload.
        3 => Complete,
        /// A delete of one key.
        4 => Delete,
        /// A delete of several keys.
        5 => DeleteBatch,
        /// A lifecycle rule.
        6 => Expire,
    }
}

record! {
    /// The events of one command.
    pub struct EventsRecord {
        /// What happened.
        1 => kind: EventKind,
        /// The bucket that changed.
        2 => bucket: BucketName,
        /// The time of the change.
        3 => time: MillisUtc,
        /// One event for each changed key.
        4 => events: Vec<Event>,
    }
}

record! {
    /// A change of one key.
    pub struct Event {
        /// The key.
        1 => key: ObjectKey,
        /// The version or delete marker that was created or removed, in a versioned bucket.
        2 => version: Option<VersionName>,
        /// The size of a new object.
        3 => size: u64,
        /// The ETag of a new object.
        4 => etag: Option<ETag>,
        /// Whether `version` is a delete marker.
        5 => is_marker: bool,
    }
}
