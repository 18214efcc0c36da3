//! Runs transfers of simulated length through the extra slots, beside five regular ones.

use std::cell::Cell;

use futures_util::future::join_all;
use node_common::BackgroundSettings;
use tokio::time::{sleep, timeout};

use super::window::MAX_SIZE;
use super::*;

const REGULAR: usize = 5;

/// A GET, a PUT and a HEAD at a round trip of 200 ms.
const COPY: Duration = Duration::from_millis(600);

struct Node {
    slots: ExtraSlots,
    regular: Semaphore,
    backends: Backends,
    budget: BodyBudget,
    transfer: SmallTransfer,
}

#[derive(Debug, Default)]
struct Counts {
    in_flight: Cell<usize>,
    peak: Cell<usize>,
    copied: Cell<usize>,
    failed: Cell<usize>,
}

impl Node {
    fn new(bytes: u64, body_memory: u64) -> Self {
        Self {
            slots: ExtraSlots::default(),
            regular: Semaphore::new(REGULAR),
            backends: Backends::default(),
            budget: BodyBudget::new(BodyMemory::new(body_memory)),
            transfer: SmallTransfer {
                providers: vec![BackendId(1)],
                store: None,
                bytes,
                working_memory: 0,
            },
        }
    }

    /// Copies of 4 KiB, with the body memory of the smallest node.
    fn small() -> Self {
        Self::new(4 << 10, 48 << 20)
    }

    /// Copies for `seconds`. `provider` maps the transfers in flight to the time that one more takes; `None` fails it.
    async fn run(&self, seconds: u64, provider: impl Fn(usize) -> Option<Duration>) -> Counts {
        let counts = Counts::default();
        let tasks = (0..300).map(async |_| {
            loop {
                self.copy(&counts, &provider).await;
            }
        });
        let _ = timeout(Duration::from_secs(seconds), join_all(tasks)).await;
        assert_eq!(self.budget.in_use(), 0, "a cancelled transfer kept its memory");
        counts
    }

    async fn copy(&self, counts: &Counts, provider: &impl Fn(usize) -> Option<Duration>) {
        let _slots = tokio::select! {
            biased;
            permit = self.regular.acquire() => (permit.ok(), None),
            slot = self.slots.acquire(&self.transfer, &self.backends, &self.budget) => (None, Some(slot)),
        };
        let in_flight = counts.in_flight.get() + 1;
        counts.in_flight.set(in_flight);
        counts.peak.set(counts.peak.get().max(in_flight));
        let took = provider(in_flight);
        sleep(took.unwrap_or(COPY)).await;
        counts.in_flight.set(counts.in_flight.get() - 1);
        if let Some(took) = took {
            counts.copied.set(counts.copied.get() + 1);
            self.slots.record_success(&self.transfer, took);
        } else {
            counts.failed.set(counts.failed.get() + 1);
            self.slots.record_failure(&self.transfer);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_provider_gets_a_full_window() {
    let counts = Node::small().run(10, |_| Some(COPY)).await;
    assert_eq!(counts.peak.get(), REGULAR + MAX_SIZE);
    assert!(counts.copied.get() > 10 * 250, "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn memory_bounds_the_transfers() {
    // 16 MiB hold 51 transfers of 320 KiB, and half of the body memory is left to clients.
    for (body_memory, extra) in [(1 << 30, 51), (16 << 20, 25), (512 << 10, 0)] {
        let counts = Node::new(LARGEST, body_memory).run(5, |_| Some(COPY)).await;
        assert_eq!(counts.peak.get(), REGULAR + extra, "with {body_memory} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn active_clients_limit_the_rate() {
    let node = Node::small();
    let background = BackgroundSettings {
        share: 0.6,
        ..BackgroundSettings::default()
    };
    node.backends.pace().configure(background);
    node.backends.pace().set_clients_active(true);
    // An off-site copy and its pause must keep up with 50 writes a second.
    let distant = node.run(10, |_| Some(Duration::from_secs(1))).await;
    assert!(
        (10 * 100..10 * 150).contains(&distant.copied.get()),
        "{distant:?}"
    );

    let nearby = node.run(1, |_| Some(Duration::from_millis(10))).await;
    assert!(nearby.peak.get() <= REGULAR + 2, "{nearby:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dead_provider_gets_no_extra_transfers() {
    let node = Node::small();
    assert_eq!(node.run(5, |_| None).await.peak.get(), REGULAR);

    // It fails while the window is open: one round of failures closes it.
    let node = Node::small();
    node.run(5, |_| Some(COPY)).await;
    node.run(2, |_| None).await;
    assert_eq!(node.run(5, |_| None).await.peak.get(), REGULAR);
}

#[tokio::test(start_paused = true)]
async fn a_throttling_provider_gets_few_excess_transfers() {
    let node = Node::small();
    let provider = |in_flight: usize| (in_flight <= 30).then_some(COPY);
    node.run(5, provider).await;
    let counts = node.run(60, provider).await;
    assert!(counts.peak.get() < 45, "{counts:?}");
    assert!(counts.failed.get() * 10 < counts.copied.get(), "{counts:?}");
    assert!(counts.copied.get() > 2 * REGULAR * 100, "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_narrow_link_keeps_a_short_queue() {
    let node = Node::small();
    // The link carries ten transfers a second.
    let provider = |in_flight: usize| Some(Duration::from_millis(100) * in_flight as u32);
    node.run(30, provider).await;
    let counts = node.run(60, provider).await;
    assert!(counts.peak.get() < 30, "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn an_unused_window_closes() {
    let node = Node::small();
    node.run(5, |_| Some(COPY)).await;
    sleep(Duration::from_secs(31)).await;
    assert_eq!(node.slots.window(&node.transfer), 0);
    node.slots.record_success(&node.transfer, COPY);
    assert_eq!(node.slots.window(&node.transfer), 7);
}

#[tokio::test(start_paused = true)]
async fn a_nearby_provider_delays_no_later_transfers() {
    let node = Node::small();
    let background = BackgroundSettings {
        share: 0.6,
        ..BackgroundSettings::default()
    };
    node.backends.pace().configure(background);
    node.backends.pace().set_clients_active(true);
    node.run(5, |_| Some(Duration::from_millis(5))).await;
    let distant = node.run(3, |_| Some(COPY)).await;
    assert!(distant.peak.get() > 10 * REGULAR, "{distant:?}");
}

#[tokio::test(start_paused = true)]
async fn cancelled_waiters_without_a_backlog_do_not_delay_repair() {
    let node = Node::small();
    let background = BackgroundSettings {
        share: 0.6,
        ..BackgroundSettings::default()
    };
    node.backends.pace().configure(background);
    node.backends.pace().set_clients_active(true);
    let nearby = SmallTransfer {
        providers: Vec::new(),
        ..node.transfer.clone()
    };
    // A regular slot is free every millisecond.
    let migration = async {
        for _ in 0..4000 {
            let slot = node
                .slots
                .acquire_within(Duration::ZERO, &nearby, &node.backends, &node.budget);
            let _ = timeout(Duration::from_millis(1), slot).await;
        }
    };
    let (repair, ()) = tokio::join!(node.run(4, |_| Some(COPY)), migration);
    assert!(repair.peak.get() > 5 * REGULAR, "{repair:?}");
}

#[tokio::test(start_paused = true)]
async fn working_memory_stays_within_a_quarter_of_the_budget() {
    let mut node = Node::small();
    node.transfer.working_memory = 2 << 20;
    let counts = node.run(5, |_| Some(COPY)).await;
    assert_eq!(counts.peak.get(), REGULAR + 6);
}
