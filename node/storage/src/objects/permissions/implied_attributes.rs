//! Decides when a request needs no permission for its ACL or copied tags, and keeps a copy from revealing hidden tags.

use api_s3::documents::{Permission, Policy};
use api_s3::port::{Caller, Error, Intent};
use api_s3::s3::ErrorCode;
use raft_types::records::{AclGrant, ObjectRecord};

use super::authorize::Guarded;
use super::decision::Decision;
use crate::objects::gateway::Gateway;

impl Gateway {
    /// Whether an upload is stored privately whatever its ACL, as in MinIO.
    pub(crate) fn ignores_acl(&self, caller: &Caller, guarded: &Guarded, key: &str) -> bool {
        let users = self.policy();
        let upload = Decision {
            users: &*users,
            caller,
            guarded,
            permission: Permission::PutObject,
            key,
            object: None,
        };
        let acl = Decision {
            permission: Permission::PutObjectAcl,
            ..upload
        };
        upload.is_allowed_by_import() && acl.lacks_only_an_allow()
    }

    /// Whether a caller who may write an object puts back its ACL unchanged, as s3cmd does after a copy.
    pub(crate) fn repeats_acl(&self, change: &Decision<'_>, grants: &[AclGrant]) -> bool {
        let guarded = change.guarded;
        let attributes = change.object.and_then(ObjectRecord::attributes);
        let held = attributes.map_or(&[][..], |attributes| &attributes.grants);
        let owner = guarded.bucket.record.owner.as_str();
        change.lacks_only_an_allow()
            && self
                .decide(change.caller, guarded, Permission::PutObject, change.key, None)
                .is_ok()
            && self
                .checked_acl(grants.to_vec(), held, owner, &guarded.documents)
                .is_ok_and(|grants| grants == held)
    }

    /// Authorizes the tags that a copy takes from a source where the caller may not read them. They need an Allow only
    /// if a policy decides by tags, because they could then give others access to the copy.
    pub(crate) fn authorize_hidden_tags(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        key: &str,
    ) -> Result<(), Error> {
        let users = self.policy();
        let tagging = Decision {
            users: &*users,
            caller,
            guarded,
            permission: Permission::PutObjectTagging,
            key,
            object: None,
        };
        if tagging.decide().is_ok() {
            return Ok(());
        }
        let policy = guarded.documents.policy.as_ref();
        if tagging.is_denied_by_policy()
            || policy.is_some_and(Policy::tests_object_tags)
            || users.tests_object_tags()
        {
            return Err(refused_tags("s3:PutObjectTagging on the destination"));
        }
        Ok(())
    }

    /// Refuses a copy at whose destination the caller could read the tags that are hidden at its source.
    pub(crate) fn check_tags_stay_hidden(
        &self,
        caller: &Caller,
        destination: &Guarded,
        key: &str,
        source: &ObjectRecord,
    ) -> Result<(), Error> {
        let reader = caller.clone().intending(Intent::Read(None));
        let may = |permission| {
            self.decide(&reader, destination, permission, key, Some(source))
                .is_ok()
        };
        // A caller who may replace the policy can lift its Deny afterwards.
        let sets_policy = self
            .decide(&reader, destination, Permission::PutBucketPolicy, "", None)
            .is_ok();
        if may(Permission::GetObjectTagging) || may(Permission::GetObjectVersionTagging) || sets_policy {
            return Err(refused_tags(
                "s3:GetObjectTagging on the source, or s3:GetObjectVersionTagging for a version",
            ));
        }
        Ok(())
    }
}

fn refused_tags(needed: &str) -> Error {
    Error::refused(
        ErrorCode::AccessDenied,
        format!(
            "Copying the source's tags needs {needed}. To copy without them, send x-amz-tagging-directive: REPLACE."
        ),
    )
}
