//! Read-ahead across requests for successive ranges, and its bounds.

use std::ops::Range;

use futures_util::StreamExt;
use node_backend::BodyMemory;
use node_common::names;
use raft_types::records::Counts;

use super::*;
use crate::objects::BodyBudget;
use crate::replicas::ReadCache;
use crate::testing::counters::Counters;
use crate::testing::{log, until};

/// The length of a client's range. Eight of them fill a block, as 128 KiB do by default.
const STEP: u64 = CHUNK;
const BLOCK: u64 = 8 * STEP;

const DENIED: Fault = Fault::FailBefore(|| ErrorKind::Denied);

/// An object `k` on backends that are providers.
struct Fixture {
    world: World,
    body: Bytes,
    budget: BodyBudget,
}

impl Fixture {
    async fn new(blocks: u64) -> Self {
        Self::with(Options::default(), blocks).await
    }

    async fn with(options: Options, blocks: u64) -> Self {
        let budget = options.budget.clone();
        let world = World::with(options).await;
        let body = bytes(1, (blocks * BLOCK) as usize);
        world.put("k", &body).await.unwrap();
        world.attached.scale_extra_sizes(BLOCK);
        let fixture = Self { world, body, budget };
        fixture.set_providers(true);
        fixture
    }

    fn set_providers(&self, is_provider: bool) {
        self.world.change_policy(|policy| {
            for backend in &mut policy.backends {
                backend.is_provider = is_provider;
            }
        });
    }

    /// The billed traffic of all backends, once the tasks that read ahead have run.
    async fn traffic(&self) -> Counts {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        let mut sum = Counts::default();
        for backend in &self.world.backends {
            let account = self.world.attached.account(backend.id).unwrap();
            sum = sum + account.this_month().unwrap().unwrap().client;
        }
        sum
    }

    /// Reads and checks the ranges in turn, and returns their traffic.
    async fn read(&self, ranges: impl IntoIterator<Item = Range<u64>>) -> Counts {
        let before = self.traffic().await;
        for range in ranges {
            let expected = self.body.slice(range.start as usize..range.end as usize);
            let read = self.world.open("k", range.clone()).await.unwrap();
            assert!(collect(read).await.unwrap() == expected, "{range:?}");
        }
        self.traffic().await - before
    }
}

/// `count` successive ranges from `start`.
fn scan(start: u64, count: u64) -> impl Iterator<Item = Range<u64>> {
    (0..count).map(move |index| start + index * STEP..start + (index + 1) * STEP)
}

/// The fetched bytes without the chunks' tags of 16 bytes, and without a blob's header.
fn fetched(traffic: Counts) -> u64 {
    traffic.egress / (CHUNK + 16) * CHUNK
}

fn gets_and_bytes(traffic: Counts) -> (u64, u64) {
    (traffic.get, fetched(traffic))
}

/// The gets and bytes of `count` aligned ranges that are not read ahead.
fn unaided(count: u64) -> (u64, u64) {
    (count, count * STEP)
}

#[tokio::test]
async fn scan_needs_few_gets_and_stops_within_the_window() {
    for (encrypted, start) in [(true, 0), (true, 1_000), (false, 5 * STEP + 1)] {
        let options = Options {
            encrypted,
            ..Options::default()
        };
        let fixture = Fixture::with(options, 16).await;
        let traffic = fixture.read(scan(start, 64)).await;
        assert!(traffic.get <= 12, "{traffic:?}");
        // The first two ranges each share a chunk with the next, unless they are aligned.
        let limit = 64 * STEP + 2 * BLOCK + 2 * CHUNK;
        assert!(fetched(traffic) <= limit, "{traffic:?}");
        fixture.world.finish().await;
    }
}

#[tokio::test]
async fn third_range_starts_the_read_ahead() {
    let fixture = Fixture::new(16).await;
    assert_eq!(gets_and_bytes(fixture.read(scan(0, 2)).await), unaided(2));
    let third = fixture.read(scan(2 * STEP, 1)).await;
    assert_eq!(gets_and_bytes(third), (2, 2 * BLOCK - 2 * STEP));
    fixture.world.finish().await;
}

#[tokio::test]
async fn scan_continues_across_blobs_to_the_end() {
    let options = Options {
        blob_bytes: 2 * BLOCK + BLOCK / 2,
        ..Options::default()
    };
    let fixture = Fixture::with(options, 10).await;
    let last = 79 * STEP + 1_000..10 * BLOCK;
    let traffic = fixture.read(scan(1_000, 79).chain([last])).await;
    let blobs = fixture.world.blobs_of("k").len() as u64;
    assert_eq!(blobs, 4);
    assert_eq!(traffic.get, 2 + 3 * blobs);
    fixture.world.finish().await;
}

