//! Records the states that each recovery has read.
//!
//! A carried revocation keeps its row's old revision, so revisions alone cannot order two branches. But a branch that has
//! read a state has all of that state's revocations, so it can lack only those of states that it has not read.

use std::collections::BTreeMap;

use raft::View;
use raft_machine::apply::RecoveryStep;
use raft_machine::{Fault, job_rows, queries};
use raft_types::commands::{ControlJob, JobChange, MoveCursor};
use raft_types::rules::JobRow;
use raft_types::{Feature, Incarnation, IncarnationCounter, limits};
use serde_json::json;

use crate::rebuild::RebuildError;
use crate::rebuild::draft::Draft;

/// A set of states. Each stands for the earlier states of its incarnation too.
#[derive(Clone, Default)]
pub(super) struct RecoverySources {
    /// The highest log index of each incarnation.
    indexes: BTreeMap<String, u64>,
    /// Whether there is also a state that no position identifies.
    pub(super) has_unknown: bool,
}

impl RecoverySources {
    /// The states read by the recovery that began an incarnation. Releases up to 0.5.0 have left no record.
    pub(super) fn of_recovery(view: &View, counter: IncarnationCounter, tag: u64) -> Result<Self, Fault> {
        let row = JobRow::RecoverySources(Incarnation { counter, tag });
        let indexes: Option<BTreeMap<String, u64>> =
            job_rows::read(view, row, |value| serde_json::from_slice(&value))?;
        Ok(Self {
            has_unknown: indexes.is_none(),
            indexes: indexes.unwrap_or_default(),
        })
    }

    /// Adds the states that the recoveries in the history of `view` are known to have read.
    pub(super) fn with_recorded(mut self, view: &View) -> Result<Self, Fault> {
        for (counter, row) in queries::incarnations(view)? {
            for (incarnation, index) in Self::of_recovery(view, counter, row.tag)?.indexes {
                self.raise(incarnation, index);
            }
        }
        Ok(self)
    }

    /// Adds a position in the history of `view`.
    pub(super) fn add(
        &mut self,
        view: &View,
        (counter, index): (IncarnationCounter, u64),
    ) -> Result<(), Fault> {
        match queries::incarnation(view, counter)?.map(|row| row.tag) {
            Some(tag) => self.raise(Incarnation { counter, tag }.to_string(), index),
            None => self.has_unknown = true,
        }
        Ok(())
    }

    fn raise(&mut self, incarnation: String, index: u64) {
        let highest = self.indexes.entry(incarnation).or_default();
        *highest = index.max(*highest);
    }

    /// Whether every state in `other` is known to be in this set.
    pub(super) fn includes(&self, other: &Self) -> bool {
        let mut needed = other.indexes.iter();
        !other.has_unknown && needed.all(|(incarnation, index)| self.indexes.get(incarnation) >= Some(index))
    }

    /// Stores the set for the draft's incarnation, if possible. A missing record only makes later recoveries stricter.
    pub(super) fn store(&self, draft: &mut Draft) -> Result<(), RebuildError> {
        let view = draft.view();
        let text = json!(self.indexes).to_string();
        let can_store = !self.has_unknown
            && text.len() <= limits::JOB_FIELD
            && queries::has_feature(&view, Feature::JobControl)?;
        let Some((counter, row)) = queries::incarnations(&view)?.pop().filter(|_| can_store) else {
            return Ok(());
        };
        let job = JobRow::RecoverySources(Incarnation {
            counter,
            tag: row.tag,
        })
        .name();
        let change = JobChange::MoveCursor(MoveCursor {
            from: queries::job(&view, &job)?.cursor,
            to: text.into(),
        });
        draft.apply(
            RecoveryStep::ControlJob(ControlJob { job, change }),
            "the sources of the recovery",
        )
    }
}
