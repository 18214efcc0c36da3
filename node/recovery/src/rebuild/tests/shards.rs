//! Rebuilds of erasure-coded blobs. The tests write the shards themselves, to choose where each one is stored.

use bytes::Bytes;
use node_crypto::Crc64Nvme;
use node_crypto::shard::{STORED_BLOCK_LEN, ShardEncoder, ShardLayout};
use node_storage::replicas::shard_layout;
use raft_types::records::{Coding, ReplicaState};
use raft_types::{Attempt, Feature, PhysicalKey};

use super::*;

/// The 2+1 shards of an object.
pub(crate) struct Encoded {
    key: PhysicalKey,
    whole: Bytes,
    layout: ShardLayout,
    pub(crate) shards: Vec<Bytes>,
}

impl Encoded {
    /// Encodes an object of one blob, and deletes its replicas from the backends.
    pub(crate) fn take(world: &World, object: &str) -> Self {
        let blob = world.blobs_of(object)[0];
        let record = world.blob(blob);
        let content = record.content.as_ref().unwrap();
        let key = world.key_of_replica(blob, &record.replicas[0]);
        let whole = world
            .backend(record.replicas[0].backend)
            .memory
            .bytes(&key)
            .unwrap();
        for replica in &record.replicas {
            assert!(
                world
                    .backend(replica.backend)
                    .memory
                    .lose(&world.key_of_replica(blob, replica))
            );
        }
        let layout = shard_layout(blob, content, Coding { data: 2, parity: 1 }).unwrap();
        let shards = encode(layout, &whole);
        let key = PhysicalKey {
            attempt: Attempt(20),
            ..key.parse::<PhysicalKey>().unwrap()
        };
        Self {
            key,
            whole,
            layout,
            shards,
        }
    }

    /// Stores shards, given as backend and index, oldest first.
    pub(crate) fn store(&mut self, world: &World, places: &[(usize, usize)]) {
        for (backend, index) in places {
            self.store_file(world, *backend, self.shards[*index].clone());
        }
    }

    /// The shards of other bytes with the same CRC.
    fn altered(&self) -> Vec<Bytes> {
        let polynomial = [0x80_u8, 0xb5, 0xc9, 0x4b, 0xac, 0x29, 0x93, 0x6c, 0x9a];
        let mut whole = self.whole.to_vec();
        for (byte, mask) in whole[500..].iter_mut().zip(polynomial) {
            *byte ^= mask;
        }
        assert_eq!(Crc64Nvme::of(&whole), Crc64Nvme::of(&self.whole));
        encode(self.layout, &Bytes::from(whole))
    }

    fn corrupt(&mut self, index: usize, block: usize) {
        let mut damaged = self.shards[index].to_vec();
        damaged[block * STORED_BLOCK_LEN as usize + 100] ^= 1;
        self.shards[index] = damaged.into();
    }

    fn store_file(&mut self, world: &World, backend: usize, file: Bytes) {
        self.key.attempt.0 += 1;
        world.backends[backend].memory.plant(&self.key.to_string(), file);
    }
}

fn encode(layout: ShardLayout, whole: &Bytes) -> Vec<Bytes> {
    let mut encoder = ShardEncoder::new(layout, Crc64Nvme::of(whole)).unwrap();
    let mut shards = vec![Vec::<u8>::new(); 3];
    for block in 0..layout.blocks() {
        let ranges = [0, 1].map(|index| layout.block_in_blob(index, block));
        let stripe = ranges.map(|range| whole.slice(range.start as usize..range.end as usize));
        for (shard, stored) in shards.iter_mut().zip(encoder.push(&stripe).unwrap()) {
            shard.extend_from_slice(&stored);
        }
    }
    for (shard, end) in shards.iter_mut().zip(encoder.finish().unwrap()) {
        shard.extend_from_slice(&end.tail);
    }
    shards.into_iter().map(Bytes::from).collect()
}

