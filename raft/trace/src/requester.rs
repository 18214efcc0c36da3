//! The user that a task works for, so that every layer can charge that user's shares.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::futures::TaskLocalFuture;

use crate::shares::{Permit, Shares};

/// A request with a longer body, in either direction, is a transfer. A shorter body fits in its connection's buffers.
const LONGEST_SHORT_BODY: u64 = 256 << 10;

tokio::task_local! {
    static CURRENT: Requester;
}

/// The resource that a refused request lacked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exhausted {
    /// A connection to the S3 listener.
    Connections,
    /// A slot for a concurrent request.
    RequestSlots,
    /// Memory to buffer a signed chunk until it is verified.
    SignedChunks,
}

/// One client request. The default stands for work without a client, which has no share.
#[derive(Clone, Debug, Default)]
pub struct Requester(Option<Arc<Mutex<State>>>);

#[derive(Debug, Default)]
struct State {
    connections: Option<Arc<Shares>>,
    request_slots: Option<Arc<Shares>>,
    admission_wait: Duration,
    user: Option<Arc<str>>,
    is_transfer: bool,
    permits: [Option<Permit>; 2],
    refusal: Option<Exhausted>,
}

impl State {
    /// Takes a connection and a request slot from the user's shares, or neither.
    fn begin_transfer(&mut self) -> Result<(), Exhausted> {
        if let Some(user) = &self.user {
            let take = |shares: Option<&Shares>, resource: Exhausted| {
                shares
                    .map(|shares| shares.try_take_one(user).ok_or(resource))
                    .transpose()
            };
            let connection = take(self.connections.as_deref(), Exhausted::Connections)?;
            let slot = take(self.request_slots.as_deref(), Exhausted::RequestSlots)?;
            self.permits = [connection, slot];
        }
        self.is_transfer = true;
        Ok(())
    }
}

impl Requester {
    /// A request that a listener with these `connections` has admitted after `admission_wait`.
    pub fn new(connections: Option<Arc<Shares>>, admission_wait: Duration) -> Self {
        Self(Some(Arc::new(Mutex::new(State {
            connections,
            admission_wait,
            ..State::default()
        }))))
    }

    /// The requester of the running task, or the default outside a scope.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Makes this the current requester while `work` is polled.
    pub fn scope<F: Future>(self, work: F) -> TaskLocalFuture<Self, F> {
        CURRENT.scope(self, work)
    }

    /// Makes this the current requester while `step` runs.
    pub fn sync_scope<T>(self, step: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self, step)
    }

    fn with<T: Default>(&self, access: impl FnOnce(&mut State) -> T) -> T {
        match &self.0 {
            Some(state) => access(&mut state.lock()),
            None => T::default(),
        }
    }

    /// How long the request has waited for admission.
    pub fn admission_wait(&self) -> Duration {
        self.with(|state| state.admission_wait)
    }

    /// Names the limit on requests in flight that this request counts against.
    pub fn set_request_slots(&self, slots: Arc<Shares>) {
        self.with(|state| state.request_slots = Some(slots));
    }

    /// The user must be authenticated, or a client could use up another's share.
    pub fn set_user(&self, user: Arc<str>) {
        self.with(|state| state.user = Some(user));
    }

    /// The user that is charged, if it is known.
    pub fn user(&self) -> Option<Arc<str>> {
        self.with(|state| state.user.clone())
    }

    /// The user, if the request is a transfer.
    pub fn transferring_user(&self) -> Option<Arc<str>> {
        self.with(|state| state.user.clone().filter(|_| state.is_transfer))
    }

    /// Declares a body whose pace the client sets, and returns whether it may run. A long one takes a connection and a
    /// request slot from the user's shares, once per request. It never waits, because it would hold both meanwhile.
    #[must_use]
    pub fn admit_body(&self, length: u64) -> bool {
        let Some(state) = self.0.as_ref().filter(|_| length > LONGEST_SHORT_BODY) else {
            return true;
        };
        let mut state = state.lock();
        if !state.is_transfer
            && let Err(resource) = state.begin_transfer()
        {
            state.refusal = Some(resource);
        }
        state.is_transfer
    }

    /// Records why the request is about to fail, for its response.
    pub fn refuse(&self, resource: Exhausted) {
        self.with(|state| state.refusal = Some(resource));
    }

    /// The resource that the request was refused, if any.
    pub fn refusal(&self) -> Option<Exhausted> {
        self.with(|state| state.refusal)
    }

    /// Returns the connection and the request slot to their shares. Tasks of the request may run on.
    pub fn finish(&self) {
        self.with(|state| state.permits = [None, None]);
    }
}
