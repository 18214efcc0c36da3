//! Log export: the applied entries that follow a state export.

use bytes::Bytes;
use prost::Message;
use raft_machine::queries;
use raft_types::{ClusterId, Feature, Incarnation, Proposal};

use super::{EntryFingerprint, LogFingerprints};
use crate::consensus::Entry;
use crate::error::{CopyError, Error};
use crate::handle::MetadataHandle;
use crate::log::batch::proposals_of;
use crate::log::record;

/// Consecutive committed entries of one incarnation. Its protobuf encoding is a stored format.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LogSegment {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) cluster: Vec<u8>,
    #[prost(fixed64, tag = "2")]
    pub(crate) incarnation_tag: u64,
    /// The index of the first entry.
    #[prost(uint64, tag = "3")]
    pub first: u64,
    /// As in the log.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(crate) records: Vec<Bytes>,
    /// The last entry with commands before `first`. Set from feature level 10, unless the log had purged it.
    #[prost(message, optional, tag = "5")]
    pub(crate) predecessor: Option<EntryFingerprint>,
}

impl LogSegment {
    /// An empty segment that will begin with the entry `first`.
    pub fn new(cluster: ClusterId, incarnation: Incarnation, first: u64) -> Self {
        Self {
            cluster: cluster.0.to_vec(),
            incarnation_tag: incarnation.tag,
            first,
            records: Vec::new(),
            predecessor: None,
        }
    }

    /// The index after its last entry.
    pub fn end(&self) -> u64 {
        self.first + self.records.len() as u64
    }

    /// The fingerprints of its predecessor and its entries.
    ///
    /// # Errors
    /// An entry is damaged.
    pub fn fingerprints(&self) -> Result<LogFingerprints, Error> {
        let mut fingerprints = LogFingerprints::ending_at(self.first, self.predecessor);
        for entry in self.entries_from(self.first) {
            fingerprints.extend(&[entry?]);
        }
        Ok(fingerprints)
    }

    /// Decodes its entries from `index` on.
    pub(crate) fn entries_from(&self, index: u64) -> impl Iterator<Item = Result<Entry, Error>> {
        let records = (self.first..).zip(&self.records);
        let skipped = index.saturating_sub(self.first) as usize;
        records.skip(skipped).map(|(index, bytes)| {
            record::decode(index, bytes)
                .map_err(|problem| CopyError::Header(format!("log entry {index}: {problem}")).into())
        })
    }
}

impl MetadataHandle {
    /// Appends some of the applied entries that follow, and shows `seen` their proposals. Returns `false` if the log
    /// no longer has them. Blocks on the disk.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn read_log_into(
        &self,
        segment: &mut LogSegment,
        mut seen: impl FnMut(&Proposal),
    ) -> Result<bool, Error> {
        let applied = self.shared().state.applied_index();
        let log = &self.shared().log;
        if segment.end() > applied {
            return Ok(true);
        }
        let entries = log
            .entries_from(segment.end())
            .map_err(Error::io("read", log.path()))?;
        if entries
            .first()
            .is_none_or(|first| first.log_id.index() != segment.end())
        {
            return Ok(false);
        }
        if segment.records.is_empty()
            && matches!(
                queries::has_feature(&self.local_view(), Feature::LinkedBackups),
                Ok(true)
            )
        {
            segment.predecessor =
                EntryFingerprint::before(log, segment.first).map_err(Error::io("read", log.path()))?;
        }
        for entry in entries.iter().take_while(|entry| entry.log_id.index() <= applied) {
            proposals_of(entry).for_each(|proposal| seen(&proposal));
            let mut bytes = Vec::new();
            record::encode(entry, &mut bytes);
            segment.records.push(bytes.into());
        }
        Ok(true)
    }

    /// The index of the first applied entry from `first` on that has a wanted proposal. An entry that the log has
    /// compacted away counts as one. Blocks on the disk.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn find_entry(
        &self,
        first: u64,
        is_wanted: impl Fn(&Proposal) -> bool,
    ) -> Result<Option<u64>, Error> {
        let applied = self.shared().state.applied_index();
        let log = &self.shared().log;
        let mut next = first;
        while next <= applied {
            let entries = log.entries_from(next).map_err(Error::io("read", log.path()))?;
            if entries.first().is_none_or(|entry| entry.log_id.index() != next) {
                return Ok(Some(next));
            }
            for entry in entries.iter().take_while(|entry| entry.log_id.index() <= applied) {
                if proposals_of(entry).any(|proposal| is_wanted(&proposal)) {
                    return Ok(Some(next));
                }
                next += 1;
            }
        }
        Ok(None)
    }

    /// The first index at which the segment differs from the applied entries that the log still has. Blocks on the disk.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn first_difference(&self, segment: &LogSegment) -> Result<Option<u64>, Error> {
        let end = segment.end().min(self.shared().state.applied_index() + 1);
        let log = &self.shared().log;
        let mut next = segment.first;
        let mut own = Vec::new();
        while next < end {
            let entries = log.entries_from(next).map_err(Error::io("read", log.path()))?;
            let Some(last) = entries.last() else { break };
            next = last.log_id.index() + 1;
            for entry in entries.iter().take_while(|entry| entry.log_id.index() < end) {
                let index = entry.log_id.index();
                record::encode(entry, &mut own);
                if segment.records[(index - segment.first) as usize] != own {
                    return Ok(Some(index));
                }
            }
        }
        Ok(None)
    }
}
