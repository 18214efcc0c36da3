//! Collects this node's S3 requests for the operators who run `trace` or `top`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api_admin::proto::{NodeRequests, RequestTotal, RequestWatch, TracedRequest};
use api_s3::port::{Operation, RequestId};
use api_s3::s3::{Ending, RequestObserver, RequestRecord};
use node_common::audit;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use raft_time::{Clock, SystemClock};
use raft_trace::timings::{Cause, Timings};
use tokio::time::Instant;

const LEASE: Duration = Duration::from_secs(10);
const MAX_WATCHERS: usize = 8;
/// Below the size limit of a message between nodes.
const QUEUE_BYTES: usize = 3 << 20;
/// Per kind and poll.
const MAX_NAMES: usize = 1000;
const OLDEST_LISTED: usize = 10;

/// The watches on this node.
#[derive(Debug, Default)]
pub struct Watchers {
    /// Spares requests the lock of `state` while there is no watch. Written under that lock.
    is_active: AtomicBool,
    state: Mutex<State>,
    /// Kept without a watch too, so that `top` shows requests that began before it. Locked after `state`.
    unfinished: Mutex<HashMap<RequestId, Unfinished>>,
}

#[derive(Debug, Default)]
struct State {
    /// By caller and id, so that one caller cannot drain another's watch.
    watchers: BTreeMap<(String, u64), Watcher>,
}

#[derive(Clone, Debug)]
struct Unfinished {
    record: RequestRecord,
    shows_keys: bool,
    started: Instant,
    /// `None` if the request began without a watch.
    timings: Option<Timings>,
}

#[derive(Debug)]
struct Watcher {
    watch: RequestWatch,
    polled: Instant,
    collected: NodeRequests,
    queued_bytes: usize,
    /// By kind and name.
    totals: BTreeMap<String, BTreeMap<String, RequestTotal>>,
}

impl Watchers {
    /// An observer that feeds the watches and passes each request on to `next`.
    pub fn observing(
        self: &Arc<Self>,
        next: Arc<dyn RequestObserver>,
        shows_keys: bool,
    ) -> Arc<dyn RequestObserver> {
        Arc::new(Observer {
            watchers: Arc::clone(self),
            next,
            shows_keys,
        })
    }

    /// Ends expired watches, and returns the state if any remain.
    fn active(&self) -> Option<MutexGuard<'_, State>> {
        if !self.is_active.load(Ordering::Relaxed) {
            return None;
        }
        let mut state = self.state.lock();
        state
            .watchers
            .retain(|_, watcher| watcher.polled.elapsed() < LEASE);
        if state.watchers.is_empty() {
            *state = State::default();
            self.is_active.store(false, Ordering::Relaxed);
            return None;
        }
        Some(state)
    }

    /// Starts or renews a watch, and takes what it has collected.
    pub(crate) fn poll(&self, admin: &str, watch: RequestWatch) -> NodeRequests {
        let mut state = self.active().unwrap_or_else(|| self.state.lock());
        let id = (admin.to_owned(), watch.id);
        let mut response = NodeRequests::default();
        if let Some(watcher) = state.watchers.remove(&id) {
            response = watcher.collected;
            response.totals = watcher
                .totals
                .into_values()
                .flat_map(BTreeMap::into_values)
                .collect();
        } else if state.watchers.len() >= MAX_WATCHERS {
            response.error = Some(format!(
                "it already has {MAX_WATCHERS} watches; stop another `trace` or `top`"
            ));
            return response;
        } else {
            audit!(INFO, "admin.watch", %admin, "admin started to watch requests");
            response.is_new = true;
        }
        if watch.summarize {
            response.requests = self.running(&watch);
            response.totals.extend(running_by_user(&response.requests));
            response.requests.truncate(OLDEST_LISTED);
        }
        if !watch.is_last {
            let watcher = Watcher {
                watch,
                polled: Instant::now(),
                collected: NodeRequests::default(),
                queued_bytes: 0,
                totals: BTreeMap::new(),
            };
            state.watchers.insert(id, watcher);
            self.is_active.store(true, Ordering::Relaxed);
        }
        response
    }

    /// Oldest first.
    fn running(&self, watch: &RequestWatch) -> Vec<TracedRequest> {
        let mut all: Vec<Unfinished> = self.unfinished.lock().values().cloned().collect();
        all.sort_by_key(|entry| entry.started);
        let requests = all.into_iter().map(|entry| {
            let duration = entry.started.elapsed();
            let mut request = describe(&entry.record, entry.shows_keys);
            request.duration_us = duration.as_micros() as u64;
            request.waits = waits(&entry.timings.unwrap_or_default(), duration);
            request
        });
        requests.filter(|request| matches(watch, request)).collect()
    }
}

fn running_by_user(requests: &[TracedRequest]) -> Vec<RequestTotal> {
    let mut users = BTreeMap::<&str, RequestTotal>::new();
    for request in requests {
        let name = request.user.as_deref().unwrap_or("(none)");
        let total = users
            .entry(name)
            .or_insert_with(|| RequestTotal::named("running", name));
        total.requests += 1;
        total.time_us += request.duration_us;
    }
    let mut totals: Vec<RequestTotal> = users.into_values().collect();
    totals.sort_by_key(|total| Reverse(total.time_us));
    totals.truncate(MAX_NAMES);
    totals
}

impl Watcher {
    fn enqueue(&mut self, request: &TracedRequest) {
        // An upper bound of its JSON, with field names and escapes.
        self.queued_bytes += 256 + 64 * request.waits.len() + 6 * request.encoded_len();
        if self.queued_bytes > QUEUE_BYTES {
            self.collected.dropped += 1;
        } else {
            self.collected.requests.push(request.clone());
        }
    }

