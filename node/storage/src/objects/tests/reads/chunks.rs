//! Reads through the chunk store.

use node_common::names;

use super::parallel::{LENGTH, UNIT, blobs_of};
use super::*;
use crate::objects::tests::compression;
use crate::replicas::{ChunkStore, ReadCache};
use crate::testing::counters::Counters;

/// A full chunk with its tag.
const ENTRY: u64 = CHUNK + 16;
const CHUNKS: u64 = LENGTH / CHUNK;

/// An object `k` at providers that get no extra requests. The chunk store is on and empty.
struct Fixture {
    world: World,
    body: Bytes,
}

impl Fixture {
    async fn new(options: Options) -> Self {
        Self::storing(World::with(options).await, bytes(1, LENGTH as usize)).await
    }

    async fn storing(world: World, body: Bytes) -> Self {
        world.put("k", &body).await.unwrap();
        world.until_under_way(0).await;
        Self::of(world, body)
    }

    fn of(world: World, body: Bytes) -> Self {
        world.attached.set_extra_requests(false);
        world.cache_chunks();
        Self { world, body }
    }

    /// Reads and checks a range, and returns the gets and bytes that it has cost.
    async fn read(&self, range: std::ops::Range<u64>) -> (u64, u64) {
        let before = self.world.client_downloads();
        let read = self.world.open("k", range.clone()).await.unwrap();
        assert!(collect(read).await.unwrap() == self.body[range.start as usize..range.end as usize]);
        let after = self.world.client_downloads();
        (after.0 - before.0, after.1 - before.1)
    }

    async fn read_all(&self) -> (u64, u64) {
        self.read(0..self.body.len() as u64).await
    }

    fn blob(&self) -> BlobId {
        self.world.blobs_of("k")[0]
    }

    fn entry(&self, number: usize) -> Bytes {
        self.world.chunks.entries()[number].2.clone()
    }

    /// The gets and bytes that the first backend was spared.
    async fn saved(&self) -> (u64, u64) {
        let account = self.world.attached.account(self.world.backends[0].id).unwrap();
        account.flush(&self.world.metadata, Duration::ZERO).await.unwrap();
        let saved = account.this_month().unwrap().unwrap().saved.unwrap_or_default();
        (saved.get, saved.egress)
    }

    /// Checks that one read of the object pays for all later ones.
    async fn assert_is_fetched_once(self) {
        let length = self.body.len() as u64;
        assert!(self.read_all().await.0 > 0);
        for range in [0..length, 0..1, 5_000..length - 7, length - 1..length] {
            assert_eq!(self.read(range.clone()).await, (0, 0), "{range:?}");
        }
        self.world.shutdown().await;
    }
}

#[tokio::test]
async fn cached_chunks_serve_any_range_of_any_size() {
    for (units, length) in [(48, 5_100), (2, LENGTH + 1), (512, 3 << 20)] {
        let world = World::with(blobs_of(units)).await;
        let fixture = Fixture::storing(world, bytes(1, length as usize)).await;
        fixture.assert_is_fetched_once().await;
    }
}

#[tokio::test]
async fn coded_blobs_are_cached() {
    let body = bytes(1, LENGTH as usize);
    Fixture::of(coded(&body).await, body)
        .assert_is_fetched_once()
        .await;
}

#[tokio::test]
async fn compressed_blobs_are_cached_and_survive_a_miss_in_mid_frame() {
    let world = World::new().await;
    compression::enable(&world);
    let length = 2 * node_crypto::compression::FRAME_LEN + 50_000;
    let fixture = Fixture::storing(world, compression::text(length as usize)).await;
    let cold = fixture.read_all().await;
    assert!(cold.1 < length);
    let chunks = fixture.world.chunks.entries().len() as u64;
    for missing in [1, chunks * 3 / 4, chunks - 1] {
        fixture.world.chunks.remove(fixture.blob(), missing);
        let (gets, fetched) = fixture.read_all().await;
        assert!(gets == 1 && fetched <= cold.1, "chunk {missing}");
    }
    fixture.world.cache_chunks();
    fixture.assert_is_fetched_once().await;
}

#[tokio::test]
async fn a_store_may_return_fewer_chunks_than_it_has() {
    let fixture = Fixture::storing(World::new().await, bytes(1, 300 * CHUNK as usize)).await;
    fixture.world.chunks.limit_lookups(5);
    fixture.assert_is_fetched_once().await;
}

#[tokio::test]
async fn a_miss_is_not_widened() {
    let fixture = Fixture::new(Options::default()).await;
    assert_eq!(fixture.read(3 * CHUNK + 1..5 * CHUNK - 1).await, (1, 2 * ENTRY));
    assert_eq!(fixture.world.chunks.lookups(), 1);
    assert_eq!(fixture.read(3 * CHUNK..7 * CHUNK).await, (1, 2 * ENTRY));
    assert_eq!(fixture.world.chunks.entries().len(), 4);
    fixture.world.finish().await;
}

