//! The replacement of a cluster's keys, revoked credentials, and the last accepted settings file.
//!
//! No new key enters the log, because the old cluster secret opens its backups.

use bytes::Bytes;

use super::ProposeDeclarations;
use super::command::Command;
use crate::codec::{choice, numbered, record};
use crate::keys::row_key;
use crate::{BucketId, Digest, KeyVersion, MillisUtc, NodeId, NodeName};

/// The most credentials in one [`ChangeSecrets::Revoke`].
pub const REVOKED_AT_ONCE: usize = 500;

row_key! {
    /// The running or last replacement of this incarnation.
    ReplacementKey in Replacement {} holds Replacement
}

row_key! {
    /// The last configuration file that this incarnation accepted.
    SettingsFileKey in SettingsFile {} holds SettingsFile
}

row_key! {
    /// A revoked or exposed credential. The row is never deleted.
    RevokedKey in Revoked {
        /// See [`Credential::id`].
        id: String,
    } holds RevokedRecord
}

record! {
    /// A revocation.
    pub struct RevokedRecord {
        /// When it was first made.
        1 => at: MillisUtc,
    }
}

/// What can be revoked.
#[derive(Clone, Copy, Debug)]
pub enum Credential<'a> {
    /// All admin certificates with this name, in any role.
    Admin(&'a str),
    /// An access key that was deleted while a site pair shared it, by its id.
    AccessKey(&'a str),
    /// A password, token or CA, by its keyed fingerprint.
    Secret(Digest),
    /// A version of a bucket's key. It still decrypts.
    BucketKey(BucketId, KeyVersion),
    /// A version of a named key. It still decrypts.
    NamedKey(&'a str, u32),
}

impl Credential<'_> {
    /// Its stored name.
    #[must_use]
    pub fn id(self) -> String {
        match self {
            Self::Admin(name) => format!("admin/{name}"),
            Self::AccessKey(id) => format!("access-key/{id}"),
            Self::Secret(digest) => format!("secret/{digest}"),
            Self::BucketKey(bucket, version) => format!("bucket-key/{}/{}", bucket.0, version.0),
            Self::NamedKey(name, version) => format!("named-key/{name}/{version}"),
        }
    }
}

numbered! {
    /// What a replacement covers.
    pub enum ReplacementKind {
        /// The master key.
        1 => MasterKey,
        /// Every key that a machine or a kit holds.
        2 => ShutOut,
        /// The exposed keys that a recovery may have brought back.
        3 => Recovered,
    }
}

numbered! {
    /// The step that a replacement is waiting for.
    pub enum Phase {
        /// Each member accepts only the other members' public keys.
        1 => Fence,
        /// Each member stores the new keys, and trusts both CAs.
        2 => Distribute,
        /// The operator stores a kit.
        3 => Kit,
        /// Each member presents a certificate of the new CA.
        4 => Certify,
        /// Each member makes the new keys current, and drops the old CA.
        5 => Switch,
        /// The old master key is retired, and the exposed keys under it are revoked.
        6 => Rewrap,
        /// Revoked named and bucket keys get new versions.
        7 => RotateKeys,
        /// A backup is taken.
        8 => Backup,
        /// Nothing is left to do.
        9 => Done,
        /// The new key was never used.
        10 => Cancelled,
    }
}

impl Phase {
    /// Whether every member must complete it. Otherwise one node does.
    #[must_use]
    pub const fn is_per_member(self) -> bool {
        matches!(
            self,
            Self::Fence | Self::Distribute | Self::Certify | Self::Switch
        )
    }
}

impl ReplacementKind {
    /// Its phases, in order. It ends at [`Phase::Done`].
    #[must_use]
    pub const fn phases(self) -> &'static [Phase] {
        match self {
            Self::MasterKey => &[
                Phase::Distribute,
                Phase::Kit,
                Phase::Switch,
                Phase::Rewrap,
                Phase::Done,
            ],
            Self::ShutOut => Phase::ALL,
            Self::Recovered => &[Phase::Rewrap, Phase::RotateKeys, Phase::Backup, Phase::Done],
        }
    }
}

record! {
    /// A node that takes part in a replacement.
    pub struct Participant {
        /// Its name.
        1 => name: NodeName,
        /// The SHA-256 of its certificate's public key.
        2 => public_key: Digest,
    }
}

record! {
    /// What the operator has confirmed.
    pub struct Plan {
        /// The digest of the new keys, which identifies the replacement.
        1 => id: Digest,
        /// What it covers.
        2 => kind: ReplacementKind,
        /// The nodes that it waits for.
        3 => members: Vec<Participant>,
        /// The lost machines.
        4 => lost: Vec<NodeName>,
    }
}

record! {
    /// The progress of a replacement.
    pub struct Replacement {
        /// The plan, without the members that were excluded since.
        1 => plan: Plan,
        /// The current phase.
        2 => phase: Phase,
        /// The nodes that have completed it.
        3 => completed: Vec<NodeName>,
        /// The log index at which it began.
        4 => phase_index: u64,
    }
}

impl Replacement {
    /// Whether only the members may connect, and remote administration is suspended.
    #[must_use]
    pub fn is_fenced(&self) -> bool {
        self.plan.kind == ReplacementKind::ShutOut && self.phase <= Phase::Switch
    }

    /// The members that the phase is waiting for.
    pub fn awaited(&self) -> impl Iterator<Item = &NodeName> {
        let names = self.plan.members.iter().map(|member| &member.name);
        names.filter(|name| self.phase.is_per_member() && !self.completed.contains(name))
    }
}

record! {
    /// A node's part in a phase. Rejected unless that phase of that replacement is current.
    pub struct Step {
        /// See [`Plan::id`].
        1 => id: Digest,
        /// The phase.
        2 => phase: Phase,
        /// The node.
        3 => node: NodeName,
    }
}

record! {
    /// Credentials to revoke.
    pub struct Revoke {
        /// See [`Credential::id`].
        1 => ids: Vec<String>,
    }
}

record! {
    /// The cluster-wide part of a configuration file.
    pub struct SettingsFile {
        /// Its fingerprint.
        1 => fingerprint: Digest,
        /// Sealed like the settings.
        2 => content: Bytes,
    }
}

record! {
    /// Records a node's file as seen, and may accept it.
    pub struct ReportFile {
        /// The node.
        1 => node: NodeId,
        /// The file's fingerprint.
        2 => fingerprint: Digest,
        /// The sealed file, to accept it. Rejected if the node's previous file is not the accepted one.
        3 => content: Option<Bytes>,
        /// The settings with the file's changes. Their rejection rejects the whole command.
        4 => settings: Option<ProposeDeclarations>,
    }
}

choice! {
    /// A change of the rows in this module.
    pub enum ChangeSecrets {
        /// Starts a replacement. Only a shut-out can supersede a running one.
        1 => Begin(Plan),
        /// Records that the node has completed the phase.
        2 => Complete(Step),
        /// Continues without the node.
        3 => Exclude(Step),
        /// Abandons a master key rotation whose key is not in use yet.
        4 => Cancel(Step),
        /// Revokes credentials.
        5 => Revoke(Revoke),
        /// See [`ReportFile`].
        6 => ReportFile(Box<ReportFile>),
    }
}

impl ChangeSecrets {
    /// The command that makes this change.
    #[must_use]
    pub fn command(self) -> Command {
        Command::ChangeSecrets(Box::new(self))
    }
}