    fn summarize(&mut self, request: &TracedRequest) {
        let own = RequestTotal {
            requests: 1,
            errors: u64::from(request.error.is_some()),
            bytes: request.bytes_in + request.bytes_out,
            time_us: request.duration_us,
            ..RequestTotal::default()
        };
        for (kind, name) in [("user", &request.user), ("bucket", &request.bucket)] {
            self.add(kind, name.as_deref().unwrap_or("(none)"), &own);
        }
        for wait in request.waits.iter().filter(|wait| wait.kind == "backend") {
            self.add(&wait.kind, &wait.name, wait);
        }
    }

    fn add(&mut self, kind: &str, name: &str, amounts: &RequestTotal) {
        let names = self.totals.entry(kind.to_owned()).or_default();
        let fits = names.len() < MAX_NAMES || names.contains_key(name);
        let name = if fits { name } else { "(other)" };
        let total = names.entry(name.to_owned());
        total
            .or_insert_with(|| RequestTotal::named(kind, name))
            .include(amounts);
    }
}

fn matches(watch: &RequestWatch, request: &TracedRequest) -> bool {
    let key = request.key.as_deref().unwrap_or_default();
    let is_operation = |name: &str| name.eq_ignore_ascii_case(&request.operation);
    (watch.user.is_none() || watch.user == request.user)
        && (watch.bucket.is_none() || watch.bucket == request.bucket)
        && key.starts_with(watch.prefix.as_deref().unwrap_or_default())
        && watch.operation.as_deref().is_none_or(is_operation)
        && (!watch.only_errors || request.error.is_some())
        && request.duration_us >= watch.min_duration_us
}

/// Longest first, and then the part of `duration` that none of them covers.
fn waits(timings: &Timings, duration: Duration) -> Vec<RequestTotal> {
    let mut waits = Vec::new();
    let mut other = RequestTotal::named("other", "");
    for (cause, spent) in timings.totals() {
        let mut wait = match cause {
            Cause::Raft => RequestTotal::named("raft", ""),
            Cause::Memory => RequestTotal::named("memory", ""),
            Cause::Client => RequestTotal::named("client", ""),
            Cause::Backend(name) => RequestTotal::named("backend", &name),
            Cause::Queue(name) => RequestTotal::named("queue", &name),
            Cause::Admission => RequestTotal::named("admission", ""),
            Cause::Space => RequestTotal::named("space", ""),
            Cause::Keys => RequestTotal::named("keys", ""),
            Cause::Metadata => RequestTotal::named("metadata", ""),
            Cause::Any => {
                other.time_us = duration.saturating_sub(spent.time).as_micros() as u64;
                continue;
            }
        };
        wait.requests = spent.calls;
        wait.errors = spent.errors;
        wait.bytes = spent.bytes;
        wait.time_us = spent.time.as_micros() as u64;
        waits.push(wait);
    }
    waits.sort_by_key(|wait| Reverse(wait.time_us));
    if other.time_us > 0 {
        waits.push(other);
    }
    waits
}

struct Observer {
    watchers: Arc<Watchers>,
    next: Arc<dyn RequestObserver>,
    shows_keys: bool,
}

/// Takes no header, query or claimed access key, because they can hold secrets.
fn describe(record: &RequestRecord, shows_keys: bool) -> TracedRequest {
    let operation = record
        .operation
        .map(Operation::name)
        .or(record.details.sts_action);
    let key = record.key.as_ref().filter(|_| shows_keys);
    TracedRequest {
        request_id: record.id.to_string(),
        at_ms: SystemClock.now().0,
        operation: operation.unwrap_or("unknown").to_owned(),
        client: record.details.client.map(|client| client.to_string()),
        user: record.user.as_deref().map(str::to_owned),
        bucket: record.bucket.as_ref().map(|bucket| bucket.as_str().to_owned()),
        key: key.map(|key| key.as_str().to_owned()),
        status: record.status.map(|status| u32::from(status.as_u16())),
        bytes_in: record.bytes_in,
        bytes_out: record.bytes_out,
        duration_us: record.duration.as_micros() as u64,
        ..TracedRequest::default()
    }
}

impl RequestObserver for Observer {
    fn progressed(&self, record: &RequestRecord) -> Timings {
        let is_watched = self.watchers.active().is_some();
        if !is_watched && record.user.is_none() && record.bucket.is_none() {
            return Timings::default();
        }
        let mut entry = Unfinished {
            record: record.clone(),
            shows_keys: self.shows_keys,
            started: Instant::now(),
            timings: None,
        };
        let mut unfinished = self.watchers.unfinished.lock();
        if let Some(earlier) = unfinished.remove(&record.id) {
            entry.started = earlier.started;
            entry.timings = earlier.timings;
        }
        let timings = if is_watched {
            entry.timings.get_or_insert_with(Timings::recording).clone()
        } else {
            Timings::default()
        };
        unfinished.insert(record.id, entry);
        timings
    }

    fn finished(&self, record: &RequestRecord) {
        let entry = self.watchers.unfinished.lock().remove(&record.id);
        self.next.finished(record);
        let Some(mut state) = self.watchers.active() else {
            return;
        };
        let mut request = describe(record, self.shows_keys);
        let aborted = (record.ending == Ending::Aborted).then_some("Aborted");
        request.error = record
            .error
            .map(|error| error.name())
            .or(aborted)
            .map(str::to_owned);
        if let Some(timings) = entry.and_then(|entry| entry.timings) {
            request.waits = waits(&timings, record.duration);
        }
        let watchers = state.watchers.values_mut();
        for watcher in watchers.filter(|watcher| matches(&watcher.watch, &request)) {
            if watcher.watch.summarize {
                watcher.summarize(&request);
            } else {
                watcher.enqueue(&request);
            }
        }
    }
}
