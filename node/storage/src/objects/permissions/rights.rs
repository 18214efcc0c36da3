//! A caller's permissions in a bucket, so that the console offers only what can work.

use api_s3::documents::Permission;
use api_s3::port::{BucketName, Caller, Error};
use raft_types::records::Grantee;

use super::access::owned_bucket;
use super::authorize::Guarded;
use crate::metadata::RequestView;
use crate::objects::gateway::Gateway;

/// Predicts the access decision for one caller in one bucket, without an object's tags and ACL or a request's headers.
/// It authorizes nothing.
pub struct BucketRights {
    gateway: Gateway,
    caller: Caller,
    guarded: Guarded,
}

impl Gateway {
    /// The caller's permissions in a bucket.
    pub async fn bucket_rights(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: &BucketName,
    ) -> Result<BucketRights, Error> {
        let guarded = self.open_guarded(view, caller, bucket).await?;
        Ok(BucketRights {
            gateway: self.clone(),
            caller: caller.clone(),
            guarded,
        })
    }
}

impl BucketRights {
    /// Whether the caller has a permission. `key` is an object's key, a listing's prefix, or empty.
    pub fn can(&self, permission: Permission, key: &str) -> bool {
        self.gateway
            .decide(&self.caller, &self.guarded, permission, key, None)
            .is_ok()
    }

    /// The prefixes that a policy or ACL shares with the caller by name, and that it can list.
    pub fn shared_prefixes(&self) -> Vec<String> {
        let user = &**self.caller.user();
        let documents = &self.guarded.documents;
        let mut prefixes = documents
            .policy
            .as_ref()
            .map(|policy| policy.prefixes_shared_with(user))
            .unwrap_or_default();
        if documents
            .grants
            .iter()
            .any(|grant| matches!(&grant.grantee, Grantee::User(name) if name == user))
        {
            prefixes.insert(String::new());
        }
        prefixes
            .into_iter()
            .filter(|prefix| self.can(Permission::ListBucket, prefix))
            .collect()
    }

    /// Whether the caller may delete the bucket once it is empty. The console's admin login acts as its owner.
    pub fn can_delete_bucket(&self) -> bool {
        let policy = self.gateway.policy();
        let bucket = &self.guarded.bucket;
        if policy.is_operator(self.caller.access_key()) {
            return !policy.is_configured(bucket.record.name.as_str());
        }
        self.can(Permission::DeleteBucket, "") && owned_bucket(&*policy, &self.caller, bucket.clone()).is_ok()
    }
}
