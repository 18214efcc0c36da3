//! The tags, ACL, Object Lock and storage class of versions.

use api_s3::documents::Permission;
use api_s3::port::{
    Caller, ChecksumAlgorithm, Error, FindObject, Intent, ObjectDescription, ObjectDetails, PartInfo,
    PartNumber, Resource, UnixMillis, VersionId,
};
use api_s3::s3::ErrorCode;
use raft_machine::ReadTables;
use raft_types::commands::{ChangeObject, ObjectChange};
use raft_types::records::AclGrant;
use raft_types::records::{ObjectAttributes, ObjectRecord};
use raft_types::{Command, Rejection};

use crate::metadata::RequestView;
use crate::objects::bucket::configuration::require_level;
use crate::objects::bucket::configuration::unless_changed;
use crate::objects::encryption::customer_key;
use crate::objects::encryption::kms::check_lockable;
use crate::objects::encryption::rewrite::StoredBody;
use crate::objects::errors::{rejected, state_fault};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::authorize::{Basis, Guarded};
use crate::objects::permissions::decision::{Decision, is_admin, own_policies_permit};
use crate::objects::reads::alias;
use crate::objects::reads::find::AuthorizedVersion;
use crate::objects::translate;

/// How often a change starts over because its version was replaced before the commit.
const ATTEMPTS: usize = 5;

/// Nodes of the first release cannot read the newer checksum algorithms.
pub(crate) fn check_algorithm(
    tables: &impl ReadTables,
    algorithm: Option<ChecksumAlgorithm>,
) -> Result<(), Error> {
    if algorithm > Some(ChecksumAlgorithm::Sha256) {
        require_level(tables)
    } else {
        Ok(())
    }
}

impl Gateway {
    /// A grant would outlast a role, so its sessions add none in another's bucket.
    fn check_grantor(
        &self,
        caller: &Caller,
        owner: &str,
        grants: &[AclGrant],
        held: &[AclGrant],
    ) -> Result<(), Error> {
        let adds_grant = grants.iter().any(|grant| !held.contains(grant));
        if adds_grant
            && !caller.roles().is_empty()
            && owner != &**caller.user()
            && !is_admin(&*self.policy(), caller)
        {
            return Err(Error::refused(
                ErrorCode::AccessDenied,
                "A role's session can add grants only in its own buckets. Use a presigned URL, or ask the bucket's owner.",
            ));
        }
        Ok(())
    }

    /// Authorizes the write of a new object, and returns the attributes that the request gives it.
    pub(crate) fn authorize_write(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        guarded: &Guarded,
        key: &str,
    ) -> Result<ObjectAttributes, Error> {
        let basis = self.decide(caller, guarded, Permission::PutObject, key, None)?;
        crate::objects::sites::standby::check_client_write(tables, guarded)?;
        let request = caller.context();
        let record = &guarded.bucket.record;
        let mut attributes = request.attributes.clone();
        if !attributes.grants.is_empty() && self.ignores_acl(caller, guarded, key) {
            attributes.grants.clear();
        }
        attributes.grants =
            self.checked_acl(attributes.grants, &[], record.owner.as_str(), &guarded.documents)?;
        self.check_grantor(caller, record.owner.as_str(), &attributes.grants, &[])?;
        // WRITE in a bucket's ACL includes the tags and the ACL of the new object, but a Deny of them still holds.
        let is_included = |permission| {
            basis == Basis::Acl
                && own_policies_permit(&*self.policy(), caller, permission, record.name.as_str(), key)
                && guarded
                    .documents
                    .policy
                    .as_ref()
                    .is_none_or(|policy| !policy.may_deny(permission))
        };
        let sets_tags = !attributes.tags.is_empty() && !is_included(Permission::PutObjectTagging);
        if sets_tags && request.has_hidden_tags {
            self.authorize_hidden_tags(caller, guarded, key)?;
        }
        for (is_needed, permission) in [
            (
                sets_tags && !request.has_hidden_tags,
                Permission::PutObjectTagging,
            ),
            (
                !attributes.grants.is_empty() && !is_included(Permission::PutObjectAcl),
                Permission::PutObjectAcl,
            ),
            (attributes.retention.is_some(), Permission::PutObjectRetention),
            (attributes.legal_hold, Permission::PutObjectLegalHold),
        ] {
            if is_needed {
                self.decide(caller, guarded, permission, key, None)?;
            }
        }
        if (attributes.retention.is_some() || attributes.legal_hold) && record.lock.is_none() {
            return Err(rejected(
                "PutObject",
                Rejection::NoObjectLock,
                &Default::default(),
            ));
        }
        attributes.customer_key = request
            .customer_key
            .as_ref()
            .map(customer_key::new_check)
            .transpose()?;
        if request.website_redirect.is_some() {
            crate::objects::bucket::website::require_websites(tables)?;
        }
        if attributes != ObjectAttributes::default() {
            require_level(tables)?;
        }
        Ok(attributes)
    }

