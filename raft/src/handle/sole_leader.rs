//! Read fast path for a leader that is the only voter.
//!
//! Such a leader alone decides what is committed, so every write acknowledged by any node has already been applied on
//! it. A local read needs only the applied state, without a round through the Raft core. That round has two queues
//! and four thread switches, which would be most of the cost of a small GET.
//!
//! This holds once one round has confirmed that all entries committed under earlier leaders are applied, until
//! leadership changes or another node is about to become a voter. Code that changes the voters must call
//! [`SoleLeader::resign`] before proposing the change, and [`SoleLeader::settle`] once no change is in progress.
//!
//! With several voters, the leader always runs the round. A leader lease would need guards against restarted and paused
//! nodes.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// No term: terms begin with 1.
const NONE: u64 = 0;

/// Tracks whether this node is the leader and the only voter. Shared by the leadership watcher and all readers.
#[derive(Debug, Default)]
pub(crate) struct SoleLeader {
    /// The term in which this node leads as the only voter, or [`NONE`].
    term: AtomicU64,
    /// The term in which a round confirmed that all entries of earlier terms are applied, or [`NONE`].
    caught_up: AtomicU64,
    /// Set during a membership change, when the core's metrics may be stale.
    changing: Mutex<bool>,
}

impl SoleLeader {
    /// Records the term in which the core reports this node as the leader and the only voter.
    pub(crate) fn observe(&self, term: Option<u64>) {
        let changing = self.changing.lock();
        let term = term.filter(|_| !*changing);
        self.term.store(term.unwrap_or(NONE), Ordering::SeqCst);
    }

    /// Disables the fast path until [`Self::settle`]. Call it before changing the voters.
    pub(crate) fn resign(&self) {
        let mut changing = self.changing.lock();
        *changing = true;
        self.term.store(NONE, Ordering::SeqCst);
    }

    /// Resumes observing the core. Call it only while no membership change is in progress.
    pub(crate) fn settle(&self, term: Option<u64>) {
        *self.changing.lock() = false;
        self.observe(term);
    }

    /// The term in which this node is the leader and the only voter, whether or not it has caught up.
    pub(crate) fn term(&self) -> Option<u64> {
        Some(self.term.load(Ordering::SeqCst)).filter(|term| *term != NONE)
    }

    /// Records that all entries committed before `term` are applied.
    pub(crate) fn note_caught_up(&self, term: u64) {
        self.caught_up.store(term, Ordering::SeqCst);
    }

    /// Whether an applied index read after this call covers every write acknowledged before it.
    pub(crate) fn is_current(&self) -> bool {
        let term = self.term.load(Ordering::SeqCst);
        term != NONE && term == self.caught_up.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_current_only_in_the_term_in_which_it_has_caught_up() {
        let sole = SoleLeader::default();
        assert!(!sole.is_current());
        sole.note_caught_up(3);
        assert!(!sole.is_current(), "it does not lead");
        sole.observe(Some(4));
        assert!(!sole.is_current(), "it has caught up in an earlier term");
        sole.note_caught_up(4);
        assert!(sole.is_current());
        sole.observe(Some(5));
        assert!(!sole.is_current(), "another term has begun");
        sole.note_caught_up(5);
        assert!(sole.is_current());
        sole.resign();
        assert!(!sole.is_current());
        assert_eq!(sole.term(), None);
        sole.observe(Some(5));
        assert!(
            !sole.is_current(),
            "what is observed during a change does not count"
        );
        sole.settle(Some(5));
        assert!(sole.is_current());
    }
}
