//! Runs any number of hosts on one thread, with seeded randomness and virtual time.
//!
//! The test stays synchronous, and the hosts run while it waits. Outside [`run`], a [`Host`] is a threaded runtime and
//! waits take real time, so the same test code works in both ways.

mod host;
mod logs;
mod machine;
mod network;
mod noise;
mod scheduler;
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{self, resume_unwind};
use std::pin::pin;
use std::sync::Once;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::task::JoinHandle;

pub(crate) use host::Host;
pub(crate) use logs::{capture_logs, last_log_lines, print};
pub(crate) use machine::{set_disks, total};
pub(crate) use network::{Wire, own_address, set_wire};
pub(crate) use noise::{Latency, chance, jitter, link_delay, set_latency};
use scheduler::Scheduler;

/// Unoptimized futures are large, and the hosts run on top of the test's frames.
const STACK_SIZE: usize = 64 << 20;

/// The allocator of the `holdfast` binary.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

thread_local! {
    static ACTIVE: Cell<Option<&'static Scheduler>> = const { Cell::new(None) };
    static RECORD: RefCell<Record> = RefCell::default();
}

/// What has happened on this thread.
#[derive(Default)]
pub(crate) struct Record {
    pub(crate) reached: BTreeSet<String>,
    pub(crate) excused: BTreeMap<String, u64>,
    pub(crate) digest: u64,
    /// The source location of the last panic in a simulation.
    pub(crate) panicked_at: String,
}

/// Simulates `test`. It replays exactly only in a new process, because tokio's seeds include a global counter.
pub(crate) fn run<T: Send>(seed: u64, test: impl FnOnce() -> T + Send) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(watch_panics);
    let simulate = move || {
        let scheduler: &'static Scheduler = Box::leak(Box::new(Scheduler::new(seed)));
        ACTIVE.set(Some(scheduler));
        cluster_tests_interpose::install(scheduler);
        raft_time::host::install(scheduler);
        fastrand::seed(seed);
        test()
    };
    // std draws the keys of its hash maps once per thread.
    thread::scope(|scope| {
        let builder = thread::Builder::new()
            .name("simulator".to_owned())
            .stack_size(STACK_SIZE);
        let outcome = builder.spawn_scoped(scope, simulate).unwrap().join();
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// tokio catches the panic of a task, which must still fail the test.
fn watch_panics() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        previous(panic);
        let Some(scheduler) = ACTIVE.get().filter(|scheduler| !scheduler.has_failed()) else {
            return;
        };
        let location = panic.location().map(ToString::to_string).unwrap_or_default();
        RECORD.with_borrow_mut(|record| record.panicked_at = location);
        if scheduler.is_in_host() {
            scheduler.fail(&panic.to_string());
        }
    }));
}

fn active() -> &'static Scheduler {
    ACTIVE.get().expect("this works only inside sim::run")
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub(crate) fn is_active() -> bool {
    ACTIVE.get().is_some()
}

/// The name of the host whose code is running.
pub(crate) fn current_host() -> String {
    active().current().name.clone()
}

/// The true time, in milliseconds since 1970.
pub(crate) fn now() -> u64 {
    match ACTIVE.get() {
        Some(scheduler) => machine::WALL_START + scheduler.elapsed(),
        None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64,
    }
}

/// Lets all hosts run.
pub(crate) fn sleep(time: Duration) {
    match ACTIVE.get() {
        Some(scheduler) => scheduler.sleep(time),
        None => thread::sleep(time),
    }
}

/// Moves the monotonic and the wall clocks of all hosts, while nothing runs.
pub(crate) fn jump(time: Duration) {
    active().advance(scheduler::millis(time));
}

/// Sleeps until `probe` returns a value, or `limit` has passed.
pub(crate) fn wait<T>(limit: Duration, poll: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let begun = Instant::now();
    loop {
        let value = probe();
        if value.is_some() || begun.elapsed() >= limit {
            return value;
        }
        sleep(poll);
    }
}

/// Lets all hosts run until the task ends. `None` if its host was killed first.
pub(crate) fn finish<T>(task: JoinHandle<T>) -> Option<T> {
    let mut task = pin!(task);
    active().drive(|context| task.as_mut().poll(context)).ok()
}

/// Makes the schedule from here on independent of how many choices were made before.
pub(crate) fn reseed(seed: u64) {
    if let Some(scheduler) = ACTIVE.get() {
        scheduler.rng.borrow_mut().seed(hash(seed));
    }
}

/// Sets the error of a host's wall clock. It outlasts restarts.
pub(crate) fn set_clock_offset(host: &str, millis: i64) {
    active().set_clock_offset(host, millis);
}

/// Delays each job of a thread pool, such as `disk-NAME`.
pub(crate) fn set_pool_delay(pool: &str, delay: Duration) {
    active()
        .pool_delays
        .borrow_mut()
        .insert(pool.to_owned(), scheduler::millis(delay));
}

/// Counts an action, a fault or a check as covered.
pub(crate) fn reach(name: &str) {
    RECORD.with_borrow_mut(|record| record.reached.insert(name.to_owned()));
}

/// Counts a failure that a check lets pass.
pub(crate) fn excuse(reason: &str) {
    RECORD.with_borrow_mut(|record| *record.excused.entry(reason.to_owned()).or_default() += 1);
}

/// Adds the time and `text` to the digest that a replay must reproduce.
pub(crate) fn trace(text: &str) {
    if is_active() {
        tracing::trace!(target: "replay", "{text}");
        RECORD.with_borrow_mut(|record| record.digest = hash((record.digest, now(), text)));
    }
}

pub(crate) fn take_record() -> Record {
    RECORD.take()
}