    /// What a caller who may read a version sees of its details.
    pub(crate) fn details(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        key: &str,
        object: &ObjectRecord,
        is_current: bool,
    ) -> ObjectDetails {
        let mut attributes = object.attributes().cloned().unwrap_or_default();
        let may = |permission: Permission| {
            self.decide(
                caller,
                guarded,
                permission.of_version(!is_current),
                key,
                Some(object),
            )
            .is_ok()
        };
        if !attributes.tags.is_empty() && !may(Permission::GetObjectTagging) {
            attributes.tags.clear();
        }
        attributes.retention = attributes
            .retention
            .filter(|_| may(Permission::GetObjectRetention));
        attributes.legal_hold = attributes.legal_hold && may(Permission::GetObjectLegalHold);
        let rules = guarded
            .documents
            .lifecycle
            .as_ref()
            .filter(|_| is_current && !guarded.is_past);
        let expiration =
            rules.and_then(|rules| rules.expiry(key, object.size, object.tags(), object.modified.0));
        ObjectDetails {
            attributes,
            storage_class: object.storage_class.clone(),
            expiration: expiration.map(|(time, rule)| (UnixMillis(time), rule.to_owned())),
        }
    }

    async fn seek_resource(
        &self,
        view: RequestView,
        caller: &Caller,
        resource: &Resource,
    ) -> Result<(RequestView, AuthorizedVersion), Error> {
        let request = FindObject {
            bucket: resource.bucket.clone(),
            key: resource.key.clone().ok_or(Error::Internal)?,
            part: None,
        };
        self.seek(
            view,
            caller.clone(),
            request,
            resource.version.clone(),
            resource.permission,
        )
        .await
    }

    pub(crate) async fn do_describe_object(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
    ) -> Result<ObjectDescription, Error> {
        let caller = caller.intending(Intent::Read(resource.version.as_ref()));
        let (
            view,
            AuthorizedVersion {
                info,
                record,
                guarded,
                details,
                ..
            },
        ) = self.seek_resource(view, &caller, &resource).await?;
        let mut bodies = Vec::new();
        if resource.permission != Permission::RestoreObject
            && matches!(
                resource.permission.granted_by(),
                Permission::GetObject | Permission::GetObjectVersion
            )
        {
            customer_key::unlock(record.attributes(), &caller)?;
            bodies = view
                .query_on_disk(record, |view, record| {
                    StoredBody::all_of(view.tables(), record).map_err(state_fault)
                })
                .await?
                .1;
        }
        let part = |StoredBody { part, record }| {
            Some(PartInfo {
                number: PartNumber::new(part?.1.get().into())?,
                size: record.size,
                etag: translate::etag(&record.etag),
                last_modified: translate::millis(record.modified),
                checksum: record.checksums.first().and_then(translate::port_checksum),
            })
        };
        Ok(ObjectDescription {
            bucket: guarded.settings(),
            info,
            details,
            parts: bodies.into_iter().filter_map(part).collect(),
        })
    }

