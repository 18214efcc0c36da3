//! The functions of release 0.3.0 whose types [`raft_types::current`] supersedes. Each converts and delegates.

use bytes::Bytes;
use raft_types::{Command, Feature, Outcome, SessionId};

use crate::{Effect, EntryContext, Fault, Halt, ReadTables, Transaction, apply_command, queries};

/// The result of [`apply()`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The response to the proposer.
    pub outcome: Outcome,
    /// Hints for this node.
    pub effects: Vec<Effect>,
}

/// Like [`apply_command`], with the outcomes of release 0.3.0.
pub fn apply<T: ReadTables>(
    transaction: &mut Transaction<'_, T>,
    at: &EntryContext,
    envelope: Bytes,
) -> Result<Applied, Halt> {
    let applied = apply_command(transaction, at, envelope)?;
    Ok(Applied {
        outcome: applied.outcome.into(),
        effects: applied.effects,
    })
}

/// The same as [`queries::has_feature`].
pub fn has_feature_v2(tables: &impl ReadTables, feature: Feature) -> Result<bool, Fault> {
    queries::has_feature(tables, feature)
}

/// The stored outcome of a sequence number that is not settled.
pub fn outcome(tables: &impl ReadTables, session: SessionId, seq: u64) -> Result<Option<Outcome>, Fault> {
    Ok(queries::stored_outcome(tables, session, seq)?.map(Outcome::from))
}

/// Whether a command would change what the settings declare for its bucket.
pub fn overrides_declaration(tables: &impl ReadTables, command: &Command) -> Result<bool, Fault> {
    queries::conflicts_with_declaration(tables, &command.clone().into())
}

#[cfg(any(test, feature = "testing"))]
impl crate::model::Model {
    /// Like [`execute`](Self::execute), with the types of release 0.3.0.
    pub fn apply(&mut self, at: &EntryContext, envelope: &raft_types::Envelope) -> Outcome {
        self.execute(at, &envelope.clone().into()).into()
    }

    /// Like [`stored_outcome`](Self::stored_outcome), with the outcomes of release 0.3.0.
    pub fn outcome(&self, session: SessionId, seq: u64) -> Option<Outcome> {
        self.stored_outcome(session, seq).map(Outcome::from)
    }
}
