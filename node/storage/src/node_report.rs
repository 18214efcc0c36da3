//! The periodic report that each node sends to the leader.
//!
//! The facts that jobs act on stay true once they are true, so an old report, or one received by an earlier
//! leader, is still safe to use. [`About`] can go stale, so its age is checked or shown.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use node_common::findings::{Code, Finding};
use prost::Message;
use raft_types::{BackendId, BucketId};

/// A node that has reported within this time must hold a master key before the key is used.
pub const LIVE_WITHIN: std::time::Duration = std::time::Duration::from_secs(10);

/// The report of one session.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeReport {
    /// What died at or before this index is needed by no read of the node.
    pub horizon: u64,
    /// Backends whose identity the node has read and found to be ours.
    pub identified: Vec<BackendId>,
    /// Backends that fail there, or lack our identity: a hint, which other nodes check for themselves.
    pub failing: Vec<BackendId>,
    /// How the node is.
    pub about: About,
}

/// A node's status. Only the fields on keys, disks and activity are acted on; the rest is for display.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct About {
    /// Index of the last entry that it has applied.
    #[prost(uint64, tag = "1")]
    pub applied: u64,
    /// Release that it runs.
    #[prost(string, tag = "2")]
    pub version: String,
    /// Since it began, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub uptime_ms: u64,
    /// Free bytes of the file system of its data directory.
    #[prost(uint64, tag = "4")]
    pub disk_free: u64,
    /// All bytes of it; 0 where that could not be found out.
    #[prost(uint64, tag = "5")]
    pub disk_total: u64,
    /// Its wall clock, in milliseconds since 1970.
    #[prost(uint64, tag = "6")]
    pub clock_ms: u64,
    /// Where it serves S3.
    #[prost(string, tag = "7")]
    pub s3_address: String,
    /// Revision of the settings that it goes by.
    #[prost(uint64, tag = "8")]
    pub settings_revision: u64,
    /// Where its file says otherwise than these.
    #[prost(message, repeated, tag = "9")]
    pub drift: Vec<Drift>,
    /// Keys of them that it takes over at its next start.
    #[prost(string, repeated, tag = "10")]
    pub awaiting_restart: Vec<String>,
    /// Keys of buckets that are in use and that it cannot open.
    #[prost(uint64, tag = "11")]
    pub keys_locked: u64,
    /// The oldest feature level with which it works.
    #[prost(uint32, tag = "12")]
    pub oldest_level: u32,
    /// The newest one.
    #[prost(uint32, tag = "13")]
    pub newest_level: u32,
    /// Problems that only this node knows of, for `admin status`.
    #[prost(string, repeated, tag = "14")]
    pub problems: Vec<String>,
    /// The fingerprints of the master keys that it holds.
    #[prost(string, repeated, tag = "15")]
    pub master_keys: Vec<String>,
    /// The master key that its configuration asks for; empty if there is none.
    #[prost(string, tag = "16")]
    pub primary_key: String,
    /// Its recent S3 requests, by the number of their interval since 1970.
    #[prost(btree_map = "uint64, message", tag = "17")]
    pub activity: BTreeMap<u64, Activity>,
    /// The space of the directories that it stores objects in, by backend name.
    #[prost(btree_map = "string, message", tag = "18")]
    pub disks: BTreeMap<String, DiskSpace>,
    /// The reserve on the file system of its data directory.
    #[prost(uint64, tag = "19")]
    pub disk_reserve: u64,
    /// Whether it has `cluster.settings_file`.
    #[prost(bool, tag = "20")]
    pub is_managed: bool,
    // Tag 21 is reserved: release 0.7.0 still sends it.
    /// The code and subject of each of `problems`.
    #[prost(message, repeated, tag = "30")]
    pub problem_labels: Vec<FindingLabel>,
    /// The findings that do not make `admin status` fail.
    #[prost(message, repeated, tag = "31")]
    pub notes: Vec<Note>,
    /// Equal for the `disks` that share a file system, also between the nodes of one machine.
    #[prost(btree_map = "string, string", tag = "32")]
    pub file_systems: BTreeMap<String, String>,
    /// Keyed fingerprints of the admin logins in its file, by configuration key.
    #[prost(btree_map = "string, string", tag = "40")]
    pub logins: BTreeMap<String, String>,
    /// Whether the file system of its data directory is running out of inodes.
    #[prost(bool, tag = "35")]
    pub lacks_inodes: bool,
    /// The ids of the backends that keep refusing its writes for lack of space. Empty from release 0.7.0.
    #[prost(uint32, repeated, tag = "47")]
    pub full_backends: Vec<u32>,
    /// Its read cache. Release 0.7.0 sends none.
    #[prost(message, optional, tag = "60")]
    pub cache: Option<CacheReport>,
    /// The consecutive failures of each backend whose circuit is open, by id. Empty from release 0.7.0.
    #[prost(btree_map = "uint32, uint32", tag = "70")]
    pub open_circuits: BTreeMap<u32, u32>,
    /// What its jobs have done since it leads; nothing of a follower.
    #[prost(message, repeated, tag = "110")]
    pub jobs: Vec<JobReport>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct FindingLabel {
    #[prost(string, tag = "1")]
    code: String,
    #[prost(string, tag = "2")]
    subject: String,
    /// Release 0.7.0 sends none, and skips them.
    #[prost(string, repeated, tag = "3")]
    backends: Vec<String>,
}

