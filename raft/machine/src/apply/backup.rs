//! Backup records. Data deleted after a backup is retained for a while, so that the backup can be fully restored.

use raft_types::Outcome;
use raft_types::commands::CompleteBackup;
use raft_types::keys::BackupsKey;
use raft_types::limits::BACKUPS_BEGUN;
use raft_types::records::BackupMark;

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::queries;

/// Announces a backup.
pub(super) fn begin<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<Outcome, Stop> {
    let mut backups = queries::backups(&*context.tx)?;
    if backups.begun.len() >= BACKUPS_BEGUN {
        backups.begun.remove(0);
    }
    backups.begun.push(BackupMark {
        index: context.index,
        at: context.now,
    });
    context.put(&BackupsKey, &backups);
    Ok(Outcome::Done)
}

/// Notes that a backup was made. One of an older state than is known does not take that one's place.
///
/// Which of those begun it was is not said. The newest that it can have been is forgotten: so every one that is
/// still under way keeps a mark of its own or an older one, and misses nothing.
pub(super) fn complete<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: CompleteBackup,
) -> Result<Outcome, Stop> {
    let CompleteBackup { index } = command;
    if index >= context.index {
        return Err(Stop::malformed("a backup holds no entry that was not applied"));
    }
    let mut backups = queries::backups(&*context.tx)?;
    if backups.completed.is_some_and(|known| known.index == index) {
        // Said again.
        return Ok(Outcome::Done);
    }
    if let Some(own) = backups.begun.iter().rposition(|begun| begun.index <= index) {
        backups.begun.remove(own);
    }
    if backups.completed.is_none_or(|known| known.index < index) {
        let at = context.now;
        backups.completed = Some(BackupMark { index, at });
    }
    context.put(&BackupsKey, &backups);
    Ok(Outcome::Done)
}

/// Ends the backups that were in progress when the incarnation ended. A restored state records its own backup as
/// started; that backup exists and may be restored again.
pub(super) fn end_life<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    let mut backups = queries::backups(&*context.tx)?;
    let Some(newest) = backups.begun.pop() else {
        return Ok(());
    };
    backups.begun.clear();
    if backups.completed.is_none_or(|known| known.index < newest.index) {
        backups.completed = Some(newest);
    }
    context.put(&BackupsKey, &backups);
    Ok(())
}
