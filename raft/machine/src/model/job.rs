//! Persistent state of background jobs.

use raft_types::commands::{ControlJob, JobChange};
use raft_types::records::JobRecord;
use raft_types::{Feature, Outcome, Rejection, limits};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn control_job(&mut self, command: &ControlJob) -> Result<Outcome, No> {
        if !self.has(Feature::JobControl) {
            return malformed("the level is too low");
        }
        let old = self.job(&command.job);
        let new = match command.change.clone() {
            JobChange::Pause(pause_reason) => JobRecord {
                paused: true,
                pause_reason,
                ..old
            },
            JobChange::Resume => JobRecord {
                paused: false,
                pause_reason: String::new(),
                ..old
            },
            JobChange::Run => JobRecord {
                runs_requested: old.runs_requested + 1,
                ..old
            },
            JobChange::MoveCursor(cursor) if cursor.from != old.cursor => {
                return Err(Rejection::Changed.into());
            }
            JobChange::MoveCursor(cursor) => JobRecord {
                cursor: cursor.to,
                ..old
            },
        };
        let lengths = [command.job.len(), new.pause_reason.len(), new.cursor.len()];
        if lengths.iter().any(|length| *length > limits::JOB_FIELD) {
            return malformed("too long");
        }
        self.jobs.insert(command.job.clone(), new);
        Ok(Outcome::Done)
    }

    /// What is kept of a job.
    pub fn job(&self, name: &str) -> JobRecord {
        self.jobs.get(name).cloned().unwrap_or_default()
    }
}
