//! The rows of background jobs.

use raft_types::commands::{ControlJob, JobChange};
use raft_types::current::{Feature, Outcome, Rejection};
use raft_types::keys::JobKey;
use raft_types::limits;

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;

/// Pauses, resumes or wakes a job, or moves its cursor.
pub(super) fn control<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ControlJob,
) -> Result<Outcome, Stop> {
    context.require(Feature::JobControl)?;
    let key = JobKey { name: command.job };
    let mut record = context.get(&key)?.unwrap_or_default();
    match command.change {
        JobChange::Pause(reason) => {
            record.paused = true;
            record.pause_reason = reason;
        }
        JobChange::Resume => {
            record.paused = false;
            record.pause_reason.clear();
        }
        JobChange::Run => record.runs_requested = record.runs_requested.saturating_add(1),
        JobChange::MoveCursor(cursor) if cursor.from == record.cursor => record.cursor = cursor.to,
        JobChange::MoveCursor(_) => return Err(Rejection::Changed.into()),
    }
    if key
        .name
        .len()
        .max(record.pause_reason.len())
        .max(record.cursor.len())
        > limits::JOB_FIELD
    {
        return Err(Stop::malformed("name, reason or cursor of a job is too long"));
    }
    context.put(&key, &record);
    Ok(Outcome::Done)
}
