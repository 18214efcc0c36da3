//! Sends the command of a write and lets its tickets go by what became of it.

use futures_util::future::BoxFuture;
use raft::ExecuteError;
use raft_types::{Command, Outcome};
use tokio::sync::oneshot;

use super::ticket::Ticket;
use crate::metadata::Metadata;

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

/// As [`commit`]; the task goes on with `sequel` once the command is known to have taken effect, and else drops it.
pub(super) async fn commit_then(
    metadata: &Metadata,
    command: Command,
    tickets: Vec<Ticket>,
    sequel: Option<BoxFuture<'static, ()>>,
) -> Result<Outcome, ExecuteError> {
    let session = metadata.session();
    let (answer, answered) = oneshot::channel();
    tokio::spawn(async move {
        let named = Named(tickets);
        let result = session.execute(command).await;
        let is_in_effect = if let Err(ExecuteError::Unknown { number }) = result {
            // The client hears at once that nothing is known. The tickets are kept until it is, so that
            // the end of their epoch does not come before.
            let _ = answer.send(result);
            let Some(outcome) = session.settled(number).await else {
                return;
            };
            named.settle();
            took_effect(&outcome)
        } else {
            named.let_go(&result);
            let is_in_effect = result.as_ref().is_ok_and(took_effect);
            // A client that has gone hears nothing.
            let _ = answer.send(result);
            is_in_effect
        };
        if is_in_effect && let Some(sequel) = sequel {
            sequel.await;
        }
    });
    // The runtime is going down with the process: what became of the command is not known here.
    answered.await.unwrap_or(Err(ExecuteError::SessionSealed))
}

fn took_effect(outcome: &Outcome) -> bool {
    !matches!(
        outcome,
        Outcome::Rejected(_) | Outcome::Refused(_) | Outcome::Cancelled
    )
}

/// The tickets of the attempts that a command names which may be applied. Until that is known nobody
/// touches their bytes: dropped, they are not handed over.
struct Named(Vec<Ticket>);

impl Named {
    fn let_go(mut self, result: &Result<Outcome, ExecuteError>) {
        match result {
            // It never reached the log. Dropping the tickets hands the attempts over.
            Err(ExecuteError::NotApplied(_)) => self.0.clear(),
            // Applied or rejected: either way the state holds what the command named, as replica or as
            // garbage.
            Ok(outcome) if !matches!(outcome, Outcome::Refused(_)) => self.settle(),
            // Everything else leaves its outcome open.
            Ok(_) | Err(_) => {}
        }
    }

    /// The command was applied, rejected or cancelled.
    fn settle(mut self) {
        self.0.drain(..).for_each(Ticket::settle);
    }
}

impl Drop for Named {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Ticket::leave_unknown);
    }
}
