//! Tracks the state of a connection and the deadline for that state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::offers::{Offer, Offers};
use super::phase::after;

/// Timeouts that apply while no request is in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleTimeouts {
    /// From the first byte of a head to its last.
    pub(super) head: Duration,
    /// Between two requests.
    pub(super) idle: Duration,
}

/// Whether a connection carries one request at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Multiplexing {
    /// HTTP/1.1: bytes that arrive between two requests are the head of the next.
    None,
    /// HTTP/2: bytes that arrive between two requests may be anything.
    Streams,
}

/// What a connection is doing.
#[derive(Clone, Copy, Debug)]
enum ConnectionState {
    /// Just opened; no bytes received yet.
    New(Instant),
    /// Waiting for a request since then.
    Idle(Instant),
    /// Receiving a head since then.
    Head(Instant),
    /// Serving this many requests.
    Busy(usize),
}

/// Shared by the socket, the service and the responses of one connection.
#[derive(Debug)]
pub(super) struct Activity {
    opened: Instant,
    doing: Mutex<ConnectionState>,
    patience: IdleTimeouts,
    multiplexing: Multiplexing,
    /// The last request was answered without being read to its end.
    unread: AtomicBool,
    /// Stall tracking for HTTP/2 streams. `None` for HTTP/1.1, where the socket detects stalls.
    offers: Option<Arc<Offers>>,
}

/// A connection with no request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quiet {
    pub(super) since: Instant,
    pub(super) until: Instant,
    pub(super) overdue: Overdue,
}

/// The timeout that closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overdue {
    /// No request arrived.
    Idle,
    /// A request head was not completed.
    Head,
}

impl Activity {
    /// A new connection is expected to send a request, so it starts with the head timeout.
    pub(super) fn new(patience: IdleTimeouts, multiplexing: Multiplexing) -> Arc<Self> {
        let opened = Instant::now();
        Arc::new(Self {
            opened,
            doing: Mutex::new(ConnectionState::New(opened)),
            patience,
            multiplexing,
            unread: AtomicBool::new(false),
            offers: match multiplexing {
                Multiplexing::None => None,
                Multiplexing::Streams => Some(Arc::default()),
            },
        })
    }

    /// Bytes arrived.
    pub(super) fn received(&self) {
        if self.multiplexing == Multiplexing::Streams {
            return;
        }
        let mut doing = self.doing.lock();
        match *doing {
            ConnectionState::New(since) => *doing = ConnectionState::Head(since),
            ConnectionState::Idle(_) => *doing = ConnectionState::Head(Instant::now()),
            ConnectionState::Head(_) | ConnectionState::Busy(_) => {}
        }
    }

    /// A request begins; it ends when the returned value is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> InFlight {
        self.unread.store(false, Ordering::Relaxed);
        let mut doing = self.doing.lock();
        *doing = match *doing {
            ConnectionState::Busy(requests) => ConnectionState::Busy(requests + 1),
            ConnectionState::New(_) | ConnectionState::Idle(_) | ConnectionState::Head(_) => {
                ConnectionState::Busy(1)
            }
        };
        InFlight {
            activity: Arc::clone(self),
            offer: self.offers.as_ref().map(Offers::begin),
        }
    }

    /// When the oldest response chunk started waiting for the client to read it.
    pub(super) fn untaken_since(&self) -> Option<Instant> {
        self.offers.as_ref()?.oldest()
    }

    /// The request is answered, and its client may still be sending its body.
    pub(super) fn leave_unread(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    /// Whether the client may still be sending data that will be ignored: an unread body, or the rest of a rejected
    /// head.
    pub(super) fn owes_reading(&self) -> bool {
        let refused_head = || matches!(*self.doing.lock(), ConnectionState::Head(_));
        self.multiplexing == Multiplexing::None && (self.unread.load(Ordering::Relaxed) || refused_head())
    }

    /// The start, deadline and timeout kind of the current wait for the client. `None` while a request is in
    /// flight.
    pub(super) fn quiet(&self) -> Option<Quiet> {
        match *self.doing.lock() {
            ConnectionState::Idle(since) => Some(Quiet {
                since,
                until: after(since, self.patience.idle),
                overdue: Overdue::Idle,
            }),
            ConnectionState::New(since) | ConnectionState::Head(since) => Some(Quiet {
                since,
                until: after(since, self.patience.head),
                overdue: Overdue::Head,
            }),
            ConnectionState::Busy(_) => None,
        }
    }

    /// The timeout that has expired if waits for the client are limited to `limit`.
    pub(super) fn overdue_after(&self, limit: Duration) -> Option<Overdue> {
        let quiet = self.quiet()?;
        (quiet.since.elapsed() >= limit).then_some(quiet.overdue)
    }

    /// Whether the connection has received no bytes yet.
    pub(super) fn is_new(&self) -> bool {
        matches!(*self.doing.lock(), ConnectionState::New(_))
    }

    /// The time since the connection was opened.
    pub(super) fn age(&self) -> Duration {
        self.opened.elapsed()
    }
}