#[tokio::test]
async fn interleaved_scans_are_both_read_ahead() {
    let fixture = Fixture::new(32).await;
    let pairs = scan(0, 96).zip(scan(16 * BLOCK, 96));
    let traffic = fixture.read(pairs.flat_map(<[_; 2]>::from)).await;
    assert!(traffic.get <= 2 * 96 / 3, "{traffic:?}");
    fixture.world.finish().await;
}

#[tokio::test]
async fn random_reads_fetch_only_their_chunks() {
    let fixture = Fixture::new(32).await;
    let starts = bytes(2, 100).into_iter().map(|index| u64::from(index) * STEP);
    let traffic = fixture.read(starts.map(|start| start..start + STEP)).await;
    assert_eq!(gets_and_bytes(traffic), unaided(100));
    fixture.world.finish().await;
}

#[tokio::test]
async fn node_behind_a_load_balancer_fetches_little_more_than_its_part() {
    let round_robin: fn(usize, u8) -> bool = |index, _| index.is_multiple_of(3);
    let random: fn(usize, u8) -> bool = |_, coin| coin < 128;
    let long_turns: fn(usize, u8) -> bool = |index, _| index % 24 < 8;
    // The bytes that may be fetched in vain: none, two windows, and one window with a quarter of the 88 ranges.
    let cases = [
        (round_robin, 0),
        (random, 4 * BLOCK),
        (long_turns, 2 * BLOCK + 22 * STEP),
    ];
    for (is_routed_here, waste) in cases {
        let fixture = Fixture::new(32).await;
        let coins = bytes(3, 256);
        let mut part = Vec::new();
        for (index, range) in scan(0, 256).enumerate() {
            if is_routed_here(index, coins[index]) {
                part.push(range);
            }
        }
        let limit = part.len() as u64 * STEP + waste;
        let traffic = fixture.read(part).await;
        assert!(fetched(traffic) <= limit, "{traffic:?} exceeds {limit}");
        fixture.world.finish().await;
    }
}

#[tokio::test]
async fn disks_get_one_request_per_range() {
    let fixture = Fixture::new(4).await;
    fixture.set_providers(false);
    assert_eq!(gets_and_bytes(fixture.read(scan(0, 16)).await), unaided(16));
    fixture.world.finish().await;
}

#[tokio::test]
async fn setting_turns_read_ahead_off() {
    let fixture = Fixture::new(4).await;
    fixture.world.attached.set_extra_requests(false);
    assert_eq!(gets_and_bytes(fixture.read(scan(0, 16)).await), unaided(16));
    fixture.world.finish().await;
}

