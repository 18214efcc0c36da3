//! The version ids that users see in a paired bucket.

use sha2::{Digest as _, Sha256};

use crate::codec::record;
use crate::ids::{BucketId, VersionId};
use crate::keys::replication::Origin;
use crate::keys::{KeyPart, KeyRange, Table, row_key};

/// A bit of [`VersionId::position`] that no log entry is long enough to use.
const HASHED: u32 = 1 << 30;

impl Origin {
    /// The origin with a flag that makes its public id a hash. Earlier releases store the flag unchanged.
    #[must_use]
    pub fn hashed(mut self) -> Self {
        self.version.position |= HASHED;
        self
    }

    /// The version's position in the cluster to which a client wrote it.
    #[must_use]
    pub fn position(mut self) -> VersionId {
        self.version.position &= !HASHED;
        self.version
    }

    /// The id that users see in that cluster.
    #[must_use]
    pub fn public_id(self) -> VersionId {
        if self.version.position & HASHED == 0 {
            return self.version;
        }
        let mut bytes = Vec::new();
        KeyPart::write(&self, &mut bytes);
        let hash: [u8; 32] = Sha256::digest(bytes).into();
        VersionId::from_bytes(std::array::from_fn(|index| hash[index])).above_positions()
    }
}

row_key! {
    /// A live or removed version whose public id is not its position.
    PublicIdKey in PublicIds {
        /// The bucket.
        bucket: BucketId,
        /// The position.
        version: VersionId,
    } holds PublicId
}

row_key! {
    /// The same version by its public id.
    PublicIndexKey in PublicIndex {
        /// The bucket.
        bucket: BucketId,
        /// The public id.
        id: VersionId,
        /// The position.
        version: VersionId,
    } holds PublicId
}

impl PublicIndexKey {
    /// The rows of one id.
    #[must_use]
    pub fn of_id(bucket: BucketId, id: VersionId) -> KeyRange {
        let mut prefix = KeyRange::under(Table::PublicIndex, &bucket).lower.to_vec();
        id.write(&mut prefix);
        KeyRange::of_prefix(prefix)
    }
}

record! {
    /// How users name a version.
    pub struct PublicId {
        /// The id.
        1 => id: VersionId,
    }
}
