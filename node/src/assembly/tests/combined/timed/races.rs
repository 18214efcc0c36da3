//! Clients that race on a few keys through all nodes. Their whole history must be linearizable.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_tests::checker::{Limits, check};
use cluster_tests::history::{Call, Condition, Invocation, Recorder, Reply, Value, Values};

use super::super::cluster::NAMES;
use super::super::node::{Response, elements};
use super::super::sim;
use super::super::world::World;
use super::failpoints::kill_trapped;
use super::faults::await_calm;
use super::requests::{PATIENCE, Pending, any_node, fail, retry};
use super::time::after;
use super::worlds::BULK;
use super::{MIB, excuses};

const KEYS: [&str; 3] = ["raced0", "raced1", "raced2"];
const CLIENTS: usize = 4;
const REQUESTS: usize = 24;
/// The limit of each phase of a race, which would otherwise wait for one timeout after another during a fault.
const DURATION: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Races {
    pub(super) recorder: Recorder,
    /// The value that a client last saw under each key, for `If-Match`.
    seen: [Option<Value>; KEYS.len()],
    /// The size of each key at its last GET.
    sizes: [u64; KEYS.len()],
}

struct Request {
    key: usize,
    call: Call,
    invocation: Invocation,
    pending: Pending,
}

impl Races {
    pub(super) fn live_bytes(&self) -> u64 {
        self.sizes.iter().sum()
    }
}

fn state(world: &mut World) -> &mut Races {
    world.timed.races.as_mut().unwrap()
}

/// Calls `event` in the middle of a race, or at once in a world without races.
pub(super) fn run(world: &mut World, event: impl FnOnce(&mut World)) {
    if world.timed.races.is_none() {
        event(world);
        return;
    }
    let mut running = Vec::new();
    let before = world.rng.usize(CLIENTS..REQUESTS - CLIENTS);
    send_requests(world, &mut running, before);
    event(world);
    send_requests(world, &mut running, REQUESTS - before);
    let deadline = after(DURATION);
    while !running.is_empty() && sim::now() < deadline {
        poll(world, &mut running);
    }
    for request in running {
        request.finish(world);
    }
    check_history(world);
}

fn send_requests(world: &mut World, running: &mut Vec<Request>, mut count: usize) {
    let deadline = after(DURATION);
    while count > 0 && sim::now() < deadline {
        while count > 0 && running.len() < CLIENTS {
            running.extend(begin_any(world));
            count -= 1;
        }
        poll(world, running);
    }
}

/// A response is recorded a little late. That only allows more orders, so it causes no false violation.
fn poll(world: &mut World, running: &mut Vec<Request>) {
    sim::sleep(POLL);
    kill_trapped(world);
    while let Some(index) = running.iter().position(|request| request.pending.is_finished()) {
        running.remove(index).finish(world);
    }
}

/// `None` if the chosen node is down.
fn begin_any(world: &mut World) -> Option<Request> {
    let node = world.rng.usize(..world.timed.shape.nodes);
    world.node().is_up(node).then_some(())?;
    let key = world.rng.usize(..KEYS.len());
    let (call, body) = match world.rng.u8(..12) {
        0..5 => {
            let length = pick_length(world);
            let (value, body) = state(world).recorder.values().draw(length);
            (Call::Put(value), body)
        }
        5 => (Call::Delete, Bytes::new()),
        6 => (Call::Head, Bytes::new()),
        7 => (Call::List, Bytes::new()),
        _ => (Call::Get, Bytes::new()),
    };
    let is_conditional = world.rng.bool();
    let condition = match (call, state(world).seen[key]) {
        (Call::Put(_) | Call::Delete, Some(value)) if is_conditional => Condition::IfIs(value),
        (Call::Put(_), None) if is_conditional => Condition::IfAbsent,
        _ => Condition::Always,
    };
    Some(Request::begin(world, node, key, call, condition, &body))
}

fn pick_length(world: &mut World) -> usize {
    let shape = world.timed.shape;
    match world.rng.u8(..16) {
        0 if shape.noise.is_some_and(|noise| noise.has_large_bodies) => MIB as usize + 70_000,
        0..4 if shape.is_roomy() => 140_000,
        0..8 => 5_000,
        _ => 100,
    }
}

