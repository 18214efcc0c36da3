//! The header of a state export: the cluster that it belongs to and the files that follow.

use prost::Message;
use raft_types::records::Identity;
use raft_types::{ClusterId, Feature, FeatureLevel, Incarnation, IncarnationCounter, NodeName};

use super::EntryFingerprint;
use crate::consensus::{LogId, members_of, term_of};
use crate::error::CopyError;
use crate::snapshot::{MANIFEST_BYTES, Manifest};
use crate::state::Generation;

/// The format that this release writes, and the newest that it reads.
const FORMAT: u32 = 1;
/// Longest header that is read: the manifest and little else.
const MAXIMUM_LENGTH: u32 = MANIFEST_BYTES as u32 + 1024;

/// Whose state a copy holds, and of which moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyAbout {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its incarnation when the copy was made.
    pub incarnation: Incarnation,
    /// Which behaviour was switched on.
    pub feature_level: FeatureLevel,
    /// Term of the last entry that is applied in it.
    pub term: u64,
    /// Index of that entry.
    pub index: u64,
    /// Length of all files together in bytes.
    pub bytes: u64,
    /// The cluster members and their addresses (empty if unknown). A restore contacts them first, to check whether
    /// any is still running.
    pub members: Vec<(NodeName, String)>,
}

/// The header as it is written.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Header {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(bytes = "vec", tag = "2")]
    cluster: Vec<u8>,
    #[prost(uint32, tag = "3")]
    incarnation: u32,
    #[prost(fixed64, tag = "4")]
    tag: u64,
    #[prost(uint32, tag = "5")]
    feature_level: u32,
    /// The manifest's file.
    #[prost(bytes = "vec", tag = "6")]
    manifest: Vec<u8>,
    /// The last entry with commands that is applied in the state. Set from feature level 10.
    #[prost(message, optional, tag = "7")]
    last_commands: Option<EntryFingerprint>,
}

/// A header that was read.
pub(crate) struct Known {
    pub(crate) about: CopyAbout,
    pub(super) manifest: Manifest,
    last: LogId,
    pub(crate) last_commands: Option<EntryFingerprint>,
}

impl Header {
    /// The header of a copy of this cluster's state with these files, with its length in front.
    pub(super) fn written(
        identity: &Identity,
        manifest: &Manifest,
        last_commands: Option<EntryFingerprint>,
    ) -> Vec<u8> {
        let header = Self {
            format: FORMAT,
            cluster: identity.cluster.0.to_vec(),
            incarnation: identity.incarnation.counter.0,
            tag: identity.incarnation.tag,
            feature_level: identity.feature_level.0,
            manifest: manifest.encode_file(),
            last_commands: last_commands.filter(|_| identity.feature_level.has(Feature::LinkedBackups)),
        };
        let body = header.encode_to_vec();
        // Below 2^32: readers reject a longer manifest.
        let mut bytes = u32::try_from(body.len())
            .unwrap_or(u32::MAX)
            .to_le_bytes()
            .to_vec();
        bytes.extend_from_slice(&body);
        bytes
    }

    /// The length that stands in front, if a header can be as long.
    pub(super) fn length(bytes: [u8; 4]) -> Result<usize, CopyError> {
        match u32::from_le_bytes(bytes) {
            length if length <= MAXIMUM_LENGTH => Ok(length as usize),
            length => Err(CopyError::Header(format!(
                "length of {length} bytes exceeds the limit"
            ))),
        }
    }
}

impl Known {
    pub(super) fn decode(body: &[u8]) -> Result<Self, CopyError> {
        let wrong = |why: &str| CopyError::Header(why.to_owned());
        let header = Header::decode(body).map_err(|error| CopyError::Header(error.to_string()))?;
        if header.format > FORMAT {
            return Err(CopyError::Newer {
                found: header.format,
                supported: FORMAT,
            });
        }
        let feature_level = FeatureLevel(header.feature_level).known()?;
        let manifest = Manifest::decode_file(&header.manifest);
        let manifest = manifest.map_err(|error| CopyError::Header(error.to_string()))?;
        let last = manifest.last().ok_or_else(|| wrong("no last log entry"))?;
        let cluster = <[u8; 16]>::try_from(header.cluster.as_slice());
        let cluster = cluster.map_err(|_| wrong("cluster id is not 16 bytes long"))?;
        let mut bytes = 0_u64;
        for file in &manifest.files {
            bytes = bytes
                .checked_add(file.size)
                .ok_or_else(|| wrong("header is too long"))?;
        }
        let membership = manifest.membership();
        let membership = membership.map_err(|error| CopyError::Header(error.to_string()))?;
        let incarnation = Incarnation {
            counter: IncarnationCounter(header.incarnation),
            tag: header.tag,
        };
        Ok(Self {
            about: CopyAbout {
                cluster: ClusterId(cluster),
                incarnation,
                feature_level,
                term: term_of(&last),
                index: last.index(),
                bytes,
                members: members_of(membership.membership()),
            },
            manifest,
            last,
            last_commands: header.last_commands,
        })
    }

    /// Compares the state that the files make up with what the header says of it.
    pub(crate) fn compare(&self, generation: &Generation) -> Result<(), CopyError> {
        let read = |damage: crate::error::Damage| CopyError::Header(damage.to_string());
        let applied = generation.last_applied().map_err(read)?;
        let cluster = generation.cluster_id().map_err(read)?;
        if applied != Some(self.last) || cluster != Some(self.about.cluster.0) {
            return Err(CopyError::Header(
                "the state in the files does not match the header".into(),
            ));
        }
        Ok(())
    }
}
