//! A hook in a provider's listener that counts its PUTs, and can imitate an outage.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use cluster_tests_provider::{Front, RequestHead, Treatment};

#[derive(Default)]
pub(super) struct Gate {
    is_down: AtomicBool,
    puts: AtomicU64,
}

impl Gate {
    /// How many PUT requests have arrived.
    pub(super) fn puts(&self) -> u64 {
        self.puts.load(Ordering::Relaxed)
    }

    /// While the provider is down, every request fails with 500.
    pub(super) fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Relaxed);
    }
}

impl Front for Gate {
    fn before(&self, request: &RequestHead) -> Treatment {
        if request.method == "PUT" {
            self.puts.fetch_add(1, Ordering::Relaxed);
        }
        if self.is_down.load(Ordering::Relaxed) {
            return Treatment::error(500, "InternalError");
        }
        Treatment::Pass
    }
}
