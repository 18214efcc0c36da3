//! Per-bucket limits: the byte quota and the number of multipart uploads.

use std::time::Duration;

use api::port::Error;
use raft_machine::{ReadTables, queries};
use raft_types::ObjectKey;
use raft_types::records::Versioning;

use super::access::UsableBucket;
use super::errors::state_fault;
use super::gateway::Gateway;

const RETRY_AFTER: Duration = Duration::from_secs(1);

impl Gateway {
    /// Checks that the bucket has room for `bytes` more, as a new part or as the new content of the key `replaces`.
    /// Writes in flight are not counted, so together they can exceed the quota.
    pub(super) fn check_bucket_quota(
        &self,
        tables: &impl ReadTables,
        bucket: &UsableBucket,
        replaces: Option<&ObjectKey>,
        bytes: u64,
    ) -> Result<(), Error> {
        let policy = self.parts.backends.policy();
        let Some(quota) = policy.buckets.get(&bucket.record.name).and_then(|own| own.quota) else {
            return Ok(());
        };
        let counters = queries::bucket_counters(tables, bucket.id).map_err(state_fault)?;
        let freed = match replaces.filter(|_| bucket.record.versioning == Versioning::Off) {
            Some(key) => queries::current(tables, bucket.id, key)
                .map_err(state_fault)?
                .map_or(0, |old| old.size),
            None => 0,
        };
        let after = (counters.bytes + counters.part_bytes + bytes).saturating_sub(freed);
        if after > quota && bytes > freed {
            Err(Error::QuotaExceeded)
        } else {
            Ok(())
        }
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
