//! Limits retries at one provider to a share of its successful writes, so that they cannot multiply an outage.

use std::sync::atomic::{AtomicU32, Ordering};

/// Successful writes that pay for one retry.
const WRITES_PER_RETRY: u32 = 5;
/// Retries that are available at the start, and at most.
const BURST: u32 = 50;

#[derive(Debug, Default)]
pub(crate) struct RetryBudget {
    /// Successful writes that earlier retries still have to be paid with.
    debt: AtomicU32,
}

impl RetryBudget {
    pub(crate) fn deposit(&self) {
        self.update(|debt| debt.checked_sub(1));
    }

    /// Takes one retry, if there is one.
    pub(crate) fn withdraw(&self) -> bool {
        self.update(|debt| Some(debt + WRITES_PER_RETRY).filter(|debt| *debt <= BURST * WRITES_PER_RETRY))
    }

    fn update(&self, change: impl FnMut(u32) -> Option<u32>) -> bool {
        self.debt
            .try_update(Ordering::Relaxed, Ordering::Relaxed, change)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_earned_by_successes() {
        let budget = RetryBudget::default();
        let drain = || std::iter::from_fn(|| budget.withdraw().then_some(())).count();
        assert_eq!(drain(), BURST as usize);
        (0..11).for_each(|_| budget.deposit());
        assert_eq!(drain(), 2);
    }
}
