//! Records client operations as they happen.

use std::collections::BTreeSet;
use std::ops::{AddAssign, Range};
use std::slice;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::watch;

use crate::history::{Call, Condition, History, Mark, Moment, Operation, Outcome, Reply, Values};

/// The pen of all clients of a run; clones write into one history.
#[derive(Debug, Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    begun: Instant,
    log: Mutex<Log>,
    values: Values,
    progress: watch::Sender<Progress>,
}

#[derive(Debug, Default)]
struct Log {
    operations: Vec<Operation>,
    marks: Vec<Mark>,
    last: Option<Moment>,
    /// When what is neither answered nor given up was sent.
    in_flight: BTreeSet<Moment>,
    lost: Vec<Lost>,
}

/// Requests that are over. One LIST is one of them, however many keys it speaks of.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Requests {
    /// Those that got a clear answer.
    pub answered: u64,
    /// Those that got none: what became of them is unknown.
    pub lost: u64,
}

/// A request that ended without a clear answer.
#[derive(Debug, Clone, Copy)]
struct Lost {
    invoked: Moment,
    ended: Moment,
}

/// What can be waited for.
#[derive(Debug, Default)]
struct Progress {
    requests: Requests,
    oldest_in_flight: Option<Moment>,
}

/// A request that was sent. Dropped without a reply, its outcome stays unknown for ever.
#[derive(Debug)]
pub struct Invocation {
    shared: Arc<Shared>,
    invoked: Moment,
    /// What it asks of each of its keys.
    operations: Range<usize>,
    is_answered: bool,
}

impl Default for Recorder {
    fn default() -> Self {
        Self::new()
    }
}

impl Recorder {
    /// Begins a history.
    pub fn new() -> Self {
        Self {
            shared: Arc::new(Shared {
                begun: Instant::now(),
                log: Mutex::default(),
                values: Values::new(),
                progress: watch::Sender::default(),
            }),
        }
    }

    /// Whether the request that this operation began got no clear response.
    pub fn was_lost(&self, operation: &Operation) -> bool {
        let log = self.shared.log();
        log.lost.iter().any(|lost| lost.invoked == operation.invoked)
    }

    /// The values of this history.
    pub fn values(&self) -> &Values {
        &self.shared.values
    }

    /// Writes down that a request about one key is about to be sent.
    pub fn invoke(&self, client: &Arc<str>, key: &Arc<str>, call: Call, only_if: Condition) -> Invocation {
        self.invoke_on_all(client, slice::from_ref(key), call, only_if)
    }

    /// The same of one request about all of these keys.
    pub fn invoke_on_all(
        &self,
        client: &Arc<str>,
        keys: &[Arc<str>],
        call: Call,
        only_if: Condition,
    ) -> Invocation {
        self.invoke_each(client, keys.iter().map(|key| (key, call, only_if)))
    }

    /// The same for one request that does something different to each key.
    pub fn invoke_each<'k>(
        &self,
        client: &Arc<str>,
        calls: impl IntoIterator<Item = (&'k Arc<str>, Call, Condition)>,
    ) -> Invocation {
        let mut log = self.shared.log();
        let invoked = log.now(self.shared.begun);
        let first = log.operations.len();
        log.in_flight.insert(invoked);
        for (number, (key, call, only_if)) in calls.into_iter().enumerate() {
            let invoked = if number == 0 {
                invoked
            } else {
                log.now(self.shared.begun)
            };
            log.operations.push(Operation {
                client: Arc::clone(client),
                key: Arc::clone(key),
                call,
                only_if,
                invoked,
                outcome: Outcome::Unknown,
            });
        }
        self.shared.tell(&log, Requests::default());
        Invocation {
            shared: Arc::clone(&self.shared),
            invoked,
            operations: first..log.operations.len(),
            is_answered: false,
        }
    }

