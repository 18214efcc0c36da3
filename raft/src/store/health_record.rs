//! The file `HEALTH`: a CRC-32C (u32 LE), then a protobuf.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use prost::Message;

use super::open::create_databases;
use crate::directory::{Identity, files};
use crate::network::wire::{Position, Stage, Watermark};
use crate::{Error, log, snapshot, state};

const FILE: &str = "HEALTH";
const FORMAT: u32 = 1;
const MAX_LENGTH: u64 = 1 << 20;

/// Only the latest damaged metadata is kept, so that a failing disk does not fill up.
const DAMAGED_FOLDER: &str = "damaged";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    /// The directory and incarnation that the record applies to.
    #[prost(bytes = "vec", tag = "1")]
    owner: Vec<u8>,
    #[prost(enumeration = "Stage", tag = "2")]
    pub(crate) stage: i32,
    /// Why the node is not sound.
    #[prost(string, tag = "3")]
    pub(crate) reason: String,
    /// Set after a divergence: the last index that the cluster is known to share.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) fork: Option<u64>,
    /// The leader's term when the metadata was discarded; 0 once the node has caught up.
    #[prost(uint64, tag = "5")]
    pub(crate) min_term: u64,
    #[prost(bool, tag = "6")]
    pub(crate) recheck_disks: bool,
    /// Has an entry for every other member.
    #[prost(btree_map = "uint64, message", tag = "7")]
    pub(crate) watermarks: BTreeMap<u64, Watermark>,
    /// The peers that last reported a divergence.
    #[prost(uint64, repeated, tag = "8")]
    pub(crate) diverged: Vec<u64>,
    /// An early entry of each recent term, to compare histories after the log is purged.
    #[prost(message, repeated, tag = "9")]
    pub(crate) landmarks: Vec<Position>,
    /// A recent entry, to compare histories while the databases cannot be opened.
    #[prost(message, optional, tag = "10")]
    pub(crate) committed: Option<Position>,
    /// Set if the databases could not be opened: the stage in which the next start tries them again.
    #[prost(enumeration = "Stage", optional, tag = "11")]
    pub(crate) retry_stage: Option<i32>,
    /// Set after a divergence: the last index in the log.
    #[prost(uint64, optional, tag = "12")]
    pub(crate) diverged_index: Option<u64>,
}

impl Record {
    /// A missing, damaged or foreign file reads as empty, because the peers can tell its content again.
    pub(crate) fn read(directory: &Path, identity: &Identity) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let bytes = files::read_file(&path, MAX_LENGTH).map_err(Error::io("read", &path))?;
        let tag = identity.membership().map_or(0, |known| known.incarnation.tag);
        let owner = [&identity.disk_id[..], &tag.to_le_bytes()].concat();
        let record = bytes.as_deref().and_then(Self::decode_file);
        Ok(record
            .filter(|record| record.owner == owner)
            .unwrap_or_else(|| Self {
                owner,
                ..Self::default()
            }))
    }

    fn decode_file(bytes: &[u8]) -> Option<Self> {
        let (checksum, body) = bytes.split_first_chunk::<4>()?;
        let is_intact = files::versioned_checksum(FORMAT, body) == u32::from_le_bytes(*checksum);
        Self::decode(body).ok().filter(|_| is_intact)
    }

    pub(crate) fn write(&self, directory: &Path) -> Result<(), Error> {
        let body = self.encode_to_vec();
        let checksum = files::versioned_checksum(FORMAT, &body).to_le_bytes();
        files::replace_file(directory, FILE, &[&checksum[..], &body].concat())
            .map_err(Error::io("write", &directory.join(FILE)))
    }

    /// Whether the records differ in more than the peers' report counters, which also advance in an idle cluster.
    pub(crate) fn has_progress_over(&self, saved: &Self) -> bool {
        let without_counters = |record: &Self| {
            let mut record = record.clone();
            record.watermarks.values_mut().for_each(|mark| mark.sequence = 0);
            record
        };
        without_counters(self) != without_counters(saved)
    }

    pub(crate) fn is_out_of_service(&self) -> bool {
        matches!(self.stage(), Stage::Damaged | Stage::Diverged)
    }

    pub(crate) fn set_peers(&mut self, peers: &BTreeSet<u64>) {
        self.watermarks.retain(|peer, _| peers.contains(peer));
        self.diverged.retain(|peer| peers.contains(peer));
        for peer in peers {
            self.watermarks.entry(*peer).or_default();
        }
    }

    /// Commits the node to discarding its metadata when the directory is opened next.
    pub(crate) fn begin_reset(&mut self, directory: &Path, term: u64) -> Result<(), Error> {
        let earlier = directory.join(DAMAGED_FOLDER);
        files::remove_directory(&earlier).map_err(Error::io("remove", &earlier))?;
        self.set_stage(Stage::MovingAside);
        self.min_term = term;
        self.recheck_disks = true;
        self.landmarks.clear();
        self.committed = None;
        self.retry_stage = None;
        self.watermarks.values_mut().for_each(Message::clear);
        self.write(directory)
    }
}

/// Completes a reset that has begun. Each step can be repeated after a crash.
pub(crate) fn finish_reset(directory: &Path, identity: &Identity) -> Result<(), Error> {
    let mut record = Record::read(directory, identity)?;
    if record.stage() == Stage::MovingAside {
        let aside = match record.fork.take() {
            Some(fork) => directory.join(format!("diverged-{fork}-{}", record.min_term)),
            None => directory.join(DAMAGED_FOLDER),
        };
        files::create_directory(&aside).map_err(Error::io("create", &aside))?;
        identity.write(&aside)?;
        for part in [log::FOLDER, state::FOLDER, snapshot::FOLDER] {
            let source = directory.join(part);
            if source.exists() {
                files::rename_directory(&source, &aside.join(part)).map_err(Error::io("move", &source))?;
            }
        }
        files::sync_directory(directory).map_err(Error::io("sync", directory))?;
        tracing::warn!(folder = %aside.display(), "moved the old metadata aside; fetching the cluster's");
        record.set_stage(Stage::Recreating);
        record.write(directory)?;
    }
    if record.stage() == Stage::Recreating {
        create_databases(directory, identity, &mut |_| Ok(()))?;
        record.set_stage(Stage::CatchingUp);
        record.write(directory)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_counters_alone_are_no_progress() {
        let record = |boot: &'static str, sequence, index| {
            let mark = Watermark {
                nonce: boot.into(),
                sequence,
                index,
            };
            Record {
                watermarks: [(2, mark)].into(),
                ..Record::default()
            }
        };
        let saved = record("first", 1, 7);
        assert!(!record("first", 2, 7).has_progress_over(&saved));
        assert!(record("first", 2, 8).has_progress_over(&saved));
        assert!(record("second", 1, 7).has_progress_over(&saved));
    }
}
