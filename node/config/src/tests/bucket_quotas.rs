//! `buckets[].quota_bucket_id`.

use raft_types::{BucketId, Feature};

use super::minimal;
use crate::ClusterSettings;

#[test]
fn bound_quota_is_stored_and_needs_its_feature() {
    for (key, of_successor) in [("", Some(10)), (", quota_bucket_id: 7", None)] {
        let text = format!("buckets: [{{name: photos, limits_only: true, quota_bytes: 10{key}}}]");
        let given = minimal(&text).config.cluster;
        let stored = ClusterSettings::read(str::from_utf8(given.document()).unwrap()).unwrap();
        let own = stored.bucket_policies.values().next().unwrap();
        assert_eq!(own.quota_of(BucketId(7)), Some(10));
        assert_eq!(own.quota_of(BucketId(8)), of_successor);
        let is_gated = stored.required_features().contains(&Feature::QuotaBucketId);
        assert_eq!(is_gated, !key.is_empty());
    }
}
