//! Decides which runtime runs next, and skips the time in which none can.
//!
//! Tasks and destructors call back into the scheduler, so it holds no borrow while it runs or drops anything.
//!
//! Between two steps, tokio does not signal a runtime's `epoll`. So a task that is woken from outside is found in the
//! runtime's queue, and before time is skipped, each runtime that may have gained a timer reports its deadline again.

use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::os::fd::RawFd;
use std::panic::resume_unwind;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use fastrand::Rng;
use raft_time::host::Work;
use tokio::runtime::{Builder, Handle, Runtime};

use super::network::Network;
use super::noise::disk_delay;
use super::{active, hash};

/// The virtual time for which the test waits for one future.
const WAIT_LIMIT: Duration = Duration::from_mins(20);
/// A millisecond passes after this many turns, so that a task that spins until a deadline reaches it.
const TURNS_PER_MILLI: u32 = 1_000;
/// The same for a loop that only reads the clock. Ordinary code never reads it this often in one turn.
const SPINNING_READS: u32 = 1_000_000;
const NEVER: u64 = u64::MAX;

/// One start of a host.
pub(super) struct Process {
    pub(super) name: String,
    pub(super) rng: RefCell<Rng>,
}

struct Slot {
    process: Rc<Process>,
    handle: Handle,
    /// `None` while it runs.
    runtime: Option<Box<Runtime>>,
    /// Readable when a socket is ready. Negative before the first step.
    epoll: RawFd,
    due: u64,
    /// Whether code outside it may have set one of its timers since it reported `due`.
    is_due_stale: bool,
}

/// A job of a thread pool.
struct Deferred {
    process: Rc<Process>,
    handle: Option<Handle>,
    pool: String,
    due: u64,
    work: Work,
}

/// Times are milliseconds since the start.
pub(super) struct Scheduler {
    seed: u64,
    pub(super) rng: RefCell<Rng>,
    elapsed: Cell<u64>,
    turns: Cell<u32>,
    clock_reads: Cell<u32>,
    current: RefCell<Rc<Process>>,
    /// That of the current host. An allocator may read the clock, so reading it borrows nothing.
    pub(super) clock_offset: Cell<i64>,
    clock_offsets: RefCell<BTreeMap<String, i64>>,
    starts: RefCell<BTreeMap<String, u64>>,
    slots: RefCell<BTreeMap<u64, Slot>>,
    next_id: Cell<u64>,
    /// The runtime that is running, and the waker that ends its step.
    step: RefCell<Option<(u64, Waker)>>,
    is_in_host: Cell<bool>,
    deferred: RefCell<Vec<Deferred>>,
    pub(super) pool_delays: RefCell<BTreeMap<String, u64>>,
    pub(super) network: Network,
    failure: RefCell<Option<String>>,
}

/// Makes the previous process current again when dropped.
pub(super) struct Switched(Rc<Process>);

impl Drop for Switched {
    fn drop(&mut self) {
        active().make_current(&self.0);
    }
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    time.as_nanos().div_ceil(1_000_000) as u64
}

impl Process {
    fn new(name: &str, seed: u64, start: u64) -> Rc<Self> {
        Rc::new(Self {
            name: name.to_owned(),
            rng: RefCell::new(Rng::with_seed(hash((name, seed, start)))),
        })
    }
}