impl FindingLabel {
    fn finding(&self, code: Code, what: &str) -> Finding {
        Finding::new(code, what)
            .about(&self.subject)
            .about_backends(self.backends.clone())
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Note {
    #[prost(message, required, tag = "1")]
    label: FindingLabel,
    #[prost(string, tag = "2")]
    what: String,
}

/// The capacity of a node's read cache, in bytes; 0 for a tier that is off.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CacheReport {
    /// The value of `cache.size` that the node has finished applying, even if its own keys override it.
    #[prost(string, tag = "1")]
    pub setting: String,
    #[prost(uint64, tag = "2")]
    pub memory_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub disk_bytes: u64,
}

/// The space that a client's write needs.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct SpaceDemand {
    #[prost(uint64, tag = "1")]
    pub bucket: u64,
    /// The full backends that it could use.
    #[prost(uint32, repeated, tag = "2")]
    pub backends: Vec<u32>,
    /// How many of them it needs.
    #[prost(uint32, tag = "3")]
    pub missing: u32,
    /// Its size if a replica did not fit; 0 if it only left too little for later writes.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// Whether `bytes` is only the length that the client declared. Nothing is deleted for that.
    #[prost(bool, tag = "5")]
    pub is_unsent: bool,
}

impl SpaceDemand {
    /// A demand without backends is for the data directories.
    pub(crate) fn for_metadata(bucket: BucketId, bytes: u64) -> Self {
        Self {
            bucket: bucket.0,
            backends: Vec::new(),
            missing: 1,
            bytes,
            is_unsent: false,
        }
    }

    pub(crate) fn is_for_metadata(&self) -> bool {
        self.backends.is_empty()
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Demand {
    #[prost(message, required, tag = "1")]
    pub(crate) space: SpaceDemand,
    /// The log index when the body arrived. The demand never costs a version that was removed later.
    #[prost(uint64, tag = "2")]
    pub(crate) fence: u64,
    #[prost(bool, tag = "3")]
    pub(crate) is_waiting: bool,
}

/// Follows the encoded [`NodeReport`], whose encoding stays as it is.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct SpaceReport {
    #[prost(message, repeated, tag = "1")]
    pub(crate) demands: Vec<Demand>,
    /// The bytes of the bodies that arrived in the last minute.
    #[prost(btree_map = "uint64, uint64", tag = "2")]
    pub(crate) received_by_bucket: BTreeMap<u64, u64>,
}

/// Shares its tags with [`Wire`].
#[derive(Clone, PartialEq, Message)]
struct SpaceWire {
    #[prost(message, optional, tag = "150")]
    space: Option<SpaceReport>,
}

impl SpaceReport {
    pub(crate) fn encode_after(self, report: &NodeReport) -> Bytes {
        let mut content = report.encode().to_vec();
        content.extend(SpaceWire { space: Some(self) }.encode_to_vec());
        content.into()
    }

