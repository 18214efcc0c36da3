//! Log export: the applied entries that follow a state export.

use bytes::Bytes;
use prost::Message;
use raft_types::current::Proposal;
use raft_types::{ClusterId, Incarnation};

use crate::error::Error;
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
}

impl LogSegment {
    /// An empty segment that will begin with the entry `first`.
    pub fn new(cluster: ClusterId, incarnation: Incarnation, first: u64) -> Self {
        Self {
            cluster: cluster.0.to_vec(),
            incarnation_tag: incarnation.tag,
            first,
            records: Vec::new(),
        }
    }

    /// The index after its last entry.
    pub fn end(&self) -> u64 {
        self.first + self.records.len() as u64
    }
}

impl MetadataHandle {
    /// Appends some of the applied entries that follow, and shows `seen` their proposals. Returns `false` if the log
    /// no longer has them. Blocks on the disk.
    ///
    /// # Errors
    /// The log cannot be read.
    #[doc(hidden)]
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
        for entry in entries.iter().take_while(|entry| entry.log_id.index() <= applied) {
            proposals_of(entry).for_each(|proposal| seen(&proposal));
            let mut bytes = Vec::new();
            record::encode(entry, &mut bytes);
            segment.records.push(bytes.into());
        }
        Ok(true)
    }
}
