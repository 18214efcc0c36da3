//! Isolates rows whose commands fail because of inconsistent state, so that the other rows are still processed.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use raft_types::commands::GarbageRow;
use raft_types::{BackendId, Outcome, Rejection, RowId};

/// Rows on which a command hit a broken invariant. A retry would only record another incident, so they are skipped
/// until the next restart and left to the operator.
#[derive(Debug, Default)]
pub(crate) struct Stuck {
    releases: Mutex<BTreeSet<RowId>>,
    garbage: Mutex<BTreeSet<(BackendId, GarbageRow)>>,
}

impl Stuck {
    pub(crate) fn releases(&self) -> BTreeSet<RowId> {
        self.releases.lock().clone()
    }

    pub(crate) fn add_reclaim(&self, row: RowId) {
        self.releases.lock().insert(row);
    }

    pub(crate) fn has_garbage(&self, backend: BackendId, row: GarbageRow) -> bool {
        self.garbage.lock().contains(&(backend, row))
    }

    pub(crate) fn add_garbage(&self, backend: BackendId, row: GarbageRow) {
        self.garbage.lock().insert((backend, row));
    }
}

/// Whether a command was rejected for a row and would be again.
pub(crate) fn met_broken_row(outcome: &Outcome) -> bool {
    matches!(
        outcome,
        Outcome::Rejected(Rejection::Incident(_) | Rejection::TooLarge)
    )
}

/// Bisects a failing batch to find the items that cause the failure: tries the whole batch, then each half of a part
/// that fails.
#[derive(Debug)]
pub(crate) struct Halves<T> {
    parts: Vec<Vec<T>>,
    alone: Vec<T>,
}

impl<T> Halves<T> {
    pub(crate) fn of(items: Vec<T>) -> Self {
        Self {
            parts: vec![items],
            alone: Vec::new(),
        }
    }

    /// What is to be tried next.
    pub(crate) fn next_part(&mut self) -> Option<Vec<T>> {
        self.parts.pop().filter(|part| !part.is_empty())
    }

    /// It has failed for this part.
    pub(crate) fn failed(&mut self, mut part: Vec<T>) {
        if part.len() < 2 {
            return self.alone.append(&mut part);
        }
        let rest = part.split_off(part.len() / 2);
        self.parts.extend([rest, part]);
    }

    /// Those for which it fails alone.
    pub(crate) fn into_failed(self) -> Vec<T> {
        self.alone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_fails_for_one_is_done_for_all_others() {
        for bad in [vec![], vec![0], vec![249], vec![17, 18, 200], (0..250).collect()] {
            let mut done: Vec<u32> = Vec::new();
            let mut tries = 0;
            let mut halves = Halves::of((0..250).collect());
            while let Some(part) = halves.next_part() {
                tries += 1;
                if part.iter().any(|item| bad.contains(item)) {
                    halves.failed(part);
                } else {
                    done.extend(part);
                }
            }
            assert_eq!(halves.into_failed(), bad);
            assert!(
                tries <= 1 + 16 * bad.len(),
                "{tries} tries for {} bad ones",
                bad.len()
            );
            done.extend(&bad);
            done.sort_unstable();
            assert!(done.into_iter().eq(0..250));
        }
    }
}
