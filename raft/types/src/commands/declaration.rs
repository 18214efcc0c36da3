//! Bucket configuration that the cluster settings declare.

use super::ProposeSettings;
use crate::codec::record;
use crate::digest::Digest;
use crate::names::BucketName;
use crate::records::{BucketDocument, Versioning};

record! {
    /// Proposes settings and, if they are accepted, configures their buckets and stamps their roles.
    pub struct ProposeDeclarations {
        /// The settings.
        1 => settings: ProposeSettings,
        /// At most [`limits::DECLARED_BUCKETS`](crate::limits::DECLARED_BUCKETS). Each must exist.
        2 => buckets: Vec<DeclaredBucket>,
        /// The digests of the enabled roles; at most [`limits::ROLES`](crate::limits::ROLES).
        3 => roles: Vec<Digest>,
    }
}

impl ProposeDeclarations {
    /// The command for `settings`, which declare `buckets`.
    #[must_use]
    pub fn new(settings: ProposeSettings, buckets: Vec<DeclaredBucket>) -> Self {
        Self {
            settings,
            buckets,
            roles: Vec::new(),
        }
    }
}

record! {
    /// What the settings declare for one bucket.
    pub struct DeclaredBucket {
        /// The bucket.
        1 => name: BucketName,
        /// Enabled or suspended.
        2 => versioning: Option<Versioning>,
        /// At most one of each kind.
        3 => documents: Vec<BucketDocument>,
    }
}

impl DeclaredBucket {
    /// The declaration for the bucket `name`.
    #[must_use]
    pub fn new(name: BucketName, versioning: Option<Versioning>, documents: Vec<BucketDocument>) -> Self {
        Self {
            name,
            versioning,
            documents,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::SettingsProposal;
    use crate::records::BucketDocumentKind;
    use crate::{Command, NodeId, Record};

    #[test]
    fn encoding_is_stable() {
        let settings = ProposeSettings {
            node: NodeId(1),
            content: bytes::Bytes::from_static(b"s"),
            fingerprint: Digest([1; 32]),
            proposal: SettingsProposal::Offer,
        };
        let policy = BucketDocument {
            kind: BucketDocumentKind::Policy,
            text: "p".to_owned(),
        };
        let bucket = DeclaredBucket::new(
            BucketName::new("abc").unwrap(),
            Some(Versioning::Enabled),
            vec![policy],
        );
        let command =
            Command::ProposeDeclarations(Box::new(ProposeDeclarations::new(settings, vec![bucket])));
        let fingerprint = "01".repeat(32);
        assert_eq!(
            hex::encode(command.encode()),
            format!("ea0b3d0a2b08011201731a20{fingerprint}22020a00120e0a0361626310011a050804120170")
        );
        assert_eq!(Command::decode(command.encode()).unwrap(), command);
    }
}
