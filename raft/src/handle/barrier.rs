//! The read barrier: Raft ReadIndex, batched across waiting readers.
//!
//! The leader confirms its leadership with a majority and returns the index that a reader must have applied. All
//! readers that are waiting when a round starts share that round. A reader that arrives during a round waits for the
//! next one: the index was taken before it arrived and could miss a write acknowledged in between.
//!
//! A leader that is the only voter responds immediately; see [`SoleLeader`].

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::leadership::Leadership;
use super::sole_leader::SoleLeader;
use crate::telemetry::HandleMetrics;

/// Limit of waiting readers, far above the connection limit.
const WAITING_READERS: usize = 65_536;
/// Readers dequeued at once.
const READERS_PER_ROUND: usize = 4096;
/// Retry interval while there is no leader. A leadership change triggers an earlier retry.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long after its deadline a reader times out by itself, in case a hung log write blocks the Raft runtime.
/// Longer than one round.
const STALL_MARGIN: Duration = Duration::from_secs(2);

/// An index that a linearizable read must have applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadIndex(pub(super) u64);

impl ReadIndex {
    /// The index.
    #[must_use]
    pub fn get(self) -> u64 {
        self.0
    }
}

/// Why a read barrier failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BarrierError {
    /// No leader could confirm its leadership in time.
    #[error("no leader confirmed its leadership within {} ms", waited.as_millis())]
    NoLeader {
        /// The timeout that expired.
        waited: Duration,
    },
    /// This node did not apply the read index in time.
    #[error("this node is behind the leader by more than {} ms", waited.as_millis())]
    Behind {
        /// The timeout that expired.
        waited: Duration,
    },
    /// Too many readers are waiting.
    #[error("too many reads are waiting for a read barrier")]
    Overloaded,
    /// The node is being shut down.
    #[error("the node is shutting down")]
    Shutdown,
}

type Answer = Result<ReadIndex, BarrierError>;

/// Provides read indexes: [`RoutedReads`](super::RoutedReads), or a test double.
pub(crate) trait ReadIndexSource: Send + Sync + 'static {
    /// Reads the commit index and confirms leadership, both after this call began.
    fn read_index(&self) -> impl Future<Output = Result<ReadIndex, RoundError>> + Send;
}

/// Why a round failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoundError {
    /// Leadership was not confirmed; there may be a leader soon.
    NoLeader,
    /// The Raft core has stopped.
    Stopped,
}

/// Queues readers for the next round, unless the single-voter fast path applies.
pub(crate) struct Barrier {
    readers: mpsc::Sender<Reader>,
    leader_wait: Duration,
    sole: Arc<SoleLeader>,
    applied: watch::Receiver<u64>,
}

/// Local state that the barrier reads without a request to the Raft core.
pub(crate) struct OwnState {
    /// The current leader.
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Whether this node is the leader and the only voter.
    pub(crate) sole: Arc<SoleLeader>,
    /// Index of the last applied entry.
    pub(crate) applied: watch::Receiver<u64>,
}

struct Reader {
    deadline: Instant,
    answer: oneshot::Sender<Answer>,
}

impl Barrier {
    /// Starts the task that runs the rounds, on the current runtime.
    pub(crate) fn start(source: impl ReadIndexSource, own: OwnState, leader_wait: Duration) -> Self {
        let (readers, received) = mpsc::channel(WAITING_READERS);
        let sole = Arc::clone(&own.sole);
        let applied = own.applied.clone();
        let rounds = Rounds {
            source,
            own,
            leader_wait,
            metrics: HandleMetrics::register(),
        };
        tokio::spawn(rounds.run(received));
        Self {
            readers,
            leader_wait,
            sole,
            applied,
        }
    }

    /// The read index, if the single-voter fast path applies.
    pub(crate) fn now(&self) -> Option<ReadIndex> {
        // The index is looked up after the check: see [`SoleLeader::is_current`].
        self.sole.is_current().then(|| ReadIndex(*self.applied.borrow()))
    }

    /// Sends all later readers to the rounds, which fail once the node has stopped.
    pub(crate) fn end_fast_path(&self) {
        self.sole.resign();
    }

    /// How long a caller waits while there is no leader.
    pub(crate) fn leader_wait(&self) -> Duration {
        self.leader_wait
    }

    pub(crate) async fn wait(&self) -> Answer {
        if let Some(index) = self.now() {
            return Ok(index);
        }
        let (answer, answered) = oneshot::channel();
        let reader = Reader {
            deadline: Instant::now() + self.leader_wait,
            answer,
        };
        self.readers.try_send(reader).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => BarrierError::Overloaded,
            mpsc::error::TrySendError::Closed(_) => BarrierError::Shutdown,
        })?;
        let waited = self.leader_wait + STALL_MARGIN;
        match tokio::time::timeout(waited, answered).await {
            Ok(answer) => answer.unwrap_or(Err(BarrierError::Shutdown)),
            Err(_) => Err(BarrierError::NoLeader { waited }),
        }
    }
}

struct Rounds<S> {
    source: S,
    own: OwnState,
    leader_wait: Duration,
    metrics: HandleMetrics,
}

impl<S: ReadIndexSource> Rounds<S> {
    async fn run(mut self, mut readers: mpsc::Receiver<Reader>) {
        let mut waiting = Vec::new();
        loop {
            if waiting.is_empty() && readers.recv_many(&mut waiting, READERS_PER_ROUND).await == 0 {
                return;
            }
            while waiting.len() < WAITING_READERS
                && let Ok(reader) = readers.try_recv()
            {
                waiting.push(reader);
            }
            let alone_in = self.own.sole.term();
            match self.source.read_index().await {
                Ok(index) => {
                    self.note_round(alone_in, index);
                    self.metrics.barrier_rounds.increment(1);
                    self.metrics.reads_per_round.record(waiting.len() as f64);
                    answer(waiting.drain(..), &Ok(index));
                }
                Err(RoundError::Stopped) => {
                    answer(waiting.drain(..), &Err(BarrierError::Shutdown));
                    return;
                }
                Err(RoundError::NoLeader) => self.keep_waiting(&mut waiting).await,
            }
        }
    }

    /// Enables the fast path if this node was the only voter throughout the round and has applied its index, which
    /// covers all earlier terms.
    fn note_round(&self, alone_in: Option<u64>, index: ReadIndex) {
        if let Some(term) = alone_in
            && self.own.sole.term() == alone_in
            && *self.own.applied.borrow() >= index.get()
        {
            self.own.sole.note_caught_up(term);
        }
    }

    /// Fails the readers that have timed out, then waits for a change.
    async fn keep_waiting(&mut self, waiting: &mut Vec<Reader>) {
        let now = Instant::now();
        let gone = waiting.extract_if(.., |reader| reader.deadline <= now || reader.answer.is_closed());
        let waited = self.leader_wait;
        answer(gone, &Err(BarrierError::NoLeader { waited }));
        if waiting.is_empty() {
            return;
        }
        tokio::select! {
            changed = self.own.leadership.changed() => {
                if changed.is_err() {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
            () = tokio::time::sleep(RETRY_INTERVAL) => {}
        }
    }
}

fn answer(readers: impl Iterator<Item = Reader>, answer: &Answer) {
    for reader in readers {
        // The caller may have stopped waiting.
        let _ = reader.answer.send(answer.clone());
    }
}

#[cfg(test)]
mod tests;
