//! Compare-and-set for the settings of buckets and versions.

use super::command::Command;
use super::{ChangeObject, ConfigureBucket, SetBucketOwner};
use crate::codec::{choice, record};
use crate::digest::Digest;

choice! {
    /// A command that replaces a setting.
    pub enum Edit {
        /// Replaces the text of each named document, and the encoded lock if it has one.
        1 => Bucket(Box<ConfigureBucket>),
        /// Replaces the name of the owner.
        2 => Owner(SetBucketOwner),
        /// Replaces the encoded change that would restore the attribute.
        3 => Object(Box<ChangeObject>),
    }
}

impl From<Edit> for Command {
    fn from(edit: Edit) -> Self {
        match edit {
            Edit::Bucket(command) => Self::ConfigureBucket(command),
            Edit::Owner(command) => Self::SetBucketOwner(command),
            Edit::Object(command) => Self::ChangeObject(command),
        }
    }
}

record! {
    /// Applies an edit, unless the setting has changed since its author saw it.
    pub struct IfUnchanged {
        /// The SHA-256 of what the edit replaces.
        1 => seen: Digest,
        /// The edit.
        2 => edit: Edit,
    }
}

impl IfUnchanged {
    /// The command for this edit.
    #[must_use]
    pub fn new(seen: Digest, edit: Edit) -> Self {
        Self { seen, edit }
    }
}
