//! Begins and ends the [`DeletionWait`] that follows a cold start.
//!
//! A starting node stores the wait unless the leader has a report from some node. Reports are kept only in memory, and
//! sent only by nodes that have passed this step, so a copy has none until its wait is stored.
//!
//! A new leader may have no report yet, although members serve. So each node remembers the backends at which it has
//! waited without a break since its own start. At any other backend, the node is proof that the cluster is no new copy,
//! and ends the wait at once. Only a start of all members therefore leaves a wait.
//!
//! A node that has led ends the wait two read intervals after its first marker, by its monotonic clock. If it stops
//! before that, the next leader's first marker counts instead.

use std::time::{Duration, Instant};

use node_backend::meter::cost;
use node_backend::{ErrorKind, Operation};
use node_common::chain;
use node_storage::replicas::AttachedBackend;
use node_storage::replicas::markers::{DeletionWait, MarkerError};
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::BackendId;
use tokio::time::sleep;

use super::{MarkerKeeper, TICK};

/// The longest time between the leader's reads of the marker at a provider or shared directory.
const READ_INTERVAL: Duration = Duration::from_mins(10);
const BUDGETED_READ_INTERVAL: Duration = Duration::from_hours(1);
/// One for the original's next read, and one for failed requests and elections there.
const INTERVALS_PER_WAIT: u32 = 2;

/// When this process first tried to show itself to an original on one backend.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum FirstMarker {
    #[default]
    Due,
    /// The backend is full or read-only, so an original cannot write its objection either. The wait must end all the
    /// same, or a full backend would stay full.
    Refused(Instant),
    Written(Instant),
}

impl FirstMarker {
    pub(super) fn record(&mut self, outcome: &Result<(), MarkerError>) {
        match (*self, outcome) {
            (Self::Due | Self::Refused(_), Ok(())) => *self = Self::Written(raft_time::monotonic()),
            (Self::Due, Err(MarkerError::Write(error)))
                if matches!(error.kind(), ErrorKind::Full | ErrorKind::Denied) =>
            {
                *self = Self::Refused(raft_time::monotonic());
            }
            _ => {}
        }
    }

    fn is_older_than(self, time: Duration) -> bool {
        match self {
            Self::Due => false,
            Self::Refused(at) | Self::Written(at) => at.age() >= time,
        }
    }
}

impl MarkerKeeper {
    /// Stores the wait, before this node deletes anything. `length` replaces the usual length, and zero stores none.
    pub async fn begin_wait(&mut self, length: Option<Duration>) -> Result<(), Fault> {
        self.wait_length = length;
        if length == Some(Duration::ZERO) {
            return Ok(());
        }
        let wait = DeletionWait::after_start(&self.backup.metadata.local(), &self.backends.policy())?;
        if wait.is_empty() {
            return Ok(());
        }
        while let Err(error) = self.store_wait_if_cold(&wait).await {
            if let MarkerError::Fault(fault) = error {
                return Err(fault);
            }
            tracing::warn!(
                error = chain(&error),
                "cannot store the wait for deletions; will retry"
            );
            sleep(TICK).await;
        }
        *self.own_wait.lock() = wait;
        Ok(())
    }

    /// The barriers keep this node from taking an older row for the current one, before the command and after it.
    async fn store_wait_if_cold(&self, wait: &DeletionWait) -> Result<(), MarkerError> {
        let metadata = &self.backup.metadata;
        let overview = metadata.handle().overview().await;
        if overview.ok().is_none_or(|overview| overview.reports.is_empty()) {
            metadata.handle().read().await?;
            wait.begin(metadata).await?;
        }
        metadata.handle().read().await?;
        Ok(())
    }

    /// Ends the wait wherever this node knows it to be over.
    pub(super) async fn end_wait(&self) -> Result<(), MarkerError> {
        let over = self.finished_waits()?;
        if !over.is_empty() {
            DeletionWait::end(&self.backup.metadata, |backend| over.contains(&backend)).await?;
        }
        Ok(())
    }

    fn finished_waits(&self) -> Result<Vec<BackendId>, Fault> {
        let view = self.backup.metadata.local();
        let mut own = self.own_wait.lock();
        let stored = if own.is_empty() {
            self.backends.deletion_wait(&view)?
        } else {
            DeletionWait::read(&view)?
        };
        own.retain(|backend| stored.contains(backend));
        let mut over = Vec::new();
        for backend in stored.backends() {
            let is_in_use =
                queries::backend(&view, backend)?.is_some_and(|row| DeletionWait::applies_to(&row));
            if !is_in_use || !own.contains(backend) || self.has_waited(backend) {
                over.push(backend);
            }
        }
        Ok(over)
    }

    /// Needs no last read of the marker, because each deletion begins with one.
    fn has_waited(&self, backend: BackendId) -> bool {
        let Some(attached) = self.backends.get(backend) else {
            return false;
        };
        let usual = self.read_interval(&attached) * INTERVALS_PER_WAIT;
        let Ok(progress) = self.progress_of(backend).try_lock_owned() else {
            return false;
        };
        progress
            .first_marker
            .is_older_than(self.wait_length.unwrap_or(usual))
    }

    pub(super) fn read_interval(&self, attached: &AttachedBackend) -> Duration {
        let settings = self.backends.usage().account(attached.backend.name()).settings();
        let read = cost(Operation::Get, 0);
        if settings.budgets.iter().any(|budget| budget.limit.used(&read) > 0) {
            BUDGETED_READ_INTERVAL
        } else {
            READ_INTERVAL
        }
    }
}
