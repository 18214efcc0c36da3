//! How a backend responds to this node: the part of its view that needs no metadata.

use std::sync::atomic::Ordering;
use std::time::Duration;

use node_backend::breaker::Outlook;
use node_planner::{Availability, Health};
use raft_types::BackendId;

use super::attached::Backends;

#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[doc(hidden)]
pub struct Condition {
    pub reads: Health,
    pub writes: Availability,
    /// Whether reads fail, and the last identity check was denied.
    pub refuses_key: bool,
    /// Whether writes keep failing although reads work.
    pub refuses_writes: bool,
    /// Whether it is a slow disk, or the disk of a silent node.
    pub is_slow: bool,
}

impl Condition {
    /// Whether the backend is not known to be down.
    pub fn is_reachable(&self) -> bool {
        self.reads.availability != Availability::Down
    }

    fn down_for(time: Duration) -> Self {
        Self {
            reads: Health {
                availability: Availability::Down,
                away_for: Some(time),
                latency: None,
            },
            writes: Availability::Down,
            refuses_key: false,
            refuses_writes: false,
            is_slow: false,
        }
    }
}

impl Backends {
    /// An unattached backend, or one whose identity does not match, is down. A slow one is at best doubted.
    #[doc(hidden)]
    pub fn condition(&self, id: BackendId) -> Condition {
        let Some(attached) = self.get(id) else {
            return Condition::down_for(self.unattached_for(id));
        };
        let was_denied = attached.was_denied.load(Ordering::Relaxed);
        if let Some(time) = attached.not_ours_for() {
            return Condition {
                refuses_key: was_denied,
                ..Condition::down_for(time)
            };
        }
        let reading = attached.circuit.reading();
        let is_slow = self.is_avoided(id);
        let availability = |outlook: Outlook| match outlook {
            Outlook::Good if !is_slow => Availability::Up,
            Outlook::Good | Outlook::Doubtful => Availability::Doubted,
            Outlook::Bad => Availability::Down,
        };
        Condition {
            reads: Health {
                availability: availability(reading.reads),
                away_for: reading.open_for,
                latency: reading.latency,
            },
            writes: availability(reading.writes),
            refuses_key: was_denied && reading.reads != Outlook::Good,
            refuses_writes: reading.writes == Outlook::Bad && reading.reads != Outlook::Bad,
            is_slow,
        }
    }
}
