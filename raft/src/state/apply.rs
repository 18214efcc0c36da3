//! The thread that applies committed entries.
//!
//! Applying reads from disk and uses CPU, so it has a dedicated thread. On the async runtime it would delay the Raft
//! core's heartbeats and appends.

use std::sync::Arc;
use std::sync::mpsc;
use std::thread::JoinHandle;

use openraft::EntryPayload;
use openraft::storage::ApplyResponder;
use parking_lot::Mutex;
use raft_machine::apply::{RecoveryStep, recover};
use raft_machine::census::Census;
use raft_machine::{Effect, EntryContext, Halt, HotRows, Transaction};
use raft_time::Age as _;
use raft_time::host::{self, Simulator};
use raft_types::{MillisUtc, Outcome};
use rocksdb::WriteBatch;
use tokio::sync::oneshot;

use super::bucket_journal::bucket_of;
use super::generation::Generation;
use super::meta;
use super::store::StateStore;
use super::tables::Tables;
use crate::consensus::{Answers, Entry, LogId, StoredMembership, TypeConfig, term_of};
use crate::error::Error;
use crate::log::batch::CommandBatch;

/// Rows after which a write is performed before the next entry is applied: bounds the memory of one
/// apply call, however much its commands write.
const ROWS_PER_WRITE: usize = 32_768;

/// An entry, and who waits for its answers on this node.
pub(crate) type ToApply = (Entry, Option<ApplyResponder<TypeConfig>>);

/// Why an entry could not be applied. The node stops.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error("entry {index}, command {position}: {}", chain(.source))]
    Halt { index: u64, position: u32, source: Halt },
    #[error("entry {index} is not a batch of commands: {message}")]
    Payload { index: u64, message: String },
    #[error("entry {index} is out of order: the last applied entry is {applied}")]
    Order { index: u64, applied: u64 },
    #[error("the state cannot be read: {0}")]
    Damage(#[from] crate::error::Damage),
    #[error("writing to the state failed: {0}")]
    Write(String),
    #[error("the apply thread has stopped")]
    Gone,
}

/// The whole story in one line: the process ends with it.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

struct Job {
    entries: Vec<ToApply>,
    done: oneshot::Sender<Result<(), ApplyError>>,
}

/// Hands entries to the thread.
pub(crate) struct Applier {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    /// Replaces the thread in a simulation.
    inline: Option<(Arc<StateStore>, Mutex<Option<ApplyCache>>)>,
}

impl Applier {
    pub(crate) fn start(store: Arc<StateStore>) -> Result<Self, Error> {
        if host::simulator().is_some() {
            return Ok(Self {
                jobs: None,
                thread: None,
                inline: Some((store, Mutex::new(None))),
            });
        }
        // At most one job is ever in it: openraft waits for one apply before the next.
        let (jobs, received) = mpsc::channel::<Job>();
        let thread = std::thread::Builder::new()
            .name("raft-apply".into())
            .spawn(move || {
                let mut cache = None;
                while let Ok(job) = received.recv() {
                    let result = apply_entries(&store, job.entries, &mut cache);
                    // The core stops waiting only if it is being shut down.
                    let _ = job.done.send(result);
                }
            })
            .map_err(|source| Error::Start {
                what: "the apply thread",
                source,
            })?;
        Ok(Self {
            jobs: Some(jobs),
            thread: Some(thread),
            inline: None,
        })
    }

    /// Applies `entries` and responds to their proposers.
    pub(crate) async fn apply(&self, entries: Vec<ToApply>) -> Result<(), ApplyError> {
        if let Some((store, cache)) = &self.inline {
            let delay = host::simulator().map(Simulator::delay).ok_or(ApplyError::Gone)?;
            delay.await;
            return apply_entries(store, entries, &mut cache.lock());
        }
        let (done, applied) = oneshot::channel();
        let jobs = self.jobs.as_ref().ok_or(ApplyError::Gone)?;
        jobs.send(Job { entries, done }).map_err(|_| ApplyError::Gone)?;
        applied.await.map_err(|_| ApplyError::Gone)?
    }
}

impl Drop for Applier {
    fn drop(&mut self) {
        self.jobs.take();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the apply thread panicked");
        }
    }
}

/// What one write makes visible.
#[derive(Default)]
struct Pending {
    applied: Option<LogId>,
    membership: Option<StoredMembership>,
    answers: Vec<(ApplyResponder<TypeConfig>, Answers)>,
    effects: Vec<Effect>,
    commands: u64,
}

impl StateStore {
    /// Applies entries on a stopped node, without responses. Returns when they are readable.
    pub(crate) fn apply_offline(&self, entries: Vec<Entry>) -> Result<(), Error> {
        let entries = entries.into_iter().map(|entry| (entry, None)).collect();
        apply_entries(self, entries, &mut None).map_err(|error| Error::NewLife(error.to_string()))
    }

    /// Applies a recovery step as the entry `id`.
    pub(crate) fn recover(&self, id: LogId, now: MillisUtc, step: RecoveryStep) -> Result<Outcome, Error> {
        let generation = self.generation();
        let tables = Tables::live(&generation.db);
        let mut transaction = Transaction::new(&tables);
        let at = EntryContext {
            term: term_of(&id),
            index: id.index(),
            position: 0,
            now,
        };
        let outcome = recover(&mut transaction, &at, step).map_err(|fault| Error::NewLife(chain(&fault)))?;
        let pending = Pending {
            applied: Some(id),
            ..Pending::default()
        };
        perform(self, &generation, transaction, pending)
            .map_err(|error| Error::NewLife(error.to_string()))?;
        Ok(outcome)
    }

