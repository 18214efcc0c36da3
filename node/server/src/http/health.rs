//! Liveness and readiness.

use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;

use crate::lifecycle::{Lifecycle, Readiness};

/// The state of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthState {
    /// Starting; cannot serve requests yet.
    Starting,
    /// Serving requests.
    Serving,
    /// Shutting down.
    Stopping,
}

/// Serves health checks without I/O.
#[derive(Clone)]
pub struct Health(Arc<Inner>);

struct Inner {
    state: RwLock<HealthState>,
    lifecycle: OnceLock<Arc<dyn Lifecycle>>,
}

impl Default for Health {
    fn default() -> Self {
        Self(Arc::new(Inner {
            state: RwLock::new(HealthState::Starting),
            lifecycle: OnceLock::new(),
        }))
    }
}

impl Health {
    /// Delegates readiness checks to the assembled node from now on.
    pub(crate) fn assembled(&self, lifecycle: Arc<dyn Lifecycle>) {
        // Only the first one counts; a process assembles once.
        let _ = self.0.lifecycle.set(lifecycle);
        let mut state = self.0.state.write();
        if *state == HealthState::Starting {
            *state = HealthState::Serving;
        }
    }

    pub(super) fn lifecycle(&self) -> Option<&Arc<dyn Lifecycle>> {
        self.0.lifecycle.get()
    }

    /// Marks the process as shutting down.
    pub(crate) fn stopping(&self) {
        *self.0.state.write() = HealthState::Stopping;
    }

    /// The state of the process.
    #[must_use]
    pub fn state(&self) -> HealthState {
        *self.0.state.read()
    }

    /// Whether reads can be served now.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        match (self.state(), self.0.lifecycle.get()) {
            (HealthState::Serving, Some(lifecycle)) => lifecycle.readiness(),
            (HealthState::Stopping, _) => Readiness::NotReady("the process is shutting down"),
            _ => Readiness::NotReady("the process is starting"),
        }
    }
}
