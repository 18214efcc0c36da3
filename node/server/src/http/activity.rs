//! Tracks the state of a connection and the deadline for that state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_time::Age as _;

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
    state: Mutex<ConnectionState>,
    timeouts: IdleTimeouts,
    multiplexing: Multiplexing,
    /// The last request was answered without being read to its end.
    unread: AtomicBool,
}

/// A connection with no request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientWait {
    pub(super) since: Instant,
    pub(super) until: Instant,
    pub(super) timeout_kind: TimeoutKind,
}

/// The timeout that closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeoutKind {
    /// No request arrived.
    Idle,
    /// A request head was not completed.
    Head,
}

impl Activity {
    /// A new connection is expected to send a request, so it starts with the head timeout.
    pub(super) fn new(timeouts: IdleTimeouts, multiplexing: Multiplexing) -> Arc<Self> {
        let opened = raft_time::monotonic();
        Arc::new(Self {
            opened,
            state: Mutex::new(ConnectionState::New(opened)),
            timeouts,
            multiplexing,
            unread: AtomicBool::new(false),
        })
    }

    /// Bytes arrived.
    pub(super) fn received(&self) {
        if self.multiplexing == Multiplexing::Streams {
            return;
        }
        let mut state = self.state.lock();
        match *state {
            ConnectionState::New(since) => *state = ConnectionState::Head(since),
            ConnectionState::Idle(_) => *state = ConnectionState::Head(raft_time::monotonic()),
            ConnectionState::Head(_) | ConnectionState::Busy(_) => {}
        }
    }

    /// A request begins; it ends when the returned value is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> InFlight {
        self.unread.store(false, Ordering::Relaxed);
        let mut state = self.state.lock();
        *state = match *state {
            ConnectionState::Busy(requests) => ConnectionState::Busy(requests + 1),
            ConnectionState::New(_) | ConnectionState::Idle(_) | ConnectionState::Head(_) => {
                ConnectionState::Busy(1)
            }
        };
        InFlight {
            activity: Arc::clone(self),
        }
    }

    /// A blocked write has gone on. The end of a response can still be buffered when its request has ended.
    pub(super) fn drained(&self) {
        if let ConnectionState::Idle(since) = &mut *self.state.lock() {
            *since = raft_time::monotonic();
        }
    }

    /// The request is answered, and its client may still be sending its body.
    pub(super) fn leave_unread(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    /// Whether the client may still be sending data that will be ignored: an unread body, or the rest of a rejected
    /// head.
    pub(super) fn has_unread_input(&self) -> bool {
        let refused_head = || matches!(*self.state.lock(), ConnectionState::Head(_));
        self.multiplexing == Multiplexing::None && (self.unread.load(Ordering::Relaxed) || refused_head())
    }

    /// The start, deadline and timeout kind of the current wait for the client. `None` while a request is in
    /// flight.
    pub(super) fn client_wait(&self) -> Option<ClientWait> {
        match *self.state.lock() {
            ConnectionState::Idle(since) => Some(ClientWait {
                since,
                until: after(since, self.timeouts.idle),
                timeout_kind: TimeoutKind::Idle,
            }),
            ConnectionState::New(since) | ConnectionState::Head(since) => Some(ClientWait {
                since,
                until: after(since, self.timeouts.head),
                timeout_kind: TimeoutKind::Head,
            }),
            ConnectionState::Busy(_) => None,
        }
    }

    /// The timeout that has expired if waits for the client are limited to `limit`.
    pub(super) fn expired_after(&self, limit: Duration) -> Option<TimeoutKind> {
        let client_wait = self.client_wait()?;
        (client_wait.since.age() >= limit).then_some(client_wait.timeout_kind)
    }

    /// Whether the connection has received no bytes yet.
    pub(super) fn is_new(&self) -> bool {
        matches!(*self.state.lock(), ConnectionState::New(_))
    }

    /// The time since the connection was opened.
    pub(super) fn age(&self) -> Duration {
        self.opened.age()
    }
}

/// Guard for a request whose response is not complete.
#[derive(Debug)]
pub(super) struct InFlight {
    activity: Arc<Activity>,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.activity.state.lock();
        *state = match *state {
            ConnectionState::Busy(requests) if requests > 1 => ConnectionState::Busy(requests - 1),
            _ => ConnectionState::Idle(raft_time::monotonic()),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUTS: IdleTimeouts = IdleTimeouts {
        head: Duration::from_secs(10),
        idle: Duration::from_secs(120),
    };

    fn timeout_kind(activity: &Activity) -> Option<TimeoutKind> {
        activity.client_wait().map(|client_wait| client_wait.timeout_kind)
    }

    #[test]
    fn a_connection_waits_for_a_head_then_answers_then_is_idle() {
        let activity = Activity::new(TIMEOUTS, Multiplexing::None);
        assert_eq!(timeout_kind(&activity), Some(TimeoutKind::Head));
        let request = activity.begin();
        assert_eq!(timeout_kind(&activity), None);
        activity.received();
        assert_eq!(timeout_kind(&activity), None, "bytes of a body are no head");
        drop(request);
        assert_eq!(timeout_kind(&activity), Some(TimeoutKind::Idle));
        activity.received();
        assert_eq!(timeout_kind(&activity), Some(TimeoutKind::Head));
    }

    #[test]
    fn unread_input_resets_on_next_request() {
        let activity = Activity::new(TIMEOUTS, Multiplexing::None);
        assert!(!activity.has_unread_input(), "nothing came");
        activity.received();
        assert!(activity.has_unread_input(), "a head that never became a request");
        let request = activity.begin();
        assert!(!activity.has_unread_input());
        activity.leave_unread();
        drop(request);
        assert!(activity.has_unread_input());
        drop(activity.begin());
        assert!(!activity.has_unread_input());
        let streams = Activity::new(TIMEOUTS, Multiplexing::Streams);
        streams.leave_unread();
        assert!(!streams.has_unread_input(), "streams are ended one by one");
    }

    #[test]
    fn further_bytes_of_a_head_do_not_prolong_it() {
        let activity = Activity::new(TIMEOUTS, Multiplexing::None);
        drop(activity.begin());
        activity.received();
        let first = activity.client_wait().unwrap().until;
        activity.received();
        assert_eq!(activity.client_wait().unwrap().until, first);
    }

    #[test]
    fn http2_bytes_do_not_start_head_timeout() {
        let activity = Activity::new(TIMEOUTS, Multiplexing::Streams);
        let one = activity.begin();
        let two = activity.begin();
        drop(one);
        assert_eq!(timeout_kind(&activity), None);
        drop(two);
        activity.received();
        assert_eq!(timeout_kind(&activity), Some(TimeoutKind::Idle));
        assert_eq!(activity.expired_after(Duration::from_secs(60)), None);
        assert_eq!(activity.expired_after(Duration::ZERO), Some(TimeoutKind::Idle));
    }

    #[test]
    fn only_waits_for_the_client_time_out() {
        let activity = Activity::new(TIMEOUTS, Multiplexing::None);
        assert_eq!(activity.expired_after(Duration::ZERO), Some(TimeoutKind::Head));
        activity.received();
        assert_eq!(activity.expired_after(Duration::ZERO), Some(TimeoutKind::Head));
        let request = activity.begin();
        assert_eq!(activity.expired_after(Duration::ZERO), None);
        drop(request);
        assert_eq!(activity.expired_after(Duration::ZERO), Some(TimeoutKind::Idle));
        assert_eq!(activity.expired_after(TIMEOUTS.head), None);
    }
}