    /// Applies the next entry of a node that is not running, and says what became of its commands.
    pub(crate) fn answer_offline(&self, entry: Entry) -> Result<Answers, Error> {
        let failed = |error: ApplyError| Error::NewLife(error.to_string());
        let generation = self.generation();
        let tables = Tables::live(&generation.db);
        let mut transaction = Transaction::new(&tables);
        let mut pending = Pending {
            applied: Some(entry.log_id),
            ..Pending::default()
        };
        let answers = apply_entry(&mut transaction, entry, &mut pending).map_err(failed)?;
        perform(self, &generation, transaction, pending).map_err(failed)?;
        Ok(answers)
    }
}

/// Rows that one apply leaves for the next, to save their lookups.
struct ApplyCache {
    generation: u64,
    /// RocksDB's sequence number after the apply.
    sequence: u64,
    last: Option<LogId>,
    hot: HotRows,
}

impl ApplyCache {
    /// False after a snapshot install or any other write.
    fn is_current(&self, generation: &Generation) -> bool {
        self.generation == generation.number() && self.sequence == generation.db.latest_sequence_number()
    }
}

fn apply_entries(
    store: &StateStore,
    entries: Vec<ToApply>,
    cache: &mut Option<ApplyCache>,
) -> Result<(), ApplyError> {
    let started = raft_time::monotonic();
    let generation = store.generation();
    let tables = Tables::live(&generation.db);
    let (mut last, hot) = match cache.take() {
        Some(cache) if cache.is_current(&generation) => (cache.last, cache.hot),
        _ => (generation.last_applied()?, HotRows::default()),
    };
    let mut transaction = Transaction::with_hot_rows(&tables, hot);
    let mut pending = Pending::default();
    let mut commands = 0;
    for (entry, responder) in entries {
        let id = entry.log_id;
        if let Some(last) = last
            && id.index() <= last.index()
        {
            return Err(ApplyError::Order {
                index: id.index(),
                applied: last.index(),
            });
        }
        last = Some(id);
        let is_normal = matches!(entry.payload, EntryPayload::Normal(_));
        let answers = apply_entry(&mut transaction, entry, &mut pending)?;
        let is_checkpoint = is_normal && answers.0.is_empty();
        pending.applied = Some(id);
        pending
            .answers
            .extend(responder.map(|responder| (responder, answers)));
        if is_checkpoint || transaction.len() >= ROWS_PER_WRITE {
            let full = std::mem::replace(&mut transaction, Transaction::new(&tables));
            commands += pending.commands;
            perform(store, &generation, full, std::mem::take(&mut pending))?;
        }
        if is_checkpoint {
            store.set_checkpoint_view();
        }
    }
    commands += pending.commands;
    let hot = transaction.take_hot_rows();
    perform(store, &generation, transaction, pending)?;
    *cache = Some(ApplyCache {
        generation: generation.number(),
        sequence: generation.db.latest_sequence_number(),
        last,
        hot,
    });
    store.metrics.apply_seconds.record(started.age());
    store.metrics.applied_commands.increment(commands);
    store.metrics.commands_per_apply.record(commands as f64);
    Ok(())
}

fn apply_entry(
    transaction: &mut Transaction<'_, Tables<'_>>,
    entry: Entry,
    pending: &mut Pending,
) -> Result<Answers, ApplyError> {
    let id = entry.log_id;
    let proposal = match entry.payload {
        EntryPayload::Blank => return Ok(Answers::default()),
        EntryPayload::Membership(membership) => {
            pending.membership = Some(StoredMembership::new(Some(id), membership));
            return Ok(Answers::default());
        }
        EntryPayload::Normal(proposal) => proposal,
    };
    let batch = CommandBatch::from_bytes(proposal.0).map_err(|error| ApplyError::Payload {
        index: id.index(),
        message: error.to_string(),
    })?;
    let mut outcomes = Vec::with_capacity(batch.commands.len());
    for (position, command) in (0_u32..).zip(batch.commands) {
        let at = EntryContext {
            term: term_of(&id),
            index: id.index(),
            position,
            now: MillisUtc(batch.now),
        };
        let applied =
            raft_machine::apply_command(transaction, &at, command).map_err(|source| ApplyError::Halt {
                index: id.index(),
                position,
                source,
            })?;
        outcomes.push(applied.outcome);
        pending.effects.extend(applied.effects);
        pending.commands += 1;
    }
    Ok(Answers(outcomes))
}

/// Writes the rows, publishes them to readers, then responds.
fn perform(
    store: &StateStore,
    generation: &Generation,
    transaction: Transaction<'_, Tables<'_>>,
    pending: Pending,
) -> Result<(), ApplyError> {
    let Some(applied) = pending.applied else {
        return Ok(());
    };
    let mut batch = WriteBatch::default();
    let mut written = Vec::with_capacity(transaction.len());
    let writes: Vec<_> = transaction.into_writes().collect();
    // A failure must not stop the node. It causes a scan, which reports it.
    let difference = Census::difference(&Tables::live(&generation.db), &writes).ok();
    generation.census.record(applied.index(), difference);
    for (key, value) in writes {
        if let Some(bucket) = bucket_of(&key) {
            let mut journal = generation.bucket_journal.lock();
            journal.record(applied.index(), bucket, value.is_none());
        }
        match value {
            Some(value) => batch.put(&key, value),
            None => batch.delete(&key),
        }
        written.push(key);
    }
    meta::put_applied(&mut batch, applied);
    if let Some(membership) = &pending.membership {
        meta::put_membership(&mut batch, membership);
    }
    generation
        .write(batch, &written)
        .map_err(|error| ApplyError::Write(error.into_string()))?;
    store.publish(applied.index());
    store.watches.record(&written);
    store.emit(pending.effects);
    for (responder, answers) in pending.answers {
        responder.send(answers);
    }
    Ok(())
}
