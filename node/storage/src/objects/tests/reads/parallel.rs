//! Long reads from providers in parallel ranges. Sizes are in units that stand for one MiB.
//!
//! Time is paused while a download runs, so the speeds of the client and the provider are exact.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::Arc;

use futures_util::StreamExt;
use node_backend::fault::Faulty;
use node_backend::limit::{Limit, LimitOptions};
use node_backend::{Backend, BodyMemory};
use node_common::{Budget, names};
use parking_lot::Mutex;
use raft_types::records::{self, Resource};
use tokio::time::{pause, resume, sleep, timeout};

use super::paced::{CHUNK_TIME, Paced, Traffic};
use super::*;
use crate::objects::BodyBudget;
use crate::objects::tests::compression;
use crate::replicas::{AttachedBackend, ChunkStore};
use crate::testing::counters::Counters;
use crate::testing::log;

pub(super) const UNIT: u64 = 2 * CHUNK;
pub(super) const LENGTH: u64 = 48 * UNIT;

/// Long enough for every get to end that can.
const SETTLE: Duration = Duration::from_millis(100);

const BROKEN_IN_MID_RANGE: Fault = Fault::Reset {
    keep: 2 * UNIT as usize + 100,
    error: || ErrorKind::Unavailable,
};

/// One object, on providers with slow connections.
struct Rig {
    world: World,
    body: Bytes,
    traffic: Vec<Arc<Mutex<Traffic>>>,
}

/// A client. Time is paused until it is dropped.
struct Client {
    body: ObjectBody,
    received: Vec<u8>,
    chunk_time: Duration,
}

impl Rig {
    async fn new(options: Options) -> Self {
        Self::storing(World::with(options).await, bytes(1, LENGTH as usize)).await
    }

    async fn with_memory(memory: &BodyMemory) -> Self {
        Self::new(Options {
            budget: BodyBudget::new(memory.clone()),
            ..Options::default()
        })
        .await
    }

    async fn storing(world: World, body: Bytes) -> Self {
        world.put("k", &body).await.unwrap();
        world.until_under_way(0).await;
        world.attached.scale_extra_sizes(UNIT);
        world.change_policy(|policy| {
            for listed in &mut policy.backends {
                listed.is_provider = true;
            }
        });
        let traffic = world.backends.iter().map(|_| Arc::default()).collect();
        let rig = Self { world, body, traffic };
        for backend in 0..rig.traffic.len() {
            rig.attach(backend, Arc::new(rig.paced(backend))).await;
        }
        rig
    }

    fn paced(&self, backend: usize) -> impl Backend + use<> {
        let stored = &self.world.backends[backend];
        Paced {
            inner: Faulty::new(stored.memory.clone(), stored.script.clone()),
            traffic: Arc::clone(&self.traffic[backend]),
        }
    }

    async fn attach(&self, backend: usize, adapter: Arc<dyn Backend>) {
        let old = self.world.attached.get(self.world.backends[backend].id).unwrap();
        let new = AttachedBackend::new(adapter, old.prefix.clone(), *old.identity()).unwrap();
        new.check_identity().await.unwrap();
        self.world.attached.insert(new);
    }

    /// Returns the traffic since the last call.
    fn take_traffic(&self, backend: usize) -> Traffic {
        let mut traffic = self.traffic[backend].lock();
        let fresh = Traffic {
            open: traffic.open,
            ..Traffic::default()
        };
        std::mem::replace(&mut *traffic, fresh)
    }

    async fn open(&self, range: Range<u64>) -> Client {
        let body = self.world.open("k", range).await.unwrap();
        pause();
        Client {
            body,
            received: Vec::new(),
            chunk_time: Duration::ZERO,
        }
    }

    /// A fast client that has paused as soon as the window opened.
    async fn paused_client(&self) -> Client {
        let mut client = self.open(0..LENGTH).await;
        client.read_to(7 * UNIT).await;
        sleep(SETTLE).await;
        client
    }

    async fn finish_read(&self, mut client: Client) {
        client.read_to(self.body.len() as u64).await;
        assert!(client.body.next().await.is_none());
        assert!(client.received == self.body);
    }

    /// The first backend's traffic for a fast client that reads `range`.
    async fn read(&self, range: Range<u64>) -> Traffic {
        let mut client = self.open(range.clone()).await;
        client.read_to(range.end - range.start).await;
        assert!(client.body.next().await.is_none());
        assert!(client.received == self.body[range.start as usize..range.end as usize]);
        self.take_traffic(0)
    }

