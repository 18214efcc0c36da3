//! Selects the uncopied objects of an import that a run checks for a missing original.

use std::collections::HashSet;

use raft_machine::{Fault, ReadTables, queries};
use raft_types::keys::TransferKey;
use raft_types::records::{SkippedRecord, TransferPhase, TransferRecord};

/// Why an object is skipped whose original is gone. Rows store only this text, so never reword it.
pub const LOST_ORIGINAL: &str = "its original is missing; put it back, or delete the object with an S3 client (in a \
     versioned bucket, delete the imported version)";

/// Whether the object was skipped because its original is gone.
pub fn is_lost_original(skipped: &SkippedRecord) -> bool {
    skipped.reason == LOST_ORIGINAL
}

/// The check costs a request for each selected object that the run has not listed.
pub(super) enum OriginalCheck {
    All,
    /// The keys that earlier runs have reported.
    Only(HashSet<String>),
}

impl OriginalCheck {
    /// Checks all objects after a whole listing, which makes that cheap, and after a recovery, which may have discarded
    /// the copies of deleted originals. `phase` is where the run begins.
    pub(super) fn of(
        tables: &impl ReadTables,
        key: &TransferKey,
        row: &TransferRecord,
        phase: TransferPhase,
    ) -> Result<Self, Fault> {
        if row.spec.backend.is_none() || row.external.objects == 0 {
            return Ok(Self::Only(HashSet::new()));
        }
        let progress = &row.progress;
        let lists_all = phase == TransferPhase::Listing && progress.cursor.is_empty();
        let is_recovered = queries::identity(tables)?.is_some_and(|now| now.incarnation.counter.0 > 1);
        let is_scheduled = progress.phase == TransferPhase::Done;
        let has_findings = progress.skipped > progress.skipped_in_listing;
        if lists_all || (is_recovered && (has_findings || !is_scheduled)) {
            return Ok(Self::All);
        }
        let skipped = queries::skipped_in_any_run(tables, key)?.into_iter();
        let lost = skipped.filter(is_lost_original);
        Ok(Self::Only(lost.map(|skipped| skipped.key).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Only(keys) if keys.is_empty())
    }

    pub(super) fn includes(&self, key: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(keys) => keys.contains(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_text_marks_a_lost_original() {
        let skipped = |reason: &str| SkippedRecord {
            key: "a".to_owned(),
            reason: reason.to_owned(),
        };
        let stored = "its original is missing; put it back, or delete the object with an S3 client \
                      (in a versioned bucket, delete the imported version)";
        assert!(is_lost_original(&skipped(stored)));
        assert!(!is_lost_original(&skipped("access denied")));
    }
}
