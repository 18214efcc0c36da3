//! The server phase, broadcast to all connections.

use std::time::{Duration, Instant};

use tokio::sync::watch;

/// The phases of a server, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Requests are served.
    Serving,
    /// The server is, or just was, at its connection limit. Connections that are only waiting for their client are
    /// evicted, and old ones close after their next response.
    AtCapacity,
    /// Shutdown is imminent. Requests are served, but every response closes its connection, so that closing idle
    /// connections later does not race with a request.
    Stopping,
    /// Running requests finish; idle connections are closed, and those that were just opened after their
    /// first request.
    Draining,
    /// All connections close immediately.
    Closed,
}

/// How long a connection must wait for its client before it can be evicted. Applies to the first byte of a
/// handshake or request, the end of a head, and the next request. A shorter time would disconnect sequential
/// clients between requests, and distant ones during the handshake.
pub(super) const EVICTION_WAIT: Duration = Duration::from_secs(1);

/// The maximum age of a busy connection at the connection limit: long enough to amortize reconnecting, and short
/// enough that continuously active clients cannot starve others.
pub(super) const EVICTION_AGE: Duration = Duration::from_secs(10);

/// How long a draining server waits for the first byte on a new connection. Its request is probably in transit and
/// would be lost by closing.
pub(super) const FIRST_REQUEST_GRACE: Duration = Duration::from_secs(1);

/// The interval between eviction rounds.
pub(super) const EVICTION_INTERVAL: Duration = Duration::from_millis(500);

/// Sets the phase of a server.
#[derive(Debug)]
pub(super) struct Phases {
    current: watch::Sender<Phase>,
}

impl Phases {
    pub(super) fn new() -> Self {
        Self {
            current: watch::Sender::new(Phase::Serving),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Phase> {
        self.current.subscribe()
    }

    pub(super) fn current(&self) -> Phase {
        *self.current.borrow()
    }

    /// Advances to `phase`. Shutdown phases never go backwards.
    pub(super) fn advance(&self, phase: Phase) {
        self.current.send_if_modified(|current| {
            let forward = rank(phase) > rank(*current);
            if forward {
                *current = phase;
            }
            forward
        });
    }

    /// Starts an eviction round on every call. Has no effect during shutdown.
    pub(super) fn evict(&self) {
        self.current.send_if_modified(|current| {
            let serving = rank(*current) == 0;
            if serving {
                *current = Phase::AtCapacity;
            }
            serving
        });
    }

    /// Ends eviction, because connection slots are free again.
    pub(super) fn stop_evicting(&self) {
        self.current.send_if_modified(|current| {
            let at_capacity = *current == Phase::AtCapacity;
            if at_capacity {
                *current = Phase::Serving;
            }
            at_capacity
        });
    }
}

impl Phase {
    /// Whether a connection of this age closes after its next response.
    pub(super) fn closes_after_response(self, age: impl FnOnce() -> Duration) -> bool {
        match self {
            Self::Serving => false,
            Self::AtCapacity => age() >= EVICTION_AGE,
            Self::Stopping | Self::Draining | Self::Closed => true,
        }
    }
}

fn rank(phase: Phase) -> u8 {
    match phase {
        Phase::Serving | Phase::AtCapacity => 0,
        Phase::Stopping => 1,
        Phase::Draining => 2,
        Phase::Closed => 3,
    }
}

/// The deadline `limit` after `start`.
pub(super) fn after(start: Instant, limit: Duration) -> Instant {
    // A limit that overflows means no limit, for which a day is enough.
    start
        .checked_add(limit)
        .unwrap_or_else(|| start + Duration::from_secs(86_400))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phase_decides_keep_alive() {
        let young = EVICTION_AGE / 2;
        let old = EVICTION_AGE;
        for (phase, ends) in [
            (Phase::Serving, [false, false]),
            (Phase::AtCapacity, [false, true]),
            (Phase::Stopping, [true, true]),
            (Phase::Draining, [true, true]),
        ] {
            let found = [young, old].map(|age| phase.closes_after_response(|| age));
            assert_eq!(found, ends, "{phase:?}");
        }
    }

    #[test]
    fn shutdown_phases_never_go_back() {
        let phases = Phases::new();
        phases.evict();
        assert_eq!(phases.current(), Phase::AtCapacity);
        phases.stop_evicting();
        assert_eq!(phases.current(), Phase::Serving);
        phases.advance(Phase::Draining);
        for earlier in [Phase::Stopping, Phase::Serving] {
            phases.advance(earlier);
            assert_eq!(phases.current(), Phase::Draining);
        }
        phases.evict();
        phases.stop_evicting();
        assert_eq!(phases.current(), Phase::Draining);
        phases.advance(Phase::Closed);
        assert_eq!(phases.current(), Phase::Closed);
    }
}
