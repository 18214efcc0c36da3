//! The change feed: one log of events per bucket, for its readers and its notification rules.

use crate::codec::{choice, numbered, record};
use crate::etag::ETag;
use crate::history::Point;
use crate::ids::{BucketId, VersionId};
use crate::keys::row_key;
use crate::names::ObjectKey;
use crate::records::VersionName;
use crate::time::MillisUtc;

/// How long events are kept for readers, in milliseconds.
pub const RETENTION: u64 = 24 * 60 * 60 * 1000;

/// Below level 11, the size of one feed beyond which an append evicts its oldest events. From level 11, the leader
/// evicts them with [`FeedChange::Evict`].
pub const MAX_BYTES: u64 = 64 << 20;

row_key! {
    /// The feed of a bucket. Events are recorded while this row exists.
    FeedKey in Feeds {
        /// The bucket.
        bucket: BucketId,
    } holds FeedRecord
}

row_key! {
    /// An event.
    FeedEventKey in FeedEvents {
        /// The bucket.
        bucket: BucketId,
        /// Numbers have no gaps.
        number: u64,
    } holds FeedEvent
}

row_key! {
    /// Replaced notification rules, which still apply to the events of their time.
    FormerRulesKey in FormerRules {
        /// The bucket.
        bucket: BucketId,
        /// The number after their last event.
        end: u64,
    } holds FormerRules
}

record! {
    /// The bounds and the consumers of a feed.
    pub struct FeedRecord {
        /// A log position that tells this feed from earlier ones of the bucket.
        1 => id: VersionId,
        /// The number of the oldest event.
        2 => first: u64,
        /// The number of the next event.
        3 => next: u64,
        /// The size of its rows, which limits apply to.
        4 => bytes: u64,
        /// Events are kept for readers until this time.
        5 => leased_until: MillisUtc,
        /// Whether the bucket has notification rules.
        6 => has_rules: bool,
        /// The first event to which the current rules apply.
        7 => rules_start: u64,
        /// A cursor outlives its rule, so that adding the rule again repeats nothing.
        8 => cursors: Vec<TargetCursor>,
        /// The [`FeedEvent::clock`] of the newest event.
        9 => clock: Option<MillisUtc>,
        /// The point of the event before `first`, if that had a clock.
        10 => last_deleted: Option<Point>,
    }
}

impl FeedRecord {
    /// The cursor of a target.
    pub fn cursor(&self, target: &str) -> Option<&TargetCursor> {
        self.cursors.iter().find(|cursor| cursor.target == target)
    }

    /// No event before this number waits for the target.
    pub fn delivered(&self, target: &str) -> u64 {
        self.cursor(target).map_or(0, |cursor| cursor.next)
    }

    /// Whether neither a reader nor a rule needs the feed.
    pub fn is_unused(&self, now: MillisUtc) -> bool {
        !self.has_rules && self.leased_until <= now
    }

    /// Whether a reader may still ask for an event.
    pub fn retains(&self, event: &FeedEvent, now: MillisUtc) -> bool {
        now < self.leased_until && now < event.time.plus_millis(RETENTION)
    }
}

record! {
    /// The progress of delivery to one target.
    #[derive(Default)]
    pub struct TargetCursor {
        /// The target's name.
        1 => target: String,
        /// The first event that is not delivered.
        2 => next: u64,
        /// Events that were evicted before their delivery.
        3 => dropped: u64,
        /// When that last happened.
        4 => dropped_at: Option<MillisUtc>,
    }
}

record! {
    /// A replaced notification document.
    pub struct FormerRules {
        /// The first event to which it applies.
        1 => start: u64,
        /// The XML.
        2 => text: String,
    }
}

numbered! {
    /// What happened to a version.
    pub enum FeedEventKind {
        /// It was uploaded, imported or recovered.
        1 => Put,
        /// It was copied by reference.
        2 => Copy,
        /// Its multipart upload was completed.
        3 => Complete,
        /// It became current again. Only readers get this event.
        4 => Promoted,
        /// It was deleted.
        5 => Delete,
        /// It is a new delete marker.
        6 => Marker,
        /// A lifecycle rule deleted it.
        7 => LifecycleDelete,
        /// It is a lifecycle rule's new delete marker.
        8 => LifecycleMarker,
        /// Its tags were set.
        9 => Tags,
        /// Its tags were removed.
        10 => NoTags,
        /// Its ACL was set.
        11 => Acl,
        /// Its retention was set or removed.
        12 => Retention,
        /// Its legal hold was set or lifted.
        13 => LegalHold,
        /// It was copied into new blobs.
        14 => CopyOfBytes,
    }
}

