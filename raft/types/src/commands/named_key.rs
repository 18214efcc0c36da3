//! Named keys for SSE-KMS.
//!
//! Each owns 256 key version numbers with the highest bit set, starting at its `base`. The secret of version n is the
//! row `base + n` of [`SECRETS`] in `keys`, and wraps the row with that number of every bucket that uses it.

use std::time::Duration;

use bytes::Bytes;

use super::PutBucketKey;
use super::command::Command;
use crate::codec::{choice, numbered, record};
use crate::ids::{BucketId, KeyVersion};
use crate::keys::row_key;
pub use crate::names::KeyName;
use crate::names::PrincipalName;
use crate::time::MillisUtc;

/// The key of requests that name none. It is open to all users, and cannot be destroyed.
pub const DEFAULT_KEY: &str = "default";
/// The id, of no bucket, under which the master key wraps the secrets of named keys.
pub const SECRETS: BucketId = BucketId(0);
/// The shortest waiting period of a destruction.
pub const MIN_WAIT: Duration = Duration::from_hours(24);
/// The longest waiting period of a destruction.
pub const MAX_WAIT: Duration = Duration::from_hours(365 * 24);
/// Named keys in a cluster, including destroyed ones.
pub const MAX_KEYS: usize = 10_000;
/// Users and buckets that one key is granted to.
pub const MAX_GRANTS: usize = 256;
/// Versions of one key.
pub const MAX_VERSIONS: u32 = 0xff;
/// Set in the version numbers of named keys.
pub const NAMED_BIT: u32 = 1 << 31;

/// The base of the named key that a bucket key version belongs to, if any.
pub fn base_of(version: KeyVersion) -> Option<u32> {
    (version.0 & NAMED_BIT != 0).then_some(version.0 & !MAX_VERSIONS)
}

numbered! {
    /// The state of a named key.
    pub enum NamedKeyState {
        /// Clients can use it.
        1 => Enabled,
        /// Only jobs can use it.
        2 => Disabled,
        /// Disabled, and waiting for its destruction.
        3 => Scheduled,
        /// Its secrets are deleted.
        4 => Destroyed,
    }
}

impl NamedKeyState {
    /// The state in words.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enabled => "enabled",
            Self::Disabled => "disabled",
            Self::Scheduled => "scheduled for destruction",
            Self::Destroyed => "destroyed",
        }
    }
}

row_key! {
    /// A named key. The row is never deleted, so names are not reused.
    NamedKeyKey in NamedKeys {
        /// Its name.
        name: KeyName,
    } holds NamedKeyRecord
}

record! {
    /// A named key. The keyring has a copy.
    pub struct NamedKeyRecord {
        /// The start of its version numbers. Random, so that a restored cluster does not reuse it.
        1 => base: u32,
        /// Its state.
        2 => state: NamedKeyState,
        /// The number of versions.
        3 => versions: u32,
        /// The Vault Transit key that encrypts `share`, or empty.
        4 => transit_key: String,
        /// The Transit ciphertext of a second secret, which all versions need.
        5 => share: Bytes,
        /// The check value of that secret.
        6 => check: Bytes,
        /// The users that may use it in any bucket.
        7 => users: Vec<PrincipalName>,
        /// The buckets in which any user may use it.
        8 => buckets: Vec<BucketId>,
        /// When it was created.
        9 => created: MillisUtc,
        /// When its newest version was created.
        10 => rotated: MillisUtc,
        /// When it is to be destroyed, or was.
        11 => destruction: Option<MillisUtc>,
        /// Rises with every change. A recovery orders copies of the record by it.
        12 => changed: MillisUtc,
        /// The last log entry that changed it or, while it is scheduled, locked one of its objects.
        13 => index: u64,
    }
}

impl NamedKeyRecord {
    /// The version that encrypts new data.
    pub const fn newest(&self) -> KeyVersion {
        KeyVersion(self.base | self.versions)
    }

    /// The versions that have a secret.
    pub fn secrets(&self) -> impl Iterator<Item = KeyVersion> {
        let count = if self.state == NamedKeyState::Destroyed {
            0
        } else {
            self.versions
        };
        (1..=count).map(move |version| KeyVersion(self.base | version))
    }
}

choice! {
    /// Who may use a named key.
    pub enum Grantee {
        /// A user, in any bucket.
        1 => User(PrincipalName),
        /// Anyone who has access to this bucket.
        2 => Bucket(BucketId),
    }
}

record! {
    /// A new version of a named key. A rotation ignores `transit_key` and `check`.
    pub struct NamedVersion {
        /// Its secret, as a key of [`SECRETS`].
        1 => secret: PutBucketKey,
        /// See [`NamedKeyRecord::transit_key`].
        2 => transit_key: String,
        /// See [`NamedKeyRecord::share`].
        3 => share: Bytes,
        /// See [`NamedKeyRecord::check`].
        4 => check: Bytes,
    }
}

choice! {
    /// A change of a named key. One that its state does not allow is rejected as `Changed`.
    pub enum NamedKeyChange {
        /// Creates it, unless the name, the base or the Transit key is taken.
        1 => Create(NamedVersion),
        /// Adds the next version.
        2 => Rotate(NamedVersion),
        /// Adds a grant.
        3 => Grant(Grantee),
        /// Removes a grant.
        4 => Revoke(Grantee),
        /// Enables it.
        5 => Enable,
        /// Disables it.
        6 => Disable,
        /// Schedules its destruction after this many milliseconds.
        7 => Schedule(u64),
        /// Cancels its destruction, and leaves it disabled.
        8 => Cancel,
        /// Destroys it when due. The proposer has found no lock in the state with this [`NamedKeyRecord::index`].
        9 => Destroy(u64),
        /// Adds a bucket key under its newest version. `ActivateKey` then needs the keyring, but no proofs.
        10 => AddBucketKey(PutBucketKey),
    }
}

impl NamedKeyChange {
    /// The command that applies this to a key.
    pub fn command(self, name: &KeyName) -> Command {
        Command::ChangeNamedKey(Box::new(ChangeNamedKey {
            name: name.clone(),
            change: self,
        }))
    }
}

record! {
    /// Creates, changes or destroys a named key.
    pub struct ChangeNamedKey {
        /// The key.
        1 => name: KeyName,
        /// The change.
        2 => change: NamedKeyChange,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;
    use crate::keys::RowKey;

    #[test]
    fn encodings_are_stable() {
        let name = KeyName::new("k").unwrap();
        let command = NamedKeyChange::Destroy(5).command(&name);
        assert_eq!(
            command.encode().to_vec(),
            b"\xba\x0f\x07\x0a\x01k\x12\x02\x48\x05"
        );
        assert_eq!(NamedKeyKey { name }.to_bytes().to_vec(), b"\x88k");
    }
}
