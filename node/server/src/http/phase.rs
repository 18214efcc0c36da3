//! The server phase, broadcast to all connections.

use std::time::{Duration, Instant};

use tokio::sync::watch;

/// The phases of a server, in the order in which they come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Requests are served.
    Serving,
    /// Every place is taken, or was a moment ago: connections that wait for nothing but their client make
    /// room, and those that have had a place for a while give it up after their next answer.
    Crowded,
    /// The process will stop: requests are served, and every answer ends its connection, so that
    /// nothing is in flight on an idle one when it is closed.
    Leaving,
    /// Running requests finish; idle connections are closed, and those that were just opened after their
    /// first request.
    Draining,
    /// Everything ends now.
    Over,
}

/// How long a connection must have waited for its client to make room for another: for the first byte of
/// its handshake or request, the last one of its head, or the next request. Shorter and clients that send
/// one request after the other would be cut off between two of them, and distant ones in their handshake.
pub(super) const CROWDED_WAIT: Duration = Duration::from_secs(1);

/// How long a connection keeps its place among answers while others wait for one: long enough that
/// opening another costs nothing beside its requests, short enough that a crowd of clients which never
/// pause lets others in.
pub(super) const CROWDED_AGE: Duration = Duration::from_secs(10);

/// How long a connection that was just opened may take for the first byte of its request when the server
/// drains: it was opened for that, and closing it would lose what is on its way.
pub(super) const NEWCOMER_WAIT: Duration = Duration::from_secs(1);

/// How often connections are asked to make room.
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

    /// Goes on to `phase`; never back to an earlier one of those that lead to the end.
    pub(super) fn advance(&self, phase: Phase) {
        self.current.send_if_modified(|current| {
            let forward = rank(phase) > rank(*current);
            if forward {
                *current = phase;
            }
            forward
        });
    }

    /// Asks connections to make room, each time anew; means nothing once the server ends.
    pub(super) fn crowd(&self) {
        self.current.send_if_modified(|current| {
            let serving = rank(*current) == 0;
            if serving {
                *current = Phase::Crowded;
            }
            serving
        });
    }

    /// There is room again.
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
    /// Whether a connection that was opened so long ago ends with its next answer.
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

/// When something next is due.
pub(super) fn after(start: Instant, limit: Duration) -> Instant {
    // A limit that cannot be added is no limit; a day is as good.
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