#[tokio::test]
async fn holes_cost_no_more_than_an_empty_cache() {
    for units in [48, 5] {
        let fixture = Fixture::new(blobs_of(units)).await;
        let cold = fixture.read_all().await;
        for (blob, number, _) in fixture.world.chunks.entries() {
            if number % 2 == 1 {
                fixture.world.chunks.remove(blob, number);
            }
        }
        let (gets, fetched) = fixture.read_all().await;
        assert!(gets == cold.0 && fetched < cold.1, "{gets} {fetched} {cold:?}");
        assert_eq!(fixture.read_all().await, (0, 0));
        fixture.world.finish().await;
    }
}

#[tokio::test]
async fn bad_entries_are_replaced_and_make_no_replica_suspect() {
    let mut fixture = Fixture::new(Options::default()).await;
    fixture.world.put("other", &fixture.body).await.unwrap();
    fixture.world.get("other").await.unwrap();
    let of_other_blob = fixture.entry(70);
    fixture.world.cache_chunks();
    fixture.read_all().await;

    let good = fixture.entry(70);
    let mut flipped = good.to_vec();
    flipped[100] ^= 1;
    let joined = [good.clone(), fixture.entry(71)].concat();
    for bad in [
        flipped.into(),
        fixture.entry(69),
        of_other_blob,
        good.slice(..100),
        Bytes::new(),
        joined.into(),
    ] {
        fixture.world.chunks.put(fixture.blob(), 70, bad);
        assert_eq!(fixture.read_all().await, (1, (CHUNKS - 70) * ENTRY));
        assert!(fixture.entry(70) == good);
    }
    assert_eq!(fixture.world.jobs.report().await, 0);
    fixture.world.finish().await;
}

