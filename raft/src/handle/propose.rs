//! Proposes commands, with batching, an in-flight limit, and errors that distinguish not applied from unknown.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use metrics::Gauge;
use openraft::errors::ClientWriteError;
use raft_types::{NodeId, Outcome};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::clock::Stamper;
use crate::consensus::{Callback, Proposal, TypeConfig, WriteResult};
use crate::log::batch::CommandBatch;
use crate::state_machine::RaftCore;
use crate::telemetry::HandleMetrics;

/// Limit of commands in flight on one node, about one second of work at a few thousand commands per second. Further
/// callers are told to retry.
const IN_FLIGHT_COMMANDS: usize = 4096;
/// Bytes of commands in flight on one node.
const IN_FLIGHT_BYTES: usize = 32 << 20;
/// Suggested retry delay: about the time to drain the commands in flight.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Maximum size of a command, which keeps append requests below the gRPC message limit.
const COMMAND_BYTES: usize = 1 << 20;
/// Commands in one log entry: enough that an entry's cost is shared, few enough that apply can write
/// between entries.
const COMMANDS_PER_ENTRY: usize = 64;
/// Bytes of commands in one log entry that holds more than one.
const BYTES_PER_ENTRY: usize = 256 << 10;
/// Limit of this node's entries in flight. At the limit, commands queue for the next entry.
const ENTRIES_IN_FLIGHT: usize = 8;
/// How long a partly filled entry waits for the entries in flight, as in Nagle's algorithm. The limit keeps
/// replication pipelined on slow disks and networks. A command never waits if nothing is in flight.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// How long commands queue while no entry in flight completes. A leader without a majority holds accepted entries
/// until it hears from the others, and rejects new ones once its lease expires. Proposing again after this time lets
/// callers see that rejection.
const SILENCE_LIMIT: Duration = Duration::from_secs(2);
/// How long a proposer waits for a response. After that the majority is probably lost or the disk hangs, and the
/// outcome is reported as unknown.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// A command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Index of the entry it was in.
    pub index: u64,
    /// The result of applying it.
    pub outcome: Outcome,
}

/// Why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader. The command was not appended and will never be applied.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The command may have been appended, and may still be applied. Retry it only with the same sequence number.
    #[error("the outcome of the command is unknown")]
    Unknown,
    /// The in-flight limit is reached. The command was not appended.
    #[error("too many commands are in flight")]
    Overloaded {
        /// Suggested retry delay.
        retry_after: Duration,
    },
    /// The command is too large. It was not appended.
    #[error("the command is {length} bytes long, which exceeds the limit of {limit}")]
    TooLarge {
        /// Its length.
        length: usize,
        /// The limit.
        limit: usize,
    },
    /// This release cannot decode the command. It was not appended.
    #[error("cannot decode the command: {0}")]
    Unreadable(String),
    /// The node is shutting down. The command was not appended.
    #[error("the node is shutting down")]
    Shutdown,
}

pub(super) type Answer = Result<Applied, ProposeError>;

/// Accepts log entries: the Raft core, or a test double.
pub(crate) trait Append: Send + Sync + 'static {
    /// Submits an entry. `answer` is called once, or dropped if the outcome is unknown.
    fn append(&self, proposal: Proposal, answer: Callback<WriteResult>) -> impl Future<Output = ()> + Send;
}

impl Append for RaftCore {
    async fn append(&self, proposal: Proposal, answer: Callback<WriteResult>) {
        // A stopped core drops the callback.
        if let Err(error) = self.client_write_ff(proposal, Some(answer)).await {
            tracing::debug!(%error, "the Raft core is not accepting commands");
        }
    }
}

/// Batches commands from all tasks into log entries.
pub(crate) struct Proposer {
    queue: mpsc::UnboundedSender<Queued>,
    budget: Arc<Budget>,
    metrics: HandleMetrics,
}

/// Counts the commands and bytes in flight.
struct Budget {
    commands: AtomicUsize,
    bytes: AtomicUsize,
    stopping: AtomicBool,
    idle: Notify,
    gauge: Gauge,
}

/// A command's share of the in-flight budget, released on drop.
pub(crate) struct Share {
    budget: Arc<Budget>,
    bytes: usize,
}

