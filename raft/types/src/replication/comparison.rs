//! The messages with which two clusters compare a bucket.

use super::{DocumentDigest, VersionPage};
use crate::codec::{numbered, record};
use crate::ids::VersionId;

numbered! {
    /// What a comparison can find about a version, the most serious first.
    #[allow(missing_docs, reason = "`text` describes each variant")]
    pub enum Kind {
        1 => Missing,
        2 => Lost,
        3 => UnusableKey,
        4 => Different,
        5 => Uncompared,
        6 => Failed,
        7 => Deleted,
        8 => Superseded,
        9 => Forgotten,
        10 => Collision,
        11 => Unsent,
        12 => OnlyThere,
    }
}

impl Kind {
    /// Describes such a version, from the sender's side.
    pub fn text(self) -> &'static str {
        match self {
            Self::Missing => "the destination lacks it",
            Self::Lost => "the destination has lost its content; purge it there, then repair",
            Self::UnusableKey => "its named key is not enabled and granted at the destination",
            Self::Different => "its content, tags or lock differ",
            Self::Uncompared => "its key cannot be compared",
            Self::Failed => "it could not be sent",
            Self::Deleted => "the destination has deleted it; a repair would bring it back",
            Self::Superseded => "another version is current at the destination",
            Self::Forgotten => "only the destination has it since a restore; a switch of sites fetches it",
            Self::Collision => "its version id names another version at the destination",
            Self::Unsent => "the destination has yet to send it here",
            Self::OnlyThere => "only the destination has it",
        }
    }
}

record! {
    /// A page of versions, with what the listed site knows about them.
    pub struct ExaminedPage {
        /// The versions.
        1 => page: VersionPage,
        /// What is known about some of them.
        2 => findings: Vec<Finding>,
    }
}

record! {
    /// What a comparison has found about one version.
    pub struct Finding {
        /// The version.
        1 => version: VersionId,
        /// What was found.
        2 => kind: Kind,
    }
}

record! {
    /// Asks the other site to check itself and the return link.
    pub struct CheckRequest {
        /// Asks a demoted site for [`PeerCheck::obstacle`], which may start a comparison.
        1 => for_switch: bool,
        /// The caller's `PeerSite::instance`, to which the return link must lead.
        2 => instance: String,
    }
}

record! {
    /// The state of a bucket apart from its versions.
    #[derive(Default)]
    pub struct PeerCheck {
        /// Each user with access, and a digest of the ids of their keys.
        1 => users: Vec<DocumentDigest>,
        /// The settings that a `Report` leaves out.
        2 => settings: Vec<DocumentDigest>,
        /// Why it cannot reach the caller.
        3 => return_link: Option<String>,
        /// Why the caller should not be promoted.
        4 => obstacle: Option<String>,
    }
}
