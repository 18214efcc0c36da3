//! The identity file, which records the node and cluster that own the data directory.
//!
//! `<data>/IDENTITY` = magic (8 bytes), format (u32 LE), CRC-32C of the format and the protobuf (u32 LE), protobuf.
//! The format is checked before the checksum, to distinguish a newer file from a corrupt one.

use std::path::Path;

use prost::Message;
use raft_types::{ClusterId, DiskId, EncryptionDomain, Incarnation, IncarnationCounter, NodeName};

use super::files::{self, versioned_checksum as checksum};
use super::membership::{Founder, Membership};
use crate::error::{Damage, Error};

/// Name of the file in the data directory.
pub(crate) const FILE: &str = "IDENTITY";
/// The format that this release writes, and the newest that it reads.
pub(crate) const FORMAT: u32 = 1;

const MAGIC: &[u8; 8] = b"HFNODEID";
/// Room for some hundred founders, each with a name and an address.
const MAXIMUM_LENGTH: u64 = 64 << 10;

/// The phase of a data directory, in the order in which phases are reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Phase {
    /// The databases are being created. Whatever stands beside the file may be thrown away.
    Creating = 0,
    /// Complete and empty: belongs to no cluster.
    Pristine = 1,
    /// The cluster id is drawn, but the first entry may not be committed.
    Bootstrapping = 2,
    /// Belongs to a cluster.
    Member = 3,
    /// A new incarnation is fully staged in `new-life` but not yet moved into place.
    Renewing = 4,
}

/// What the file says.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Identity {
    /// Random, drawn when the directory was created. 16 bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) disk_id: Vec<u8>,
    /// The node's configured name.
    #[prost(string, tag = "2")]
    pub(crate) node_name: String,
    /// How often the directory has been opened, this time included.
    #[prost(uint64, tag = "3")]
    pub(crate) boot: u64,
    #[prost(enumeration = "Phase", tag = "4")]
    phase: i32,
    /// 16 bytes from [`Phase::Bootstrapping`] on.
    #[prost(bytes = "vec", tag = "5")]
    pub(crate) cluster_id: Vec<u8>,
    /// The node's number in the Raft group; 0 before it has one.
    #[prost(uint64, tag = "6")]
    pub(crate) raft_id: u64,
    /// The cluster incarnation when the directory entered the cluster; 0 in directories from single-node releases,
    /// where only the state records it.
    #[prost(uint32, tag = "7")]
    incarnation: u32,
    #[prost(fixed64, tag = "8")]
    incarnation_tag: u64,
    /// 16 bytes, or none where there is no incarnation.
    #[prost(bytes = "vec", tag = "9")]
    domain: Vec<u8>,
    /// The nodes with which the cluster began, in the order of their numbers.
    #[prost(message, repeated, tag = "10")]
    founders: Vec<StoredFounder>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct StoredFounder {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(bytes = "vec", tag = "3")]
    disk: Vec<u8>,
    #[prost(string, tag = "4")]
    address: String,
}

impl Identity {
    /// The identity of a directory that is about to be created.
    pub(crate) fn new(node_name: &str, disk_id: [u8; 16]) -> Self {
        Self {
            disk_id: disk_id.to_vec(),
            node_name: node_name.to_owned(),
            boot: 0,
            phase: Phase::Creating as i32,
            cluster_id: Vec::new(),
            raft_id: 0,
            incarnation: 0,
            incarnation_tag: 0,
            domain: Vec::new(),
            founders: Vec::new(),
        }
    }

    /// Makes the directory a part of a cluster, under the number `raft_id`.
    pub(crate) fn enter(&mut self, membership: &Membership, raft_id: u64) {
        self.cluster_id = membership.cluster.0.to_vec();
        self.incarnation = membership.incarnation.counter.0;
        self.incarnation_tag = membership.incarnation.tag;
        self.domain = membership.domain.0.to_vec();
        self.founders = membership.founders.iter().map(StoredFounder::of).collect();
        self.raft_id = raft_id;
    }

    /// The cluster as it was entered; `None` where the file does not say its incarnation.
    pub(crate) fn membership(&self) -> Option<Membership> {
        if self.incarnation == 0 {
            return None;
        }
        Some(Membership {
            cluster: ClusterId(self.cluster_id.as_slice().try_into().ok()?),
            incarnation: Incarnation {
                counter: IncarnationCounter(self.incarnation),
                tag: self.incarnation_tag,
            },
            domain: EncryptionDomain(self.domain.as_slice().try_into().ok()?),
            founders: self.founders()?,
        })
    }

    /// `None` if one of them is not described as one; checked when the file is read.
    pub(crate) fn founders(&self) -> Option<Vec<Founder>> {
        self.founders.iter().map(StoredFounder::founder).collect()
    }

    /// How far the directory has come.
    pub(crate) fn life_phase(&self) -> Phase {
        // Checked when the file is read.
        Phase::try_from(self.phase).unwrap_or(Phase::Creating)
    }

    /// Moves on to a later phase.
    pub(crate) fn set_life_phase(&mut self, phase: Phase) {
        self.phase = phase as i32;
    }