struct Queued {
    command: Bytes,
    answer: oneshot::Sender<Answer>,
    /// Held until the core responds, even if the caller has stopped waiting, because the command is still in flight.
    share: Share,
}

impl Proposer {
    /// Starts the batching task on the current runtime.
    pub(crate) fn start(target: impl Append, stamper: Stamper) -> Self {
        // Bounded by the budget.
        let (queue, received) = mpsc::unbounded_channel();
        let metrics = HandleMetrics::register();
        let packer = Packer {
            target,
            stamper,
            slots: Arc::new(Semaphore::new(ENTRIES_IN_FLIGHT)),
            metrics: metrics.clone(),
        };
        tokio::spawn(packer.run(received));
        Self {
            queue,
            budget: Arc::new(Budget::new(metrics.in_flight.clone())),
            metrics,
        }
    }

    /// Rejects early a command that is certain not to be accepted.
    pub(crate) fn check(&self, command: &Bytes) -> Result<(), ProposeError> {
        if self.budget.stopping.load(Ordering::SeqCst) {
            return Err(ProposeError::Shutdown);
        }
        if command.len() > COMMAND_BYTES {
            return Err(ProposeError::TooLarge {
                length: command.len(),
                limit: COMMAND_BYTES,
            });
        }
        Ok(())
    }

    /// Reserves in-flight budget for a local or forwarded command.
    pub(super) fn admit(&self, command: &Bytes) -> Result<Share, ProposeError> {
        self.check(command)?;
        let share = self.budget.take(command.len()).inspect_err(|error| {
            if matches!(error, ProposeError::Overloaded { .. }) {
                self.metrics.overloaded.increment(1);
            }
        })?;
        self.metrics.proposed.increment(1);
        Ok(share)
    }

    pub(crate) async fn propose(&self, command: Bytes) -> Answer {
        let share = self.admit(&command)?;
        let (answer, answered) = oneshot::channel();
        let queued = Queued {
            command,
            answer,
            share,
        };
        self.queue.send(queued).map_err(|_| ProposeError::Shutdown)?;
        match timeout(ANSWER_LIMIT, answered).await {
            Ok(Ok(answer)) => answer,
            // The core stopped or timed out, possibly after appending the command.
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// Refuses further commands and waits for those in flight.
    pub(crate) async fn stop(&self) {
        self.budget.stopping.store(true, Ordering::SeqCst);
        loop {
            let idle = self.budget.idle.notified();
            if self.budget.commands.load(Ordering::SeqCst) == 0 {
                return;
            }
            idle.await;
        }
    }
}

impl Budget {
    fn new(gauge: Gauge) -> Self {
        Self {
            commands: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            stopping: AtomicBool::new(false),
            idle: Notify::new(),
            gauge,
        }
    }

    fn take(self: &Arc<Self>, bytes: usize) -> Result<Share, ProposeError> {
        // Increment before checking, or two concurrent callers could both pass the limit.
        let share = Share {
            budget: Arc::clone(self),
            bytes,
        };
        self.gauge.increment(1.0);
        let commands = self.commands.fetch_add(1, Ordering::SeqCst) + 1;
        let total = self.bytes.fetch_add(bytes, Ordering::SeqCst) + bytes;
        if self.stopping.load(Ordering::SeqCst) {
            return Err(ProposeError::Shutdown);
        }
        if commands > IN_FLIGHT_COMMANDS || total > IN_FLIGHT_BYTES {
            return Err(ProposeError::Overloaded {
                retry_after: RETRY_AFTER,
            });
        }
        Ok(share)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.gauge.decrement(1.0);
        self.budget.bytes.fetch_sub(self.bytes, Ordering::SeqCst);
        if self.budget.commands.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.budget.idle.notify_waiters();
        }
    }
}

/// The task that packs commands into entries.
struct Packer<A> {
    target: A,
    stamper: Stamper,
    /// One permit per entry in flight.
    slots: Arc<Semaphore>,
    metrics: HandleMetrics,
}

impl<A: Append> Packer<A> {
    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Queued>) {
        let mut waiting = VecDeque::new();
        loop {
            if waiting.is_empty() {
                match queue.recv().await {
                    Some(queued) => waiting.push_back(queued),
                    None => return,
                }
            }
            dequeue(&mut queue, &mut waiting);
            if !fills_entry(&waiting) {
                // All slots are free once no entry is in flight. Continue on a timeout too.
                let idle = self.slots.acquire_many(ENTRIES_IN_FLIGHT as u32);
                drop(timeout(BATCH_DELAY, idle).await);
            }
            let Some(slot) = self.slot().await else { return };
            dequeue(&mut queue, &mut waiting);
            self.submit(take_entry(&mut waiting), slot).await;
        }
    }

