//! Backend markers, which show that the metadata is older than a backend (ADR 75).
//!
//! The leader commits a marker's next value to the metadata, and only then writes it to the backend. No crash can
//! therefore leave a marker ahead of its row. If one is, another history has written it: the one before a rollback, or
//! that of a copy of the cluster. That is stored as a [`Conflict`].

mod guard;
mod object;
mod offline;
mod rows;
#[cfg(test)]
mod tests;
mod wait;

use std::ops::RangeInclusive;
use std::sync::Arc;

use node_backend::breaker::Breaker;
use node_backend::capabilities::VersionSupport;
use node_backend::identity::Verdict;
use node_backend::{
    Backend, BackendKey, Body, Class, Guard, KeyError, KeyPrefix, ListRequest, Listing, Operation, PutMode,
    PutOptions, Target, TargetKind,
};
use raft_machine::{Fault, ReadTables};
use raft_types::{BackendId, Outcome};

pub(super) use self::guard::MarkerGuard;
use self::object::Stamp;
pub use self::offline::is_blocked;
use self::offline::read_stamp;
pub use self::rows::{Conflict, ConflictState, DiscardedHistory, Evidence};
pub use self::wait::DeletionWait;
pub(crate) use self::wait::HELD_AFTER_START;
use crate::metadata::Metadata;

type IdentityGuard = Arc<Guard<Breaker<Arc<dyn Backend>>>>;

