//! "Complete until T": the standby serves every replicable object that the primary had at T, or a later version.
//!
//! All positions are the primary's. The standby keeps two that only rise, so a late or repeated message cannot bring
//! back a withdrawn claim.

use crate::codec::record;
use crate::history::Point;
use crate::{BucketName, MillisUtc, VersionId};

record! {
    /// A request to the standby. The response repeats the frontiers whose instance the standby does not have.
    #[derive(Default)]
    pub struct Frontiers {
        /// The pair's period at the sender.
        1 => period: u64,
        /// Some or all of the covered buckets.
        2 => buckets: Vec<Frontier>,
    }
}

record! {
    /// How far the primary has sent a bucket.
    pub struct Frontier {
        /// The bucket.
        1 => bucket: BucketName,
        /// The instance of the standby's bucket that the primary has compared.
        2 => instance: Option<String>,
        /// The position at which this was read.
        3 => read_at: VersionId,
        /// The standby has the primary's versions before this position. `None` withdraws all earlier claims.
        4 => sent_before: Option<VersionId>,
        /// The time of that position, if the standby has all that the bucket held then.
        5 => complete_at: Option<MillisUtc>,
        /// Whether the standby has refused a pending version for lack of space.
        6 => is_full: bool,
        /// A position that the primary had reached when its last finished comparison began.
        7 => compared_from: Option<VersionId>,
    }
}

record! {
    /// What a standby has learnt from the frontiers of a bucket.
    pub struct Completeness {
        /// The record counts only while the standby's row of the pair has this revision.
        1 => pair_revision: u64,
        /// States before this position may be incomplete.
        2 => floor: VersionId,
        /// The latest state that was complete.
        3 => complete: Option<Point>,
        /// See [`Frontier::is_full`].
        4 => is_full: bool,
        /// The instance of the standby's bucket. A recovery changes it, and may lose versions.
        5 => instance: String,
        /// Whether the standby has purged versions that the primary may still count as sent.
        6 => is_purged: bool,
        /// The position of the first frontier after that purge.
        7 => purged_before: Option<VersionId>,
    }
}

impl Completeness {
    /// The record before a first frontier. Nothing is known of the removals that preceded it.
    #[must_use]
    pub fn new(pair_revision: u64, instance: String, first: &Frontier) -> Self {
        Self {
            pair_revision,
            instance,
            floor: first.read_at,
            complete: None,
            is_full: false,
            is_purged: false,
            purged_before: None,
        }
    }

    /// The record after a purge at the standby. It claims nothing until a later comparison has finished.
    #[must_use]
    pub fn purged(pair_revision: u64, instance: String) -> Self {
        Self {
            pair_revision,
            instance,
            floor: VersionId::from_bytes([0; 16]),
            complete: None,
            is_full: false,
            is_purged: true,
            purged_before: None,
        }
    }

    /// Advances or withdraws the claim.
    pub fn follow(&mut self, frontier: &Frontier) {
        self.is_full = frontier.is_full;
        if self.is_purged {
            self.floor = self.floor.max(frontier.read_at);
            self.purged_before = self.purged_before.or(Some(frontier.read_at));
            // An earlier comparison may have passed the key before the purge.
            if frontier.compared_from < self.purged_before {
                return;
            }
            self.is_purged = false;
        }
        let claimed = self.complete.map(|point| point.position);
        match frontier.sent_before {
            Some(position) if Some(position) >= claimed => {
                if let Some(time) = frontier.complete_at {
                    self.complete = Some(Point { position, time });
                }
            }
            _ => self.floor = self.floor.max(frontier.read_at),
        }
        if frontier.sent_before.is_none() {
            self.complete.take_if(|point| point.position <= frontier.read_at);
        }
    }

    /// `None` if it is unknown.
    #[must_use]
    pub fn until(&self) -> Option<MillisUtc> {
        let valid = self.complete.filter(|point| point.position >= self.floor);
        valid.map(|point| point.time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;
    use crate::pair::removals::RemovalOrder;

    fn position(byte: u8) -> VersionId {
        VersionId::from_bytes([byte; 16])
    }

    fn frontier(read_at: u8, sent_before: Option<u8>, time: Option<u64>) -> Frontier {
        Frontier {
            bucket: "data".parse().unwrap(),
            instance: None,
            read_at: position(read_at),
            sent_before: sent_before.map(position),
            complete_at: time.map(MillisUtc),
            is_full: false,
            compared_from: None,
        }
    }

    #[test]
    fn a_withdrawn_claim_returns_only_with_a_later_state() {
        let mut record = Completeness::new(1, String::new(), &frontier(2, None, None));
        for (step, next, expected) in [
            ("before the first", frontier(2, Some(1), Some(10)), None),
            ("caught up", frontier(3, Some(3), Some(30)), Some(30)),
            ("a gap", frontier(5, Some(4), None), Some(30)),
            ("withdrawn", frontier(6, None, None), None),
            ("a late claim", frontier(3, Some(3), Some(30)), None),
            ("overtaken", frontier(7, Some(5), Some(50)), None),
            ("complete again", frontier(8, Some(7), Some(70)), Some(70)),
            ("a late withdrawal", frontier(6, None, None), Some(70)),
            ("a lost version", frontier(9, Some(1), None), None),
        ] {
            record.follow(&next);
            assert_eq!(record.until(), expected.map(MillisUtc), "{step}");
        }
    }

    #[test]
    fn a_purge_needs_a_comparison_that_began_later() {
        let mut record = Completeness::purged(1, String::new());
        for (step, compared_from, mut next, expected) in [
            ("unnoticed", 1, frontier(3, Some(3), Some(30)), None),
            ("was running", 2, frontier(4, Some(4), Some(40)), None),
            ("found missing", 5, frontier(6, Some(1), None), None),
            ("a late claim", 2, frontier(4, Some(4), Some(40)), None),
            ("sent again", 5, frontier(7, Some(7), Some(70)), Some(70)),
        ] {
            next.compared_from = Some(position(compared_from));
            record.follow(&next);
            assert_eq!(record.until(), expected.map(MillisUtc), "{step}");
        }
    }

    #[test]
    fn stored_bytes_are_pinned() {
        let id = |tag: u8| [vec![tag, 16], vec![7; 16]].concat();
        let point = Some(Point {
            position: position(7),
            time: MillisUtc(5),
        });
        let record = Completeness {
            pair_revision: 1,
            floor: position(7),
            complete: point,
            is_full: true,
            instance: "a".to_owned(),
            is_purged: true,
            purged_before: Some(position(7)),
        };
        let expected = [
            vec![8, 1],
            id(18),
            vec![26, 20],
            id(10),
            vec![16, 5, 32, 1, 42, 1, 97, 48, 1],
            id(58),
        ];
        assert_eq!(record.encode(), expected.concat());
        let order = RemovalOrder {
            waiting: point,
            released_before: Some(position(7)),
            refused: Some(position(7)),
        };
        let expected = [vec![10, 20], id(10), vec![16, 5], id(18), id(26)];
        assert_eq!(order.encode(), expected.concat());
    }
}
