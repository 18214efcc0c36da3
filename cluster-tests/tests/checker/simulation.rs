//! Generates histories that are linearizable by construction. Clients run in virtual time against registers that
//! apply one request at a time, at some point between the request and its response (if any).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use cluster_tests::Rng;
use cluster_tests::history::{Call, Condition, Moment, Operation, Outcome, Reply, Value};

use crate::register::Register;

/// How far apart two events are at least, so that others can be put between them.
const TICK: u64 = 100;

/// How a history is made.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) clients: u64,
    pub(crate) keys: u64,
    pub(crate) operations: usize,
    /// Of a hundred operations, those that get no clear answer; half of them take effect.
    pub(crate) unknown: u64,
}

impl Shape {
    /// One of many.
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        Self {
            clients: 1 + rng.below(8),
            keys: 1 + rng.below(3),
            operations: 5 + rng.below(56) as usize,
            unknown: [0, 5, 15, 40][rng.below(4) as usize],
        }
    }

    /// One whose orders can all be tried.
    pub(crate) fn small(rng: &mut Rng, most: u64) -> Self {
        Self {
            clients: 2 + rng.below(3),
            keys: 1,
            operations: 3 + rng.below(most - 2) as usize,
            unknown: [0, 15, 40][rng.below(3) as usize],
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// A client sends its next request.
    Sends { client: u64 },
    /// A register serves a request of a client that waits, or of one that has given it up.
    Serves { client: Option<u64>, operation: usize },
    /// A client has its answer.
    Hears { client: u64, operation: usize },
}

struct Simulation<'a> {
    rng: &'a mut Rng,
    shape: Shape,
    agenda: BinaryHeap<Reverse<(u64, u64, Event)>>,
    planned: u64,
    now: u64,
    registers: BTreeMap<Arc<str>, Register>,
    operations: Vec<Operation>,
    /// What the register said, by operation.
    replies: Vec<Option<Reply>>,
    /// What was ever put, by key.
    values: BTreeMap<Arc<str>, Vec<Value>>,
    written: u64,
}

/// A history of this shape that has an order.
pub(crate) fn simulate(rng: &mut Rng, shape: Shape) -> Vec<Operation> {
    let mut simulation = Simulation {
        rng,
        shape,
        agenda: BinaryHeap::new(),
        planned: 0,
        now: 0,
        registers: BTreeMap::new(),
        operations: Vec::new(),
        replies: Vec::new(),
        values: BTreeMap::new(),
        written: 0,
    };
    for client in 0..shape.clients {
        simulation.plan(40, Event::Sends { client });
    }
    while let Some(Reverse((at, _, event))) = simulation.agenda.pop() {
        simulation.now = (simulation.now + TICK).max(at);
        match event {
            Event::Sends { client } => simulation.sends(client),
            Event::Serves { client, operation } => simulation.serves(client, operation),
            Event::Hears { client, operation } => simulation.hears(client, operation),
        }
    }
    simulation.operations
}

impl Simulation<'_> {
    /// Puts an event within some ticks from now.
    fn plan(&mut self, within: u64, event: Event) {
        self.planned += 1;
        let at = self.now + TICK * (1 + self.rng.below(within));
        self.agenda.push(Reverse((at, self.planned, event)));
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    fn sends(&mut self, client: u64) {
        if self.operations.len() == self.shape.operations {
            return;
        }
        let key: Arc<str> = format!("k{}", self.rng.below(self.shape.keys)).into();
        let call = match self.rng.below(10) {
            0..4 => {
                self.written += 1;
                Call::Put(Value::new(self.written))
            }
            4..6 => Call::Delete,
            6..8 => Call::Get,
            8 => Call::Head,
            _ => Call::List,
        };
        let only_if = self.condition(&key, call);
        if let Call::Put(value) = call {
            self.values.entry(Arc::clone(&key)).or_default().push(value);
        }
        let operation = self.operations.len();
        self.operations.push(Operation {
            client: format!("c{client}").into(),
            key,
            call,
            only_if,
            invoked: Moment(self.now),
            outcome: Outcome::Unknown,
        });
        self.replies.push(None);
        let lost = self.chance(self.shape.unknown);
        if !lost {
            let event = if self.chance(6) {
                self.replies[operation] = Some(Reply::Refused);
                Event::Hears { client, operation }
            } else {
                let client = Some(client);
                Event::Serves { client, operation }
            };
            self.plan(20, event);
            return;
        }
        if self.chance(50) {
            let within = [10, 100, 1_000][self.rng.below(3) as usize];
            let client = None;
            self.plan(within, Event::Serves { client, operation });
        }
        self.plan(40, Event::Sends { client });
    }

    /// Conditions that hold, and some that held once.
    fn condition(&mut self, key: &Arc<str>, call: Call) -> Condition {
        let held = self.registers.get(key).and_then(|register| register.0);
        let once = self.values.get(key).cloned().unwrap_or_default();
        let percent = if call == Call::List { 100 } else { 50 };
        if self.chance(percent) {
            return Condition::Always;
        }
        match (self.rng.below(4), held) {
            (0, Some(held)) => Condition::IfIs(held),
            (1, _) if !once.is_empty() => Condition::IfIs(once[self.rng.below(once.len() as u64) as usize]),
            (2, _) if call != Call::Delete => Condition::IfAbsent,
            _ => Condition::Always,
        }
    }

    fn serves(&mut self, client: Option<u64>, number: usize) {
        let operation = &self.operations[number];
        let register = self.registers.entry(Arc::clone(&operation.key)).or_default();
        self.replies[number] = Some(register.serve(operation.call, operation.only_if));
        if let Some(client) = client {
            self.plan(
                20,
                Event::Hears {
                    client,
                    operation: number,
                },
            );
        }
    }

    fn hears(&mut self, client: u64, operation: usize) {
        if let Some(reply) = self.replies[operation] {
            self.operations[operation].outcome = Outcome::Replied {
                at: Moment(self.now),
                reply,
            };
        }
        self.plan(10, Event::Sends { client });
    }
}