    pub(crate) async fn do_change_object(
        &self,
        mut view: RequestView,
        caller: Caller,
        resource: Resource,
        mut change: ObjectChange,
    ) -> Result<Option<VersionId>, Error> {
        if resource.bucket.alias().is_some() {
            return Err(alias::read_only());
        }
        let key = resource
            .key
            .as_ref()
            .and_then(translate::object_key)
            .ok_or(Error::Internal)?;
        let caller = caller.intending(Intent::Change(resource.version.as_ref(), &change));
        for _ in 0..ATTEMPTS {
            let (
                seen_on,
                AuthorizedVersion {
                    info,
                    record,
                    guarded,
                    ..
                },
            ) = match self.seek_resource(view.clone(), &caller, &resource).await {
                Err(Error::AccessDenied) if let ObjectChange::Acl(acl) = &change => {
                    return Box::pin(self.confirm_acl(view, &caller, resource, &acl.grants)).await;
                }
                found => found?,
            };
            if let (Some(named), Some(local)) = (&resource.version, &info.version)
                && named != local
            {
                return Err(translate::needs_local_id(local));
            }
            let is_unchanged = match &mut change {
                ObjectChange::Tags(set) => set.tags == record.tags(),
                ObjectChange::Acl(acl) => {
                    let held = record
                        .attributes()
                        .map_or(&[][..], |attributes| &attributes.grants);
                    let owner = guarded.bucket.record.owner.as_str();
                    acl.grants =
                        self.checked_acl(std::mem::take(&mut acl.grants), held, owner, &guarded.documents)?;
                    self.check_grantor(&caller, owner, &acl.grants, held)?;
                    acl.grants == held
                }
                _ => false,
            };
            if is_unchanged {
                return Ok(info.version);
            }
            seen_on.query((), |view, ()| require_level(view.tables())).await?;
            if matches!(change, ObjectChange::LegalHold(true) | ObjectChange::Retention(_)) {
                let checked = seen_on.query(Box::new(record.clone()), |view, record| {
                    check_lockable(view.tables(), record)
                });
                checked.await?;
            }
            let bypasses_governance = self.bypasses_governance(&caller, &guarded, key.as_str());
            if let Some(lead) = self.update_lock_clock(&seen_on, &guarded).await? {
                match &change {
                    ObjectChange::Retention(new) => lead.check(&record, Some(*new), bypasses_governance)?,
                    ObjectChange::NoRetention => lead.check(&record, None, bypasses_governance)?,
                    _ => {}
                }
            }
            let command = ChangeObject {
                bucket: guarded.bucket.id,
                key: key.clone(),
                version: record.version,
                change: change.clone(),
                bypasses_governance,
            };
            let command = unless_changed(
                &seen_on,
                caller.context().seen,
                Command::ChangeObject(Box::new(command)),
            )
            .await?;
            match self.execute(command).await {
                Err(Error::OperationAborted) => {
                    view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
                }
                other => return other.map(|()| info.version),
            }
        }
        Err(Error::OperationAborted)
    }

    /// Serves PutObjectAcl to a caller who may read the ACL but not change it. Writes nothing.
    async fn confirm_acl(
        &self,
        view: RequestView,
        caller: &Caller,
        mut resource: Resource,
        grants: &[AclGrant],
    ) -> Result<Option<VersionId>, Error> {
        let permission = resource.permission;
        resource.permission = Permission::GetObjectAcl.of_version(resource.version.is_some());
        let (_, seen) = self.seek_resource(view, caller, &resource).await?;
        let users = self.policy();
        let change = Decision {
            users: &*users,
            caller,
            guarded: &seen.guarded,
            permission,
            key: resource.key.as_ref().ok_or(Error::Internal)?.as_str(),
            object: Some(&seen.record),
        };
        if !self.repeats_acl(&change, grants) {
            return Err(Error::AccessDenied);
        }
        Ok(seen.info.version)
    }

    /// Whether a request asks to bypass governance retention and may do so.
    pub(crate) fn bypasses_governance(&self, caller: &Caller, guarded: &Guarded, key: &str) -> bool {
        caller.context().bypasses_governance
            && guarded.bucket.record.lock.is_some()
            && self
                .decide(caller, guarded, Permission::BypassGovernanceRetention, key, None)
                .is_ok()
    }
}
