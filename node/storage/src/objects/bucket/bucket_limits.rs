//! Limits on buckets: their number, the byte quotas of a bucket and its owner, and the number of multipart uploads.

use std::sync::Arc;
use std::time::Duration;

use api_s3::port::{Caller, Error};
use node_common::{QuotaUse, human};
use raft::View;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::Versioning;
use raft_types::{BucketName, ObjectKey, PrincipalName};

use crate::objects::errors::{limit_reached, state_fault};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::{AccessPolicy, UsableBucket, is_site_upload};
use crate::objects::permissions::owners::used_bytes;

const RETRY_AFTER: Duration = Duration::from_secs(1);

const BUCKET_QUOTA: &str =
    "This write would exceed the bucket's quota. Delete objects, or raise the bucket's quota_bytes.";
const OWNER_QUOTA: &str =
    "This write would exceed the quota of the bucket's owner. Delete objects, or raise that user's quota.";

/// The most buckets in a cluster. Every node holds all bucket keys in memory, and they must fit one keyring object.
pub const MAX_BUCKETS: u64 = 100_000;

struct Quota {
    limit: u64,
    used: u64,
    refusal: &'static str,
}

impl dyn AccessPolicy {
    /// The quota for the caller's writes to the buckets of `owner`. Only the owner's own session reveals its roles.
    pub fn owner_quota(&self, caller: &Caller, owner: &str) -> Option<u64> {
        let of_roles = caller
            .roles()
            .iter()
            .filter_map(|role| self.role_quota(role))
            .min();
        of_roles
            .filter(|_| owner == &**caller.user())
            .or_else(|| self.quota(owner))
    }
}

impl Gateway {
    /// Whether the cluster has [`MAX_BUCKETS`]. Creations in flight are not counted.
    pub async fn is_at_bucket_limit(&self, view: &View) -> Result<bool, Fault> {
        let owners = Arc::clone(&self.owners);
        view.query(move |view| owners.has_buckets(view, MAX_BUCKETS))
            .await
    }

    /// The roles that a person last matched bind every client of that person's buckets.
    fn quota_of_owner(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        owner: &PrincipalName,
    ) -> Result<Option<u64>, Fault> {
        let policy = self.policy();
        let quota = policy.owner_quota(caller, owner.as_str());
        if !owner.as_str().starts_with("oidc:") {
            return Ok(quota);
        }
        let roles = queries::person(tables, owner)?.unwrap_or_default().roles;
        Ok(roles
            .iter()
            .filter_map(|role| policy.role_quota(role))
            .chain(quota)
            .min())
    }

    /// The buckets that have a quota, by name.
    pub fn bucket_quotas(&self, view: &View) -> Result<Vec<(BucketName, QuotaUse)>, Fault> {
        let policy = self.parts.backends.policy();
        let mut quotas = Vec::new();
        for (name, overrides) in &policy.buckets {
            if let Some((id, _)) = queries::bucket_by_name(view, name)?
                && let Some(limit) = overrides.quota_of(id)
            {
                let used = used_bytes(view, id)?;
                quotas.push((name.clone(), QuotaUse { used, limit }));
            }
        }
        Ok(quotas)
    }

    /// The owners of buckets who have a quota, by name.
    pub fn owner_quotas(&self, view: &View) -> Result<Vec<(PrincipalName, QuotaUse)>, Fault> {
        let anonymous = Caller::anonymous();
        let mut quotas = Vec::new();
        for owner in self.owners.all(view)? {
            if let Some(limit) = self.quota_of_owner(view, &anonymous, &owner)? {
                let used = self.owners.used_bytes(view, &owner)?;
                quotas.push((owner, QuotaUse { used, limit }));
            }
        }
        Ok(quotas)
    }

