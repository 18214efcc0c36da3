//! The delay proxy between a provider and its clients. It runs inside the provider's listener, so it spends no CPU
//! on copying bytes.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster_tests_provider::{Front, RequestHead, Treatment};

const STALL: Duration = Duration::from_secs(2);

/// How a provider is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Distance {
    /// At once.
    Near,
    /// After 40 ± 20 ms, evenly spread, but of a hundred requests one fails and one stalls for 2 s.
    Far,
    /// After the same delay, but two requests of a hundred stall for 2 s.
    Stalling,
    /// Not at all.
    Away,
}

/// The way to one provider. Its delays are the same in every run.
pub(super) struct Way {
    name: &'static str,
    distance: Mutex<Distance>,
    requests: AtomicU64,
    puts: AtomicU64,
}

impl Way {
    pub(super) fn to(name: &'static str) -> Self {
        Self {
            name,
            distance: Mutex::new(Distance::Near),
            requests: AtomicU64::new(0),
            puts: AtomicU64::new(0),
        }
    }

    /// How many PUT requests have arrived.
    pub(super) fn puts(&self) -> u64 {
        self.puts.load(Ordering::Relaxed)
    }

    pub(super) fn set(&self, distance: Distance) {
        *self.distance.lock().unwrap_or_else(PoisonError::into_inner) = distance;
    }
}

impl Front for Way {
    fn before(&self, request: &RequestHead) -> Treatment {
        if request.method == "PUT" {
            self.puts.fetch_add(1, Ordering::Relaxed);
        }
        let mut hasher = DefaultHasher::new();
        (self.name, self.requests.fetch_add(1, Ordering::Relaxed)).hash(&mut hasher);
        let drawn = hasher.finish();
        match (
            *self.distance.lock().unwrap_or_else(PoisonError::into_inner),
            drawn % 100,
        ) {
            (Distance::Near, _) => Treatment::Pass,
            (Distance::Away, _) | (Distance::Far, 0) => Treatment::error(500, "InternalError"),
            (Distance::Far, 1) | (Distance::Stalling, 0 | 1) => Treatment::Delay(STALL),
            _ => Treatment::Delay(Duration::from_micros(20_000 + drawn / 100 % 40_000)),
        }
    }
}
