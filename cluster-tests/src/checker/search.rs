//! The search for an order that explains every response.
//!
//! A naive search tries all orders. Five pruning rules keep the number of configurations small. If a valid order
//! exists, each rule keeps at least one configuration that leads to one:
//!
//! - *Late writes.* A write takes effect only when a response requires it, either its own or a later one.
//! - *Early reads.* A response that changes nothing is accepted as soon as the register satisfies its test.
//! - *One of equals.* Among pending writes with the same condition and indistinguishable effects, the one with the
//!   earliest deadline goes first.
//! - *No way back.* Each value is written once. A value that a later response still needs must not be overwritten,
//!   and a value that a conditional write replaced can be replaced only by that write.
//! - *No worse twin.* Dominated configurations are dropped; see [`Antichain`].

use crate::checker::antichain::{Antichain, Configuration};
use crate::checker::bits::Bits;
use crate::checker::cost::{Cost, Limits};
use crate::checker::meaning::{Effect, Test};
use crate::checker::problem::{Event, Move, Problem, Register};
use crate::checker::slots::{Kind, Slots};
use crate::history::Moment;

/// How many answers are walked past between two looks for operations that can be forgotten.
const FORGET_EVERY: usize = 16;

/// What the search has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    /// An order explains all answers.
    Order,
    /// None explains the answers up to the one that came here.
    NoOrder(Option<Moment>),
    /// A limit was reached at this answer.
    Undecided(Option<Moment>),
}

/// Walks through a problem within the limits.
pub(super) fn search(problem: &Problem, limits: &Limits) -> (Finding, Cost) {
    let mut search = Search::new(problem, limits);
    let finding = search.walk();
    (finding, search.cost)
}

/// A limit was reached.
struct Exhausted;

struct Search<'a> {
    problem: &'a Problem,
    limits: &'a Limits,
    slots: Slots,
    /// Open moves that change something, those that must be done first at the front.
    writes: Vec<usize>,
    /// Open moves that change nothing.
    reads: Vec<usize>,
    /// Of each value, the open and later moves that tell it from others.
    mentions: Vec<usize>,
    configurations: Vec<Configuration>,
    returns: usize,
    cost: Cost,
}

impl<'a> Search<'a> {
    fn new(problem: &'a Problem, limits: &'a Limits) -> Self {
        Self {
            problem,
            limits,
            slots: Slots::new(problem.moves.len()),
            writes: Vec::new(),
            reads: Vec::new(),
            mentions: problem.facts.iter().map(|fact| fact.mentions).collect(),
            configurations: Vec::new(),
            returns: 0,
            cost: Cost::default(),
        }
    }

    /// Walks through all events.
    fn walk(&mut self) -> Finding {
        let problem = self.problem;
        let carried = problem.events.partition_point(|(at, _)| at.is_none());
        let (before, after) = problem.events.split_at(carried);
        for (_, event) in before {
            if let Event::Invoked(number) = event {
                self.invoked(*number);
            }
        }
        self.begin();
        for (at, event) in after {
            match event {
                Event::Invoked(number) => self.invoked(*number),
                Event::Returned(number) if self.returned(*number, *at).is_err() => {
                    return Finding::Undecided(*at);
                }
                Event::Returned(_) if self.configurations.is_empty() => return Finding::NoOrder(*at),
                Event::Returned(_) => {}
            }
        }
        Finding::Order
    }

    /// Sets up what the register may hold before the first event.
    fn begin(&mut self) {
        let mut begin = |register, done| self.configurations.push(Configuration { register, done });
        begin(Register::Empty, Bits::default());
        let Some(values) = &self.problem.start else {
            return;
        };
        begin(Register::Unnamed, Bits::default());
        for value in values.iter().copied().filter(|value| self.mentions[*value] > 0) {
            // Whoever wrote it cannot write it again.
            let mut done = Bits::default();
            let writer = self.problem.facts[value].written_by;
            if let Some(slot) = writer.and_then(|writer| self.slots.get(writer)) {
                done.set(slot);
            }
            begin(Register::Named(value), done);
        }
    }

    fn invoked(&mut self, number: usize) {
        let invoked = &self.problem.moves[number];
        let kind = match (invoked.effect, invoked.certain) {
            (_, false) => Kind::Maybe,
            (Effect::Nothing, true) => Kind::Read,
            (_, true) => Kind::Write,
        };
        let slot = self.slots.open(number, kind);
        if kind != Kind::Read {
            let place = self
                .writes
                .partition_point(|open| self.deadline(*open) <= self.deadline(number));
            self.writes.insert(place, number);
            return;
        }
        self.reads.push(number);
        for configuration in &mut self.configurations {
            if configuration.register.passes(invoked.test) {
                configuration.done.set(slot);
            }
        }
    }

    /// What may be done at any time comes last.
    fn deadline(&self, number: usize) -> (bool, Option<Moment>) {
        let returned = self.problem.moves[number].returned;
        (returned.is_none(), returned)
    }

