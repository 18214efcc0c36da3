//! A diverged member's history has left markers and backup files too. They cease to be a conflict once an operator has
//! discarded that history with `holdfast heal`.

use node_storage::replicas::markers::{ConflictState, DiscardedHistory, MarkerError};
use raft_types::Command;
use raft_types::commands::{ControlJob, JobChange};

use super::MarkerKeeper;
use crate::backup::position::{JOB, Position};

impl MarkerKeeper {
    /// On the leader, records that a member has diverged, or that none is any more.
    pub(super) async fn follow_divergence(&self) -> Result<(), MarkerError> {
        let metadata = &self.backup.metadata;
        let Some(situation) = self.situation()? else {
            return Ok(());
        };
        if let Some(entries) = metadata.handle().diverged_entries() {
            let note = |state: &mut ConflictState| {
                if state.diverged_index < Some(*entries.end()) {
                    state.diverged_from = *entries.start();
                    state.diverged_index = Some(*entries.end());
                }
            };
            return ConflictState::update(metadata, note).await;
        }
        // A new leader may not have heard from the diverged member yet.
        if situation.state.diverged_index.is_none() || metadata.handle().unconfirmed_node().is_some() {
            return Ok(());
        }
        if situation.state.unexplained().is_none() {
            // First, so that a crash cannot skip it. The snapshot waits for the end of the conflict.
            let full_backup = ControlJob {
                job: JOB.to_owned(),
                change: JobChange::Run,
            };
            metadata.execute(Command::ControlJob(full_backup)).await?;
        }
        let backup_next = Position::read(&metadata.local())?.next;
        let discard = |state: &mut ConflictState| {
            let is_explained = state.unexplained().is_none();
            if let Some(last_index) = state.diverged_index.take()
                && is_explained
            {
                state.earlier_discarded_until = state.discarded_until();
                state.discarded = Some(DiscardedHistory {
                    first_index: state.diverged_from,
                    last_index,
                    backup_next,
                    discarded_at: metadata.local().applied_index(),
                    conflict_id: state.conflict.take().map(|conflict| conflict.id),
                });
            }
        };
        ConflictState::update(metadata, discard).await
    }
}
