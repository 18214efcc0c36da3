//! Reads what only earlier releases have stored. Each module is named for the last release that wrote its format.

pub(crate) mod v0_2 {
    use raft_machine::Fault;
    use raft_types::BucketId;

    use crate::context::session::BucketIdentity;

    /// The longest lifetime of a share link.
    const MAX_LIFETIME_MS: u64 = 7 * 24 * 3600 * 1000;

    /// Whether a bucket is certainly older than a share link of that release, which records only its expiry.
    ///
    /// That holds if the bucket is older than the link can be, or if no earlier bucket was deleted, so that its name was
    /// not reused. Bucket ids count up from 1.
    pub(crate) fn predates_link(
        bucket: BucketIdentity,
        expires_ms: u64,
        exists: impl Fn(BucketId) -> Result<bool, Fault>,
    ) -> Result<bool, Fault> {
        if bucket.created_ms < expires_ms.saturating_sub(MAX_LIFETIME_MS) {
            return Ok(true);
        }
        for id in 1..bucket.id {
            if !exists(BucketId(id))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn an_old_link_never_opens_a_newer_bucket() {
            const DAY: u64 = 24 * 3600 * 1000;
            let opens = |created_day: u64, deleted: u64| {
                let bucket = BucketIdentity {
                    id: 3,
                    created_ms: created_day * DAY,
                };
                predates_link(bucket, 20 * DAY, |id| Ok(id.0 != deleted)).unwrap()
            };
            assert!(opens(12, 2));
            assert!(opens(19, 4));
            assert!(!opens(14, 1));
            assert!(!opens(19, 2));
        }
    }
}
