//! How a standby notices that two clusters act as its primary, such as a machine and a copy of it.
//!
//! A copy has the pair's key and period, so only its Raft term gives it away. In one history, terms never fall, and
//! each has one leader process, because a restart begins a new term. A report that breaks this rule opens a *conflict*.
//!
//! The standby compares each report with the previous one, and not with the highest. The original usually has the
//! lower term, and so counts as the only primary once the copy has stopped. While both run, each of the original's
//! reports renews the conflict. It ends when the primary has compared all buckets since the last renewal.

use crate::codec::record;
use crate::{ClusterId, Incarnation, MillisUtc};

record! {
    /// The leader of the primary site.
    #[derive(Copy)]
    pub struct LeaderTerm {
        /// Its cluster's incarnation.
        1 => incarnation: Incarnation,
        /// The Raft term in which it leads.
        2 => term: u64,
        /// When its process first reported. This tells two leaders of the same term apart.
        3 => started: MillisUtc,
    }
}

impl LeaderTerm {
    /// Whether one history can have this leader after `earlier`.
    fn may_follow(self, earlier: Self) -> bool {
        if self.incarnation != earlier.incarnation {
            return self.incarnation.counter > earlier.incarnation.counter;
        }
        self.term > earlier.term || self == earlier
    }
}

record! {
    /// A request to the standby.
    #[derive(Copy, Default)]
    pub struct TermReport {
        /// `None` only reads the conflict.
        1 => leader: Option<LeaderTerm>,
        /// The conflict since which the sender has compared every bucket.
        2 => compared: Option<u64>,
    }
}

record! {
    /// The response to a [`TermReport`].
    #[derive(Copy, Default)]
    pub struct TermResponse {
        /// See [`PrimaryTerm::conflict`].
        1 => conflict: Option<u64>,
    }
}

record! {
    /// What a standby has learnt from the reports. It counts only for this primary and period of the pair.
    #[derive(Copy)]
    pub struct PrimaryTerm {
        /// The primary site.
        1 => cluster: ClusterId,
        /// The period of the pair.
        2 => period: u64,
        /// The sender of the latest report.
        3 => leader: LeaderTerm,
        /// Identifies the open conflict by the standby's applied index at its last renewal.
        4 => conflict: Option<u64>,
    }
}

impl PrimaryTerm {
    /// Opens, renews or ends the conflict. `compared` is from the same report, and `index` the standby's applied index.
    pub fn follow(&mut self, leader: LeaderTerm, compared: Option<u64>, index: u64) {
        if !leader.may_follow(self.leader) {
            self.conflict = Some(index);
        } else if compared == self.conflict {
            self.conflict = None;
        }
        self.leader = leader;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IncarnationCounter, Record};

    fn leader(incarnation: u32, term: u64, started: u64) -> LeaderTerm {
        LeaderTerm {
            incarnation: Incarnation {
                counter: IncarnationCounter(incarnation),
                tag: 9,
            },
            term,
            started: MillisUtc(started),
        }
    }

    fn first_record() -> PrimaryTerm {
        PrimaryTerm {
            cluster: ClusterId([7; 16]),
            period: 1,
            leader: leader(1, 3, 10),
            conflict: None,
        }
    }

    #[test]
    fn only_a_second_history_opens_a_conflict() {
        let mut record = first_record();
        for (index, step, sender, compared, expected) in [
            (1, "the same leader", leader(1, 3, 10), None, None),
            (2, "an election", leader(1, 4, 5), None, None),
            (3, "a copy starts", leader(1, 5, 20), None, None),
            (4, "the original", leader(1, 4, 5), None, Some(4)),
            (5, "the copy again", leader(1, 5, 20), None, Some(4)),
            (6, "renewed", leader(1, 4, 5), Some(4), Some(6)),
            (7, "an old comparison", leader(1, 4, 5), Some(4), Some(6)),
            (8, "compared", leader(1, 4, 5), Some(6), None),
            (9, "the same term", leader(1, 4, 30), None, Some(9)),
            (10, "compared", leader(1, 4, 30), Some(9), None),
            (11, "a restore", leader(2, 1, 40), None, None),
            (12, "its original", leader(1, 9, 30), None, Some(12)),
        ] {
            record.follow(sender, compared, index);
            assert_eq!(record.conflict, expected, "{step}");
        }
    }

    #[test]
    fn stored_bytes_are_pinned() {
        let mut record = first_record();
        record.conflict = Some(5);
        let incarnation = record.leader.incarnation.encode();
        let length = incarnation.len() as u8;
        let expected = [
            vec![10, 16],
            vec![7; 16],
            vec![16, 1, 26, length + 6, 10, length],
            incarnation.to_vec(),
            vec![16, 3, 24, 10, 32, 5],
        ];
        assert_eq!(record.encode(), expected.concat());
    }
}