#[derive(Debug, thiserror::Error)]
pub enum MarkerError {
    #[error("the backends have changes that this metadata lacks; see `holdfast admin status`")]
    Conflict,
    #[error("{}", HELD_AFTER_START)]
    Waiting,
    #[error("cannot read the backend's marker")]
    Read(#[source] node_backend::Error),
    #[error("cannot write the backend's marker")]
    Write(#[source] node_backend::Error),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error(transparent)]
    Barrier(#[from] raft::BarrierError),
    #[error(transparent)]
    Execute(#[from] raft::ExecuteError),
    #[error("unexpected outcome of ControlJob: {0:?}")]
    Unexpected(Box<Outcome>),
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(getrandom::Error),
}

/// The marker of one backend.
#[derive(Debug)]
pub struct Marker {
    metadata: Metadata,
    backend: IdentityGuard,
    folder: KeyPrefix,
    key: BackendKey,
    /// Where the listing of leftovers continues.
    listed_until: parking_lot::Mutex<Option<node_backend::Position>>,
}

/// A reading that found no conflict, and so permits an [advance](Marker::advance).
#[derive(Clone, Copy, Debug)]
pub struct Checked(Option<Stamp>);

impl Marker {
    pub(super) fn new(
        metadata: Metadata,
        backend: IdentityGuard,
        prefix: &KeyPrefix,
    ) -> Result<Self, KeyError> {
        let key = object::key(prefix)?;
        Ok(Self {
            metadata,
            backend,
            folder: KeyPrefix::parse(key.folder())?,
            key,
            listed_until: parking_lot::Mutex::default(),
        })
    }

    fn id(&self) -> BackendId {
        self.backend.expected().backend
    }

    /// Reads the marker, and describes it if it is foreign. Changes nothing.
    pub async fn inspect(&self) -> Result<Option<Evidence>, MarkerError> {
        self.judge(self.read().await?).await
    }

    /// Fails if the cluster has a conflict, or if the marker shows one, which is then stored.
    pub async fn check(&self) -> Result<Checked, MarkerError> {
        if Conflict::read(&self.metadata.local())?.is_some() {
            return Err(MarkerError::Conflict);
        }
        let found = self.read().await?;
        if let Some(evidence) = self.judge(found).await? {
            Conflict::record(&self.metadata, &evidence, None).await?;
            return Err(MarkerError::Conflict);
        }
        Ok(Checked(found))
    }

    /// Whether deletions from this backend [wait](DeletionWait).
    pub fn delays_deletions(&self) -> Result<bool, Fault> {
        Ok(DeletionWait::read(&self.metadata.local())?.contains(self.id()))
    }

    /// Deletes backup files of the [discarded history](Self::discarded_backups). They must go before the next marker,
    /// which a [`DeletionWait`] needs to end, so only a conflict stops this.
    pub async fn delete_discarded(&self, targets: &[Target]) -> node_backend::Result<()> {
        self.confirm(Operation::Delete).await?;
        self.backend.delete(targets).await?.into_iter().collect()
    }

    /// Commits and writes the next value.
    pub async fn advance(&self, Checked(found): Checked) -> Result<(), MarkerError> {
        let committed = Stamp::committed(&self.metadata.local(), self.id())?;
        let has_traces = self.discarded_history(&self.metadata.local())?.is_some();
        if found != Some(committed) && committed.counter > 0 && !has_traces {
            // A row that advanced with every failed write would overtake another history's marker, and hide it.
            self.write(committed, found).await?;
        }
        // Exceeding a discarded history's counter makes its marker an old one, even if the write fails.
        let above = found.filter(|found| !found.is_blocking()).unwrap_or_default();
        let next = Stamp::commit_next(&self.metadata, self.id(), above.counter).await?;
        self.write(next, found).await
    }

    /// Makes the marker foreign to the other side of a conflict too, so that it stops deleting.
    pub async fn block(&self, conflict: &Conflict) -> Result<(), MarkerError> {
        let found = self.read().await?;
        // The write erases this evidence.
        if let Some(evidence) = self.judge(found).await?
            && evidence.index > conflict.evidence.index
        {
            Conflict::record(&self.metadata, &evidence, None).await?;
        }
        if found.is_some_and(Stamp::is_blocking) {
            return Ok(());
        }
        self.write(Stamp::blocking(conflict.id), found).await
    }

    /// The discarded history whose marker and backup files may still be on this backend.
    pub fn discarded_history(&self, tables: &impl ReadTables) -> Result<Option<DiscardedHistory>, Fault> {
        let Some(discarded) = ConflictState::read(tables)?.discarded else {
            return Ok(None);
        };
        let committed = Stamp::committed(tables, self.id())?;
        Ok((committed.index <= discarded.discarded_at).then_some(discarded))
    }

    /// The log indexes at which the backup files of that history end.
    pub fn discarded_backups(&self, tables: &impl ReadTables) -> Result<Option<RangeInclusive<u64>>, Fault> {
        let Some(discarded) = self.discarded_history(tables)? else {
            return Ok(None);
        };
        // A leader's marker precedes its files. Without one since the fork, no later file here is the cluster's, however
        // far its backups have come on other backends.
        let was_away = Stamp::committed(tables, self.id())?.index < discarded.first_index;
        let first = if was_away {
            discarded.backup_next.min(discarded.first_index)
        } else {
            discarded.backup_next
        };
        Ok(Some(first..=discarded.last_index))
    }

    /// `None` if the marker is missing or damaged, or belongs to another identity.
    async fn read(&self) -> Result<Option<Stamp>, MarkerError> {
        match read_stamp(self.backend.inner(), &self.key, self.backend.expected()).await {
            Err(error) if error.class() == Class::Suspect => Ok(None),
            result => result.map_err(MarkerError::Read),
        }
    }

    async fn judge(&self, found: Option<Stamp>) -> Result<Option<Evidence>, MarkerError> {
        let Some(found) = found else { return Ok(None) };
        // Rows only advance, so a lagging node can rule a conflict out. Confirming one needs a read barrier.
        if self.compare(found, &self.metadata.local())?.is_none() {
            return Ok(None);
        }
        Ok(self.compare(found, &self.metadata.handle().read().await?)?)
    }

    fn compare(&self, found: Stamp, tables: &impl ReadTables) -> Result<Option<Evidence>, Fault> {
        let committed = Stamp::committed(tables, self.id())?;
        if !found.is_foreign_to(committed) {
            return Ok(None);
        }
        let state = ConflictState::read(tables)?;
        let own_conflicts = [
            state.conflict.map(|conflict| conflict.id),
            state.discarded.and_then(|discarded| discarded.conflict_id),
        ];
        let is_own_block = found.is_blocking() && own_conflicts.contains(&Some(found.random));
        let is_discarded = self
            .discarded_history(tables)?
            .is_some_and(|discarded| found.index <= discarded.last_index);
        if is_own_block || is_discarded {
            return Ok(None);
        }
        let name = self.backend.name();
        let description = if found.is_blocking() {
            format!("another instance of this cluster has blocked the marker on backend {name}")
        } else if found.counter == committed.counter {
            format!(
                "marker {} on backend {name} differs from the one in the metadata",
                found.counter
            )
        } else {
            format!(
                "the marker on backend {name} is at {}, but the metadata is at {}",
                found.counter, committed.counter
            )
        };
        Ok(Some(Evidence {
            description,
            index: found.index,
        }))
    }

    async fn write(&self, stamp: Stamp, replaced: Option<Stamp>) -> Result<(), MarkerError> {
        if replaced.is_none() {
            // A later incarnation may have taken the backend, or its disk may be unmounted.
            let verdict = self.backend.check().await.map_err(MarkerError::Read)?;
            if verdict != Verdict::Ours {
                return Err(MarkerError::Read(
                    verdict.refusal(Operation::Get, self.backend.name()),
                ));
            }
        }
        // Listed before the write, so that none of them is newer than it.
        let mut leftovers = self.leftovers().await;
        let options = PutOptions {
            mode: PutMode::Replace,
            checksum: None,
        };
        let body = Body::from_bytes(stamp.to_text(self.backend.expected()).into());
        let stored = self
            .backend
            .put(&self.key, body, options)
            .await
            .map_err(MarkerError::Write)?;
        leftovers.retain(|target| match &target.kind {
            TargetKind::Current => false,
            TargetKind::Version(version) => stored.version.as_ref().is_some_and(|new| new != version),
            TargetKind::Incomplete(_) => true,
        });
        if !leftovers.is_empty() {
            // A later write lists what this fails to delete.
            let _ = self.backend.inner().delete(&leftovers).await;
        }
        Ok(())
    }

    /// The marker's versions in a versioned bucket, or the temporary files that crashes have left in a directory.
    ///
    /// Each call lists the next page, because the first may hold only versions that Object Lock retains.
    async fn leftovers(&self) -> Vec<Target> {
        let listing = match self.backend.capabilities().versions {
            VersionSupport::Versioned => Listing::Versions,
            _ => Listing::Incomplete,
        };
        let mut request = ListRequest::first(listing, self.folder.clone());
        request.after = self.listed_until.lock().take();
        let page = self.backend.list(&request).await.unwrap_or_default();
        *self.listed_until.lock() = page.next;
        page.entries
            .iter()
            .filter_map(|entry| entry.target().ok())
            .collect()
    }
}
