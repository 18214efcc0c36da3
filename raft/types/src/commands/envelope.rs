use super::command::Command;
use super::{Adopt, BeginLife, BindCluster, MemberChange, OpenSession};
use crate::codec::{choice, record};
use crate::ids::SessionId;

record! {
    /// A proposed command with its sender and sequence number.
    pub struct Envelope {
        /// Version of the format. A node that does not know it halts.
        1 => version: u32,
        /// The command.
        2 => proposal: Proposal,
    }
}

impl Envelope {
    /// The version that this code writes and understands.
    pub const VERSION: u32 = 1;

    /// An envelope of the current version.
    pub fn new(proposal: Proposal) -> Self {
        Envelope {
            version: Self::VERSION,
            proposal,
        }
    }

    /// A numbered command in an envelope of the current version.
    pub fn numbered(session: SessionId, seq: u64, settled_below: u64, command: Command) -> Self {
        Self::new(Proposal::Numbered(Numbered {
            session,
            seq,
            settled_below,
            command,
        }))
    }
}

choice! {
    /// A command, classified by how its duplicates are detected.
    pub enum Proposal {
        /// The first entry of a cluster. A duplicate finds the cluster already bound.
        1 => BindCluster(BindCluster),
        /// Opens a session. Deduplicated by boot number and nonce.
        2 => OpenSession(OpenSession),
        /// Any other command. Deduplicated by sequence number.
        3 => Numbered(Numbered),
        /// A node joins or has left. A duplicate is recognised by the node that it names.
        4 => Member(MemberChange),
        /// Starts a new incarnation on a restored or recovered state. Idempotent.
        5 => BeginLife(BeginLife),
        /// A step of a rebuild. Applied offline, and so never repeated.
        6 => Adopt(Adopt),
    }
}

record! {
    /// A command of a session, applied at most once.
    pub struct Numbered {
        /// The session.
        1 => session: SessionId,
        /// The sequence number. Starts at 1 and is never reused.
        2 => seq: u64,
        /// The node has received the outcomes of all lower sequence numbers.
        3 => settled_below: u64,
        /// The command.
        4 => command: Command,
    }
}
