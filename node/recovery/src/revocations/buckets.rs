//! Carries over the owners, replication roles and website hosts of buckets, and the ACLs of their objects.

use node_storage::rows;
use raft_machine::apply::Revocation;
use raft_machine::queries::{self, VersionStart};
use raft_machine::{Fault, history, pair, replication};
use raft_types::commands::{Acl, ChangeObject, ObjectChange};
use raft_types::current::Feature;
use raft_types::records::{AclGrant, BucketRecord, ObjectRecord, VersionEntry, Versioning};
use raft_types::{BucketId, BucketName};

use super::Comparison;
use crate::rebuild::RebuildError;
use crate::rebuild::history::same_version;

fn grants(object: &ObjectRecord) -> &[AclGrant] {
    object.attributes().map_or(&[], |attributes| &attributes.grants)
}

impl Comparison<'_> {
    /// The same bucket in the later state, under any name. Two branches of history can give one id to different buckets.
    pub(super) fn later_bucket(
        &self,
        bucket: BucketId,
        record: &BucketRecord,
    ) -> Result<Option<BucketRecord>, Fault> {
        let later = history::live_or_deleted_bucket(&self.later, bucket)?;
        Ok(later.filter(|later| later.created == record.created))
    }

    pub(super) fn owners(&mut self) -> Result<(), RebuildError> {
        let view = self.draft.view();
        for (bucket, mut record) in queries::live_and_deleted_buckets(&view)? {
            // Unlike a policy, an owner also applies under another name.
            if let Some(later) = self.later_bucket(bucket, &record)?
                && later.owner != record.owner
            {
                self.report.revoked.insert(format!(
                    "the ownership of bucket {} by {}; its owner stays {}",
                    record.name, record.owner, later.owner
                ));
                record.owner = later.owner;
                let documents = queries::bucket_documents(&view, bucket)?;
                self.revoke(Revocation::Documents(bucket, record, documents))?;
            }
        }
        Ok(())
    }

    pub(super) fn website_hosts(&mut self) -> Result<(), RebuildError> {
        for (host, bucket) in queries::website_hosts(&self.draft.view())? {
            if queries::website_host(&self.later, host.clone())? != Some(bucket) {
                let what = format!("the earlier assignment of website host {host}");
                self.report.revoked.insert(what);
                self.revoke(Revocation::Host(host))?;
            }
        }
        Ok(())
    }

    pub(super) fn replication_roles(&mut self) -> Result<(), RebuildError> {
        let later_pair = pair::get(&self.later)?;
        if pair::get(&self.draft.view())? != later_pair {
            self.draft.enable(Feature::SitePairs)?;
            self.revoke(Revocation::Pair(later_pair.map(Box::new)))?;
            let what = "the earlier role and link key of this site";
            self.report.revoked.insert(what.to_owned());
        }
        let view = self.draft.view();
        for (bucket, record) in queries::buckets_after(&view, None, usize::MAX)? {
            let name = &record.name;
            let exists =
                queries::bucket(&self.later, bucket)?.is_some_and(|later| later.created == record.created);
            let ours = replication::site(&view, bucket)?.unwrap_or_default();
            let theirs = replication::site(&self.later, bucket)?.unwrap_or_default();
            if !exists || (ours.role == theirs.role && ours.user == theirs.user) {
                continue;
            }
            let is_site = theirs.is_covered() || theirs.role.is_none();
            let takes_role = is_site || record.versioning == Versioning::Enabled;
            if takes_role && queries::has_feature(&view, Feature::Targets)? {
                self.revoke(Revocation::Role(bucket, theirs.role, theirs.user))?;
                let what = format!("the earlier replication role of bucket {name}");
                self.report.revoked.insert(what);
            } else {
                let warning = format!("bucket {name} needs `replication setup` again");
                self.report.warnings.insert(warning);
            }
        }
        Ok(())
    }

    /// Includes the buckets that were deleted or renamed since, whose objects may be public by their own ACLs.
    pub(super) fn objects(&mut self) -> Result<(), RebuildError> {
        for (bucket, record) in queries::live_and_deleted_buckets(&self.draft.view())? {
            self.object_access(bucket, &record.name)?;
        }
        Ok(())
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