impl Scheduler {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            rng: RefCell::new(Rng::with_seed(hash(seed))),
            elapsed: Cell::default(),
            turns: Cell::default(),
            clock_reads: Cell::default(),
            current: RefCell::new(Process::new("test", seed, 0)),
            clock_offset: Cell::default(),
            clock_offsets: RefCell::default(),
            starts: RefCell::default(),
            slots: RefCell::default(),
            next_id: Cell::default(),
            step: RefCell::default(),
            is_in_host: Cell::default(),
            deferred: RefCell::default(),
            pool_delays: RefCell::default(),
            network: Network::default(),
            failure: RefCell::default(),
        }
    }

    pub(super) fn elapsed(&self) -> u64 {
        self.elapsed.get()
    }

    pub(super) fn advance(&self, millis: u64) {
        self.elapsed.set(self.elapsed() + millis);
        self.turns.set(0);
    }

    pub(super) fn read_clock(&self) -> u64 {
        let reads = self.clock_reads.get().wrapping_add(1);
        self.clock_reads.set(reads);
        if reads >= SPINNING_READS && reads.is_multiple_of(TURNS_PER_MILLI) {
            self.advance(1);
        }
        self.elapsed()
    }

    pub(super) fn count_turn(&self) {
        self.clock_reads.set(0);
        self.turns.set(self.turns.get() + 1);
        if self.turns.get() >= TURNS_PER_MILLI {
            self.advance(1);
            self.end_step();
        }
    }

    pub(super) fn set_clock_offset(&self, host: &str, millis: i64) {
        self.clock_offsets.borrow_mut().insert(host.to_owned(), millis);
    }

    pub(super) fn current(&self) -> Rc<Process> {
        Rc::clone(&self.current.borrow())
    }

    /// Returns the previous one.
    fn make_current(&self, process: &Rc<Process>) -> Rc<Process> {
        let offset = self.clock_offsets.borrow().get(&process.name).copied();
        self.clock_offset.set(offset.unwrap_or(0));
        self.current.replace(Rc::clone(process))
    }

    pub(super) fn switch_to(&self, process: &Rc<Process>) -> Switched {
        Switched(self.make_current(process))
    }

    pub(super) fn start_process(&self, name: &str) -> Rc<Process> {
        let mut starts = self.starts.borrow_mut();
        let count = starts.entry(name.to_owned()).or_default();
        *count += 1;
        Process::new(name, self.seed, *count)
    }

    /// Drops all tasks. Queued disk jobs complete, so that none holds a file lock at the next start.
    pub(super) fn kill(&self, process: &Rc<Process>) {
        let next_runtime = || {
            let slots = self.slots.borrow();
            slots
                .iter()
                .find_map(|(id, slot)| Rc::ptr_eq(&slot.process, process).then_some(*id))
        };
        while let Some(id) = next_runtime() {
            self.remove_runtime(id);
        }
        while self.run_deferred(|job| Rc::ptr_eq(&job.process, process)) {}
    }

    pub(super) fn add_runtime(&self, process: Rc<Process>) -> (u64, Handle) {
        // Unlike `on_thread_start`, this runs in the caller, whose backtrace names the culprit.
        let report_thread = || {
            let caller = Backtrace::force_capture();
            active().fail(&format!(
                "a real thread breaks replay; use raft_time::host::spawn_blocking\n{caller}"
            ));
            "blocking".to_owned()
        };
        let runtime = Builder::new_current_thread()
            .enable_all()
            .thread_name_fn(report_thread)
            .build()
            .unwrap();
        let handle = runtime.handle().clone();
        let id = self.next_id.replace(self.next_id.get() + 1);
        let slot = Slot {
            process,
            handle: handle.clone(),
            runtime: Some(Box::new(runtime)),
            epoll: -1,
            due: 0,
            is_due_stale: false,
        };
        self.slots.borrow_mut().insert(id, slot);
        (id, handle)
    }

    /// A runtime that is running stops at the end of its step.
    pub(super) fn remove_runtime(&self, id: u64) {
        let Some(slot) = self.slots.borrow_mut().remove(&id) else {
            return;
        };
        let _process = self.switch_to(&slot.process);
        match slot.runtime {
            Some(runtime) => runtime.shutdown_background(),
            None => self.end_step(),
        }
    }

    pub(super) fn add_deferred(&self, pool: &str, work: Work) {
        let process = self.current();
        let delay = self.pool_delays.borrow().get(pool).copied().unwrap_or(0) + millis(disk_delay());
        let mut deferred = self.deferred.borrow_mut();
        let previous = deferred
            .iter()
            .rfind(|job| job.pool == pool && Rc::ptr_eq(&job.process, &process));
        let due = previous.map_or(0, |job| job.due).max(self.elapsed() + delay);
        deferred.push(Deferred {
            process,
            handle: Handle::try_current().ok(),
            pool: pool.to_owned(),
            due,
            work,
        });
    }

    /// Runs the first job that matches, if there is one.
    fn run_deferred(&self, matches: impl Fn(&Deferred) -> bool) -> bool {
        let Some(index) = self.deferred.borrow().iter().position(matches) else {
            return false;
        };
        let job = self.deferred.borrow_mut().remove(index);
        let _process = self.switch_to(&job.process);
        let _runtime = job.handle.as_ref().map(Handle::enter);
        (job.work)();
        self.mark_stale(|slot| Rc::ptr_eq(&slot.process, &job.process));
        true
    }

    /// Runs a runtime until it would block.
    fn run_step(&self, id: u64) {
        let take = |slot: &mut Slot| {
            slot.due = 0;
            slot.is_due_stale = false;
            (Rc::clone(&slot.process), slot.runtime.take().unwrap())
        };
        let Some((process, runtime)) = self.slots.borrow_mut().get_mut(&id).map(take) else {
            return;
        };
        let _process = self.switch_to(&process);
        let begun = self.elapsed();
        let mut has_begun = false;
        runtime.block_on(poll_fn(|context| {
            if !std::mem::replace(&mut has_begun, true) {
                self.step.replace(Some((id, context.waker().clone())));
            }
            if self.step.borrow().is_some() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        }));
        if let Some(slot) = self.slots.borrow_mut().get_mut(&id) {
            slot.runtime = Some(runtime);
            if self.elapsed() != begun {
                // A timer may have fired after the runtime reported its deadline.
                slot.due = 0;
            }
            return;
        }
        runtime.shutdown_background();
    }

    fn end_step(&self) {
        if let Some((_, waker)) = self.step.take() {
            waker.wake();
        }
    }

    /// The running runtime has nothing to do until `timeout` has passed or `epoll` is readable.
    pub(super) fn park(&self, epoll: RawFd, timeout: Option<Duration>) {
        let running = self.step.borrow().as_ref().map(|(id, _)| *id);
        let id = running.expect("an unknown runtime blocks the simulator; use raft_time::host::Runtime");
        if let Some(slot) = self.slots.borrow_mut().get_mut(&id) {
            slot.epoll = epoll;
            slot.due = timeout.map_or(NEVER, |timeout| self.elapsed() + millis(timeout));
        }
        self.end_step();
    }

    fn runnable(&self) -> Vec<u64> {
        let slots = self.slots.borrow();
        let epolls: Vec<_> = slots.values().map(|slot| slot.epoll).collect();
        let mut ids = Vec::new();
        for ((id, slot), is_ready) in slots.iter().zip(cluster_tests_interpose::ready(&epolls)) {
            let has_woken_task = slot.handle.metrics().global_queue_depth() > 0;
            if is_ready || has_woken_task || slot.due <= self.elapsed() {
                ids.push(*id);
            }
        }
        self.rng.borrow_mut().shuffle(&mut ids);
        ids
    }

    /// Gives a turn to everything that can run. Returns whether anything could.
    fn run_round(&self) -> bool {
        self.raise_failure();
        assert!(
            !self.is_in_host.replace(true),
            "a task must not block on another task"
        );
        self.count_turn();
        let mut has_run = false;
        let queued = self.deferred.borrow().len();
        for _ in 0..queued {
            if !self.run_deferred(|job| job.due <= self.elapsed()) {
                break;
            }
            has_run = true;
        }
        for id in self.runnable() {
            let process = self.slots.borrow().get(&id).map(|slot| Rc::as_ptr(&slot.process));
            self.mark_stale(|slot| Some(Rc::as_ptr(&slot.process)) == process);
            self.run_step(id);
            has_run = true;
        }
        self.is_in_host.set(false);
        self.raise_failure();
        has_run
    }

    fn mark_stale(&self, matches: impl Fn(&Slot) -> bool) {
        for slot in self.slots.borrow_mut().values_mut() {
            slot.is_due_stale |= matches(slot);
        }
    }

    /// Call it only when nothing can run, so that these steps run no task.
    fn refresh_deadlines(&self) {
        let stale: Vec<_> = self
            .slots
            .borrow()
            .iter()
            .filter_map(|(id, slot)| slot.is_due_stale.then_some(*id))
            .collect();
        for id in stale {
            self.run_step(id);
        }
    }

    fn skip_idle_time(&self, end: u64) {
        self.refresh_deadlines();
        let timer = self
            .slots
            .borrow()
            .values()
            .map(|slot| slot.due)
            .fold(end, u64::min);
        let next = self
            .deferred
            .borrow()
            .iter()
            .map(|job| job.due)
            .fold(timer, u64::min);
        self.advance(next.saturating_sub(self.elapsed()));
    }

    pub(super) fn sleep(&self, time: Duration) {
        let end = self.elapsed() + millis(time);
        self.mark_stale(|_| true);
        while self.elapsed() <= end {
            if !self.run_round() {
                if self.elapsed() == end {
                    break;
                }
                self.skip_idle_time(end);
            }
        }
    }

    /// Runs all hosts until `poll` is ready.
    pub(super) fn drive<T>(&self, mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> T {
        let end = self.elapsed() + millis(WAIT_LIMIT);
        let woken = Arc::new(Woken(AtomicBool::new(true)));
        let waker = Waker::from(Arc::clone(&woken));
        loop {
            if woken.0.swap(false, Ordering::Relaxed) {
                if let Poll::Ready(value) = poll(&mut Context::from_waker(&waker)) {
                    self.raise_failure();
                    return value;
                }
                self.mark_stale(|_| true);
            }
            assert!(
                self.elapsed() < end,
                "still waiting after {WAIT_LIMIT:?} of virtual time"
            );
            if !self.run_round() && !woken.0.load(Ordering::Relaxed) {
                self.skip_idle_time(end);
            }
        }
    }

    /// Like [`Self::drive`], in the context of a runtime.
    pub(super) fn drive_on<F: Future>(&self, id: u64, future: F) -> F::Output {
        let process = Rc::clone(&self.slots.borrow()[&id].process);
        let handle = self.slots.borrow()[&id].handle.clone();
        let mut future = pin!(future);
        self.drive(|context| {
            let _process = self.switch_to(&process);
            let _runtime = handle.enter();
            future.as_mut().poll(context)
        })
    }

    pub(super) fn is_in_host(&self) -> bool {
        self.is_in_host.get()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    /// Fails the test as soon as it has control again.
    pub(super) fn fail(&self, message: &str) {
        let message = format!("on {}: {message}", self.current().name);
        self.failure.borrow_mut().get_or_insert(message);
    }

    fn raise_failure(&self) {
        let failure = self.failure.borrow().clone();
        if let Some(message) = failure.filter(|_| !std::thread::panicking()) {
            resume_unwind(Box::new(message));
        }
    }
}
