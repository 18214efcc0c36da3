//! Groups, named policies, and what managed users have of them. All three are *entities*, and share one record.

use crate::codec::{numbered, record};
use crate::keys::{KeyError, KeyPart, KeyReader, row_key};
use crate::time::MillisUtc;

/// The largest encoded [`PutEntity`].
pub const MAX_ENTITY_BYTES: usize = 128 * 1024;

numbered! {
    /// What an entity is. Each kind has its own names.
    pub enum EntityKind {
        /// A managed user. It need not have a row, and the row is deleted with it.
        1 => User,
        /// A group of users and sign-on roles.
        2 => Group,
        /// A named policy.
        3 => Policy,
    }
}

impl EntityKind {
    /// The name in admin calls and messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Policy => "policy",
        }
    }

    /// The key of the entity of this kind and name.
    pub fn key(self, name: &str) -> EntityKey {
        EntityKey {
            kind: self,
            name: name.to_owned(),
        }
    }
}

impl KeyPart for EntityKind {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.number());
    }

    fn read(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
        let number = reader.byte()?;
        Self::from_number(number).ok_or(KeyError::Range(u64::from(number)))
    }
}

row_key! {
    /// A user, group or named policy.
    EntityKey in Entities {
        /// What it is.
        kind: EntityKind,
        /// Case-sensitive.
        name: String,
    } holds EntityRecord
}

record! {
    /// The rights and IAM attributes of an entity.
    #[derive(Default)]
    pub struct EntityRecord {
        /// Index of the entry that last changed it.
        1 => revision: u64,
        /// When it was created.
        2 => created: MillisUtc,
        /// Its IAM path; empty means `/`. It affects no decision.
        3 => path: String,
        /// What it is for.
        4 => description: String,
        /// They affect no decision.
        5 => tags: Vec<NamedText>,
        /// The groups of a user.
        6 => groups: Vec<String>,
        /// The named policies of a user or group.
        7 => attached: Vec<String>,
        /// The grants of a user or group, one for each place.
        8 => grants: Vec<PlaceGrant>,
        /// The inline policies of a user or group, or the versions of a named policy, called `v1`, `v2` and so on.
        9 => documents: Vec<NamedText>,
        /// The version of a named policy that applies. Empty for the other kinds.
        10 => default_version: String,
        /// The highest version number so far.
        11 => last_version: u32,
    }
}

impl EntityRecord {
    /// Its inline policies, or its default version.
    pub fn active_documents(&self) -> impl Iterator<Item = &NamedText> {
        let documents = self.documents.iter();
        documents.filter(|document| self.default_version.is_empty() || document.name == self.default_version)
    }

    /// Its groups and attached policies.
    pub fn links(&self) -> impl Iterator<Item = EntityKey> {
        let groups = self.groups.iter().map(|name| EntityKind::Group.key(name));
        groups.chain(self.attached.iter().map(|name| EntityKind::Policy.key(name)))
    }
}

record! {
    /// A tag or a policy document.
    pub struct NamedText {
        /// Unique in its list.
        1 => name: String,
        /// The tag's value, or the policy's JSON.
        2 => text: String,
        /// When it was stored.
        3 => created: MillisUtc,
    }
}

record! {
    /// The right to list and read objects.
    pub struct PlaceGrant {
        /// `BUCKET`, `BUCKET/PREFIX`, or the start of bucket names followed by `*`.
        1 => place: String,
        /// Whether it also allows writing and deleting them.
        2 => write: bool,
    }
}

record! {
    /// Creates, replaces or deletes an entity. The proposer checks its links and policies.
    pub struct PutEntity {
        /// What it is.
        1 => kind: EntityKind,
        /// Its name.
        2 => name: String,
        /// Rejected if the *table* has another revision, because the proposer's checks span rows.
        3 => table_revision: u64,
        /// `None` deletes it.
        4 => entity: Option<EntityRecord>,
    }
}
