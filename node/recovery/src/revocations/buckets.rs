//! Carries over the owners and website hosts of buckets, and the ACLs of their objects.

use node_storage::rows;
use raft_machine::apply::Revocation;
use raft_machine::queries::{self, VersionStart};
use raft_machine::{Fault, StorageFault, history};
use raft_types::commands::{Acl, ChangeObject, ObjectChange};
use raft_types::keys::Table;
use raft_types::records::{AclGrant, BucketRecord, ObjectRecord, VersionEntry};
use raft_types::{BucketId, BucketName, PrincipalName};

use super::comparison::StateComparison;
use crate::rebuild::RebuildError;
use crate::rebuild::history::same_version;

/// Owns a bucket whose owner is in doubt. Under `operator`, every member of a declared bucket would count as an owner.
const NO_OWNER: &str = "/nobody";

fn grants(object: &ObjectRecord) -> &[AclGrant] {
    object.attributes().map_or(&[], |attributes| &attributes.grants)
}

impl StateComparison<'_> {
    /// The same bucket in the later state, under any name. Two branches of history can give one id to different buckets.
    pub(super) fn later_bucket(
        &self,
        bucket: BucketId,
        record: &BucketRecord,
    ) -> Result<Option<BucketRecord>, Fault> {
        let later = history::live_or_deleted_bucket(&self.later, bucket)?;
        Ok(later.filter(|later| later.created == record.created))
    }

    pub(super) fn carry_owners(&mut self) -> Result<(), RebuildError> {
        let view = self.draft.view();
        for (bucket, mut record) in queries::live_and_deleted_buckets(&view)? {
            // Unlike a policy, an owner also applies under another name.
            let later = self.later_bucket(bucket, &record)?;
            let Some(later) = later.filter(|later| later.owner != record.owner) else {
                continue;
            };
            let name = &record.name;
            let what = format!("the ownership of bucket {name} by {}", record.owner);
            // Owners have no revisions of their own, so decide by the table's. Take the later owner unless that branch
            // has missed a change of ours. Otherwise keep ours, or none if both branches may have changed the table.
            if !self.has_unread_changes(Table::Buckets)? {
                self.report
                    .revoked
                    .insert(format!("{what}; its owner stays {}", later.owner));
                record.owner = later.owner;
            } else if self.may_be_theirs(Table::Buckets, 0)? {
                self.report.revoked.insert(format!("{what} or {}", later.owner));
                self.report.warnings.insert(format!(
                    "both histories may have changed the owner of bucket {name}, so it has none; name one with \
                     `holdfast admin buckets set-owner`"
                ));
                record.owner = PrincipalName::new(NO_OWNER)
                    .map_err(|error| Fault::from(StorageFault::new("name an owner", error)))?;
            } else {
                continue;
            }
            let documents = queries::bucket_documents(&view, bucket)?;
            self.revoke(Revocation::Documents(bucket, record, documents))?;
        }
        Ok(())
    }

    pub(super) fn carry_website_hosts(&mut self) -> Result<(), RebuildError> {
        for (host, bucket) in queries::website_hosts(&self.draft.view())? {
            if queries::website_host(&self.later, host.clone())? != Some(bucket) {
                let what = format!("the earlier assignment of website host {host}");
                self.report.revoked.insert(what);
                self.revoke(Revocation::Host(host))?;
            }
        }
        Ok(())
    }

    /// Includes the buckets that were deleted or renamed since, whose objects may be public by their own ACLs.
    pub(super) fn carry_object_acls(&mut self) -> Result<(), RebuildError> {
        for (bucket, record) in queries::live_and_deleted_buckets(&self.draft.view())? {
            self.narrow_object_acls(bucket, &record.name)?;
        }
        Ok(())
    }

    /// Each version keeps only the ACL grants that the later state gives it too.
    fn narrow_object_acls(&mut self, bucket: BucketId, name: &BucketName) -> Result<(), RebuildError> {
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