    /// Writes down something that is no operation: a fault that begins or ends. With when it was.
    pub fn mark(&self, text: &str) -> Moment {
        let mut log = self.shared.log();
        let at = log.now(self.shared.begun);
        let text = Arc::from(text);
        log.marks.push(Mark { at, text });
        at
    }

    /// Requests sent and neither answered nor given up.
    pub fn in_flight(&self) -> usize {
        self.shared.log().in_flight.len()
    }

    /// Requests that were in flight at this moment and never got a clear answer: what a fault that
    /// struck then has met.
    pub fn lost_at(&self, moment: Moment) -> usize {
        let log = self.shared.log();
        let met = log
            .lost
            .iter()
            .rev()
            .filter(|lost| lost.invoked < moment && moment < lost.ended);
        met.count()
    }

    /// Requests that are over.
    pub fn requests(&self) -> Requests {
        self.shared.progress.borrow().requests
    }

    /// Waits until this many requests have got a clear answer.
    pub async fn until_answered(&self, count: u64) {
        self.until(|progress| progress.requests.answered >= count).await;
    }

    /// Waits until what was sent before this moment is answered or given up.
    pub async fn until_over(&self, moment: Moment) {
        self.until(|progress| progress.oldest_in_flight.is_none_or(|oldest| oldest > moment))
            .await;
    }

    /// What was written down so far.
    pub fn history(&self) -> History {
        let log = self.shared.log();
        History::new(log.operations.clone()).with_marks(log.marks.clone())
    }

    async fn until(&self, condition: impl FnMut(&Progress) -> bool) {
        let mut progress = self.shared.progress.subscribe();
        // The sender lives as long as this recorder, so the wait ends by the condition alone.
        let _ = progress.wait_for(condition).await;
    }
}

impl Invocation {
    /// Writes down a clear answer, which is there as a whole.
    pub fn replied(self, reply: Reply) {
        self.replied_of_each([reply]);
    }

    /// Records that the request certainly wrote nothing. Its writes become reads without an outcome, which constrain no
    /// order.
    pub fn wrote_nothing(&self) {
        for operation in &mut self.shared.log().operations[self.operations.clone()] {
            if operation.writes().is_some() {
                operation.call = Call::Head;
            }
        }
    }

    /// Records a response that does not say whether the condition held. The outcome stays unknown.
    pub fn replied_inconclusively(self) {
        self.replied_of_each([]);
    }

    /// The same of a request about several keys: what its answer says of each of them, in their order.
    pub fn replied_of_each(mut self, replies: impl IntoIterator<Item = Reply>) {
        let mut log = self.shared.log();
        for (operation, reply) in self.operations.clone().zip(replies) {
            let at = log.now(self.shared.begun);
            log.operations[operation].outcome = Outcome::Replied { at, reply };
        }
        drop(log);
        self.is_answered = true;
    }
}

impl Drop for Invocation {
    fn drop(&mut self) {
        let mut log = self.shared.log();
        log.in_flight.remove(&self.invoked);
        if !self.is_answered {
            let ended = log.now(self.shared.begun);
            log.lost.push(Lost {
                invoked: self.invoked,
                ended,
            });
        }
        let over = Requests {
            answered: u64::from(self.is_answered),
            lost: u64::from(!self.is_answered),
        };
        self.shared.tell(&log, over);
    }
}

impl AddAssign for Requests {
    fn add_assign(&mut self, other: Self) {
        self.answered += other.answered;
        self.lost += other.lost;
    }
}

impl Shared {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells who waits, in the order of the log.
    fn tell(&self, log: &MutexGuard<'_, Log>, over: Requests) {
        self.progress.send_modify(|progress| {
            progress.requests += over;
            progress.oldest_in_flight = log.in_flight.first().copied();
        });
    }
}

