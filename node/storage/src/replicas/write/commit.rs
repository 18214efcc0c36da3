//! Submits a write's commit command and resolves its tickets according to the outcome.

use futures_util::future::BoxFuture;
use raft::ExecuteError;
use raft_trace::Instrument;
use raft_trace::timings::{Cause, wait_for};
use raft_types::{Command, Outcome};
use tokio::sync::oneshot;

use super::ticket::AttemptTicket;
use crate::metadata::{Metadata, commit_span};

/// Executes `command` in a separate task that continues if the client disconnects. Otherwise the outcome would never
/// be observed and the write's attempts would stay unresolved.
///
/// # Errors
/// The command was not delivered or its outcome is unknown. The attempts are then resolved when the command's number
/// is settled.
pub async fn commit(
    metadata: &Metadata,
    command: Command,
    tickets: Vec<AttemptTicket>,
) -> Result<Outcome, ExecuteError> {
    commit_then(metadata, command, tickets, None).await
}

/// Like [`commit`], then runs `sequel` in the same task if the command took effect. Otherwise drops `sequel`.
pub(super) async fn commit_then(
    metadata: &Metadata,
    command: Command,
    tickets: Vec<AttemptTicket>,
    sequel: Option<BoxFuture<'static, ()>>,
) -> Result<Outcome, ExecuteError> {
    let session = metadata.session();
    let (answer, answered) = oneshot::channel();
    let _timer = wait_for(Cause::Raft);
    let span = commit_span(&command);
    tokio::spawn(async move {
        let named = PendingTickets(tickets);
        let result = session.submit(command).instrument(span).await;
        let is_in_effect = if let Err(ExecuteError::Unknown { number }) = result {
            // Tell the client immediately that the outcome is unknown. Keep the tickets until it is known, so their
            // epoch cannot end first.
            let _ = answer.send(result);
            let Some(outcome) = session.outcome_of(number).await else {
                return;
            };
            named.settle();
            took_effect(&outcome)
        } else {
            named.let_go(&result);
            let is_in_effect = result.as_ref().is_ok_and(took_effect);
            // The send fails if the client has disconnected.
            let _ = answer.send(result);
            is_in_effect
        };
        if is_in_effect && let Some(sequel) = sequel {
            sequel.await;
        }
    });
    // The task ends without a result only when the runtime shuts down. The command's outcome is then unknown.
    answered.await.unwrap_or(Err(ExecuteError::SessionSealed))
}

fn took_effect(outcome: &Outcome) -> bool {
    !matches!(
        outcome,
        Outcome::Rejected(_) | Outcome::Refused(_) | Outcome::Cancelled
    )
}

/// The tickets of attempts named by a command that may be applied. Their data must not be touched until the outcome
/// is known, so dropping this does not discard them.
struct PendingTickets(Vec<AttemptTicket>);

impl PendingTickets {
    fn let_go(mut self, result: &Result<Outcome, ExecuteError>) {
        match result {
            // The command never reached the log. Dropping the tickets discards the attempts.
            Err(ExecuteError::NotApplied(_)) => self.0.clear(),
            // Whether applied or rejected, the command has recorded each attempt as a replica or as garbage.
            Ok(outcome) if !matches!(outcome, Outcome::Refused(_)) => self.settle(),
            // The outcome is unknown.
            Ok(_) | Err(_) => {}
        }
    }

    /// The command was applied, rejected or cancelled.
    fn settle(mut self) {
        self.0.drain(..).for_each(AttemptTicket::settle);
    }
}

impl Drop for PendingTickets {
    fn drop(&mut self) {
        self.0.drain(..).for_each(AttemptTicket::leave_unknown);
    }
}