    /// Waits for a free slot. Resets the slots if no entry completes within [`SILENCE_LIMIT`].
    async fn slot(&mut self) -> Option<OwnedSemaphorePermit> {
        loop {
            match timeout(SILENCE_LIMIT, Arc::clone(&self.slots).acquire_owned()).await {
                Ok(slot) => return slot.ok(),
                // The budget still limits the commands in flight.
                Err(_) => self.slots = Arc::new(Semaphore::new(ENTRIES_IN_FLIGHT)),
            }
        }
    }

    async fn submit(&self, entry: Vec<Queued>, slot: OwnedSemaphorePermit) {
        self.metrics.commands_per_entry.record(entry.len() as f64);
        let batch = CommandBatch {
            now: self.stamper.stamp().0,
            commands: entry.iter().map(|queued| queued.command.clone()).collect(),
        };
        // If the callback is dropped uncalled, all its commands get an unknown outcome.
        let answer = Callback::new(move |result: WriteResult| {
            drop(slot);
            answer_all(entry, result);
        });
        self.target.append(Proposal(batch.to_bytes()), answer).await;
    }
}

/// Moves queued commands to `waiting`, up to the count that one entry holds.
fn dequeue(queue: &mut mpsc::UnboundedReceiver<Queued>, waiting: &mut VecDeque<Queued>) {
    while waiting.len() < COMMANDS_PER_ENTRY
        && let Ok(queued) = queue.try_recv()
    {
        waiting.push_back(queued);
    }
}

fn fills_entry(waiting: &VecDeque<Queued>) -> bool {
    let bytes: usize = waiting.iter().map(|queued| queued.command.len()).sum();
    waiting.len() >= COMMANDS_PER_ENTRY || bytes >= BYTES_PER_ENTRY
}

/// Takes the commands of one entry from the front.
fn take_entry(waiting: &mut VecDeque<Queued>) -> Vec<Queued> {
    let mut bytes = 0;
    let mut count = 0;
    for queued in waiting.iter().take(COMMANDS_PER_ENTRY) {
        bytes += queued.command.len();
        if count > 0 && bytes > BYTES_PER_ENTRY {
            break;
        }
        count += 1;
    }
    waiting.drain(..count).collect()
}

fn answer_all(entry: Vec<Queued>, result: WriteResult) {
    let expected = entry.len();
    let answers = match result {
        Ok(response) => {
            let outcomes = response.data.0;
            // The state machine returns one outcome per command.
            if outcomes.len() == expected {
                Ok((response.log_id.index(), outcomes))
            } else {
                Err(ProposeError::Unknown)
            }
        }
        Err(error) => Err(refusal(&error)),
    };
    match answers {
        Ok((index, outcomes)) => {
            for (queued, outcome) in entry.into_iter().zip(outcomes) {
                queued.finish(Ok(Applied { index, outcome }));
            }
        }
        Err(error) => {
            for queued in entry {
                queued.finish(Err(error.clone()));
            }
        }
    }
}

impl Queued {
    fn finish(self, answer: Answer) {
        // Release the in-flight budget first, so that the caller can propose again as soon as it has the response.
        drop(self.share);
        // The caller may have stopped waiting.
        let _ = self.answer.send(answer);
    }
}

fn refusal(error: &ClientWriteError<TypeConfig>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => ProposeError::NotLeader {
            leader: forward.leader_id.map(NodeId),
        },
        ClientWriteError::LogEntryDiscarded(_)
        | ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_) => ProposeError::Unknown,
    }
}

#[cfg(test)]
mod tests;