    /// `None` if the report cannot be read.
    pub(crate) fn within(content: Bytes) -> Option<Self> {
        SpaceWire::decode(content).ok()?.space
    }
}

/// Follows the encoded [`NodeReport`] too, and shares its tags with [`Wire`].
#[derive(Clone, PartialEq, Message)]
struct RefusalWire {
    #[prost(message, optional, tag = "151")]
    reads: Option<BackendList>,
}

#[derive(Clone, PartialEq, Message)]
struct BackendList {
    #[prost(uint32, repeated, tag = "1")]
    ids: Vec<u32>,
}

/// Appends the providers that refuse reads to an encoded report.
pub(crate) fn with_read_refusals(content: &[u8], providers: &[BackendId]) -> Bytes {
    let ids = providers.iter().map(|provider| provider.0).collect();
    let wire = RefusalWire {
        reads: Some(BackendList { ids }),
    };
    [content, &wire.encode_to_vec()].concat().into()
}

/// The providers that refuse the reads of a report's sender.
pub fn read_refusals(content: Bytes) -> Vec<BackendId> {
    let list = RefusalWire::decode(content).unwrap_or_default().reads;
    list.unwrap_or_default().ids.into_iter().map(BackendId).collect()
}

/// The space of a directory backend, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DiskSpace {
    /// Free above the reserve.
    #[prost(uint64, tag = "1")]
    pub usable: u64,
    #[prost(uint64, tag = "2")]
    pub reserve: u64,
    /// Allocated for bodies that are still arriving.
    #[prost(uint64, tag = "3")]
    pub preallocated: u64,
    /// The size of the file system.
    #[prost(uint64, tag = "4")]
    pub total: u64,
    /// Missing from the reserve, and so to be freed before any byte is usable.
    #[prost(uint64, tag = "5")]
    pub(crate) deficit: u64,
    /// Whether nothing is usable for lack of inodes.
    #[prost(bool, tag = "6")]
    pub lacks_inodes: bool,
    /// Whether a read cache is on the same file system. It is deleted before any history.
    #[prost(bool, tag = "7")]
    pub holds_cache: bool,
}

impl About {
    /// A status that has only these findings.
    pub(crate) fn with_findings(findings: Vec<Finding>) -> Self {
        let mut about = Self::default();
        for finding in findings {
            let label = FindingLabel {
                code: finding.code.name().to_owned(),
                subject: finding.subject,
                backends: finding.backends,
            };
            let what = finding.what;
            if finding.code.is_problem() {
                about.problems.push(what);
                about.problem_labels.push(label);
            } else {
                about.notes.push(Note { label, what });
            }
        }
        about
    }

    /// All its problems, and the notes whose code this release knows.
    pub fn findings(&self) -> Vec<Finding> {
        let problems = self.problems.iter().enumerate().map(|(index, what)| {
            let label = self.problem_labels.get(index).cloned().unwrap_or_default();
            label.finding(Code::of_problem(&label.code), what)
        });
        let notes = self
            .notes
            .iter()
            .filter_map(|Note { label, what }| Some(label.finding(Code::named(&label.code)?, what)));
        problems.chain(notes).collect()
    }

    /// Bytes missing from the last quarter of the reserve on the data directory's file system.
    pub(crate) fn metadata_shortfall(&self) -> u64 {
        (self.disk_reserve / 4).saturating_sub(self.disk_free)
    }
}

