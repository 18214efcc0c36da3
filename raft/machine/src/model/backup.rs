//! Backup records.

use raft_types::Outcome;
use raft_types::commands::CompleteBackup;
use raft_types::records::{BackupMark, BackupsRecord};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn begin_backup(&mut self) -> Result<Outcome, No> {
        let mark = self.backup_of(self.moment.index);
        self.backups.begun.push(mark);
        let too_many = self.backups.begun.len().saturating_sub(16);
        self.backups.begun.drain(..too_many);
        Ok(Outcome::Done)
    }

    pub(super) fn complete_backup(&mut self, command: CompleteBackup) -> Result<Outcome, No> {
        if command.index >= self.moment.index {
            return malformed("a backup of the future");
        }
        let newest = self.backups.completed.map(|known| known.index);
        if newest == Some(command.index) {
            return Ok(Outcome::Done);
        }
        // The newest of those that began before it.
        let (mut before, after): (Vec<_>, Vec<_>) = std::mem::take(&mut self.backups.begun)
            .into_iter()
            .partition(|mark| mark.index <= command.index);
        before.pop();
        self.backups.begun = before.into_iter().chain(after).collect();
        if Some(command.index) > newest {
            self.backups.completed = Some(self.backup_of(command.index));
        }
        Ok(Outcome::Done)
    }

    fn backup_of(&self, index: u64) -> BackupMark {
        BackupMark { index, at: self.now }
    }

    /// The newest backups.
    pub fn backups(&self) -> BackupsRecord {
        self.backups.clone()
    }
}