/// Guard for a request whose response is not complete.
#[derive(Debug)]
pub(super) struct InFlight {
    activity: Arc<Activity>,
    offer: Option<Offer>,
}

impl InFlight {
    /// Records that a response chunk was passed to the connection.
    pub(super) fn offered(&self) {
        if let Some(offer) = &self.offer {
            offer.made();
        }
    }

    /// Records that the connection polled for the next response chunk.
    pub(super) fn asked(&self) {
        if let Some(offer) = &self.offer {
            offer.taken();
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut doing = self.activity.doing.lock();
        *doing = match *doing {
            ConnectionState::Busy(requests) if requests > 1 => ConnectionState::Busy(requests - 1),
            _ => ConnectionState::Idle(Instant::now()),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: IdleTimeouts = IdleTimeouts {
        head: Duration::from_secs(10),
        idle: Duration::from_secs(120),
    };

    fn overdue(activity: &Activity) -> Option<Overdue> {
        activity.quiet().map(|quiet| quiet.overdue)
    }

    #[test]
    fn a_connection_waits_for_a_head_then_answers_then_is_idle() {
        let activity = Activity::new(PATIENCE, Multiplexing::None);
        assert_eq!(overdue(&activity), Some(Overdue::Head));
        let request = activity.begin();
        assert_eq!(overdue(&activity), None);
        activity.received();
        assert_eq!(overdue(&activity), None, "bytes of a body are no head");
        drop(request);
        assert_eq!(overdue(&activity), Some(Overdue::Idle));
        activity.received();
        assert_eq!(overdue(&activity), Some(Overdue::Head));
    }

    #[test]
    fn what_was_not_read_is_owed_until_the_next_request() {
        let activity = Activity::new(PATIENCE, Multiplexing::None);
        assert!(!activity.owes_reading(), "nothing came");
        activity.received();
        assert!(activity.owes_reading(), "a head that never became a request");
        let request = activity.begin();
        assert!(!activity.owes_reading());
        activity.leave_unread();
        drop(request);
        assert!(activity.owes_reading());
        drop(activity.begin());
        assert!(!activity.owes_reading());
        let streams = Activity::new(PATIENCE, Multiplexing::Streams);
        streams.leave_unread();
        assert!(!streams.owes_reading(), "streams are ended one by one");
    }

    #[test]
    fn further_bytes_of_a_head_do_not_prolong_it() {
        let activity = Activity::new(PATIENCE, Multiplexing::None);
        drop(activity.begin());
        activity.received();
        let first = activity.quiet().unwrap().until;
        activity.received();
        assert_eq!(activity.quiet().unwrap().until, first);
    }

    #[test]
    fn streams_are_counted_and_their_bytes_are_no_heads() {
        let activity = Activity::new(PATIENCE, Multiplexing::Streams);
        let (one, two) = (activity.begin(), activity.begin());
        drop(one);
        assert_eq!(overdue(&activity), None);
        drop(two);
        activity.received();
        assert_eq!(overdue(&activity), Some(Overdue::Idle));
        assert_eq!(activity.overdue_after(Duration::from_secs(60)), None);
        assert_eq!(activity.overdue_after(Duration::ZERO), Some(Overdue::Idle));
    }

    #[test]
    fn who_answers_is_overdue_for_nothing_and_who_waits_for_its_client_is() {
        let activity = Activity::new(PATIENCE, Multiplexing::None);
        assert_eq!(activity.overdue_after(Duration::ZERO), Some(Overdue::Head));
        activity.received();
        assert_eq!(activity.overdue_after(Duration::ZERO), Some(Overdue::Head));
        let request = activity.begin();
        assert_eq!(activity.overdue_after(Duration::ZERO), None);
        drop(request);
        assert_eq!(activity.overdue_after(Duration::ZERO), Some(Overdue::Idle));
        assert_eq!(activity.overdue_after(PATIENCE.head), None);
    }
}
