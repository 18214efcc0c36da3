//! Finds the blobs that need repair in one page of the work index or the blob table.

use std::collections::BTreeMap;

use raft_machine::queries::{self, EpochState};
use raft_machine::{Fault, ReadTables};
use raft_types::records::{BlobRecord, ReplicaState, WorkKind};
use raft_types::{BackendId, BlobId, MillisUtc};

use super::{Findings, Goal, Goals, Hold, Obstacle, next_action};

/// Where blobs are looked for, the most urgent first. A blob is worked on by the first lane that lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Work rows of blobs with a suspect copy.
    Suspect,
    /// Work rows of blobs that were committed with too few copies.
    Missing,
    /// All blobs.
    Walk,
}

impl Lane {
    /// The first lane that lists a blob.
    pub fn of(record: &BlobRecord) -> Self {
        if record
            .replicas
            .iter()
            .any(|replica| replica.state == ReplicaState::Suspect)
        {
            return Self::Suspect;
        }
        if record.short { Self::Missing } else { Self::Walk }
    }
}

/// What one batch of a lane holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Blobs that have a next action.
    pub due: Vec<BlobId>,
    /// Those of them that have lost redundancy.
    pub at_risk: Vec<BlobId>,
    /// How many need something that cannot be done now.
    pub held: BTreeMap<Hold, u64>,
    /// The held blobs, except those of a more urgent lane.
    pub waiting: Vec<BlobId>,
    /// All work rows of the batch, each with its creation time.
    pub work: Vec<(MillisUtc, BlobId)>,
    /// After which blob the next batch begins; `None` at the end.
    pub next: Option<BlobId>,
}

/// Looks at `limit` rows of a lane, those after the blob `after`.
///
/// # Errors
/// The state could not be read.
pub fn plan_batch(
    tables: &impl ReadTables,
    goals: &Goals,
    lane: Lane,
    after: Option<BlobId>,
    limit: usize,
) -> Result<Batch, Fault> {
    let kind = match lane {
        Lane::Suspect => WorkKind::Suspect,
        Lane::Missing => WorkKind::Missing,
        Lane::Walk => return plan_walk(tables, goals, after, limit),
    };
    let rows = queries::work(tables, kind, after, limit)?;
    let mut page = Batch::of(&rows, limit);
    for (blob, work) in rows {
        page.work.push((work.since, blob));
        if let Some(record) = queries::blob(tables, blob)?.filter(|record| Lane::of(record) == lane) {
            page.add(
                goals.of(&record),
                blob,
                &record,
                &pending_backends(tables, blob, &record)?,
            );
        }
    }
    Ok(page)
}

fn plan_walk(
    tables: &impl ReadTables,
    goals: &Goals,
    after: Option<BlobId>,
    limit: usize,
) -> Result<Batch, Fault> {
    let rows = queries::blobs_after(tables, after, limit)?;
    let mut page = Batch::of(&rows, limit);
    for (blob, record) in rows {
        match Lane::of(&record) {
            Lane::Walk => page.add(goals.of(&record), blob, &record, &[]),
            Lane::Suspect | Lane::Missing => page.hold(Obstacle::AwaitsRepair.into()),
        }
    }
    Ok(page)
}

/// The backends to which the request that wrote a blob may still add a copy. That ends with the attempt's epoch,
/// and so with its session at the latest.
///
/// # Errors
/// The state could not be read.
pub fn pending_backends(
    tables: &impl ReadTables,
    blob: BlobId,
    record: &BlobRecord,
) -> Result<Vec<BackendId>, Fault> {
    let mut backends = Vec::new();
    if !record.short {
        return Ok(backends);
    }
    let work = queries::work_row(tables, WorkKind::Missing, blob)?;
    for attempt in work.iter().flat_map(|work| &work.pending) {
        if let Some(epoch) = queries::epoch(tables, attempt.address.epoch)?
            && matches!(
                queries::epoch_state(tables, &epoch)?,
                EpochState::Open | EpochState::Closing
            )
        {
            backends.push(attempt.address.backend);
        }
    }
    Ok(backends)
}

impl Batch {
    fn of<R>(rows: &[(BlobId, R)], limit: usize) -> Self {
        let last = rows.last().filter(|_| rows.len() >= limit);
        Self {
            next: last.map(|(blob, _)| *blob),
            ..Self::default()
        }
    }

    /// Plans one more blob.
    pub fn add(&mut self, goal: Goal<'_>, blob: BlobId, record: &BlobRecord, pending: &[BackendId]) {
        match next_action(goal, record, pending, &Findings::default()) {
            Ok(Some(_)) => {
                self.due.push(blob);
                self.at_risk.extend(goal.is_at_risk(record).then_some(blob));
            }
            Ok(None) => {}
            Err(hold) => {
                self.waiting.push(blob);
                self.hold(hold);
            }
        }
    }

    fn hold(&mut self, hold: Hold) {
        *self.held.entry(hold).or_default() += 1;
    }
}
