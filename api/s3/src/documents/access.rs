//! The public access block and ownership controls.

use serde::{Deserialize, Serialize};

use super::{Invalid, xml};

/// Which kinds of public access a bucket refuses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct PublicAccessBlock {
    /// Refuses new public ACLs.
    pub block_public_acls: bool,
    /// Existing public ACLs have no effect.
    pub ignore_public_acls: bool,
    /// Refuses a new public policy.
    pub block_public_policy: bool,
    /// An existing public policy allows nothing.
    pub restrict_public_buckets: bool,
}

impl PublicAccessBlock {
    /// Blocks all public access.
    pub const ALL: Self = Self {
        block_public_acls: true,
        ignore_public_acls: true,
        block_public_policy: true,
        restrict_public_buckets: true,
    };
    const ROOT: &str = "PublicAccessBlockConfiguration";

    pub(crate) fn parse(text: &str) -> Result<Self, Invalid> {
        xml::parse(text.trim_end_matches(Self::BY_ADMIN), Self::ROOT)
    }

    /// Ends the stored document of a block that only an admin may weaken. Earlier releases skip it, and a client's
    /// document is stored without it.
    pub const BY_ADMIN: &'static str = "<!-- set by an admin -->";

    /// Whether only an admin may weaken the block in this stored document.
    #[must_use]
    pub fn is_by_admin(stored: &str) -> bool {
        stored.ends_with(Self::BY_ADMIN)
    }

    /// Whether it blocks at least what `other` does.
    #[must_use]
    pub fn includes(self, other: Self) -> bool {
        self.block_public_acls >= other.block_public_acls
            && self.ignore_public_acls >= other.ignore_public_acls
            && self.block_public_policy >= other.block_public_policy
            && self.restrict_public_buckets >= other.restrict_public_buckets
    }

    /// Its XML document.
    #[must_use]
    pub fn document(self) -> String {
        xml::write(Self::ROOT, &self)
    }
}

/// The ownership setting of a bucket. Its owner owns every object under all three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ownership {
    /// ACLs are disabled.
    BucketOwnerEnforced,
    /// ACLs are enabled.
    BucketOwnerPreferred,
    /// ACLs are enabled.
    ObjectWriter,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Controls {
    rule: Rule,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    object_ownership: String,
}

impl Ownership {
    pub(crate) fn named(name: &str) -> Result<Self, Invalid> {
        let mut all = [
            Self::BucketOwnerEnforced,
            Self::BucketOwnerPreferred,
            Self::ObjectWriter,
        ]
        .into_iter();
        all.find(|known| format!("{known:?}") == name).map_or_else(
            || xml::malformed("expected BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter"),
            Ok,
        )
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Invalid> {
        Self::named(
            &xml::parse::<Controls>(text, "OwnershipControls")?
                .rule
                .object_ownership,
        )
    }

    /// Its XML document.
    #[must_use]
    pub fn document(self) -> String {
        xml::write(
            "OwnershipControls",
            &Controls {
                rule: Rule {
                    object_ownership: format!("{self:?}"),
                },
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_text_marks_an_admins_block() {
        let document = PublicAccessBlock::ALL.document();
        assert!(!PublicAccessBlock::is_by_admin(&document));
        let stored = document + "<!-- set by an admin -->";
        assert!(PublicAccessBlock::is_by_admin(&stored));
        assert_eq!(PublicAccessBlock::parse(&stored), Ok(PublicAccessBlock::ALL));
    }
}