    /// Keeps the configurations in which a move has taken place, and those in which it can by now; of a
    /// move that need not, also those in which it has not.
    fn returned(&mut self, number: usize, now: Option<Moment>) -> Result<(), Exhausted> {
        let Some(slot) = self.slots.get(number) else {
            return Ok(());
        };
        let mut seen = Antichain::default();
        let mut open = std::mem::take(&mut self.configurations);
        open.retain(|configuration| seen.insert(configuration, &self.slots));
        let mut without = Vec::new();
        if !self.problem.moves[number].certain {
            without.clone_from(&open);
        }
        while let Some(configuration) = open.pop() {
            self.cost.work += 1;
            if configuration.done.has(slot) {
                continue;
            }
            for next in self.next(&configuration, now) {
                if seen.insert(&next, &self.slots) {
                    open.push(next);
                }
            }
            self.cost.widest = self.cost.widest.max(seen.len());
            if self.cost.widest > self.limits.configurations || self.cost.work > self.limits.work {
                return Err(Exhausted);
            }
        }
        let explaining = seen.into_configurations().filter(|c| c.done.has(slot));
        self.configurations = explaining.chain(without).collect();
        self.close(number);
        self.returns += 1;
        if self.returns.is_multiple_of(FORGET_EVERY) {
            self.forget();
        }
        Ok(())
    }

    /// What may come next after a configuration: one write, and every read that its effect answers.
    fn next(&self, before: &Configuration, now: Option<Moment>) -> Vec<Configuration> {
        let mut equals: Vec<(Register, Test<usize>, bool)> = Vec::new();
        let mut next = Vec::new();
        for number in self.writes.iter().copied() {
            let Some(slot) = self.slots.get(number).filter(|slot| !before.done.has(*slot)) else {
                continue;
            };
            let Move {
                test,
                certain,
                returned,
                ..
            } = self.problem.moves[number];
            let register = self.after(number);
            let possible = before.register.passes(test) && self.may_leave(before.register, number, now);
            // What need not be done is no stand-in for what must be.
            let passing = !certain && returned.is_some();
            let stands_in = |(equal, on, passes): &(Register, Test<usize>, bool)| {
                (*equal, *on) == (register, test) && (*passes == passing || returned.is_none())
            };
            if !possible || equals.iter().any(stands_in) {
                continue;
            }
            equals.push((register, test, passing));
            let mut done = before.done.clone();
            done.set(slot);
            for read in self.reads.iter().copied() {
                if register.passes(self.problem.moves[read].test)
                    && let Some(slot) = self.slots.get(read)
                {
                    done.set(slot);
                }
            }
            next.push(Configuration { register, done });
        }
        next
    }

    /// What the register holds after a write.
    fn after(&self, number: usize) -> Register {
        match self.problem.moves[number].effect {
            Effect::Holds(value) if self.mentions[value] > 0 => Register::Named(value),
            Effect::Holds(_) => Register::Unnamed,
            Effect::Nothing | Effect::Empties => Register::Empty,
        }
    }

    /// Whether a write may change the register: what it held will never be there again.
    fn may_leave(&self, register: Register, number: usize, now: Option<Moment>) -> bool {
        let Register::Named(value) = register else {
            return true;
        };
        let fact = &self.problem.facts[value];
        fact.needed_until <= now && fact.replaced_by.is_none_or(|replacing| replacing == number)
    }

    /// Takes a move out of the search: it has taken place in all configurations, or can in none.
    fn close(&mut self, number: usize) {
        let Some(slot) = self.slots.get(number) else {
            return;
        };
        self.slots.close(number);
        self.writes.retain(|open| *open != number);
        self.reads.retain(|open| *open != number);
        for configuration in &mut self.configurations {
            configuration.done.clear(slot);
        }
        if let Test::Is(value) | Test::OtherThan(value) = self.problem.moves[number].test {
            self.mentions[value] -= 1;
            if self.mentions[value] == 0 {
                self.unname(value);
            }
        }
        self.reduce();
    }

    /// Nothing tells a value from others any more.
    fn unname(&mut self, value: usize) {
        for configuration in &mut self.configurations {
            if configuration.register == Register::Named(value) {
                configuration.register = Register::Unnamed;
            }
        }
    }

    fn reduce(&mut self) {
        if self.configurations.len() < 2 {
            return;
        }
        let mut kept = Antichain::default();
        for configuration in &self.configurations {
            kept.insert(configuration, &self.slots);
        }
        self.configurations = kept.into_configurations().collect();
    }

    /// Forgets what need not happen where it has happened in all configurations, and where its condition
    /// can hold in none any more.
    fn forget(&mut self) {
        let maybes = self.writes.iter().copied();
        let maybes: Vec<usize> = maybes
            .filter(|number| !self.problem.moves[*number].certain)
            .collect();
        for number in maybes {
            let in_all = |slot| self.configurations.iter().all(|c| c.done.has(slot));
            if self.slots.get(number).is_some_and(in_all) || self.is_dead(number) {
                self.close(number);
            }
        }
    }

    fn is_dead(&self, number: usize) -> bool {
        let Test::Is(value) = self.problem.moves[number].test else {
            return false;
        };
        let writer = self.problem.facts[value].written_by;
        let may_come = writer.is_some_and(|writer| !self.slots.is_closed(writer));
        let there = |c: &Configuration| c.register == Register::Named(value);
        !may_come && !self.configurations.iter().any(there)
    }
}