impl DiskSpace {
    /// The least space that any of these nodes reports for a backend.
    pub(crate) fn reported<'a>(nodes: impl IntoIterator<Item = &'a About>, backend: &str) -> Option<Self> {
        let reported = nodes.into_iter().filter_map(|node| node.disks.get(backend));
        let reported: Vec<&Self> = reported.collect();
        let holds_cache = reported.iter().any(|disk| disk.holds_cache);
        let least = reported
            .into_iter()
            .min_by_key(|disk| (disk.usable, Reverse(disk.deficit)))?;
        Some(Self {
            holds_cache,
            ..*least
        })
    }

    /// The part of the reserve that no file takes up.
    pub fn free_reserve(&self) -> u64 {
        self.reserve.saturating_sub(self.deficit)
    }

    /// Whether deleted data must be freed early, given the bytes that await deletion.
    pub fn is_short(&self, garbage: u64) -> bool {
        self.usable <= self.reserve || self.usable < garbage
    }

    /// Whether an operator should act, given the bytes that the backend holds.
    pub(crate) fn is_low(&self, used: u64) -> bool {
        self.is_short(0) || self.usable < used.saturating_add(self.usable) / 10
    }
}

/// The length of an [`Activity`].
pub const ACTIVITY_INTERVAL_MS: u64 = 5_000;
/// How many of them a report covers.
pub const ACTIVITY_INTERVALS: u64 = 60;

/// The S3 requests that ended in one interval.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Activity {
    /// Their number.
    #[prost(uint64, tag = "1")]
    pub requests: u64,
    /// Those with a 5xx status.
    #[prost(uint64, tag = "2")]
    pub errors: u64,
    /// The sum of their times to the first byte, in microseconds.
    #[prost(uint64, tag = "3")]
    pub latency_us: u64,
}

/// What a job has done, as a whole or on one backend.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct JobReport {
    /// Its name.
    #[prost(string, tag = "1")]
    pub job: String,
    /// Id of the backend.
    #[prost(uint32, optional, tag = "2")]
    pub backend: Option<u32>,
    /// Whether it is in the middle of a pass.
    #[prost(bool, tag = "3")]
    pub running: bool,
    /// Passes that have ended.
    #[prost(uint64, tag = "4")]
    pub passes: u64,
    /// When the last one did, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "5")]
    pub last_pass_ms: Option<u64>,
    /// Items dealt with.
    #[prost(uint64, tag = "6")]
    pub items: u64,
    /// Bytes moved or freed.
    #[prost(uint64, tag = "7")]
    pub bytes: u64,
    /// Items left, where that is known.
    #[prost(uint64, optional, tag = "8")]
    pub remaining: Option<u64>,
    /// How many items are held back, by reason.
    #[prost(btree_map = "string, uint64", tag = "9")]
    pub held: BTreeMap<String, u64>,
    /// The latest failure, if several passes in a row have failed.
    #[prost(string, optional, tag = "10")]
    pub failing: Option<String>,
}

/// A key of the settings for which a file has another value.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Drift {
    /// Its path.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Its value in the settings of the cluster. Never a secret.
    #[prost(string, optional, tag = "2")]
    pub cluster: Option<String>,
    /// Its value in the file.
    #[prost(string, optional, tag = "3")]
    pub file: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Wire {
    #[prost(uint64, tag = "1")]
    horizon: u64,
    #[prost(uint32, repeated, tag = "2")]
    identified: Vec<u32>,
    #[prost(message, optional, tag = "3")]
    about: Option<About>,
    #[prost(uint32, repeated, tag = "140")]
    failing: Vec<u32>,
}

impl NodeReport {
    /// Whether the node has read the identity of a backend, and has not found it failing since.
    pub fn can_use(&self, backend: BackendId) -> bool {
        self.identified.contains(&backend) && !self.failing.contains(&backend)
    }

    /// Whether the node has every key and backend that the leader has. Only then may it become a voter.
    pub(crate) fn serves_as_well_as(&self, leader: &Self) -> bool {
        let mut needed = leader
            .identified
            .iter()
            .filter(|backend| leader.can_use(**backend));
        self.about.keys_locked <= leader.about.keys_locked && needed.all(|backend| self.can_use(*backend))
    }

