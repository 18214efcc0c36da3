//! Sends the command of a write and lets its tickets go by what became of it.

use futures_util::future::BoxFuture;
use raft::ExecuteError;
use raft_types::{Command, Outcome};
use tokio::sync::oneshot;

use super::ticket::Ticket;
use crate::metadata::Metadata;

/// What became of a command, for the attempts that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// It took effect.
    Applied,
    /// It was rejected or cancelled: they are garbage.
    Rejected,
    /// It never reached the log.
    NotProposed,
    /// This node will not learn it.
    Unknown,
}

/// What the task of a commit goes on with after it has answered.
pub(super) type Sequel = Box<dyn FnOnce(Decision) -> BoxFuture<'static, ()> + Send>;

/// Executes `command` in a task of its own, which goes on when the client goes away: a write whose
/// outcome nobody waited for would leave its bytes' fate open (C4).
///
/// # Errors
/// The command did not get through, or its outcome is unknown; the bytes are then left to the settling
/// of its number.
pub(crate) async fn commit(
    metadata: &Metadata,
    command: Command,
    tickets: Vec<Ticket>,
) -> Result<Outcome, ExecuteError> {
    commit_then(metadata, command, tickets, None).await
}

/// As [`commit`]; `sequel` runs when nothing more is to be learnt of the command.
pub(super) async fn commit_then(
    metadata: &Metadata,
    command: Command,
    tickets: Vec<Ticket>,
    sequel: Option<Sequel>,
) -> Result<Outcome, ExecuteError> {
    let session = metadata.session();
    let (answer, answered) = oneshot::channel();
    tokio::spawn(async move {
        let named = Named(tickets);
        let result = session.execute(command).await;
        let decision = if let Err(ExecuteError::Unknown { number }) = result {
            // The client hears at once that nothing is known. The tickets are kept until it is, so that
            // the end of their epoch does not come before.
            let _ = answer.send(result);
            let settled = session.settled(number).await;
            let decision = settled.map_or(Decision::Unknown, |outcome| Decision::of(&Ok(outcome)));
            named.let_go(decision);
            decision
        } else {
            let decision = Decision::of(&result);
            named.let_go(decision);
            // A client that has gone hears nothing.
            let _ = answer.send(result);
            decision
        };
        if let Some(sequel) = sequel {
            sequel(decision).await;
        }
    });
    // The runtime is going down with the process: what became of the command is not known here.
    answered.await.unwrap_or(Err(ExecuteError::SessionSealed))
}

impl Decision {
    fn of(result: &Result<Outcome, ExecuteError>) -> Self {
        match result {
            Err(ExecuteError::NotApplied(_)) => Self::NotProposed,
            Ok(Outcome::Refused(_)) | Err(_) => Self::Unknown,
            Ok(Outcome::Rejected(_) | Outcome::Cancelled) => Self::Rejected,
            Ok(_) => Self::Applied,
        }
    }

    /// Ends the ticket of an attempt that the command has decided.
    pub(super) fn let_go(self, ticket: Ticket) {
        match self {
            // The state holds it, as replica or as garbage.
            Self::Applied | Self::Rejected => ticket.settle(),
            // Dropping the ticket hands the attempt over.
            Self::NotProposed => drop(ticket),
            Self::Unknown => ticket.leave_unknown(),
        }
    }
}

/// The tickets of the attempts that a command names which may be applied. Until that is known nobody
/// touches their bytes: dropped, they are not handed over.
struct Named(Vec<Ticket>);

impl Named {
    fn let_go(mut self, decision: Decision) {
        self.0.drain(..).for_each(|ticket| decision.let_go(ticket));
    }
}

impl Drop for Named {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Ticket::leave_unknown);
    }
}
