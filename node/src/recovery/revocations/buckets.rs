//! The documents that decide who can reach a bucket are those of the later state.

use raft_machine::apply::Revocation;
use raft_machine::queries;
use raft_types::current::Feature;
use raft_types::records::{BucketDocument, DocumentKind};

use super::Comparison;
use crate::rebuild::RebuildError;

fn decides_access(document: &BucketDocument) -> bool {
    use DocumentKind::{Acl, Ownership, Policy, PublicAccessBlock};
    matches!(document.kind, Policy | Acl | PublicAccessBlock | Ownership)
}

impl Comparison<'_> {
    pub(super) fn bucket_access(&mut self) -> Result<(), RebuildError> {
        let view = self.draft.view();
        for (bucket, record) in queries::buckets_after(&view, None, usize::MAX)? {
            let name = &record.name;
            // Two branches of history can give one id to different buckets.
            let later = queries::bucket(&self.later, bucket)?
                .filter(|later| later.name == *name && later.created == record.created);
            let Some(later) = later else { continue };
            if later.owner != record.owner {
                self.report.warnings.insert(format!(
                    "bucket {name} goes back from its owner {} to {}; `holdfast admin buckets set-owner` changes that",
                    later.owner, record.owner
                ));
            }
            // The revision is 0 while a bucket has no documents.
            let is_newer = match (record.documents_revision, later.documents_revision) {
                (0, theirs) => theirs >= self.fork.index,
                (ours, theirs) => !self.fork.is_only_ours(ours, theirs),
            };
            let (own, mut documents): (Vec<_>, Vec<_>) = queries::bucket_documents(&view, bucket)?
                .into_iter()
                .partition(decides_access);
            let mut newer = queries::bucket_documents(&self.later, bucket)?;
            newer.retain(decides_access);
            if is_newer && newer != own {
                self.report.revoked.insert(format!(
                    "the earlier policy, ACL and public access of bucket {name}"
                ));
                documents.extend(newer);
                self.draft.enable(Feature::BucketConfiguration)?;
                self.revoke(Revocation::Documents(bucket, record, documents))?;
            }
        }
        Ok(())
    }
}
