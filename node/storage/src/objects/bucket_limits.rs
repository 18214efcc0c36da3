//! Limits on a bucket: its byte quota, that of its owner, and the number of multipart uploads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::{Caller, Error};
use parking_lot::Mutex;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::keys::Table;
use raft_types::records::Versioning;
use raft_types::{BucketId, ObjectKey, PrincipalName};

use super::access::{AccessPolicy, UsableBucket};
use super::errors::{limit_reached, state_fault};
use super::gateway::Gateway;

const RETRY_AFTER: Duration = Duration::from_secs(1);

const BUCKET_QUOTA: &str =
    "This write would exceed the bucket's quota. Delete objects, or raise the bucket's quota_bytes.";
const OWNER_QUOTA: &str =
    "This write would exceed the quota of the bucket's owner. Delete objects, or raise that user's quota.";

type BucketsByOwner = HashMap<PrincipalName, Vec<BucketId>>;

/// The buckets of each owner, cached for one revision of the bucket table.
#[derive(Debug, Default)]
pub struct Owners(Mutex<(u64, Arc<BucketsByOwner>)>);

impl Owners {
    /// The logical size of the versions and parts in a user's buckets.
    pub fn used_bytes(&self, tables: &impl ReadTables, owner: &PrincipalName) -> Result<u64, Fault> {
        let revision = queries::revision(tables, Table::Buckets)?;
        let (cached, mut owners) = self.0.lock().clone();
        if cached < revision {
            let mut fresh = BucketsByOwner::new();
            for (id, record) in queries::buckets_after(tables, None, usize::MAX)? {
                fresh.entry(record.owner).or_default().push(id);
            }
            owners = Arc::new(fresh);
            *self.0.lock() = (revision, Arc::clone(&owners));
        }
        owners
            .get(owner)
            .into_iter()
            .flatten()
            .map(|id| used_bytes(tables, *id))
            .sum()
    }
}

fn used_bytes(tables: &impl ReadTables, bucket: BucketId) -> Result<u64, Fault> {
    let counters = queries::bucket_counters(tables, bucket)?;
    Ok(counters.bytes + counters.part_bytes)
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

    /// Checks that the bucket and its owner have room for `bytes` more, as a new part or as the new content of the key `replaces`.
    /// Writes in flight are not counted, so together they can exceed the quota.
    pub(super) fn check_bucket_quota(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        bucket: &UsableBucket,
        replaces: Option<&ObjectKey>,
        bytes: u64,
    ) -> Result<(), Error> {
        let policy = self.parts.backends.policy();
        let of_bucket = policy.buckets.get(&bucket.record.name).and_then(|own| own.quota);
        let of_owner = self
            .quota_of_owner(tables, caller, &bucket.record.owner)
            .map_err(state_fault)?;
        let quotas = [
            of_bucket.map(|quota| (quota, used_bytes(tables, bucket.id), BUCKET_QUOTA)),
            of_owner.map(|quota| {
                (
                    quota,
                    self.owners.used_bytes(tables, &bucket.record.owner),
                    OWNER_QUOTA,
                )
            }),
        ];
        if quotas.iter().all(Option::is_none) {
            return Ok(());
        }
        let freed = match replaces.filter(|_| bucket.record.versioning == Versioning::Off) {
            Some(key) => queries::current(tables, bucket.id, key)
                .map_err(state_fault)?
                .map_or(0, |old| old.size),
            None => 0,
        };
        for (quota, used, message) in quotas.into_iter().flatten() {
            if (used.map_err(state_fault)? + bytes).saturating_sub(freed) > quota && bytes > freed {
                metrics::counter!(node_common::names::TENANT_REJECTIONS).increment(1);
                return Err(limit_reached(message));
            }
        }
        Ok(())
    }

    /// Checks that the bucket has room for `more` multipart uploads.
    pub(super) fn check_uploads(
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
