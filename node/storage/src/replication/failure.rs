//! Decodes the failure of a pending version.
//!
//! A pending row stores only a text, which nodes of earlier releases also match. Never reword these texts.

use crate::objects::export::CUSTOMER_KEY;

pub(super) const DESTROYED_KEY: &str = "its named key is destroyed";
pub(super) const LOST: &str = "its content is lost at this site; see `holdfast admin backends lost`";
pub(super) const RENAMED: &str = "the destination may drop a leading or repeated slash, and replace another object; \
                                  rename the key, or filter it out";
pub(super) const SUPERSEDED: &str = "the destination has a newer version, which this one would hide; delete this \
                                     version, after copying it onto its key if it should be current";
pub(super) const HIDDEN: &str = "it would undo a later delete, whose marker the destination lacks; delete this \
                                 version, or run `holdfast admin buckets replication verify BUCKET --repair`";
pub(super) const BEHIND: &str = "it waits for an older version of its key, which has failed";
/// A remedy follows, except in rows of 0.4.0.
pub(super) const UNVERSIONED_KEY: &str =
    "the destination keeps no versions of this key; enable that, or filter the key out";
/// The destination's error follows.
pub(super) const INVALID: &str = "not accepted";

/// Why a pending version has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    CustomerKey,
    DestroyedKey,
    /// Its content cannot be read from the present replicas, unless repair salvages them or a disk returns.
    Lost,
    Renamed,
    Superseded,
    /// A later delete marker has passed it without being stored. It is retried, because the marker may be removed.
    Hidden,
    Behind,
    StoredWithoutId,
    /// The destination would refuse the same request again.
    Invalid,
    Other,
}

impl Failure {
    pub(crate) fn decode(stored: &str) -> Self {
        match stored {
            CUSTOMER_KEY => Self::CustomerKey,
            DESTROYED_KEY => Self::DestroyedKey,
            LOST => Self::Lost,
            RENAMED => Self::Renamed,
            SUPERSEDED => Self::Superseded,
            HIDDEN => Self::Hidden,
            BEHIND => Self::Behind,
            _ if stored.starts_with(UNVERSIONED_KEY) => Self::StoredWithoutId,
            _ if stored.starts_with(INVALID) => Self::Invalid,
            _ => Self::Other,
        }
    }
}

/// Whether a version with this stored failure is sent again.
pub fn is_retried(stored: &str) -> bool {
    match Failure::decode(stored) {
        Failure::CustomerKey | Failure::DestroyedKey | Failure::Renamed | Failure::Superseded => false,
        // The destination has the version, so every retry would add a duplicate.
        Failure::StoredWithoutId => false,
        Failure::Behind | Failure::Hidden | Failure::Lost | Failure::Invalid | Failure::Other => true,
    }
}

/// Whether later versions of a key go to a plain destination although this one has failed.
pub(super) fn may_overtake(stored: &str) -> bool {
    match Failure::decode(stored) {
        // It may never arrive, so waiting could block the key forever.
        Failure::CustomerKey
        | Failure::DestroyedKey
        | Failure::Lost
        | Failure::Renamed
        | Failure::Superseded
        | Failure::Hidden
        | Failure::Invalid => true,
        // A later version would overwrite it.
        Failure::StoredWithoutId => false,
        // The destination orders versions by arrival, so this one must arrive first.
        Failure::Behind | Failure::Other => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_texts_keep_their_meaning() {
        for (stored, failure, retried, overtaken) in [
            (
                "it is encrypted with a key that only its client has (SSE-C)",
                Failure::CustomerKey,
                false,
                true,
            ),
            ("its named key is destroyed", Failure::DestroyedKey, false, true),
            (
                "its content is lost at this site; see `holdfast admin backends lost`",
                Failure::Lost,
                true,
                true,
            ),
            (
                "it would undo a later delete, whose marker the destination lacks; delete this version, \
                 or run `holdfast admin buckets replication verify BUCKET --repair`",
                Failure::Hidden,
                true,
                true,
            ),
            (
                "the destination may drop a leading or repeated slash, and replace another object; \
                 rename the key, or filter it out",
                Failure::Renamed,
                false,
                true,
            ),
            (
                "the destination has a newer version, which this one would hide; delete this version, \
                 after copying it onto its key if it should be current",
                Failure::Superseded,
                false,
                true,
            ),
            (
                "it waits for an older version of its key, which has failed",
                Failure::Behind,
                true,
                false,
            ),
            (
                "the destination keeps no versions of this key; enable that, or filter the key out",
                Failure::StoredWithoutId,
                false,
                false,
            ),
            ("not accepted: InvalidTag", Failure::Invalid, true, true),
            ("503: not accepted", Failure::Other, true, false),
        ] {
            assert_eq!(Failure::decode(stored), failure);
            assert_eq!(is_retried(stored), retried, "{stored}");
            assert_eq!(may_overtake(stored), overtaken, "{stored}");
        }
    }
}
