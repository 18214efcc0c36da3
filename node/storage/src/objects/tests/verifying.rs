//! Comparisons of a directory with the bucket that it was migrated to.

use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use api_s3::port::Versioning;
use node_backend::Reply;
use node_backend::plain::{Directory, PlainStore};
use raft_machine::queries;
use raft_types::commands::{MarkSuspect, TransferChange};
use raft_types::keys::TransferKey;
use raft_types::records::TransferSpec;
use raft_types::{BackendName, Command, TransferId};
use tempfile::TempDir;

use crate::objects::{Comparison, Source, Stores, Verifier};
use crate::pace::Throttle;
use crate::testing::World;

#[derive(Debug)]
struct OneStore(Arc<dyn PlainStore>);

impl Stores for OneStore {
    fn open<'a>(&'a self, _name: &'a BackendName, _is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>> {
        Box::pin(async move { Ok(Arc::clone(&self.0)) })
    }
}

struct Migration {
    source: Source,
    world: World,
    folder: TempDir,
}

impl Migration {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let name = BackendName::new("old").unwrap();
        let directory = Directory::new(name.clone(), folder.path().to_owned());
        let mut world = Box::pin(World::new()).await;
        Arc::get_mut(&mut world.gateway.parts).unwrap().stores = Arc::new(OneStore(Arc::new(directory)));
        let found = queries::bucket_by_name(&world.metadata.local(), &"bucket".parse().unwrap());
        let source = Source {
            gateway: world.gateway.clone(),
            bucket: found.unwrap().unwrap().0,
            transfer: TransferId(1),
            spec: TransferSpec::new(name),
        };
        assert!(
            source
                .change(None, TransferChange::Start(source.spec.clone()))
                .await
                .unwrap()
        );
        Self {
            source,
            world,
            folder,
        }
    }

    /// Every file gets the same time.
    fn write(&self, key: &str, text: &str) {
        let path = self.folder.path().join(key);
        std::fs::write(&path, text).unwrap();
        File::open(path)
            .unwrap()
            .set_modified(UNIX_EPOCH + Duration::from_secs(1000))
            .unwrap();
    }

    async fn copy(&self, key: &str, text: &str) {
        self.write(key, text);
        let throttle: Throttle = Box::new(|_| Box::pin(async {}));
        Box::pin(self.source.take_over(&key.parse().unwrap(), None, throttle))
            .await
            .unwrap();
    }

    async fn verify(&self, reads_bytes: bool) -> Comparison {
        let verifier = Verifier {
            gateway: self.world.gateway.clone(),
            store: self.source.store().await.unwrap(),
            transfer: TransferKey {
                bucket: self.source.bucket,
                transfer: self.source.transfer,
            },
            spec: self.source.spec.clone(),
            reads_bytes,
        };
        verifier.page("").await.unwrap()
    }
}

fn differing(comparison: &Comparison) -> Vec<&str> {
    let mut keys: Vec<_> = comparison
        .differences
        .iter()
        .map(|entry| entry.key.as_str())
        .collect();
    keys.sort_unstable();
    keys
}

#[tokio::test]
async fn every_entry_is_accounted_for() {
    let migration = Migration::start().await;
    for key in ["changed", "deleted", "kept", "overwritten"] {
        migration.copy(key, "old").await;
    }
    migration.copy("empty", "").await;
    for key in ["changed", "external", "missing"] {
        migration.write(key, "newer");
    }
    std::os::unix::fs::symlink("kept", migration.folder.path().join("link")).unwrap();
    migration
        .source
        .import(&"external".parse().unwrap())
        .await
        .unwrap();
    migration.world.delete("deleted").await.unwrap();
    migration
        .world
        .put("overwritten", &"client".into())
        .await
        .unwrap();

    for reads_bytes in [false, true] {
        let comparison = migration.verify(reads_bytes).await;
        assert_eq!(differing(&comparison), ["changed", "external", "link", "missing"]);
        assert_eq!((comparison.matching.objects, comparison.superseded), (2, 2));
    }
}

#[tokio::test]
async fn size_and_time_prove_nothing() {
    let migration = Migration::start().await;
    migration.copy("forged", "AAAA").await;
    migration.copy("kept", "AAAA").await;
    migration.write("forged", "AAAB");
    let by_listing = migration.verify(false).await;
    assert_eq!(by_listing.unproven + by_listing.differences.len() as u64, 2);

    let by_bytes = migration.verify(true).await;
    assert_eq!(differing(&by_bytes), ["forged"]);
    assert_eq!(by_bytes.unproven, 0);
}

#[tokio::test]
async fn noncurrent_copies_are_compared() {
    let mut migration = Migration::start().await;
    migration.source.spec.copies_versions = true;
    migration.world.set_versioning(Versioning::Enabled).await;
    for key in ["k", "k2"] {
        migration.copy(key, "AAAA").await;
        migration.world.put(key, &"client".into()).await.unwrap();
    }
    migration.write("k", "AAAB");

    let comparison = migration.verify(true).await;
    assert_eq!(differing(&comparison), ["k"]);
    assert_eq!(comparison.matching.objects, 1);
}

#[tokio::test]
async fn a_copy_needs_a_good_replica() {
    let migration = Migration::start().await;
    let world = &migration.world;
    migration.copy("k", "text").await;
    let blob = world.blobs_of("k")[0];
    for replica in world.blob(blob).replicas {
        let address = replica.address();
        let command = Command::MarkSuspect(MarkSuspect { blob, address });
        world.metadata.execute(command).await.unwrap();
    }
    assert_eq!(differing(&migration.verify(false).await), ["k"]);

    world.put("k", &"text".into()).await.unwrap();
    assert_eq!(migration.verify(false).await.superseded, 1);
}