record! {
    /// A change of one version or delete marker.
    pub struct FeedEvent {
        /// What happened.
        1 => kind: FeedEventKind,
        /// The time of the change.
        2 => time: MillisUtc,
        /// The log position of the command.
        3 => position: VersionId,
        /// The key.
        4 => key: ObjectKey,
        /// `None` in a bucket without versioning.
        5 => version: Option<VersionName>,
        /// The size, if there is an ETag.
        6 => size: u64,
        /// `None` for a removal or a delete marker.
        7 => etag: Option<ETag>,
        /// Whether it sets, changes or removes the key's current object. Readers get only such events.
        8 => is_current: bool,
        /// From level 8: `time`, or later if that is needed to follow earlier events and the other site's writes.
        9 => clock: Option<MillisUtc>,
        /// Whether it repeats a change at the other site of a site pair, which has sent the notifications.
        10 => is_from_site: bool,
    }
}

impl FeedEvent {
    /// Tells it from an event that gets the same number after a rollback.
    pub fn point(&self) -> Point {
        Point {
            position: self.position,
            time: self.time,
        }
    }

    /// 48 digits that grow with each event. The top bit sorts events with a clock after those without.
    pub fn sequencer(&self, number: u64) -> String {
        let Some(clock) = self.clock else {
            return format!("{}{number:016x}", self.position).to_uppercase();
        };
        let time = clock.0 | (1 << 47);
        let VersionId {
            incarnation, index, ..
        } = self.position;
        format!("{time:012X}{:08X}{index:016X}{number:012X}", incarnation.0)
    }
}

record! {
    /// Changes the feed of a bucket.
    pub struct ChangeFeed {
        /// The bucket.
        1 => bucket: BucketId,
        /// The change.
        2 => change: FeedChange,
    }
}

choice! {
    /// What a [`ChangeFeed`] does.
    pub enum FeedChange {
        /// Starts the feed, and keeps it for readers for twice [`RETENTION`].
        1 => Lease,
        /// Moves a target's cursor. Rejected with `Changed` unless that is a move forward.
        2 => Advance(AdvanceTarget),
        /// Deletes some events that no reader needs, and finally an unused feed. In a bucket with rules, it stops at
        /// this number, before which every event must be delivered.
        3 => Trim(u64),
        /// From level 11: deletes some of the oldest events, delivered or not, while the feed exceeds this many bytes.
        4 => Evict(u64),
    }
}

record! {
    /// The new position of a target.
    pub struct AdvanceTarget {
        /// The [`FeedRecord::id`] that the position belongs to.
        1 => feed: VersionId,
        /// The target's name.
        2 => target: String,
        /// The first event that is not delivered.
        3 => next: u64,
        /// How many of the passed events were evicted.
        4 => dropped: u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::RowKey;
    use crate::{Command, Record};

    #[test]
    fn command_encoding_is_stable() {
        for (change, expected) in [
            (FeedChange::Trim(0), "920f06080112021800"),
            (FeedChange::Trim(5), "920f06080112021805"),
            (FeedChange::Evict(5), "920f06080112022005"),
        ] {
            let command = change.command(BucketId(1));
            assert_eq!(hex::encode(command.encode()), expected);
            assert_eq!(Command::decode(command.encode()).unwrap(), command);
        }
    }

    #[test]
    fn key_layout_is_stable() {
        let bucket = BucketId(1);
        let keys = [
            FeedKey { bucket }.to_bytes(),
            FeedEventKey { bucket, number: 2 }.to_bytes(),
            FormerRulesKey { bucket, end: 3 }.to_bytes(),
        ];
        let expected = [
            "780000000000000001",
            "7900000000000000010000000000000002",
            "7a00000000000000010000000000000003",
        ];
        assert_eq!(keys.map(hex::encode), expected);
    }
}
