//! The catalog of a site pair: the users, groups, policies and bucket settings that follow the primary.

use crate::codec::{choice, record};
use crate::keys::row_key;
use crate::names::KeyName;
use crate::records::{BucketLock, DocumentKind, FormerNameRecord, UserRecord, Versioning};
use crate::teams::EntityRecord;
use crate::{BucketId, BucketName, Digest, PrincipalName};

row_key! {
    /// An entry that was sent or received. The row outlives the entry, which tells a deletion from an absence.
    MirroredKey in Mirrored {
        /// `KIND/NAME`.
        name: String,
    } holds MirroredRecord
}

impl MirroredKey {
    /// The entry of a bucket and its documents.
    #[must_use]
    pub fn of_bucket(name: &BucketName) -> Self {
        Self {
            name: format!("bucket/{name}"),
        }
    }
}

record! {
    /// The history of an entry.
    #[derive(Default)]
    pub struct MirroredRecord {
        /// A random number for each recent change, oldest first. It is committed before the change is sent.
        1 => stamps: Vec<u64>,
        /// The fingerprint of this site's entry at the last stamp; `None` if it was deleted.
        2 => digest: Option<Digest>,
        /// For a bucket, its id here, once both sites have it.
        3 => bucket: Option<BucketId>,
        /// That bucket's `documents_revision` when the sites last agreed.
        4 => documents_revision: u64,
        /// Counts its changes. A count that it has had before is rejected.
        5 => revision: u64,
        /// The ids of a user's shared access keys.
        6 => keys: Vec<String>,
        /// Whether this site keeps the entry to itself.
        7 => is_local: bool,
        /// Lets the other site overwrite the entry once. No response reveals it.
        8 => ticket: Option<u64>,
    }
}

choice! {
    /// What both sites store under a name, without revisions and admin roles.
    pub enum Entry {
        /// A user.
        1 => User(Box<UserEntry>),
        /// A group or named policy.
        2 => Entity(Box<EntityRecord>),
        /// A sign-on role as in the settings, with the URL of its issuer: a JSON array of the two.
        3 => Role(String),
        /// The name of a deleted user or bucket.
        4 => FormerName(FormerNameRecord),
        /// A named key.
        5 => Key(KeyEntry),
        /// A bucket.
        6 => Bucket(Box<BucketEntry>),
    }
}

record! {
    /// A managed user, or one of the settings. Never log it.
    pub struct UserEntry {
        /// Its secrets are not sealed. Responses leave them out.
        1 => user: UserRecord,
        /// Its groups, grants and policies.
        2 => entity: Option<EntityRecord>,
    }
}

record! {
    /// A named key without its secrets.
    pub struct KeyEntry {
        /// Whether clients can use it.
        1 => is_enabled: bool,
        /// The users that it is granted to, sorted.
        2 => users: Vec<PrincipalName>,
    }
}

record! {
    /// The settings of a bucket.
    pub struct BucketEntry {
        /// Its owner.
        1 => owner: PrincipalName,
        /// Its versioning.
        2 => versioning: Versioning,
        /// Its Object Lock configuration.
        3 => lock: Option<BucketLock>,
        /// Its documents, by kind.
        4 => documents: Vec<Document>,
        /// The host names of its website.
        5 => hosts: Vec<String>,
        /// The named keys that are granted to it.
        6 => keys: Vec<KeyName>,
    }
}

impl BucketEntry {
    /// Empty if there is no such document.
    #[must_use]
    pub fn text(&self, kind: DocumentKind) -> &str {
        let found = self.documents.iter().find(|document| document.kind == kind);
        found.map_or("", |document| document.text.as_str())
    }
}

record! {
    /// A bucket document of any kind.
    pub struct Document {
        /// Its kind.
        1 => kind: DocumentKind,
        /// As it is stored.
        2 => text: String,
    }
}

choice! {
    /// A request to the other site's catalog.
    pub enum CatalogRequest {
        /// Reports revoked keys, and returns the receiver's [`Index`].
        1 => Index(Index),
        /// Returns a [`Verdict`].
        2 => Put(Put),
        /// Asks for a `Put` with this name and ticket, and returns its [`Verdict`].
        3 => Resend(Put),
        /// Returns a `RevisionRecord`, which changes whenever the receiver's [`Index`] does.
        4 => Revision,
        /// Like `Revision`, but refused below feature level 9. A release without that level cannot decode it, and so
        /// refuses it too.
        5 => RequireLevel9,
        /// Returns the `Put` with the receiver's stamps and entry of that name, without secrets. Needs feature level 9.
        6 => Show(Put),
        /// Refused unless the receiver's bucket of this name, which the sender has deleted, may become this new one.
        /// It changes nothing, and returns an empty [`Verdict`]. Both sites need feature level 9.
        10 => CheckReuse(Put),
    }
}

record! {
    /// The state of a site's catalog.
    #[derive(Default)]
    pub struct Index {
        /// Its shared entries.
        1 => entries: Vec<Indexed>,
        /// The ids of its revoked access keys, and `/exposed/DIGEST` for each shared one that a lost machine knows.
        2 => revoked: Vec<String>,
        /// Whether its settings block all public access.
        3 => blocks_public_access: bool,
    }
}

record! {
    /// The state of an entry.
    #[derive(Default)]
    pub struct Indexed {
        /// See [`MirroredKey`].
        1 => name: String,
        /// Its last stamp.
        2 => stamp: Option<u64>,
        /// Whether it has changed since.
        3 => is_edited: bool,
        /// False if it was deleted.
        4 => exists: bool,
        /// Only in the offer before pairing: a fingerprint under the link key.
        5 => identity: Option<Digest>,
        /// The ids of a user's disabled access keys; in that offer, of all its keys.
        6 => keys: Vec<String>,
    }
}

record! {
    /// The sender's state of an entry.
    #[derive(Default)]
    pub struct Put {
        /// See [`MirroredKey`].
        1 => name: String,
        /// The receiver's last stamp, so that a replay fails.
        2 => replaces: Option<u64>,
        /// The sender's stamps.
        3 => stamps: Vec<u64>,
        /// `None` if the sender lacks it.
        4 => entry: Option<Entry>,
        /// See [`MirroredRecord::ticket`].
        5 => ticket: Option<u64>,
    }
}

record! {
    /// What the receiver did with a [`Put`].
    #[derive(Default)]
    pub struct Verdict {
        /// Whether it kept another entry.
        1 => differs: bool,
        /// Whether the sender lacks its stamp, and so must narrow too.
        2 => has_diverged: bool,
        /// Its entry before the request, if it differs.
        3 => entry: Option<Entry>,
        /// Why it could not narrow that entry.
        4 => failure: Option<String>,
    }
}