    /// The quotas of the bucket and of its owner.
    fn quotas_of(
        &self,
        tables: &View,
        caller: &Caller,
        bucket: &UsableBucket,
    ) -> Result<[Option<Quota>; 2], Fault> {
        let policy = self.parts.backends.policy();
        let mut of_bucket = None;
        let overrides = policy.buckets.get(&bucket.record.name);
        if let Some(limit) = overrides.and_then(|own| own.quota_of(bucket.id)) {
            of_bucket = Some(Quota {
                limit,
                used: used_bytes(tables, bucket.id)?,
                refusal: BUCKET_QUOTA,
            });
        }
        let mut of_owner = None;
        if let Some(limit) = self.quota_of_owner(tables, caller, &bucket.record.owner)? {
            of_owner = Some(Quota {
                limit,
                used: self.owners.used_bytes(tables, &bucket.record.owner)?,
                refusal: OWNER_QUOTA,
            });
        }
        Ok([of_bucket, of_owner])
    }

    /// Checks the quotas for a restore or copy that adds `growth` bytes. In a preview, the bucket may not exist yet.
    pub fn check_growth(&self, tables: &View, bucket: &UsableBucket, growth: i64) -> Result<(), Error> {
        let [of_bucket, mut of_owner] = self
            .quotas_of(tables, &Caller::anonymous(), bucket)
            .map_err(state_fault)?;
        if let Some(quota) = &mut of_owner
            && queries::bucket(tables, bucket.id).map_err(state_fault)?.is_none()
        {
            // The open uploads of a deleted bucket return with it.
            quota.used += used_bytes(tables, bucket.id).map_err(state_fault)?;
        }
        let versions = match bucket.record.versioning {
            Versioning::Off => "",
            Versioning::Enabled | Versioning::Suspended => {
                " A restored version counts beside its noncurrent source."
            }
        };
        for quota in [of_bucket, of_owner].into_iter().flatten() {
            let needed = quota.used.saturating_add_signed(growth);
            if needed > quota.limit {
                return Err(limit_reached(&format!(
                    "{} The quota is {}, and usage would reach {}, which needs a quota of {needed} bytes.{versions}",
                    quota.refusal,
                    human::bytes(quota.limit),
                    human::bytes(needed)
                )));
            }
        }
        Ok(())
    }

    /// Checks that the bucket and its owner have room for `bytes` more, as a new part or as the new content of the key `replaces`.
    /// Writes in flight are not counted, so together they can exceed the quota.
    pub(crate) fn check_bucket_quota(
        &self,
        tables: &View,
        caller: &Caller,
        bucket: &UsableBucket,
        replaces: Option<&ObjectKey>,
        bytes: u64,
    ) -> Result<(), Error> {
        let quotas = self.quotas_of(tables, caller, bucket).map_err(state_fault)?;
        if quotas.iter().all(Option::is_none) || is_site_upload(caller) {
            return Ok(());
        }
        let freed = match replaces.filter(|_| bucket.record.versioning == Versioning::Off) {
            Some(key) => queries::current(tables, bucket.id, key)
                .map_err(state_fault)?
                .map_or(0, |old| old.size),
            None => 0,
        };
        for quota in quotas.into_iter().flatten() {
            if (quota.used + bytes).saturating_sub(freed) > quota.limit && bytes > freed {
                metrics::counter!(node_common::names::TENANT_REJECTIONS).increment(1);
                return Err(limit_reached(quota.refusal));
            }
        }
        Ok(())
    }

    /// Checks that the bucket has room for `more` multipart uploads.
    pub(crate) fn check_uploads(
        &self,
        tables: &impl ReadTables,
        bucket: &UsableBucket,
        more: u64,
    ) -> Result<(), Error> {
        let policy = self.parts.backends.policy();
        let Some(max) = policy
            .buckets
            .get(&bucket.record.name)
            .and_then(|own| own.max_uploads)
        else {
            return Ok(());
        };
        if queries::bucket_counters(tables, bucket.id)
            .map_err(state_fault)?
            .uploads
            + more
            > max
        {
            tracing::info!(bucket = %bucket.record.name, max, "upload rejected: max_multipart_uploads is reached");
            return Err(Error::SlowDown {
                retry_after: RETRY_AFTER,
            });
        }
        Ok(())
    }
}
