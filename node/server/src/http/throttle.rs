//! Limits how often a client can try a password.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_time::Age as _;

const MAX_CLIENTS: usize = 10_000;

/// Blocks a client for the rest of a window once it has failed too often within it.
#[derive(Debug)]
pub struct Throttle {
    max_failures: u32,
    window: Duration,
    /// The start of each client's window, and its failures since.
    failures: Mutex<HashMap<IpAddr, (Instant, u32)>>,
}

impl Throttle {
    /// Allows each client `max_failures` per `window`.
    #[must_use]
    pub fn new(max_failures: u32, window: Duration) -> Self {
        Self {
            max_failures,
            window,
            failures: Mutex::default(),
        }
    }

    /// Whether the client has no attempts left.
    pub fn is_blocked(&self, client: IpAddr) -> bool {
        let recent =
            |(since, count): &(Instant, u32)| since.age() < self.window && *count >= self.max_failures;
        self.failures.lock().get(&client).is_some_and(recent)
    }

    /// Counts a failure.
    pub fn fail(&self, client: IpAddr) {
        let mut failures = self.failures.lock();
        if failures.len() >= MAX_CLIENTS {
            failures.clear();
        }
        let recent = failures
            .get(&client)
            .filter(|(since, _)| since.age() < self.window);
        let (since, count) = recent.copied().unwrap_or((raft_time::monotonic(), 0));
        failures.insert(client, (since, count + 1));
    }
}
