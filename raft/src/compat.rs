//! The methods of release 0.3.0 whose types [`raft_types::current`] supersedes. Each converts and delegates.

use bytes::Bytes;
use raft_types::commands::Adopt;
use raft_types::{Command, Outcome, Proposal, Record};

use crate::{Error, ExecuteError, LogSegment, MetadataHandle, ProposeError, Rebuilding, Session};

/// A command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Index of the entry it was in.
    pub index: u64,
    /// The result of applying it.
    pub outcome: Outcome,
}

impl MetadataHandle {
    /// Like [`submit`](Self::submit), with the outcomes of release 0.3.0.
    pub async fn propose(&self, envelope: Bytes) -> Result<Applied, ProposeError> {
        let applied = self.submit(envelope).await?;
        Ok(Applied {
            index: applied.index,
            outcome: applied.outcome.into(),
        })
    }

    /// Like [`read_log_into`](Self::read_log_into), but `seen` gets only the proposals that release 0.3.0 has.
    pub fn extend_segment(
        &self,
        segment: &mut LogSegment,
        mut seen: impl FnMut(&Proposal),
    ) -> Result<bool, Error> {
        self.read_log_into(segment, |proposal| {
            if let Ok(released) = Proposal::decode(proposal.encode()) {
                seen(&released);
            }
        })
    }
}

impl Session {
    /// Like [`submit`](Self::submit), with the types of release 0.3.0.
    pub async fn execute(&self, command: Command) -> Result<Outcome, ExecuteError> {
        self.submit(command.into()).await.map(Outcome::from)
    }

    /// Like [`outcome_of`](Self::outcome_of), with the outcomes of release 0.3.0.
    pub async fn settled(&self, number: u64) -> Option<Outcome> {
        self.outcome_of(number).await.map(Outcome::from)
    }
}

impl Rebuilding {
    /// Applies a step.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn adopt(&mut self, step: Adopt) -> Result<Outcome, Error> {
        self.apply(step).map(Outcome::from)
    }
}
