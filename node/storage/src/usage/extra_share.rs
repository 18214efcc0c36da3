//! One node's share of a backend's budgets for extra requests.
//!
//! The share is divided evenly among the nodes, and accrues over the month. Nothing about it is stored. After a
//! restart, a node assumes that it has spent all that it could have: the smaller of its allowance at that time and
//! the usage of the whole cluster. So a node's spending never exceeds its allowance, however often it restarts.

use std::ops::Range;

use raft_types::records::{Counts, Limit};

use super::left::LEAD_MS;

/// The fraction of each budget that the extra requests of all nodes may take.
const SHARE: f64 = 0.05;

#[derive(Clone, Debug)]
pub(super) struct ExtraShare {
    /// The billing month, in milliseconds.
    month: Range<u64>,
    /// When this process began to count.
    began_at: u64,
    /// The usage of all nodes at that time.
    used_before: Counts,
    spent: Counts,
}

impl ExtraShare {
    pub(super) fn new(month: Range<u64>, now: u64, used_before: Counts) -> Self {
        Self {
            month,
            began_at: now,
            used_before,
            spent: Counts::default(),
        }
    }

    pub(super) fn is_for(&self, month: &Range<u64>) -> bool {
        self.month == *month
    }

    /// Debits `cost` if every limit that it draws on has the allowance.
    pub(super) fn try_spend(
        &mut self,
        mut limits: impl Iterator<Item = Limit>,
        nodes: usize,
        cost: Counts,
        now: u64,
    ) -> bool {
        let spent = self.spent + cost;
        let is_covered = limits.all(|limit| {
            let spent_before = limit
                .used(&self.used_before)
                .min(self.allowance(limit, nodes, self.began_at));
            limit.used(&cost) == 0 || spent_before + limit.used(&spent) <= self.allowance(limit, nodes, now)
        });
        if is_covered {
            self.spent = spent;
        }
        is_covered
    }

    /// Returns `cost` to the share, unless it was debited in another month.
    pub(super) fn refund(&mut self, cost: Counts, debited_at: u64) {
        if self.month.contains(&debited_at) {
            self.spent = self.spent - cost;
        }
    }

    /// What one of `nodes` may have spent by the time `at`.
    fn allowance(&self, limit: Limit, nodes: usize, at: u64) -> u64 {
        let elapsed = at.saturating_sub(self.month.start) + LEAD_MS;
        let accrued = (elapsed as f64 / (self.month.end - self.month.start) as f64).min(1.0);
        (limit.max as f64 * SHARE * accrued / nodes.max(1) as f64) as u64
    }
}

#[cfg(test)]
mod tests {
    use node_backend::Operation;
    use node_backend::meter::cost;
    use raft_types::records::Resource;

    use super::*;

    const DAY: u64 = LEAD_MS;
    const MONTH: Range<u64> = 0..32 * DAY;

    /// Sends gets until the share of one of two nodes refuses, under a budget of 128,000.
    fn drain(share: &mut ExtraShare, day: u64) -> u64 {
        let limit = Limit::new([Resource::Get], 128_000);
        let mut send = || share.try_spend([limit].into_iter(), 2, cost(Operation::Get, 1), day * DAY);
        std::iter::from_fn(|| send().then_some(())).count() as u64
    }

    #[test]
    fn share_accrues_to_five_percent() {
        let mut share = ExtraShare::new(MONTH, 0, Counts::default());
        assert_eq!(
            [0, 0, 15, 31, 32].map(|day| drain(&mut share, day)),
            [100, 0, 1500, 1600, 0]
        );
    }

    #[test]
    fn restarts_do_not_renew_the_share() {
        let mut used = Counts::default();
        for day in [0, 0, 0, 10, 10, 31, 31] {
            used.get += drain(&mut ExtraShare::new(MONTH, day * DAY, used), day);
        }
        assert_eq!(used.get, 3200);
    }

    #[test]
    fn refund_counts_only_in_the_month_of_its_debit() {
        let mut share = ExtraShare::new(32 * DAY..64 * DAY, 32 * DAY, Counts::default());
        drain(&mut share, 32);
        for (debited_on, admitted) in [(31, 0), (32, 1)] {
            share.refund(cost(Operation::Get, 1), debited_on * DAY);
            assert_eq!(drain(&mut share, 32), admitted);
        }
    }

    #[test]
    fn spent_share_admits_other_resources() {
        let mut share = ExtraShare::new(MONTH, 0, Counts::default());
        drain(&mut share, 0);
        let limits = [Limit::new([Resource::Get], 1)].into_iter();
        assert!(share.try_spend(limits, 2, cost(Operation::Put, 1), 0));
    }
}
