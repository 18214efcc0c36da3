//! Bucket configuration, the lock clock and event cursors.

use raft_types::commands::{
    AdvanceEvents, AdvanceLockClock, BucketTarget, ConfigureBucket, CreateBucket, SetVersioning,
};
use raft_types::records::{
    BucketDocument, BucketDocumentKind, BucketLock, DefaultRetention, EventCursor, RetentionMode, Versioning,
};
use raft_types::{Command, MillisUtc, limits};

use crate::model::generator::action::BUCKETS;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

impl History {
    pub(super) fn some_configuration(&self, dice: &mut Dice) -> Command {
        let bucket = if dice.once_in(4) {
            BucketTarget::New(CreateBucket {
                name: dice.one(&BUCKETS).parse().unwrap(),
                owner: "alice".parse().unwrap(),
            })
        } else {
            BucketTarget::Existing(self.some_bucket(dice))
        };
        Command::ConfigureBucket(Box::new(ConfigureBucket {
            bucket,
            documents: (0..dice.below(3)).map(|_| some_document(dice)).collect(),
            lock: dice.once_in(2).then(|| some_lock(dice)),
        }))
    }

    pub(super) fn lock_some_bucket(&mut self, place: usize, dice: &mut Dice, asking: &mut Dice) {
        let bucket = self.some_bucket(dice);
        let enable = SetVersioning {
            bucket,
            versioning: Versioning::Enabled,
        };
        self.send_now(place, Command::SetVersioning(enable), asking);
        let configure = ConfigureBucket {
            bucket: BucketTarget::Existing(bucket),
            documents: Vec::new(),
            lock: Some(some_lock(dice)),
        };
        self.send_now(place, Command::ConfigureBucket(Box::new(configure)), asking);
    }

    /// To the past, to the future, or to either side of the end of a retention.
    pub(super) fn some_clock_advance(&self, dice: &mut Dice) -> Command {
        let mut times = vec![self.at.now, MillisUtc(0), MillisUtc(u64::MAX)];
        for retention in self
            .model
            .objects()
            .filter_map(|(.., object)| object.attributes()?.retention)
        {
            times.extend([retention.until, MillisUtc(retention.until.0 - 1)]);
        }
        Command::AdvanceLockClock(AdvanceLockClock { to: dice.one(&times) })
    }

    pub(super) fn some_cursor_change(&self, dice: &mut Dice) -> Command {
        let endpoint = |number: usize| format!("endpoint-{number}");
        let added = dice.one(&[1, 1, 1, 2, 2, 0, 0, 2 * limits::EVENT_ENDPOINTS + 1]);
        let removed = dice.one(&[0, 0, 0, 0, 1, 2]);
        let cursor = EventCursor {
            endpoint: endpoint(dice.below(2)),
            next: dice.below(self.model.events.len() + 2) as u64,
        };
        // Space for up to two small rows.
        let max_bytes = (added == 0).then_some(cursor.next % 3 * 700);
        Command::AdvanceEvents(AdvanceEvents {
            add: (0..added).map(endpoint).collect(),
            advance: vec![cursor],
            remove: (0..removed).map(endpoint).collect(),
            max_bytes,
        })
    }
}

fn some_document(dice: &mut Dice) -> BucketDocument {
    let length = if dice.once_in(30) {
        limits::BUCKET_DOCUMENT + 1
    } else {
        dice.below(3)
    };
    BucketDocument {
        kind: dice.one(&[BucketDocumentKind::Lifecycle, BucketDocumentKind::Policy]),
        text: "x".repeat(length),
    }
}

fn some_lock(dice: &mut Dice) -> BucketLock {
    let years = u32::from(dice.once_in(4));
    let period = DefaultRetention {
        mode: dice.one(RetentionMode::ALL),
        days: 1 - years,
        years,
    };
    BucketLock {
        default: dice.once_in(2).then_some(period),
    }
}