pub(crate) const ALL: &[(usize, usize)] = &[(0, 0), (1, 1), (2, 2)];

pub(crate) fn options() -> Options {
    Options {
        backends: 3,
        ..Options::two_copies()
    }
}

async fn encoded_site() -> (Site, Encoded) {
    let site = Box::pin(Site::new(options())).await;
    site.put("key", 1).await;
    let encoded = Encoded::take(&site.old, "key");
    (site, encoded)
}

/// The shard indexes in the object's row, with `None` for a whole replica.
fn indexes(world: &World) -> Vec<Option<u8>> {
    let replicas = world.blob(world.blobs_of("key")[0]).replicas;
    assert!(
        replicas
            .iter()
            .all(|replica| replica.state == ReplicaState::Present)
    );
    let mut indexes: Vec<_> = replicas
        .iter()
        .map(|replica| replica.shard.map(|shard| shard.index))
        .collect();
    indexes.sort_unstable();
    indexes
}

#[tokio::test]
async fn k_intact_shards_are_enough() {
    for length in [LENGTH, 3 << 20] {
        let site = Site::new(options()).await;
        site.old.put("key", &bytes(1, length)).await.unwrap();
        let mut encoded = Encoded::take(&site.old, "key");
        encoded.corrupt(0, 0);
        encoded.store(&site.old, ALL);
        let world = site.rebuild().await;
        assert!(world.get("key").await.unwrap() == bytes(1, length));
        assert_eq!(indexes(&world), [Some(1), Some(2)]);
        assert_eq!(found(&world, FindingKind::Unreadable), ["key"]);
        finish(world).await;
    }
}

const THREE_STRIPES: usize = 300_000;

async fn striped_site() -> (Site, Encoded) {
    let site = Box::pin(Site::new(options())).await;
    site.old.put("key", &bytes(1, THREE_STRIPES)).await.unwrap();
    let encoded = Encoded::take(&site.old, "key");
    (site, encoded)
}