#[tokio::test]
async fn a_bad_entry_is_removed_even_if_the_provider_fails() {
    let fixture = Fixture::new(Options::default()).await;
    fixture.read_all().await;
    fixture.world.chunks.put(fixture.blob(), 0, fixture.entry(1));
    let rule = on_reads(
        &fixture.world,
        0,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Denied),
    );
    fixture.world.get("k").await.unwrap_err();
    assert_eq!(fixture.world.chunks.entries()[0].1, 1);
    fixture.world.backends[0].script.end(rule);
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn only_verified_chunks_are_recorded() {
    let mut fixture = Fixture::new(Options::two_copies()).await;
    for backend in 0..2 {
        let at = 30_000 + 100_000 * backend;
        on_reads(&fixture.world, backend, When::First(1), Fault::FlipBit { at });
    }
    assert!(fixture.read_all().await.0 > 1);
    assert_eq!(fixture.read_all().await, (0, 0));
    assert!(fixture.world.jobs.report().await > 0);
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn the_store_gets_neither_plaintext_nor_a_wrapped_key() {
    let fixture = Fixture::new(Options::default()).await;
    fixture.read_all().await;
    let content = fixture.world.blob(fixture.blob()).content.unwrap();
    let wrapped = content.frame.sealing.unwrap().wrapped;
    let entries = fixture.world.chunks.entries();
    assert_eq!(entries.len() as u64, CHUNKS);
    for (_, number, entry) in entries {
        let has = |part: &[u8]| entry.windows(part.len()).any(|window| window == part);
        assert_eq!(entry.len() as u64, ENTRY);
        assert!(!has(&fixture.body[(number * CHUNK) as usize..][..16]));
        assert!(!has(wrapped.as_ref()));
    }
    fixture.world.finish().await;
}

#[tokio::test]
async fn uploads_unencrypted_blobs_and_blobs_on_a_disk_bypass_the_store() {
    let unencrypted = Options {
        encrypted: false,
        ..Options::default()
    };
    for (options, has_disk) in [(unencrypted, false), (Options::two_copies(), true)] {
        let fixture = Fixture::new(options).await;
        fixture
            .world
            .change_policy(|policy| policy.backends[0].is_provider = !has_disk);
        fixture.read_all().await;
        fixture.read(0..100).await;
        assert_eq!(fixture.world.chunks.lookups(), 0);
        assert!(fixture.world.chunks.entries().is_empty());
        fixture.world.finish().await;
    }
    let fixture = Fixture::new(Options::default()).await;
    fixture.world.put("new", &fixture.body).await.unwrap();
    assert!(fixture.world.chunks.entries().is_empty());
    fixture.world.finish().await;
}

#[tokio::test]
async fn one_read_fills_an_eighth_of_the_store() {
    let fixture = Fixture::new(blobs_of(2)).await;
    fixture.world.chunks.reset(8 * 10 * ENTRY);
    fixture.read_all().await;
    assert_eq!(fixture.world.chunks.entries().len(), 10);
    fixture.world.finish().await;
}

#[tokio::test]
async fn a_spent_budget_allows_only_a_read_that_is_cached_whole() {
    for units in [48, 2] {
        let fixture = Fixture::new(blobs_of(units)).await;
        let world = &fixture.world;
        fixture.read_all().await;
        world.limit_egress(0, 1);
        assert_eq!(fixture.read_all().await, (0, 0));
        assert!(collect(seek(world, 7).await.unwrap()).await.unwrap() == fixture.body[7..]);

        let last = *world.blobs_of("k").last().unwrap();
        world.chunks.remove(last, units * UNIT / CHUNK - 1);
        let refused = world.open("k", 0..LENGTH).await;
        assert!(matches!(refused, Err(Error::BudgetSpent)), "{refused:?}");
        fixture.world.shutdown().await;
    }
}

#[tokio::test]
async fn an_outage_fails_a_partly_cached_read_before_its_first_byte() {
    let fixture = Fixture::new(Options::default()).await;
    let world = &fixture.world;
    fixture.read_all().await;
    world.take_down(0).await;
    assert_eq!(fixture.read_all().await, (0, 0));
    assert!(!world.attached.is_usable(world.backends[0].id));

    world.chunks.remove(fixture.blob(), CHUNKS - 1);
    world.open("k", 0..LENGTH).await.unwrap_err();
    fixture.world.shutdown().await;
}

/// As after a start during the provider's outage.
#[tokio::test]
async fn a_cached_download_needs_no_attached_provider() {
    let fixture = Fixture::new(Options::default()).await;
    let world = &fixture.world;
    fixture.read_all().await;
    world.attached.remove(world.backends[0].id);
    assert_eq!(fixture.read_all().await, (0, 0));

    world.chunks.remove(fixture.blob(), CHUNKS - 1);
    world.open("k", 0..LENGTH).await.unwrap_err();
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn a_seek_starts_slowly_at_the_first_miss() {
    let fixture = Fixture::new(Options::default()).await;
    let world = &fixture.world;
    world.attached.scale_extra_sizes(UNIT);
    fixture.read(0..20 * UNIT).await;
    let before = world.client_downloads();
    let read = collect(seek(world, 0).await.unwrap()).await.unwrap();
    assert!(read == fixture.body);
    // Steps of 1, 2, 4 and 8 units, and the rest.
    assert_eq!(world.client_downloads(), (before.0 + 5, before.1 + 56 * ENTRY));
    fixture.world.finish().await;
}

#[tokio::test]
async fn every_tier_counts_a_hit_and_its_savings_once() {
    let fixture = Fixture::new(Options::default()).await;
    let reader = &fixture.world.gateway.parts.reader;
    let counters = Counters::default();
    let recording = counters.record();
    let counted = || [names::CACHE_HITS, names::CACHE_MISSES].map(|name| counters.get(name, &[]));
    let empty_memory = || reader.set_cache(Some(ReadCache::new(1 << 20, 4 * CHUNK)));

    // The memory tier's load fills the store.
    empty_memory();
    assert_eq!(fixture.read(CHUNK..3 * CHUNK).await.0, 1);
    assert_eq!(counted(), [0, 1]);
    assert_eq!(fixture.saved().await, (0, 0));

    // From memory.
    let lookups = fixture.world.chunks.lookups();
    fixture.read(CHUNK..3 * CHUNK).await;
    assert_eq!(fixture.world.chunks.lookups(), lookups);
    assert_eq!(counted(), [1, 1]);
    assert_eq!(fixture.saved().await, (1, 2 * ENTRY));

    // From the store, into memory.
    empty_memory();
    assert_eq!(fixture.read(CHUNK..3 * CHUNK).await.0, 0);
    assert_eq!(counted(), [2, 1]);
    assert_eq!(fixture.saved().await, (2, 4 * ENTRY));

    // Streamed, first in part and then whole.
    reader.set_cache(None);
    assert_eq!(fixture.read(CHUNK..4 * CHUNK).await.0, 1);
    assert_eq!(counted(), [2, 2]);
    assert_eq!(fixture.saved().await, (2, 6 * ENTRY));
    assert_eq!(fixture.read(CHUNK..4 * CHUNK).await.0, 0);
    assert_eq!(counted(), [3, 2]);
    assert_eq!(fixture.saved().await, (3, 9 * ENTRY));
    drop(recording);
    fixture.world.finish().await;
}

#[tokio::test]
async fn a_failed_load_of_the_memory_tier_sends_no_second_get() {
    let fixture = Fixture::new(Options {
        cached: true,
        ..Options::default()
    })
    .await;
    let world = &fixture.world;
    let rule = on_reads(world, 0, When::Always, Fault::FailBefore(|| ErrorKind::Denied));
    world.open("k", 0..100).await.unwrap_err();
    assert_eq!(world.backends[0].script.fired(rule), 1);
    world.backends[0].script.end(rule);
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn a_memory_tier_for_providers_skips_disks() {
    let fixture = Fixture::new(Options::default()).await;
    let cache = ReadCache::new(1 << 20, CHUNK).for_providers_only();
    fixture.world.gateway.parts.reader.set_cache(Some(cache));
    fixture.world.chunks.reset(0);
    for (is_provider, gets) in [(false, 1), (true, 0)] {
        fixture
            .world
            .change_policy(|policy| policy.backends[0].is_provider = is_provider);
        fixture.read(0..100).await;
        assert_eq!(fixture.read(0..100).await.0, gets);
    }
    fixture.world.finish().await;
}