impl Log {
    /// Now, and later than every event before: two events of one nanosecond keep their order.
    fn now(&mut self, begun: Instant) -> Moment {
        let elapsed = u64::try_from(begun.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let next = self.last.map_or(0, |last| last.0 + 1);
        let now = Moment(elapsed.max(next));
        self.last = Some(now);
        now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> (Arc<str>, Arc<str>) {
        (Arc::from("c1"), Arc::from("k"))
    }

    #[test]
    fn what_gets_no_reply_stays_unknown() {
        let recorder = Recorder::new();
        let (client, key) = names();
        let lost = recorder.invoke(&client, &key, Call::Delete, Condition::Always);
        let answered = recorder.invoke(&client, &key, Call::Get, Condition::Always);
        assert_eq!(
            (recorder.in_flight(), recorder.requests()),
            (2, Requests::default())
        );
        answered.replied(Reply::Absent);
        drop(lost);
        assert_eq!(recorder.in_flight(), 0);
        assert_eq!(recorder.requests(), Requests { answered: 1, lost: 1 });
        let history = recorder.history();
        assert_eq!(history.operations()[0].outcome, Outcome::Unknown);
        assert_eq!(history.operations()[1].reply(), Some(Reply::Absent));
    }

    #[test]
    fn a_request_about_many_keys_is_one_request() {
        let recorder = Recorder::new();
        let (client, _) = names();
        let keys: Vec<Arc<str>> = (0..32).map(|n| Arc::from(format!("k{n}"))).collect();
        let list = || recorder.invoke_on_all(&client, &keys, Call::List, Condition::Always);
        let (answered, lost) = (list(), list());
        assert_eq!(recorder.in_flight(), 2);
        answered.replied_of_each(keys.iter().map(|_| Reply::Absent));
        drop(lost);
        assert_eq!(recorder.requests(), Requests { answered: 1, lost: 1 });
        let history = recorder.history();
        let of_each: Vec<Option<Reply>> = history.operations().iter().map(Operation::reply).collect();
        assert_eq!(of_each, [[Some(Reply::Absent); 32], [None; 32]].concat());
    }

    #[test]
    fn every_event_has_a_moment_of_its_own() {
        let recorder = Recorder::new();
        let (client, key) = names();
        let mut last = None;
        for _ in 0..1_000 {
            recorder
                .invoke(&client, &key, Call::Get, Condition::Always)
                .replied(Reply::Absent);
        }
        for operation in recorder.history().operations() {
            assert!(last < Some(operation.invoked));
            assert!(Some(operation.invoked) < operation.returned());
            last = operation.returned();
        }
    }

    #[tokio::test]
    async fn what_a_fault_has_met_is_what_was_in_flight_and_got_no_reply() {
        let recorder = Recorder::new();
        let (client, key) = names();
        let invoke = || recorder.invoke(&client, &key, Call::Delete, Condition::Always);
        drop(invoke());
        let (met, survived) = (invoke(), invoke());
        let fault = recorder.mark("a fault");
        let late = invoke();
        let waiting = tokio::spawn({
            let recorder = recorder.clone();
            async move { recorder.until_over(fault).await }
        });
        survived.replied(Reply::Done);
        assert_eq!(recorder.lost_at(fault), 0);
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished(), "one operation is still to end");
        drop(met);
        waiting.await.expect("what was sent before the fault is over");
        drop(late);
        assert_eq!(recorder.lost_at(fault), 1);
        assert_eq!(recorder.history().marks()[0].at, fault);
    }

    #[tokio::test]
    async fn a_count_of_replies_can_be_waited_for() {
        let recorder = Recorder::new();
        let (client, key) = names();
        let waiting = tokio::spawn({
            let recorder = recorder.clone();
            async move { recorder.until_answered(2).await }
        });
        for _ in 0..2 {
            assert!(!waiting.is_finished());
            recorder
                .invoke(&client, &key, Call::Get, Condition::Always)
                .replied(Reply::Absent);
        }
        waiting.await.expect("the count was reached");
    }
}
