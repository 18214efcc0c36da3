//! Replays exported log entries onto a state export.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use raft_types::{ClusterId, Incarnation, MillisUtc, Proposal};

use super::stage::Stage;
use crate::consensus::{Entry, term_of};
use crate::copy::{self, LogFingerprints, LogSegment, StateCopy};
use crate::directory::DirectoryLock;
use crate::error::{CopyError, Error};
use crate::log::batch::{batch_of, proposals_of};
use crate::snapshot::SnapshotStore;
use crate::state::StateStore;

/// A state export in a scratch directory, onto which later entries are replayed. Blocks on the disk.
pub struct RollForward {
    state: StateStore,
    folder: PathBuf,
    cluster: ClusterId,
    incarnation: Incarnation,
    fingerprints: Mutex<LogFingerprints>,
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
        let fingerprints = LogFingerprints::ending_at(known.about.index + 1, known.last_commands);
        Self::of(state, folder, fingerprints)
    }

    pub(crate) fn of(state: StateStore, folder: &Path, fingerprints: LogFingerprints) -> Result<Self, Error> {
        let identity = raft_machine::queries::identity(&state.view())
            .map_err(|fault| Error::NewLife(fault.to_string()))?;
        let identity =
            identity.ok_or_else(|| Error::NewLife("the state does not belong to a cluster".into()))?;
        Ok(Self {
            state,
            folder: folder.to_owned(),
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            fingerprints: Mutex::new(fingerprints),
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

    /// What is known of the entries that have led to this state.
    pub fn fingerprints(&self) -> LogFingerprints {
        self.fingerprints.lock().clone()
    }

    /// Whether the segment is evidently of another history of this incarnation.
    ///
    /// # Errors
    /// The segment or the state is damaged.
    pub fn conflicts_with(&self, segment: &LogSegment) -> Result<bool, Error> {
        if self
            .fingerprints
            .lock()
            .compare(&segment.fingerprints()?)
            .has_forked
        {
            return Ok(true);
        }
        // Files from before feature level 10 may have nothing else in common with the state than its term.
        let last = self.state.generation().last_applied();
        let last = last.map_err(|damage| Error::NewLife(damage.to_string()))?;
        let Some(last) = last else { return Ok(false) };
        let Some(entry) = segment.entries_from(last.index()).next().transpose()? else {
            return Ok(false);
        };
        Ok(if entry.log_id.index() == last.index() {
            term_of(&entry.log_id) != term_of(&last)
        } else {
            term_of(&entry.log_id) < term_of(&last)
        })
    }

    /// Applies the entries that are new, unless they were proposed after `until`. Returns whether it has reached the
    /// segment's end.
    ///
    /// # Errors
    /// The segment is damaged, of another incarnation or history, or begins after a gap.
    pub fn apply(&self, segment: &LogSegment, until: MillisUtc) -> Result<bool, Error> {
        let entries = self.new_entries(segment, until, usize::MAX)?;
        if self.conflicts_with(segment)? {
            return Err(CopyError::Header("the log segment is of another history".to_owned()).into());
        }
        if !entries.is_empty() {
            self.apply_entries(entries)?;
        }
        Ok(self.next() >= segment.end())
    }

    /// Applies one new entry, and returns its proposals; `None` at the segment's end. The caller checks the
    /// segment with [`conflicts_with`](Self::conflicts_with), once.
    pub fn apply_next(&self, segment: &LogSegment) -> Result<Option<Vec<Proposal>>, Error> {
        let Some(entry) = self.new_entries(segment, MillisUtc(u64::MAX), 1)?.pop() else {
            return Ok(None);
        };
        let proposals = proposals_of(&entry).collect();
        self.apply_entries(vec![entry])?;
        Ok(Some(proposals))
    }

    fn apply_entries(&self, entries: Vec<Entry>) -> Result<(), Error> {
        self.fingerprints.lock().extend(&entries);
        self.state.apply_offline(entries)
    }

    fn new_entries(&self, segment: &LogSegment, until: MillisUtc, limit: usize) -> Result<Vec<Entry>, Error> {
        if (&segment.cluster[..], segment.incarnation_tag) != (&self.cluster.0[..], self.incarnation.tag)
            || segment.first > self.next()
        {
            return Err(CopyError::Header("the log segment does not follow this state".to_owned()).into());
        }
        let mut entries = Vec::new();
        for entry in segment.entries_from(self.next()).take(limit) {
            let entry = entry?;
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
        let last_commands = self.fingerprints.lock().before(self.next());
        StateCopy::of(
            SnapshotStore::open(&self.folder)?.copy(&self.state)?,
            last_commands,
        )
    }
}

impl std::fmt::Debug for RollForward {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RollForward")
            .field("incarnation", &self.incarnation)
            .finish_non_exhaustive()
    }
}
