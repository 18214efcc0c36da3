//! The log entries that are not backed up yet.

use std::time::Instant;

use node_config::MetadataConfig;
use node_server::lifecycle::AssembleError as Error;
use node_storage::metadata::Metadata;
use prost::Message;
use raft::LogSegment;
use raft_types::commands::{ControlJob, JobChange};
use raft_types::records::Identity;
use raft_types::{Command, Proposal};

use super::archive::FILE_BYTES;

/// Writing a file adds entries itself, so a short tail never counts as long.
const FEW_ENTRIES: u64 = 64;

#[derive(Debug)]
pub(super) struct Tail {
    pub(super) segment: LogSegment,
    /// When the first entry that is worth a request was seen.
    pub(super) changed: Option<Instant>,
    /// Whether the next entries were compacted away.
    pub(super) has_gap: bool,
}

impl Tail {
    pub(super) fn new(identity: &Identity, first: u64) -> Self {
        Self {
            segment: LogSegment::new(identity.cluster, identity.incarnation, first),
            changed: None,
            has_gap: false,
        }
    }

    /// Reads the entries that were applied since, up to the size of a file.
    pub(super) async fn follow(mut self, metadata: &Metadata) -> Result<Self, Error> {
        // An idle leader calls this at every tick, and the switch of threads would be most of its cost.
        if self.segment.end() > metadata.applied_index() {
            return Ok(self);
        }
        let metadata = metadata.clone();
        raft_time::spawn_blocking(move || {
            let applied = metadata.applied_index();
            while !self.has_gap && self.segment.end() <= applied && !self.is_full() {
                self.has_gap = !metadata.handle().read_log_into(&mut self.segment, |proposal| {
                    if is_change(proposal) {
                        self.changed.get_or_insert_with(raft_time::monotonic);
                    }
                })?;
            }
            Ok(self)
        })
        .await?
    }

    pub(super) fn is_full(&self) -> bool {
        self.segment.encoded_len() >= FILE_BYTES
    }

    /// Whether a new leader might soon lack these entries in its log.
    pub(super) fn is_long(&self, kept: &MetadataConfig) -> bool {
        let entries = self.segment.end() - self.segment.first;
        entries > FEW_ENTRIES
            && (entries > kept.log_entries / 2 || self.segment.encoded_len() as u64 > kept.log_size / 2)
    }
}

/// Whether a restore would miss it. A new incarnation fences all sessions and epochs anyway.
pub(super) fn is_change(proposal: &Proposal) -> bool {
    use Command::{
        AddUsage, CloseEpoch, CloseSession, ExpireCompletions, OpenEpoch, ProveKey, RecordSweep, ReportUsage,
        Reserve, SealEpoch, SealSession, Settle, TrimReservation,
    };
    let Proposal::Numbered(numbered) = proposal else {
        return false;
    };
    !matches!(
        &numbered.command,
        AddUsage(_)
            | ReportUsage(_)
            | Settle(_)
            | CloseSession(_)
            | SealSession(_)
            | OpenEpoch(_)
            | CloseEpoch(_)
            | SealEpoch(_)
            | RecordSweep(_)
            | Reserve(_)
            | TrimReservation(_)
            | ExpireCompletions(_)
            | ProveKey(_)
            | Command::AdvanceEvents(_)
            | Command::AdvanceLockClock(_)
            | Command::ControlJob(ControlJob {
                change: JobChange::MoveCursor(_),
                ..
            })
    )
}