#[tokio::test]
async fn small_budget_prevents_read_ahead() {
    let fixture = Fixture::new(4).await;
    // Its share for extra requests is less than the first block.
    fixture.world.limit_egress(0, 8 * BLOCK);
    assert_eq!(gets_and_bytes(fixture.read(scan(0, 4)).await), unaided(4));
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn share_pays_only_for_unread_bytes() {
    let fixture = Fixture::new(8).await;
    leave_extra_share(&fixture.world, 4 * BLOCK);
    assert_eq!(fixture.read(scan(0, 64)).await.get, 2 + 8);
    let abandoned = fixture.read(scan(0, 3)).await;
    let unread = fetched(abandoned) - 3 * STEP;
    assert!(unread > BLOCK);
    assert_eq!(drain_extra_share(&fixture.world), 4 * BLOCK - unread);
    fixture.world.shutdown().await;
}

fn with_memory(memory: &BodyMemory) -> Options {
    Options {
        budget: BodyBudget::new(memory.clone()),
        ..Options::default()
    }
}

#[tokio::test]
async fn busy_memory_prevents_read_ahead() {
    let memory = BodyMemory::new(12 << 20);
    let fixture = Fixture::with(with_memory(&memory), 4).await;
    let _others = memory.take(4 << 20).await;
    assert_eq!(gets_and_bytes(fixture.read(scan(0, 16)).await), unaided(16));
    fixture.world.finish().await;
}

#[tokio::test]
async fn blocks_in_use_give_way_to_a_waiting_request() {
    let memory = BodyMemory::new(12 << 20);
    let fixture = Fixture::with(with_memory(&memory), 4).await;
    fixture.read(scan(0, 3)).await;
    assert_eq!(memory.in_use(), 2 * BLOCK - 2 * STEP);

    // Less than the idle timeout, on a clock that only timers advance.
    tokio::time::pause();
    let all = tokio::time::timeout(Duration::from_millis(500), memory.take(memory.size())).await;
    tokio::time::resume();
    drop(all.expect("the blocks kept their memory"));
    fixture.read(scan(3 * STEP, 8)).await;
    fixture.world.finish().await;
}

#[tokio::test]
async fn unencrypted_block_keeps_no_receive_buffer() {
    let options = Options {
        encrypted: false,
        ..Options::default()
    };
    let fixture = Fixture::with(options, 4).await;
    let world = &fixture.world;
    let blob = world.blobs_of("k")[0];
    let key = world.key_of_replica(blob, &world.blob(blob).replicas[0]);
    let stored = world.backends[0].memory.bytes(&key).unwrap();
    // This backend sends slices of the stored bytes, and the third range comes from a block.
    for (range, is_slice) in scan(0, 3).zip([true, true, false]) {
        let mut body = world.open("k", range).await.unwrap();
        let chunk = body.next().await.unwrap().unwrap();
        assert_eq!(stored.as_ptr_range().contains(&chunk.as_ptr()), is_slice);
    }
    fixture.world.finish().await;
}

#[tokio::test]
async fn passed_and_idle_blocks_are_freed() {
    let fixture = Fixture::new(8).await;
    fixture.read(scan(0, 33)).await;
    assert_eq!(fixture.budget.in_use(), 2 * BLOCK);

    tokio::time::pause();
    tokio::time::advance(Duration::from_millis(3_100)).await;
    tokio::time::resume();
    fixture.traffic().await;
    assert_eq!(fixture.budget.in_use(), 0);
    fixture.read(scan(33 * STEP, 8)).await;
    fixture.world.finish().await;
}

#[tokio::test]
async fn failed_block_falls_back_to_single_ranges() {
    let broken = Fault::Reset {
        keep: 2 * CHUNK as usize,
        error: || ErrorKind::Denied,
    };
    for fault in [DENIED, broken] {
        let fixture = Fixture::new(4).await;
        fixture.read(scan(0, 3)).await;
        // The next get is that of the third block.
        let rule = on_reads(&fixture.world, 0, When::First(1), fault);
        let traffic = fixture.read(scan(3 * STEP, 29)).await;
        assert_eq!(fixture.world.backends[0].script.fired(rule), 1);
        assert!((8..=10).contains(&traffic.get), "{traffic:?}");
        fixture.world.finish().await;
    }
}

#[tokio::test]
async fn corrupt_block_is_read_from_the_other_replica() {
    let mut fixture = Fixture::with(Options::two_copies(), 4).await;
    fixture.read(scan(0, 2)).await;
    on_reads(&fixture.world, 0, When::First(1), Fault::FlipBit { at: 10_000 });
    let traffic = fixture.read(scan(2 * STEP, 30)).await;
    assert_eq!(traffic.get, 4 + 1);
    assert_eq!(fixture.world.jobs.report().await, 1);
    fixture.world.finish().await;
}

#[tokio::test]
async fn range_does_not_wait_for_later_blocks() {
    let fixture = Fixture::new(4).await;
    fixture.read(scan(0, 2)).await;
    let script = &fixture.world.backends[0].script;
    let stall = on_reads(&fixture.world, 0, When::Nth(2), Fault::Stall);
    fixture.read(scan(2 * STEP, 6)).await;
    assert_eq!(script.fired(stall), 1);
    script.release().await;
    until("the end of the second block", || async {
        let in_use = fixture.budget.in_use();
        (in_use == BLOCK).then_some(()).ok_or(format!("{in_use} bytes"))
    })
    .await;
    fixture.world.finish().await;
}

#[tokio::test]
async fn late_block_is_hedged_only_once_a_range_waits_for_it() {
    let options = Options {
        hedged: true,
        ..Options::two_copies()
    };
    let fixture = Fixture::with(options, 2).await;
    // Earns hedges.
    fixture.read(std::iter::repeat_n(BLOCK..BLOCK + 1, 40)).await;
    fixture.read(scan(0, 2)).await;
    on_reads(&fixture.world, 0, When::Nth(2), Fault::Stall);
    let before = fixture.traffic().await;
    fixture.read(scan(2 * STEP, 6)).await;
    tokio::time::pause();
    tokio::time::sleep(Duration::from_millis(500)).await;
    tokio::time::resume();
    assert_eq!((fixture.traffic().await - before).get, 2);

    assert_eq!(fixture.read(scan(BLOCK, 8)).await.get, 1);
    fixture.world.backends[0].script.release().await;
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn slow_range_leaves_a_hung_block_for_a_replica_that_blocks_may_not_use() {
    let fixture = Fixture::with(Options::two_copies(), 2).await;
    fixture
        .world
        .change_policy(|policy| policy.backends[1].is_provider = false);
    fixture.read(scan(0, 2)).await;
    let stall = on_reads(&fixture.world, 0, When::Nth(2), Fault::Stall);
    fixture.read(scan(2 * STEP, 6)).await;
    let script = &fixture.world.backends[0].script;
    script.until_fired(stall, 1).await;

    let read = fixture.read(scan(BLOCK, 1));
    tokio::time::timeout(Duration::from_secs(20), read).await.unwrap();
    script.release().await;
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn overwrite_and_delete_take_effect_in_mid_scan() {
    let mut fixture = Fixture::new(4).await;
    fixture.read(scan(0, 4)).await;
    fixture.body = bytes(2, fixture.body.len());
    fixture.world.put("k", &fixture.body).await.unwrap();
    fixture.read(scan(4 * STEP, 4)).await;

    fixture.world.delete("k").await.unwrap();
    let read = fixture.world.open("k", 8 * STEP..9 * STEP).await;
    assert!(matches!(read, Err(Error::NoSuchKey { .. })), "{read:?}");
    fixture.world.finish().await;
}

#[tokio::test]
async fn cached_blocks_serve_any_range_that_they_cover() {
    let options = Options {
        cached: true,
        ..Options::default()
    };
    let fixture = Fixture::with(options, 4).await;
    assert_eq!(fixture.read(scan(0, 32)).await.get, 2 + 4);
    assert_eq!(fixture.read(scan(0, 32)).await.get, 0);
    let inside = BLOCK + 5_000..BLOCK + 9_000;
    let across = 2 * BLOCK - 1..3 * BLOCK + 1;
    assert_eq!(fixture.read([inside, across]).await.get, 0);
    fixture.world.finish().await;
}

#[tokio::test]
async fn blocks_fill_the_chunk_store_beside_a_memory_tier_for_shorter_reads() {
    let fixture = Fixture::new(4).await;
    let reader = &fixture.world.gateway.parts.reader;
    reader.set_cache(Some(ReadCache::new(1 << 20, 2 * STEP)));
    fixture.world.chunks.reset(64 << 20);
    assert_eq!(fixture.read(scan(0, 32)).await.get, 2 + 4);
    reader.set_cache(None);
    assert_eq!(fixture.read(scan(0, 32)).await.get, 0);
    assert_eq!(fixture.read(std::iter::once(0..4 * BLOCK)).await.get, 0);
    fixture.world.finish().await;
}

#[tokio::test]
async fn blocks_and_their_hits_are_counted() {
    let fixture = Fixture::new(4).await;
    let counters = Counters::default();
    let _recording = counters.record();
    fixture.read(scan(0, 32)).await;
    assert_eq!(counters.get(names::READ_AHEAD_BLOCKS, &[]), 4);
    assert_eq!(counters.get(names::READ_AHEAD_HITS, &[]), 30);
    assert_eq!(counters.get(names::EXTRA_UNREAD, &[]), 0);
    assert_eq!(counters.get(names::EXTRA_REFUSALS, &[]), 0);
    fixture.world.finish().await;
}

#[tokio::test]
async fn each_refused_range_is_counted_and_the_first_is_logged() {
    let memory = BodyMemory::new(12 << 20);
    let fixture = Fixture::with(with_memory(&memory), 4).await;
    let _log = log::keep();
    let counters = Counters::default();
    let _recording = counters.record();
    let _others = memory.take(4 << 20).await;
    // The first two ranges are no run yet.
    fixture.read(scan(0, 16)).await;
    assert_eq!(counters.get(names::EXTRA_REFUSALS, &["read_ahead", "memory"]), 14);

    // Disks never qualify.
    fixture.set_providers(false);
    fixture.read(scan(16 * STEP, 4)).await;
    assert_eq!(counters.get(names::EXTRA_REFUSALS, &[]), 14);
    assert_eq!(log::reasons("read-ahead stopped"), ["memory"]);
    fixture.world.finish().await;
}
