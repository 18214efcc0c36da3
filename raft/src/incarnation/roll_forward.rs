//! Replays exported log entries onto a state export.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_types::current::Proposal;
use raft_types::{ClusterId, Incarnation, MillisUtc};

use super::stage::Stage;
use crate::consensus::Entry;
use crate::copy::{self, LogSegment, StateCopy};
use crate::directory::DirectoryLock;
use crate::error::{CopyError, Error};
use crate::log::batch::{batch_of, proposals_of};
use crate::log::record;
use crate::snapshot::SnapshotStore;
use crate::state::StateStore;

/// A state export in a scratch directory, onto which later entries are replayed. Blocks on the disk.
pub struct RollForward {
    state: StateStore,
    folder: PathBuf,
    cluster: ClusterId,
    incarnation: Incarnation,
}

impl RollForward {
    /// Reads a state export into `folder`, which must be empty.
    ///
    /// # Errors
    /// The export is damaged, or the disk is full or fails.
    pub fn new(copy: &mut dyn Read, folder: &Path) -> Result<Self, Error> {
        let stage = Stage::begin(folder, &Arc::new(DirectoryLock::take(folder)?))?;
        let known = copy::receive(copy, &stage.state_folder())?;
        let state = stage.open_state()?;
        known.compare(&state.generation())?;
        Self::of(state, folder)
    }

    pub(crate) fn of(state: StateStore, folder: &Path) -> Result<Self, Error> {
        let identity = raft_machine::queries::identity(&state.view())
            .map_err(|fault| Error::NewLife(fault.to_string()))?;
        let identity =
            identity.ok_or_else(|| Error::NewLife("the state does not belong to a cluster".into()))?;
        Ok(Self {
            state,
            folder: folder.to_owned(),
            cluster: identity.cluster,
            incarnation: identity.incarnation,
        })
    }

    /// The state as it is now.
    pub fn view(&self) -> crate::View {
        self.state.view()
    }

    /// Its cluster and incarnation.
    pub fn identity(&self) -> (ClusterId, Incarnation) {
        (self.cluster, self.incarnation)
    }

    /// The index of the next entry that it needs.
    pub fn next(&self) -> u64 {
        self.state.applied_index() + 1
    }

    /// The cluster time of the last entry.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn time(&self) -> Result<MillisUtc, raft_machine::Fault> {
        raft_machine::queries::clock(&self.state.view())
    }

    /// Applies the entries that are new, unless they were proposed after `until`. Returns whether it has reached the
    /// segment's end.
    ///
    /// # Errors
    /// The segment is damaged, of another incarnation, or begins after a gap.
    pub fn apply(&self, segment: &LogSegment, until: MillisUtc) -> Result<bool, Error> {
        let entries = self.new_entries(segment, until, usize::MAX)?;
        if !entries.is_empty() {
            self.state.apply_offline(entries)?;
        }
        Ok(self.next() >= segment.end())
    }

    /// Applies one new entry, and returns its proposals; `None` at the segment's end.
    #[doc(hidden)]
    pub fn apply_next(&self, segment: &LogSegment) -> Result<Option<Vec<Proposal>>, Error> {
        let Some(entry) = self.new_entries(segment, MillisUtc(u64::MAX), 1)?.pop() else {
            return Ok(None);
        };
        let proposals = proposals_of(&entry).collect();
        self.state.apply_offline(vec![entry])?;
        Ok(Some(proposals))
    }

    fn new_entries(&self, segment: &LogSegment, until: MillisUtc, limit: usize) -> Result<Vec<Entry>, Error> {
        let wrong = |why: String| Error::from(CopyError::Header(why));
        if (&segment.cluster[..], segment.incarnation_tag) != (&self.cluster.0[..], self.incarnation.tag)
            || segment.first > self.next()
        {
            return Err(wrong("the log segment does not follow this state".to_owned()));
        }
        let mut entries = Vec::new();
        let records = segment
            .records
            .iter()
            .skip((self.next() - segment.first) as usize);
        for (index, bytes) in (self.next()..).zip(records).take(limit) {
            let entry = record::decode(index, bytes)
                .map_err(|problem| wrong(format!("log entry {index}: {problem}")))?;
            if batch_of(&entry).is_some_and(|batch| batch.now > until.0) {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Exports the state as it is now.
    ///
    /// # Errors
    /// The disk is full or fails.
    pub fn finish(self) -> Result<StateCopy, Error> {
        SnapshotStore::create(&self.folder)?;
        StateCopy::of(SnapshotStore::open(&self.folder)?.copy(&self.state)?)
    }
}

impl std::fmt::Debug for RollForward {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RollForward")
            .field("incarnation", &self.incarnation)
            .finish_non_exhaustive()
    }
}
