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
    Crowded,
    /// Shutdown is imminent. Requests are served, but every response closes its connection, so that closing idle
    /// connections later does not race with a request.
    Leaving,
    /// Running requests finish; idle connections are closed, and those that were just opened after their
    /// first request.
    Draining,
    /// All connections close immediately.
    Over,
}

/// How long a connection must wait for its client before it can be evicted. Applies to the first byte of a
/// handshake or request, the end of a head, and the next request. A shorter time would disconnect sequential
/// clients between requests, and distant ones during the handshake.
pub(super) const CROWDED_WAIT: Duration = Duration::from_secs(1);

/// The maximum age of a busy connection at the connection limit: long enough to amortize reconnecting, and short
/// enough that continuously active clients cannot starve others.
pub(super) const CROWDED_AGE: Duration = Duration::from_secs(10);

/// How long a draining server waits for the first byte on a new connection. Its request is probably in transit and
/// would be lost by closing.
pub(super) const NEWCOMER_WAIT: Duration = Duration::from_secs(1);

/// The interval between eviction rounds.
pub(super) const CROWDED_EVERY: Duration = Duration::from_millis(500);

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
    pub(super) fn crowd(&self) {
        self.current.send_if_modified(|current| {
            let serving = rank(*current) == 0;
            if serving {
                *current = Phase::Crowded;
            }
            serving
        });
    }

    /// Ends eviction, because connection slots are free again.
    pub(super) fn relax(&self) {
        self.current.send_if_modified(|current| {
            let crowded = *current == Phase::Crowded;
            if crowded {
                *current = Phase::Serving;
            }
            crowded
        });
    }
}

impl Phase {
    /// Whether a connection of this age closes after its next response.
    pub(super) fn ends_after_answer(self, age: impl FnOnce() -> Duration) -> bool {
        match self {
            Self::Serving => false,
            Self::Crowded => age() >= CROWDED_AGE,
            Self::Leaving | Self::Draining | Self::Over => true,
        }
    }
}

fn rank(phase: Phase) -> u8 {
    match phase {
        Phase::Serving | Phase::Crowded => 0,
        Phase::Leaving => 1,
        Phase::Draining => 2,
        Phase::Over => 3,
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
    fn answers_end_old_connections_in_a_crowd_and_all_once_the_server_leaves() {
        let (young, old) = (CROWDED_AGE / 2, CROWDED_AGE);
        for (phase, ends) in [
            (Phase::Serving, [false, false]),
            (Phase::Crowded, [false, true]),
            (Phase::Leaving, [true, true]),
            (Phase::Draining, [true, true]),
        ] {
            let found = [young, old].map(|age| phase.ends_after_answer(|| age));
            assert_eq!(found, ends, "{phase:?}");
        }
    }

    #[test]
    fn phases_only_go_forward_and_crowding_means_nothing_once_the_server_ends() {
        let phases = Phases::new();
        phases.crowd();
        assert_eq!(phases.current(), Phase::Crowded);
        phases.relax();
        assert_eq!(phases.current(), Phase::Serving);
        phases.advance(Phase::Draining);
        for earlier in [Phase::Leaving, Phase::Serving] {
            phases.advance(earlier);
            assert_eq!(phases.current(), Phase::Draining);
        }
        phases.crowd();
        phases.relax();
        assert_eq!(phases.current(), Phase::Draining);
        phases.advance(Phase::Over);
        assert_eq!(phases.current(), Phase::Over);
    }
}