#[tokio::test]
async fn intact_blocks_are_salvaged() {
    for has_backup in [false, true] {
        let (mut site, mut encoded) = striped_site().await;
        if has_backup {
            site.back_up().await;
        }
        encoded.corrupt(0, 0);
        encoded.corrupt(1, 1);
        encoded.store(&site.old, ALL);
        let world = site.rebuild().await;
        assert_eq!(found(&world, FindingKind::Unreadable), ["key", "key"]);
        let kind = if has_backup {
            FindingKind::Restored
        } else {
            FindingKind::Object
        };
        assert_eq!(found(&world, kind), ["key"]);
        let blob = world.blobs_of("key")[0];
        let files = world.blob(blob).replicas;
        let suspects = files.iter().filter(|file| file.state == ReplicaState::Suspect);
        assert_eq!(suspects.count(), 2);
        assert!(world.get("key").await.unwrap() == bytes(1, THREE_STRIPES));
        accept(&world).await;
        world.jobs.repair().await;
        assert!(world.blob(blob).redundancy() > 0);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn lost_or_altered_stripes_are_not_salvaged() {
    for (is_altered, block) in [(false, 1), (true, 2)] {
        let (site, mut encoded) = striped_site().await;
        if is_altered {
            encoded.shards = encoded.altered();
        }
        encoded.corrupt(0, 1);
        encoded.corrupt(1, block);
        encoded.store(&site.old, ALL);
        let world = site.rebuild().await;
        assert_absent(&world, "key").await;
        assert_eq!(found(&world, FindingKind::Incomplete), ["key"]);
        assert_eq!(found(&world, FindingKind::Unreadable), ["key", "key"]);
        finish(world).await;
    }
}

#[tokio::test]
async fn too_few_shards_are_reported_and_kept() {
    let (site, mut encoded) = encoded_site().await;
    encoded.store(&site.old, &[(0, 1), (1, 1)]);
    let world = site.rebuild().await;
    assert_absent(&world, "key").await;
    assert_eq!(found(&world, FindingKind::Incomplete), ["key"]);
    accept(&world).await;
    world.jobs.collect().await;
    world.jobs.sweep().await;
    assert_eq!([0, 1].map(|backend| world.attempts_on(backend).len()), [1, 1]);
    finish(world).await;
}

#[tokio::test]
async fn a_newer_duplicate_does_not_hide_a_needed_shard() {
    let (site, mut encoded) = encoded_site().await;
    encoded.store(&site.old, &[(0, 2), (1, 0), (0, 0)]);
    let world = site.rebuild().await;
    assert_eq!(indexes(&world), [Some(0), Some(2)]);
    assert_holds(&world, "key", 1).await;
    finish(world).await;
}

#[tokio::test]
async fn follows_encoding_and_decoding_after_a_backup() {
    let (mut site, mut encoded) = encoded_site().await;
    site.back_up().await;
    encoded.store(&site.old, ALL);
    let world = site.rebuild().await;
    assert_eq!(indexes(&world), [Some(0), Some(1), Some(2)]);
    assert_eq!(found(&world, FindingKind::Restored), ["key"]);
    assert_holds(&world, "key", 1).await;
    accept(&world).await;

    let mut site = Site::of(world, options());
    site.back_up().await;
    for backend in 0..3 {
        assert!(
            site.old.backends[backend]
                .memory
                .lose(&site.attempt("key", backend))
        );
    }
    encoded.store_file(&site.old, 0, encoded.whole.clone());
    let world = site.rebuild().await;
    assert_eq!(indexes(&world), [None]);
    assert_holds(&world, "key", 1).await;
    world.shutdown().await;
}

#[tokio::test]
async fn one_shard_does_not_restore_an_object() {
    let (mut site, mut encoded) = encoded_site().await;
    site.back_up().await;
    encoded.store(&site.old, &[(2, 2)]);
    let world = site.rebuild().await;
    assert_eq!(found(&world, FindingKind::Missing), ["key"]);
    world.shutdown().await;
}

#[tokio::test]
async fn refuses_settings_that_would_drop_the_parity() {
    let (mut site, mut encoded) = encoded_site().await;
    encoded.store(&site.old, ALL);
    site.options.copies = 1;
    assert!(matches!(
        site.run().await,
        Err(RebuildError::Surplus { blobs: 1, factor: 1 })
    ));
    site.old.shutdown().await;
}

#[tokio::test]
async fn decoding_finds_a_wrong_shard() {
    for (wrong, kept) in [(0, [1, 2]), (2, [0, 1])] {
        let (site, mut encoded) = encoded_site().await;
        encoded.shards[wrong] = encoded.altered().remove(wrong);
        encoded.store(&site.old, ALL);
        let world = site.rebuild().await;
        assert_eq!(indexes(&world), kept.map(Some));
        assert_eq!(found(&world, FindingKind::Unreadable), ["key"]);
        assert_holds(&world, "key", 1).await;
        finish(world).await;
    }
}

#[tokio::test]
async fn consistent_shards_are_authenticated() {
    let (site, mut encoded) = encoded_site().await;
    encoded.shards = encoded.altered();
    encoded.store(&site.old, ALL);
    let world = site.rebuild().await;
    assert_absent(&world, "key").await;
    assert_eq!(found(&world, FindingKind::Incomplete), ["key"]);
    finish(world).await;
}

#[tokio::test]
async fn shards_raise_the_level_and_replicas_do_not() {
    for is_coded in [false, true] {
        let mut site = Site::new(options()).await;
        site.put("key", 1).await;
        if is_coded {
            Encoded::take(&site.old, "key").store(&site.old, ALL);
        }
        site.level = Some(FeatureLevel(5));
        let world = site.rebuild().await;
        let is_raised = queries::has_feature(&world.metadata.local(), Feature::ErasureCoding);
        assert_eq!(is_raised.unwrap(), is_coded);
        assert_holds(&world, "key", 1).await;
        world.shutdown().await;
    }
}