impl Request {
    fn begin(world: &World, node: usize, key: usize, call: Call, condition: Condition, body: &[u8]) -> Self {
        let recorder = &world.timed.races.as_ref().unwrap().recorder;
        let name = KEYS[key];
        let line = match call {
            Call::Put(_) => format!("PUT /{BULK}/{name}"),
            Call::Delete => format!("DELETE /{BULK}/{name}"),
            Call::Get => format!("GET /{BULK}/{name}"),
            Call::Head => format!("HEAD /{BULK}/{name}"),
            Call::List => format!("GET /{BULK}?prefix={name}"),
        };
        let header = match condition {
            Condition::Always => None,
            Condition::IfAbsent => Some(("if-none-match", "*".to_owned())),
            Condition::IfIs(value) => Some(("if-match", recorder.values().etag(value))),
        };
        let header = header.as_ref().map(|(name, value)| (*name, value.as_str()));
        let invocation = recorder.invoke(&Arc::from(NAMES[node]), &Arc::from(name), call, condition);
        let mut pending = Pending::begin(world, node, &line, header.as_slice(), body);
        pending.label += &format!(" [{call}{condition}]");
        Self {
            key,
            call,
            invocation,
            pending,
        }
    }

    /// Records the response. `None` if it says nothing about the key.
    fn finish(self, world: &mut World) -> Option<()> {
        let began = self.pending.began;
        let label = self.pending.label.clone();
        let response = self
            .pending
            .finish(world)
            .filter(|response| response.status < 500)?;
        let races = state(world);
        let reply = decode(races.recorder.values(), self.call, &response);
        self.invocation.replied(reply);
        match (self.call, reply) {
            (_, Reply::Refused) => {
                excuses::failed_request(world, began, false, &format!("{label}: {response:?}"));
                return None;
            }
            (Call::Put(value), Reply::Done) | (_, Reply::Found(value)) => races.seen[self.key] = Some(value),
            (_, Reply::Done | Reply::Absent) => races.seen[self.key] = None,
            (_, Reply::ConditionFailed) => sim::reach("condition failed"),
        }
        if self.call == Call::Get {
            races.sizes[self.key] = response.body.len() as u64;
        }
        Some(())
    }
}

fn decode(values: &Values, call: Call, response: &Response) -> Reply {
    match (response.status, call) {
        (200 | 204, Call::Put(_) | Call::Delete) => Reply::Done,
        (200, Call::Get) => Reply::Found(values.of_body(&response.body)),
        (200, Call::Head) => Reply::Found(values.of_etag(response.header("etag").unwrap())),
        (200, Call::List) => match elements(response.text(), "ETag").first() {
            Some(etag) => Reply::Found(values.of_etag(&etag.replace("&quot;", "\""))),
            None => Reply::Absent,
        },
        (404, _) => Reply::Absent,
        (412, _) => Reply::ConditionFailed,
        _ => Reply::Refused,
    }
}

/// Retries a read of each key, which must succeed.
pub(super) fn read_all(world: &mut World, promise: u8) {
    if world.timed.races.is_none() {
        return;
    }
    for (key, name) in KEYS.iter().enumerate() {
        let read = |world: &mut World| {
            let node = any_node(world)?;
            Request::begin(world, node, key, Call::Get, Condition::Always, b"").finish(world)
        };
        if retry(world, PATIENCE, read).is_none() {
            fail(
                world,
                promise,
                "an object is unreadable",
                &format!("/{BULK}/{name}"),
            );
        }
    }
    check_history(world);
}

fn check_history(world: &mut World) {
    let report = check(&state(world).recorder.history(), &Limits::default());
    if !report.is_linearizable() {
        fail(world, 1, "the history is not linearizable", &report.to_string());
    }
    sim::reach("linearizability checked");
}

/// Few other races are far enough from a fault to have no excuse.
pub(super) fn race_without_faults(world: &mut World) -> Option<()> {
    await_calm(world);
    read_all(world, 1);
    run(world, |_| {});
    sim::reach("race without faults");
    Some(())
}
