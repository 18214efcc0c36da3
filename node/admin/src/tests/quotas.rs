//! Status warns before a quota is full.

use std::sync::Arc;

use api_s3::port::Credential;
use node_common::findings::Code;
use node_storage::objects::{AccessPolicy, CreateBuckets};
use node_storage::testing::{Options, World, bytes};
use raft_machine::queries;
use raft_types::BucketId;

use super::budgets::{health, message};
use super::file;
use super::findings::shows;

const SIZE: usize = 100_000;

/// Gives `memory-1` a quota of which it has used at least `percent`.
fn fill_first(world: &World, percent: u64) {
    let used = world.attached.survey(&world.metadata.local()).unwrap()[0].used();
    let limits = [("memory-1".parse().unwrap(), used * 100 / percent)];
    world.attached.quotas().adopt(10, limits.into());
}

#[tokio::test]
async fn backend_quota_warns_from_80_percent() {
    let world = World::new().await;
    world.put("k", &bytes(1, SIZE)).await.unwrap();
    fill_first(&world, 79);
    assert!(!shows(&world, Code::QuotaNearlyFull).await);

    fill_first(&world, 80);
    let health = health(&world).await;
    let what = message(&health, Code::QuotaNearlyFull).unwrap();
    assert!(what.starts_with("backend memory-1 has used 80 %"), "{what}");
    world.finish().await;
}

#[tokio::test]
async fn spare_backend_prevents_the_warning_only_within_its_class() {
    let options = Options {
        backends: 2,
        ..Options::default()
    };
    let world = World::with(options).await;
    world.put("k", &bytes(1, SIZE)).await.unwrap();
    fill_first(&world, 90);
    assert!(!shows(&world, Code::QuotaNearlyFull).await);

    let settings = file(
        "replication: {factor: 1}\nbackends: [{name: memory-1, type: memory}, {name: memory-2, type: memory}]\n\
         storage_classes: [{name: STANDARD, backends: [memory-1]}]",
    );
    world.change_policy(|policy| policy.classes = settings.classes);
    assert!(shows(&world, Code::QuotaNearlyFull).await);
    world.finish().await;
}

#[tokio::test]
async fn bucket_quota_warns_from_80_percent() {
    let world = World::new().await;
    world.put("k", &bytes(1, 800)).await.unwrap();
    for (quota, warns) in [(1000, true), (1001, false)] {
        world.change_policy(|policy| {
            policy.buckets.entry("bucket".parse().unwrap()).or_default().quota = Some(quota);
        });
        assert_eq!(shows(&world, Code::BucketQuotaNearlyFull).await, warns);
    }
    world.finish().await;
}

#[tokio::test]
async fn quota_of_another_bucket_id_is_noted() {
    let world = World::new().await;
    let id = queries::buckets_after(&world.metadata.local(), None, 1).unwrap()[0].0;
    for (bound, is_noted) in [(None, false), (Some(id), false), (Some(BucketId(99)), true)] {
        world.change_policy(|policy| {
            let own = policy.buckets.entry("bucket".parse().unwrap()).or_default();
            own.quota = Some(1000);
            own.quota_bucket = bound;
        });
        assert_eq!(shows(&world, Code::BucketQuotaInactive).await, is_noted);
    }
    world.finish().await;
}

/// Another policy, with a quota for every user.
#[derive(Debug)]
struct WithQuota(Arc<dyn AccessPolicy>, u64);

impl AccessPolicy for WithQuota {
    fn credential(&self, access_key: &str) -> Option<Arc<Credential>> {
        self.0.credential(access_key)
    }

    fn grants(&self, access_key: &str, bucket: &str) -> bool {
        self.0.grants(access_key, bucket)
    }

    fn create_buckets(&self, access_key: &str) -> CreateBuckets {
        self.0.create_buckets(access_key)
    }

    fn is_configured(&self, bucket: &str) -> bool {
        self.0.is_configured(bucket)
    }

    fn quota(&self, _user: &str) -> Option<u64> {
        Some(self.1)
    }
}

#[tokio::test]
async fn user_quota_warns_from_80_percent() {
    let unlimited = Box::pin(World::new()).await;
    let policy = unlimited.gateway.parts.access.policy();
    unlimited.finish().await;
    let options = Options {
        access: Some(Arc::new(WithQuota(policy, 1000))),
        ..Options::default()
    };
    let world = Box::pin(World::with(options)).await;
    for (key, size, warns) in [("a", 799, false), ("b", 1, true)] {
        world.put(key, &bytes(1, size)).await.unwrap();
        assert_eq!(shows(&world, Code::UserQuotaNearlyFull).await, warns);
    }
    world.finish().await;
}