    /// Reads the file of a data directory; `None` where there is none.
    pub(crate) fn read(directory: &Path) -> Result<Option<Self>, Error> {
        let path = directory.join(FILE);
        let Some(bytes) = files::read_file(&path, MAXIMUM_LENGTH).map_err(Error::io("read", &path))? else {
            return Ok(None);
        };
        Self::decode_file(&bytes)
            .map(Some)
            .map_err(|problem| problem.at(directory))
    }

    /// Writes the file; durable when this returns.
    pub(crate) fn write(&self, directory: &Path) -> Result<(), Error> {
        files::replace_file(directory, FILE, &self.encode_file())
            .map_err(Error::io("write", &directory.join(FILE)))
    }

    fn encode_file(&self) -> Vec<u8> {
        files::versioned_file(MAGIC, FORMAT, &self.encode_to_vec())
    }

    fn decode_file(bytes: &[u8]) -> Result<Self, FileProblem> {
        let (magic, rest) = bytes
            .split_first_chunk::<8>()
            .ok_or(FileProblem::damaged("file is truncated"))?;
        let (format, rest) = rest
            .split_first_chunk::<4>()
            .ok_or(FileProblem::damaged("file is truncated"))?;
        let (expected, body) = rest
            .split_first_chunk::<4>()
            .ok_or(FileProblem::damaged("file is truncated"))?;
        if magic != MAGIC {
            return Err(FileProblem::damaged("invalid magic number"));
        }
        let format = u32::from_le_bytes(*format);
        if format > FORMAT {
            return Err(FileProblem::Newer { found: format });
        }
        if checksum(format, body) != u32::from_le_bytes(*expected) {
            return Err(FileProblem::damaged("checksum mismatch"));
        }
        let identity = Self::decode(body).map_err(|error| FileProblem::Damaged(error.to_string()))?;
        let phase = Phase::try_from(identity.phase).map_err(|_| FileProblem::damaged("unknown phase"))?;
        if identity.disk_id.len() != 16 {
            return Err(FileProblem::damaged("disk id is not 16 bytes long"));
        }
        let length = if phase >= Phase::Bootstrapping { 16 } else { 0 };
        if identity.cluster_id.len() != length {
            return Err(FileProblem::damaged("cluster id is inconsistent with the phase"));
        }
        if identity.incarnation != 0 && identity.membership().is_none() {
            return Err(FileProblem::damaged("incomplete cluster description"));
        }
        Ok(identity)
    }
}

impl StoredFounder {
    fn of(founder: &Founder) -> Self {
        Self {
            id: founder.id,
            name: founder.name.to_string(),
            disk: founder.disk.0.to_vec(),
            address: founder.address.clone(),
        }
    }

    fn founder(&self) -> Option<Founder> {
        Some(Founder {
            id: self.id,
            name: NodeName::new(self.name.as_str()).ok()?,
            disk: DiskId(self.disk.as_slice().try_into().ok()?),
            address: self.address.clone(),
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
enum FileProblem {
    Damaged(String),
    Newer { found: u32 },
}

impl FileProblem {
    fn damaged(what: &str) -> Self {
        Self::Damaged(what.to_owned())
    }

    fn at(self, directory: &Path) -> Error {
        match self {
            Self::Damaged(what) => Error::damaged(directory, Damage::Identity(what)),
            Self::Newer { found } => Error::NewerFormat {
                path: directory.join(FILE),
                found,
                supported: FORMAT,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Identity {
        let mut identity = Identity::new("node-1", [7; 16]);
        identity.boot = 3;
        identity.set_life_phase(Phase::Member);
        let founder = |id: u64| Founder {
            id,
            name: NodeName::new(format!("node-{id}")).unwrap(),
            disk: DiskId([id as u8; 16]),
            address: format!("node-{id}.example.com:9100"),
        };
        let membership = Membership {
            cluster: ClusterId([9; 16]),
            incarnation: Incarnation {
                counter: IncarnationCounter(4),
                tag: 0xfedc_ba98_7654_3210,
            },
            domain: EncryptionDomain([3; 16]),
            founders: vec![founder(1), founder(2), founder(3)],
        };
        identity.enter(&membership, 1);
        assert_eq!(identity.membership(), Some(membership));
        identity
    }

    #[test]
    fn an_identity_survives_the_file() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(Identity::read(folder.path()).unwrap(), None);
        sample().write(folder.path()).unwrap();
        assert_eq!(Identity::read(folder.path()).unwrap(), Some(sample()));
    }

    #[test]
    fn every_changed_byte_of_an_identity_file_is_noticed() {
        let good = sample().encode_file();
        for at in 0..good.len() {
            for flip in [1_u8, 0x80] {
                let mut bad = good.clone();
                bad[at] ^= flip;
                assert!(
                    Identity::decode_file(&bad).is_err(),
                    "byte {at} flipped by {flip:#x}"
                );
            }
        }
        for length in 0..good.len() {
            assert!(
                Identity::decode_file(&good[..length]).is_err(),
                "cut to {length} bytes"
            );
        }
    }

    #[test]
    fn a_newer_identity_file_is_not_called_damaged() {
        let mut bytes = sample().encode_file();
        bytes[8..12].copy_from_slice(&(FORMAT + 1).to_le_bytes());
        assert_eq!(
            Identity::decode_file(&bytes),
            Err(FileProblem::Newer { found: FORMAT + 1 })
        );
    }
}
