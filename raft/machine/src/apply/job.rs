//! The rows of background jobs.

use raft_types::commands::{ControlJob, JobChange};
use raft_types::keys::{JobKey, KeyRange, Table};
use raft_types::rules::{JobRow, OnRecovery};
use raft_types::{Feature, Outcome, Rejection, limits};

use super::context::Context;
use super::stop::Stop;
use crate::effect::Effect;
use crate::port::ReadTables;
use crate::rows;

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
        JobChange::Run => {
            record.runs_requested = record.runs_requested.saturating_add(1);
            context.effect(Effect::Changed(Table::Jobs));
        }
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

/// Applies [`JobRow::on_recovery`] to every row of a staged state.
pub(super) fn apply_recovery_rules<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    let all = rows::page::<JobKey>(&*context.tx, &KeyRange::of_table(Table::Jobs), None, usize::MAX)?;
    let cleared = all
        .into_iter()
        .filter(|(key, record)| match JobRow::parse(&key.name).on_recovery() {
            OnRecovery::Cleared => !record.cursor.is_empty(),
            OnRecovery::Kept => false,
        });
    // A step that writes too many rows is rejected, and the hold with it. Only markers can be that many, and their
    // reader ignores those of an earlier incarnation.
    for (key, mut record) in cleared.take(limits::ROWS_WRITTEN / 2) {
        record.cursor.clear();
        context.put(&key, &record);
    }
    Ok(())
}
