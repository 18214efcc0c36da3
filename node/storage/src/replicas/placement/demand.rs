//! The client writes that lack space on this node, or nearly do, and the bytes that it has recently received (ADR 67).

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_time::Age as _;
use raft_types::BucketId;

use crate::node_report::{Demand, SpaceDemand, SpaceReport};

/// How long the demand of a finished write is reported.
const REPORTED_FOR: Duration = Duration::from_secs(30);
/// How long received bytes count.
const RECEIVED_FOR: Duration = Duration::from_secs(60);
const RECEIVED_INTERVAL: Duration = Duration::from_secs(2);
/// Limits each of the waiting writes, finished writes and buckets in a report.
const MAX_REPORTED: usize = 32;
const MAX_HEADROOM: u64 = 4 << 30;

/// The most space that is freed ahead of writes.
pub(crate) fn max_headroom(capacity: u64) -> u64 {
    (capacity / 8).min(MAX_HEADROOM)
}

#[derive(Debug, Default)]
pub(crate) struct DemandRegistry {
    state: Mutex<State>,
    are_served: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// Oldest first.
    finished: VecDeque<(Instant, Demand)>,
    waiting: BTreeMap<u64, Demand>,
    last_waiter: u64,
    /// The start of each interval, and its bytes by bucket.
    received: VecDeque<(Instant, BTreeMap<u64, u64>)>,
}

/// A write whose body has arrived. Its demand is reported until it is dropped.
pub(crate) struct SpaceWaiter<'a> {
    demands: &'a DemandRegistry,
    number: u64,
    pub(crate) fence: u64,
}

impl SpaceWaiter<'_> {
    pub(crate) fn demand(&self, space: SpaceDemand) {
        let demand = Demand {
            space,
            fence: self.fence,
            is_waiting: true,
        };
        self.demands.state.lock().waiting.insert(self.number, demand);
    }
}

impl Drop for SpaceWaiter<'_> {
    fn drop(&mut self) {
        self.demands.state.lock().waiting.remove(&self.number);
    }
}

impl DemandRegistry {
    /// Lets writes wait for space, which is futile unless jobs run on their own.
    pub(crate) fn start_serving(&self) {
        self.are_served.store(true, Ordering::Relaxed);
    }

    pub(crate) fn are_served(&self) -> bool {
        self.are_served.load(Ordering::Relaxed)
    }

    pub(crate) fn waiter(&self, fence: u64) -> SpaceWaiter<'_> {
        let mut state = self.state.lock();
        state.last_waiter += 1;
        SpaceWaiter {
            demands: self,
            number: state.last_waiter,
            fence,
        }
    }

    /// Adds the demand of a finished write. Those for missing replicas add up; any other replaces its equal.
    pub(crate) fn record(&self, space: SpaceDemand, fence: u64) {
        let mut state = self.state.lock();
        let finished = &mut state.finished;
        if space.bytes == 0 || space.is_unsent {
            finished.retain(|(_, earlier)| earlier.space != space);
        }
        let demand = Demand {
            space,
            fence,
            is_waiting: false,
        };
        finished.push_back((raft_time::monotonic(), demand));
        if finished.len() > MAX_REPORTED {
            let unsent = finished.iter().position(|(_, demand)| demand.space.is_unsent);
            finished.remove(unsent.unwrap_or(0));
        }
    }

    pub(crate) fn count_received(&self, bucket: BucketId, bytes: u64) {
        let mut state = self.state.lock();
        match state.received.back_mut() {
            Some((start, buckets)) if start.age() < RECEIVED_INTERVAL => {
                *buckets.entry(bucket.0).or_default() += bytes;
            }
            _ => {
                let buckets = BTreeMap::from([(bucket.0, bytes)]);
                state.received.push_back((raft_time::monotonic(), buckets));
            }
        }
    }

    pub(crate) fn report(&self) -> SpaceReport {
        let mut state = self.state.lock();
        state.finished.retain(|(at, _)| at.age() < REPORTED_FOR);
        state.received.retain(|(start, _)| start.age() < RECEIVED_FOR);
        let mut received = BTreeMap::<u64, u64>::new();
        for (bucket, bytes) in state.received.iter().flat_map(|(_, buckets)| buckets) {
            *received.entry(*bucket).or_default() += *bytes;
        }
        let mut received: Vec<_> = received.into_iter().collect();
        received.sort_by_key(|(_, bytes)| Reverse(*bytes));
        let waiting = state.waiting.values().take(MAX_REPORTED);
        let finished = state.finished.iter().map(|(_, demand)| demand);
        SpaceReport {
            demands: waiting.chain(finished).cloned().collect(),
            received_by_bucket: received.into_iter().take(MAX_REPORTED).collect(),
        }
    }
}