    pub fn encode(&self) -> Bytes {
        let wire = Wire {
            horizon: self.horizon,
            identified: self.identified.iter().map(|backend| backend.0).collect(),
            failing: self.failing.iter().map(|backend| backend.0).collect(),
            about: Some(self.about.clone()),
        };
        wire.encode_to_vec().into()
    }

    /// What a node of this or a later release has said. What cannot be read says nothing.
    pub fn decode(content: Bytes) -> Self {
        let wire = Wire::decode(content).unwrap_or_default();
        Self {
            horizon: wire.horizon,
            identified: wire.identified.into_iter().map(BackendId).collect(),
            failing: wire.failing.into_iter().map(BackendId).collect(),
            about: wire.about.unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `FindingLabel` as release 0.7.0 declares it.
    #[derive(Clone, PartialEq, Message)]
    struct PreviousLabel {
        #[prost(string, tag = "1")]
        code: String,
        #[prost(string, tag = "2")]
        subject: String,
    }

    #[test]
    fn findings_keep_their_backends_except_with_the_previous_release() {
        let plain = Finding::new(Code::ProviderFailing, "slow");
        let named = plain
            .clone()
            .about_backends(vec!["one".to_owned(), "two".to_owned()]);
        let sent = About::with_findings(vec![named.clone()]).encode_to_vec();
        let mut about = About::decode(sent.as_slice()).unwrap();
        assert_eq!(about.findings(), [named]);

        let previous = PreviousLabel::decode(about.problem_labels[0].encode_to_vec().as_slice()).unwrap();
        about.problem_labels[0] = FindingLabel::decode(previous.encode_to_vec().as_slice()).unwrap();
        assert_eq!(about.findings(), [plain]);
    }

    #[test]
    fn a_voter_needs_the_keys_and_working_backends_of_the_leader() {
        let report = |identified: &[u32], failing: &[u32], keys_locked| NodeReport {
            identified: identified.iter().copied().map(BackendId).collect(),
            failing: failing.iter().copied().map(BackendId).collect(),
            about: About {
                keys_locked,
                ..About::default()
            },
            ..NodeReport::default()
        };
        let leader = report(&[1, 2], &[2], 0);
        assert!(report(&[1], &[], 0).serves_as_well_as(&leader));
        assert!(!report(&[2], &[], 0).serves_as_well_as(&leader));
        assert!(!report(&[1], &[1], 0).serves_as_well_as(&leader));
        assert!(!report(&[1, 2], &[], 1).serves_as_well_as(&leader));
    }

    #[test]
    fn a_report_survives_the_wire_and_nonsense_says_nothing() {
        let report = NodeReport {
            horizon: 77,
            identified: vec![BackendId(1), BackendId(9)],
            failing: vec![BackendId(9)],
            about: About {
                version: "1.2.3".to_owned(),
                drift: vec![Drift {
                    key: "server.region".to_owned(),
                    cluster: None,
                    file: Some("here".to_owned()),
                }],
                ..About::default()
            },
        };
        assert_eq!(NodeReport::decode(report.encode()), report);
        assert_eq!(SpaceReport::within(report.encode()), None);
        let extended = SpaceReport::default().encode_after(&report);
        assert_eq!(NodeReport::decode(extended.clone()), report);
        assert_eq!(read_refusals(extended.clone()), []);
        for providers in [vec![], vec![BackendId(1)]] {
            let full = with_read_refusals(&extended, &providers);
            assert_eq!(NodeReport::decode(full.clone()), report);
            assert_eq!(SpaceReport::within(full.clone()), Some(SpaceReport::default()));
            assert_eq!(read_refusals(full), providers);
        }
        assert_eq!(
            NodeReport::decode(Bytes::from_static(b"\xff\xff")),
            NodeReport::default()
        );
    }
}
