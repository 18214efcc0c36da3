//! Decides whether two states are on one history, and so whether their log positions can be compared.

use node_storage::replicas::markers::Conflict;
use raft::{LogComparison, LogFingerprints, View};
use raft_machine::{Fault, queries};
use raft_types::{Incarnation, MillisUtc};

/// What is known of the history that has led to a state.
#[derive(Clone, Debug)]
pub struct Lineage {
    incarnation: Incarnation,
    /// The index of the last log entry.
    last_entry: u64,
    /// The same, unless the cluster has halted: the entries after its last change only record the starts of nodes.
    last_change: u64,
    entries: LogFingerprints,
    entries_until_last_change: LogFingerprints,
    /// The cluster time of the state.
    time: MillisUtc,
    /// The log index of the latest rewind of cluster time, or 0.
    rewind_index: u64,
    has_conflict: bool,
    /// Whether the state comes from automatic backups that hold another history too.
    pub(super) has_forked_backups: bool,
}

impl Lineage {
    /// `view` shows the state at `last_entry`, or a recovery that has just been staged from it.
    pub fn new(
        view: &View,
        incarnation: Incarnation,
        last_entry: u64,
        entries: LogFingerprints,
        conflict: Option<&Conflict>,
    ) -> Result<Self, Fault> {
        let halted_at = conflict.and_then(|conflict| conflict.halted_at);
        let last_change = halted_at.unwrap_or(last_entry);
        let mut entries_until_last_change = entries.clone();
        entries_until_last_change.truncate_after(last_change);
        Ok(Self {
            incarnation,
            last_entry,
            last_change,
            entries,
            entries_until_last_change,
            time: queries::clock(view)?,
            rewind_index: queries::clock_rewind(view)?.map_or(0, |rewind| rewind.position.index),
            has_conflict: conflict.is_some(),
            has_forked_backups: false,
        })
    }

    /// Whether the backends have changes that the state lacks.
    pub fn has_conflict(&self) -> bool {
        self.has_conflict
    }

    /// The time of the last change, if the log still has it.
    pub fn last_change_time(&self) -> Option<MillisUtc> {
        self.entries_until_last_change.last_time()
    }

    /// States of different incarnations never count as forked, because the incarnations order them.
    pub fn compare(&self, other: &Self) -> LogComparison {
        if self.incarnation != other.incarnation {
            return LogComparison::default();
        }
        let mut comparison = self
            .entries_until_last_change
            .compare(&other.entries_until_last_change);
        // Without common entries, nothing shows that a state is on the right one of two known histories.
        if comparison == LogComparison::default() {
            comparison.has_forked = self.has_forked_backups
                || other.has_forked_backups
                || self.cannot_follow(other.last_change, other.last_change_time())
                || other.cannot_follow(self.last_change, self.last_change_time());
        }
        comparison
    }

    /// Whether an entry with a lower index is too recent to be in this history. Only a rewind lowers cluster time.
    fn cannot_follow(&self, index: u64, time: Option<MillisUtc>) -> bool {
        index <= self.last_change && time > Some(self.time) && !self.was_rewound_after(index)
    }

    pub(super) fn was_rewound_after(&self, index: u64) -> bool {
        self.rewind_index > index
    }

    /// Whether this state's log is known to have every entry of `other`.
    pub fn contains(&self, other: &Self) -> bool {
        let comparison = self.entries.compare(&other.entries);
        self.incarnation == other.incarnation
            && !comparison.has_forked
            && comparison.shared_through.is_some()
            && other.last_entry <= self.last_entry
    }

    /// Whether all entries with commands are known to be in `other` too. A replay that stops just after a fork can have
    /// a blank entry of its own.
    pub(super) fn has_only_commands_of(&self, other: &Self) -> bool {
        self.compare(other).shared_through.is_some_and(|index| {
            let mut shared = self.entries.clone();
            shared.truncate_after(index);
            shared.last_time() == self.entries.last_time()
        })
    }

    /// Whether `other` is a later state of this history. A halted cluster's own backup is not, although it can end after
    /// the last change.
    pub fn is_continued_by(&self, other: &Self) -> bool {
        let position = |lineage: &Self| (lineage.incarnation.counter, lineage.last_change);
        position(other) > position(self) && !self.compare(other).has_forked && !self.contains(other)
    }
}
