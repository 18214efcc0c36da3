//! Arithmetic on counts by storage class. `STANDARD` is never counted, so it costs no allocation.

use std::fmt::Display;

use raft_types::records::{ClassCount, ClassSet, IncidentKind};

use super::counters::entry;
use super::stop::Stop;

/// The net change of the counts in one row.
#[derive(Debug, Default)]
pub(super) struct ClassDelta(Vec<(ClassSet, i64)>);

impl ClassDelta {
    pub(super) fn add(&mut self, classes: ClassSet, delta: i64) {
        if classes != ClassSet::STANDARD {
            *entry(&mut self.0, classes) += delta;
        }
    }

    pub(super) fn is_zero(&self) -> bool {
        self.0.iter().all(|(_, delta)| *delta == 0)
    }

    pub(super) fn apply(&self, counts: &mut Vec<ClassCount>, row: &dyn Display) -> Result<(), Stop> {
        self.0
            .iter()
            .try_for_each(|&(classes, delta)| add(counts, classes, delta, row))
    }
}

/// The counts of a row with one reference.
pub(super) fn one(classes: ClassSet) -> Vec<ClassCount> {
    if classes == ClassSet::STANDARD {
        Vec::new()
    } else {
        vec![ClassCount { classes, count: 1 }]
    }
}

/// Changes one count. `row` identifies the blob, manifest or bucket in an incident.
pub(super) fn add(
    counts: &mut Vec<ClassCount>,
    classes: ClassSet,
    delta: i64,
    row: &dyn Display,
) -> Result<(), Stop> {
    if classes == ClassSet::STANDARD {
        return Ok(());
    }
    let (position, before) = match counts.binary_search_by_key(&classes, |known| known.classes) {
        Ok(position) => (position, counts.remove(position).count),
        Err(position) => (position, 0),
    };
    let Some(count) = before.checked_add_signed(delta) else {
        let detail = format!("row {row} counts {before} of {classes:?}, which changes by {delta}");
        return Err(Stop::broken(IncidentKind::CounterUnderflow, detail));
    };
    if count > 0 {
        counts.insert(position, ClassCount { classes, count });
    }
    Ok(())
}
