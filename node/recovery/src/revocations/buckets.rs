//! A bucket's owner, access documents and default key are those of the later state. Objects keep the grants that both have.

use node_storage::objects::default_key_name;
use node_storage::rows;
use raft_machine::apply::Revocation;
use raft_machine::history;
use raft_machine::queries::{self, VersionStart};
use raft_types::commands::{Acl, ChangeObject, ObjectChange};
use raft_types::current::Feature;
use raft_types::records::{AclGrant, BucketDocument, DocumentKind, ObjectRecord, VersionEntry};
use raft_types::{BucketId, BucketName};

use super::Comparison;
use crate::rebuild::RebuildError;
use crate::rebuild::history::same_version;

fn grants(object: &ObjectRecord) -> &[AclGrant] {
    object.attributes().map_or(&[], |attributes| &attributes.grants)
}

fn decides_access(document: &BucketDocument) -> bool {
    use DocumentKind::{Acl, Ownership, Policy, PublicAccessBlock};
    matches!(document.kind, Policy | Acl | PublicAccessBlock | Ownership)
}

impl Comparison<'_> {
    pub(super) fn bucket_access(&mut self) -> Result<(), RebuildError> {
        let view = self.draft.view();
        for (bucket, mut record) in queries::live_and_deleted_buckets(&view)? {
            let name = &record.name;
            // Two branches of history can give one id to different buckets.
            let later = history::live_or_deleted_bucket(&self.later, bucket)?
                .filter(|later| later.name == *name && later.created == record.created);
            let Some(later) = later else {
                if queries::bucket_documents(&view, bucket)?
                    .iter()
                    .any(decides_access)
                {
                    self.report.valid.insert(format!(
                        "the earlier policy, ACL and public access of bucket {name}, which was deleted since"
                    ));
                    self.report.warnings.insert(format!("the last access rules of the deleted bucket {name} are unknown; check its policy and ACLs"));
                }
                continue;
            };
            self.object_access(bucket, name)?;
            if later.owner != record.owner {
                self.report.revoked.insert(format!(
                    "the ownership of bucket {name} by {}; its owner stays {}",
                    record.owner, later.owner
                ));
                record.owner = later.owner;
                let documents = queries::bucket_documents(&view, bucket)?;
                self.revoke(Revocation::Documents(bucket, record.clone(), documents))?;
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
            if is_newer {
                self.default_key(bucket)?;
            }
        }
        Ok(())
    }

    /// Without its default key, a bucket's new objects could be read without a grant, and would outlive the key.
    fn default_key(&mut self, bucket: BucketId) -> Result<(), RebuildError> {
        let view = self.draft.view();
        let key = default_key_name(&self.later, bucket)?;
        if key == default_key_name(&view, bucket)? {
            return Ok(());
        }
        let record = history::live_or_deleted_bucket(&view, bucket)?.ok_or(RebuildError::Lost("a bucket"))?;
        let name = &record.name;
        self.report
            .revoked
            .insert(format!("the earlier default encryption of bucket {name}"));
        if let Some(key) = key {
            self.draft.enable(Feature::NamedKeys)?;
            self.report.warnings.insert(format!(
                "bucket {name} keeps its later default key {key}; if the key or its grant is later too, writes fail \
                 until you create or grant it again with `holdfast admin keys named`"
            ));
        }
        let is_rule = |document: &BucketDocument| document.kind == DocumentKind::Encryption;
        let mut documents = queries::bucket_documents(&view, bucket)?;
        documents.retain(|document| !is_rule(document));
        let later = queries::bucket_documents(&self.later, bucket)?;
        documents.extend(later.into_iter().filter(is_rule));
        self.revoke(Revocation::Documents(bucket, record, documents))
    }

    fn object_access(&mut self, bucket: BucketId, name: &BucketName) -> Result<(), RebuildError> {
        let view = self.draft.view();
        let removed = rows::removed_objects(&view, bucket)
            .map(|row| row.map(|row| (row.key, VersionEntry::Object(row.object))));
        for row in rows::versions(&view, bucket, VersionStart::Beginning).chain(removed) {
            let (key, VersionEntry::Object(object)) = row? else {
                continue;
            };
            if grants(&object).is_empty() {
                continue;
            }
            let mut kept = grants(&object).to_vec();
            if let Some(later) = same_version(&self.later, bucket, &key, &object)? {
                kept.retain(|grant| grants(&later).contains(grant));
            } else if history::removed_version(&view, bucket, &key, object.version)?.is_none() {
                self.report.warnings.insert(format!("deleted or overwritten objects of bucket {name} return with their earlier ACLs; check them"));
            }
            if kept != grants(&object) {
                self.report
                    .revoked
                    .insert(format!("the earlier ACLs of objects in bucket {name}"));
                self.revoke(Revocation::Object(ChangeObject {
                    bucket,
                    key,
                    version: object.version,
                    change: ObjectChange::Acl(Acl { grants: kept }),
                    bypasses_governance: false,
                }))?;
            }
        }
        Ok(())
    }
}