    /// The same without extra requests.
    async fn read_serially(&self, range: Range<u64>) -> Traffic {
        self.world.attached.set_extra_requests(false);
        let traffic = self.read(range).await;
        self.world.attached.set_extra_requests(true);
        traffic
    }
}

impl Client {
    async fn read_to(&mut self, length: u64) {
        while (self.received.len() as u64) < length {
            let next = timeout(10 * SETTLE, self.body.next()).await;
            let chunk = next.expect("the download hangs").unwrap().unwrap();
            self.received.extend_from_slice(&chunk);
            if !self.chunk_time.is_zero() {
                sleep(self.chunk_time).await;
            }
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        resume();
    }
}

pub(super) fn blobs_of(units: u64) -> Options {
    Options {
        blob_bytes: units * UNIT,
        ..Options::default()
    }
}

#[tokio::test]
async fn fast_client_gets_parallel_ranges_and_no_byte_twice() {
    let unencrypted = Options {
        encrypted: false,
        ..Options::default()
    };
    for (options, gets) in [
        (blobs_of(48), 11),
        (blobs_of(8), 11),
        (blobs_of(5), 10),
        (blobs_of(2), 24),
        (unencrypted, 11),
    ] {
        let rig = Rig::new(options).await;
        let serial = rig.read_serially(0..LENGTH).await;
        let parallel = rig.read(0..LENGTH).await;
        assert_eq!(parallel.gets, gets);
        assert_eq!(parallel.requested, serial.requested);
        assert_eq!(parallel.sent, serial.sent);
        assert!(parallel.most_open >= 4, "{parallel:?}");
        rig.world.shutdown().await;
    }
}

#[tokio::test]
async fn unaligned_range_fetches_no_chunk_twice() {
    let rig = Rig::new(Options::default()).await;
    let range = UNIT + 7..LENGTH - 3 * UNIT - 9;
    let serial = rig.read_serially(range.clone()).await;
    let parallel = rig.read(range).await;
    assert_eq!((serial.gets, parallel.gets), (1, 9));
    assert_eq!(parallel.requested, serial.requested);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn short_reads_are_one_get() {
    let rig = Rig::new(Options::default()).await;
    for range in [
        30 * UNIT..30 * UNIT + 10,
        8 * UNIT..16 * UNIT,
        5..9,
        0..16 * UNIT - 1,
    ] {
        let serial = rig.read_serially(range.clone()).await;
        assert_eq!(serial.gets, 1);
        assert_eq!(rig.read(range).await, serial);
    }
    rig.world.shutdown().await;
}

#[tokio::test]
async fn abandoned_read_costs_no_more_than_a_serial_one() {
    for units in [48, 8, 5] {
        let rig = Rig::new(blobs_of(units)).await;
        let abandon = async |has_extra_requests| {
            rig.world.attached.set_extra_requests(has_extra_requests);
            let mut client = rig.open(0..LENGTH).await;
            // The client reads one unit, and socket buffers take the rest at once.
            client.read_to(6 * UNIT + CHUNK).await;
            sleep(SETTLE).await;
            drop(client);
            rig.take_traffic(0)
        };
        let probed = abandon(true).await;
        let serial = abandon(false).await;
        assert!(probed.gets <= serial.gets, "{probed:?} {serial:?}");
        assert!(probed.requested <= serial.requested, "{probed:?} {serial:?}");
        assert!(probed.sent <= serial.sent, "{probed:?} {serial:?}");
        rig.world.shutdown().await;
    }
}

#[tokio::test]
async fn slow_client_gets_the_rest_in_one_get() {
    let rig = Rig::new(Options::default()).await;
    let mut client = rig.open(0..LENGTH).await;
    // Socket buffers hide its speed at first.
    client.read_to(5 * UNIT).await;
    client.chunk_time = 10 * CHUNK_TIME;
    rig.finish_read(client).await;
    let traffic = rig.take_traffic(0);
    assert_eq!((traffic.gets, traffic.most_open), (2, 1));
    rig.world.shutdown().await;
}

#[tokio::test]
async fn slow_client_opens_no_more_parts_than_a_serial_one() {
    // The probe leaves parts of 2 and 5 units unopened, cuts those of 16, and does both with those of 6.
    for units in [2, 5, 6, 16] {
        let rig = Rig::new(blobs_of(units)).await;
        let abandon = async |has_extra_requests| {
            rig.world.attached.set_extra_requests(has_extra_requests);
            let mut client = rig.open(0..LENGTH).await;
            client.chunk_time = 10 * CHUNK_TIME;
            client.read_to(12 * UNIT).await;
            sleep(SETTLE).await;
            drop(client);
            rig.take_traffic(0)
        };
        let probed = abandon(true).await;
        let serial = abandon(false).await;
        assert!(probed.gets <= serial.gets + 1, "{probed:?} {serial:?}");
        assert!(probed.requested <= serial.requested, "{probed:?} {serial:?}");
        rig.world.shutdown().await;
    }
}

#[tokio::test]
async fn paused_client_keeps_its_ranges_but_not_their_connections() {
    let rig = Rig::new(Options::default()).await;
    let serial = rig.read_serially(0..LENGTH).await;
    let client = rig.paused_client().await;
    sleep(Duration::from_secs(3)).await;
    let paused = *rig.traffic[0].lock();
    assert_eq!((paused.gets, paused.open), (5, 1));
    rig.finish_read(client).await;
    assert_eq!(rig.take_traffic(0).requested, serial.requested);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn disconnect_cancels_the_ranges_and_frees_their_memory() {
    let memory = BodyMemory::new(64 << 20);
    let rig = Rig::with_memory(&memory).await;
    let mut client = rig.open(0..LENGTH).await;
    client.read_to(7 * UNIT + CHUNK).await;
    assert_eq!(rig.traffic[0].lock().open, 5);
    drop(client);
    tokio::task::yield_now().await;
    assert_eq!(rig.traffic[0].lock().open, 0);
    assert_eq!(memory.in_use(), 0);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn ranges_take_only_the_spare_half_of_the_memory() {
    const SIZE: u64 = 16 << 20;
    let memory = BodyMemory::new(SIZE);
    let rig = Rig::with_memory(&memory).await;

    // Other users leave the download's reservation and two ranges.
    let others = memory.try_take(SIZE / 2 - (3 << 20)).unwrap();
    let mut client = rig.paused_client().await;
    assert_eq!(rig.traffic[0].lock().gets, 3);
    for position in (0..LENGTH).step_by(CHUNK as usize) {
        client.read_to(position).await;
        assert!(memory.in_use() <= SIZE / 2);
    }
    rig.finish_read(client).await;
    assert_eq!(rig.take_traffic(0).gets, 11);

    let more = memory.try_take(3 << 20).unwrap();
    assert_eq!(rig.read(0..LENGTH).await.gets, 1);
    drop((others, more));
    assert_eq!(memory.in_use(), 0);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn paused_ranges_yield_memory_to_a_waiting_request() {
    let memory = BodyMemory::new(16 << 20);
    let rig = Rig::with_memory(&memory).await;
    let serial = rig.read_serially(0..LENGTH).await;
    leave_extra_share(&rig.world, LENGTH);
    let client = rig.paused_client().await;
    let free = memory.size() - memory.in_use();
    let taken = timeout(Duration::from_secs(2), memory.take(free + (2 << 20))).await;
    sleep(Duration::from_secs(2)).await;
    drop(taken.expect("the ranges kept their memory"));
    rig.finish_read(client).await;
    let requested = rig.take_traffic(0).requested;
    assert!(requested > serial.requested);
    assert!(requested <= serial.requested + serial.requested / 4);
    let fetched_twice = (requested - serial.requested) / UNIT * UNIT;
    assert_eq!(drain_extra_share(&rig.world), LENGTH - fetched_twice);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn disks_and_compressed_blobs_are_one_get() {
    let rig = Rig::new(Options::default()).await;
    rig.world
        .change_policy(|policy| policy.backends[0].is_provider = false);
    assert_eq!(rig.read(0..LENGTH).await.gets, 1);
    rig.world.shutdown().await;

    let world = World::new().await;
    compression::enable(&world);
    let rig = Rig::storing(world, compression::text(LENGTH as usize)).await;
    let traffic = rig.read(0..LENGTH).await;
    assert!(traffic.requested < LENGTH, "the blob is not compressed");
    assert_eq!(traffic.gets, 1);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn small_budgets_get_one_get() {
    let rig = Rig::new(Options::default()).await;
    for (resource, amount) in [(Resource::Get, 10), (Resource::Egress, LENGTH / 2)] {
        let budget = Budget {
            name: "small".to_owned(),
            limit: records::Limit::new([resource], amount),
        };
        rig.world.change_policy(|policy| {
            let name = policy.backends[0].name.clone();
            policy.budgets.entry(name).or_default().budgets = vec![budget];
        });
        // This backend is not metered, so it serves a get that the budget would refuse.
        let mut client = rig.open(0..LENGTH).await;
        client.read_to(UNIT).await;
        assert!(rig.take_traffic(0).requested > LENGTH);
    }
    rig.world.shutdown().await;
}

#[tokio::test]
async fn slow_start_leads_to_parallel_ranges_only_for_a_fast_client() {
    let rig = Rig::new(Options::default()).await;
    rig.world.price_egress();
    let serial = rig.read_serially(0..LENGTH).await;
    // Three steps and eleven ranges, or four steps and the rest.
    for (chunk_time, gets) in [(Duration::ZERO, 14), (4 * CHUNK_TIME, 5)] {
        let body = seek(&rig.world, 0).await.unwrap();
        pause();
        let client = Client {
            body,
            received: Vec::new(),
            chunk_time,
        };
        rig.finish_read(client).await;
        let traffic = rig.take_traffic(0);
        assert_eq!((traffic.gets, traffic.requested), (gets, serial.requested));
        assert_eq!(traffic.most_open >= 4, chunk_time.is_zero(), "{traffic:?}");
    }
    rig.world.shutdown().await;
}

#[tokio::test]
async fn range_fails_over_after_its_last_verified_chunk() {
    let corrupt = Fault::FlipBit {
        at: 2 * UNIT as usize + 100,
    };
    for (fault, reports) in [(BROKEN_IN_MID_RANGE, 0), (corrupt, 1)] {
        let mut rig = Rig::new(Options::two_copies()).await;
        // The last range, because the ranges after a corrupt one would go to the other replica.
        on_reads(&rig.world, 0, When::Nth(11), fault);
        assert_eq!(rig.read(0..LENGTH).await.gets, 11);
        let second = rig.take_traffic(1);
        assert_eq!(second.gets, 1);
        assert_eq!(second.requested / UNIT, 2);
        assert_eq!(rig.world.jobs.report().await, reports);
        rig.world.shutdown().await;
    }
}

#[tokio::test]
async fn missing_replica_is_requested_once() {
    let rig = Rig::new(Options::two_copies()).await;
    let missing = Fault::FailBefore(|| ErrorKind::NotFound);
    on_reads(&rig.world, 0, When::Always, missing);
    assert_eq!(rig.read(0..LENGTH).await.gets, 1);
    assert_eq!(rig.take_traffic(1).gets, 11);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn range_that_failed_early_is_resumed_in_its_turn() {
    let rig = Rig::new(Options::default()).await;
    let serial = rig.read_serially(0..LENGTH).await;
    let refused = Fault::Reset {
        keep: 2 * UNIT as usize + 100,
        error: || ErrorKind::Denied,
    };
    let rule = on_reads(&rig.world, 0, When::Nth(3), refused);
    let client = rig.paused_client().await;
    assert_eq!(rig.world.backends[0].script.fired(rule), 1);
    rig.finish_read(client).await;
    assert!(rig.take_traffic(0).sent < serial.sent + CHUNK);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn download_outlasts_a_brief_outage_of_its_only_provider() {
    let rig = Rig::new(Options::default()).await;
    let mut client = rig.open(0..LENGTH).await;
    client.read_to(UNIT).await;
    let outage = Fault::FailBefore(|| ErrorKind::Unavailable);
    let rule = on_reads(&rig.world, 0, When::Always, outage);
    let script = &rig.world.backends[0].script;
    let recover = async {
        script.until_fired(rule, 1).await;
        sleep(3 * SETTLE).await;
        script.end(rule);
    };
    tokio::join!(rig.finish_read(client), recover);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn download_ends_if_the_outage_lasts() {
    let rig = Rig::new(Options::default()).await;
    let mut client = rig.open(0..LENGTH).await;
    client.read_to(UNIT).await;
    let outage = Fault::FailBefore(|| ErrorKind::Unavailable);
    let rule = on_reads(&rig.world, 0, When::Always, outage);
    while client.body.next().await.unwrap().is_ok() {}
    let gets = rig.world.backends[0].script.fired(rule);
    assert!(gets <= 5 * 2 + 2 + 5, "{gets}");
    drop(client);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn corrupt_only_replica_ends_the_body_before_the_bad_chunk() {
    let rig = Rig::new(Options::default()).await;
    let blob = rig.world.blobs_of("k")[0];
    let key = rig.world.key_of_replica(blob, &rig.world.blob(blob).replicas[0]);
    let memory = &rig.world.backends[0].memory;
    let mut stored = memory.bytes(&key).unwrap().to_vec();
    stored[(18 * UNIT + CHUNK / 2) as usize] ^= 1;
    memory.plant(&key, stored.into());

    let mut client = rig.paused_client().await;
    client.read_to(18 * UNIT).await;
    assert!(client.received == rig.body[..18 * UNIT as usize]);
    assert!(client.body.next().await.unwrap().is_err());
    drop(client);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn stalled_ranges_leave_connections_to_the_awaited_get() {
    let rig = Rig::new(Options::default()).await;
    let options = LimitOptions {
        concurrent: NonZeroUsize::new(4).unwrap(),
        waiting: 100,
    };
    let limited = Limit::new(rig.paced(0), options);
    rig.world.attached.share_connections(limited.name(), 4);
    rig.attach(0, Arc::new(limited)).await;

    // The first get breaks in its last chunk, while every range ahead of it hangs.
    let broken = Fault::Reset {
        keep: (8 * UNIT - CHUNK / 2) as usize,
        error: || ErrorKind::Unavailable,
    };
    on_reads(&rig.world, 0, When::First(1), broken);
    let stall = on_reads(&rig.world, 0, When::Always, Fault::Stall);
    let script = &rig.world.backends[0].script;
    let mut client = rig.paused_client().await;
    assert_eq!(script.fired(stall), 2, "half of the connections");
    script.end(stall);
    client.read_to(8 * UNIT).await;

    script.release().await;
    rig.finish_read(client).await;
    assert!(rig.take_traffic(0).most_open <= 4);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn late_range_is_hedged_only_once_the_client_waits_for_it() {
    let rig = Rig::new(Options {
        hedged: true,
        ..Options::two_copies()
    })
    .await;
    // Earns hedges.
    for _ in 0..40 {
        rig.read(0..1).await;
    }
    rig.take_traffic(1);
    on_reads(&rig.world, 0, When::Nth(3), Fault::Stall);
    let client = rig.paused_client().await;
    assert_eq!(rig.take_traffic(1).gets, 0);
    rig.finish_read(client).await;
    assert_eq!(rig.take_traffic(1).gets, 1);
    rig.world.backends[0].script.release().await;
    rig.world.shutdown().await;
}

#[tokio::test]
async fn whole_reads_get_their_bytes_refunded() {
    // The share covers the whole window, or two ranges.
    for (units, most_open) in [(21, 4), (9, 2)] {
        let rig = Rig::new(Options::default()).await;
        leave_extra_share(&rig.world, units * UNIT);
        for _ in 0..2 {
            let traffic = rig.read(0..LENGTH).await;
            assert_eq!(traffic.gets, 11);
            assert!(traffic.most_open >= most_open, "{traffic:?}");
        }
        assert_eq!(drain_extra_share(&rig.world), units * UNIT);
        rig.world.shutdown().await;
    }
}

#[tokio::test]
async fn abandoned_ranges_spend_the_share() {
    let rig = Rig::new(Options::default()).await;
    leave_extra_share(&rig.world, 21 * UNIT);
    for ranges in [4, 1, 0] {
        drop(rig.paused_client().await);
        assert_eq!(rig.take_traffic(0).gets, 1 + ranges);
    }
    assert_eq!(rig.read(0..LENGTH).await.gets, 2);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn range_fails_over_to_a_tight_budget_only_in_its_turn() {
    // The third range fails before its turn, or the first one while the client reads it.
    for nth in [4, 2] {
        let rig = Rig::new(Options::two_copies()).await;
        rig.world.limit_egress(1, 0);
        let refused = Fault::Reset {
            keep: 3 * UNIT as usize + 100,
            error: || ErrorKind::Denied,
        };
        let rule = on_reads(&rig.world, 0, When::Nth(nth), refused);
        let client = if nth == 4 {
            rig.paused_client().await
        } else {
            rig.open(0..LENGTH).await
        };
        assert_eq!(rig.take_traffic(1).gets, 0);
        rig.finish_read(client).await;
        assert_eq!(rig.world.backends[0].script.fired(rule), 1);
        rig.world.shutdown().await;
    }
}

#[tokio::test]
async fn ranges_and_their_unread_bytes_are_counted() {
    let rig = Rig::new(Options::default()).await;
    let counters = Counters::default();
    let _recording = counters.record();
    rig.read(0..LENGTH).await;
    assert_eq!(counters.get(names::PARALLEL_RANGES, &[]), 10);
    assert_eq!(counters.get(names::EXTRA_UNREAD, &[]), 0);

    drop(rig.paused_client().await);
    assert_eq!(counters.get(names::PARALLEL_RANGES, &[]), 10 + 4);
    assert_eq!(counters.get(names::EXTRA_UNREAD, &[]), 4 * 4 * UNIT);

    rig.read_serially(0..LENGTH).await;
    assert_eq!(counters.get(names::EXTRA_REFUSALS, &[]), 0);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn each_refused_download_is_counted_and_the_first_is_logged() {
    let memory = BodyMemory::new(16 << 20);
    let rig = Rig::new(Options {
        budget: BodyBudget::new(memory.clone()),
        ..blobs_of(8)
    })
    .await;
    let _log = log::keep();
    let counters = Counters::default();
    let _recording = counters.record();
    let others = memory.try_take(memory.size() / 2).unwrap();
    rig.read(0..LENGTH).await;
    rig.read(0..LENGTH).await;
    assert_eq!(
        counters.get(names::EXTRA_REFUSALS, &["parallel_ranges", "memory"]),
        2
    );
    drop(others);

    leave_extra_share(&rig.world, 0);
    rig.read(0..LENGTH).await;
    assert_eq!(
        counters.get(names::EXTRA_REFUSALS, &["parallel_ranges", "share_spent"]),
        1
    );
    assert_eq!(counters.get(names::PARALLEL_RANGES, &[]), 0);
    assert_eq!(log::reasons("parallel ranges stopped"), ["memory", "share_spent"]);
    let name = rig.world.attached.policy().backends[0].name.to_string();
    let mut lines = log::lines();
    lines.retain(|line| line["fields"]["reason"] == "share_spent");
    assert_eq!(lines[0]["fields"]["backend"], name);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn a_smaller_window_is_no_refusal() {
    let rig = Rig::new(Options::default()).await;
    leave_extra_share(&rig.world, 9 * UNIT);
    let counters = Counters::default();
    let _recording = counters.record();
    assert_eq!(rig.read(0..LENGTH).await.gets, 11);
    assert_eq!(counters.get(names::EXTRA_REFUSALS, &[]), 0);
    rig.world.shutdown().await;
}

#[tokio::test]
async fn parallel_ranges_fill_the_chunk_store_and_resume_at_a_miss() {
    let rig = Rig::new(Options::default()).await;
    let uncached = rig.read(0..LENGTH).await;
    rig.world.chunks.reset(64 << 20);
    let cold = rig.read(0..LENGTH).await;
    assert_eq!((cold.gets, cold.requested), (uncached.gets, uncached.requested));
    assert!(cold.most_open >= 4, "{cold:?}");
    assert_eq!(rig.read(0..LENGTH).await.gets, 0);

    // The first get covers two ranges from the miss, and the later ranges are cached.
    let blob = rig.world.blobs_of("k")[0];
    rig.world.chunks.remove(blob, 16 * UNIT / CHUNK);
    let one_hole = rig.read(0..LENGTH).await;
    assert_eq!((one_hole.gets, one_hole.requested / UNIT), (1, 8));

    for number in (1..LENGTH / CHUNK).step_by(2) {
        rig.world.chunks.remove(blob, number);
    }
    let holes = rig.read(0..LENGTH).await;
    assert!(
        holes.gets <= cold.gets && holes.requested < cold.requested,
        "{holes:?}"
    );
    assert!(holes.most_open >= 4, "{holes:?}");
    rig.world.shutdown().await;
}
